"""The topics that `ottla topic erase` names. Covers: cli/calls/erasure_copies."""

from ottla.cli.calls.erasure_copies import derived_topics
from ottla.streams.runtime.assignor import ExternalTopics


def test_derived_topics_follow_chains_and_cycles_downstream() -> None:
    applications = [
        ExternalTopics(("paid", "rates"), ("totals", "events")),
        ExternalTopics(("events",), ("paid",)),
        ExternalTopics(("feed",), ("rates",)),
    ]
    assert derived_topics("events", applications) == ["paid", "totals"]
    assert derived_topics("totals", applications) == []
