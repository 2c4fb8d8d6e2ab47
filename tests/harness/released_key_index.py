"""Checks the event store of `tools/release_fixture/key_index.py` against its input and a scan of its topic."""

import pytest

from ottla.client import ConflictError
from release_fixture.key_index import OWNERS, TOPIC, event_store, events_of
from release_fixture.topics import read


def assert_histories(bootstrap: str, rounds: int) -> None:
    """Check that each key has the events of these many rounds, and that its older versions are refused."""
    records = read(bootstrap, TOPIC)
    with event_store(bootstrap) as store:
        for owner in OWNERS:
            offsets = [record.offset for record in records if record.key == owner.encode()]
            history = store.load(owner)
            assert list(history.events) == events_of(owner, range(rounds))
            assert (list(history.offsets), history.version) == (offsets, offsets[-1])
            for stale in (-1, offsets[-2]):
                with pytest.raises(ConflictError) as raised:
                    store.append(owner, ["stale"], expected=stale)
                assert raised.value.actual == offsets[-1]
