"""Today's streams library and SQL server release the records that the watermarks of a release have held back.

`tools/release_fixture/event_time.py` shows what is in the archives.
"""

import sys
from itertools import accumulate
from pathlib import Path

import pytest

from harness.processes import end, spawn, wait_until
from harness.started import started
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.event_time import MAX_TASK_IDLE_MS, MINUTES, PROGRAM, RESULTS, events, gate, result
from release_fixture.shop import send

NEW_MINUTES = ((58,), (85,))
"""By partition. 58 must follow 95, which only the stored order time of its task says."""
END = 200


def expected_order() -> list[int]:
    """Sort the events by the highest minute that their partition has had so far."""
    ordered = []
    for old, new in zip(MINUTES, NEW_MINUTES, strict=True):
        ordered += zip(accumulate(old + new, max), old + new, strict=True)
    return [minute for _, minute in sorted(ordered, key=lambda pair: pair[0])]


@pytest.mark.parametrize("archive", archives_of("event_time"), ids=name_of)
def test_each_record_is_processed_once_in_the_order_of_event_time(archive: Path, tmp_path: Path) -> None:
    def results() -> dict[str, list[int]]:
        return {name: result(bootstrap, name) for name in RESULTS}

    unpack(archive, tmp_path)
    expected = expected_order()
    options = ("--config", "server.properties", "--services", "sql")
    with started(tmp_path, *options, lines=2, cwd=tmp_path) as (_, addresses):
        bootstrap = addresses["bootstrap"]
        log = tmp_path / "sequence.log"
        process = spawn([sys.executable, PROGRAM.name, bootstrap, MAX_TASK_IDLE_MS], stderr=log, cwd=tmp_path)
        try:
            for partition, minutes in enumerate(NEW_MINUTES):
                # The last event only moves the watermark.
                send(
                    bootstrap, [*events(partition, minutes), *events(partition, [END], "end"), gate(partition, END + 1)]
                )
            wait_until(
                lambda: all(set(listed) == set(expected) for listed in results().values()),
                seconds=90,
                what="all events",
                pause=0.2,
            )
        finally:
            assert end(process) == 0, log.read_text()
        assert results() == dict.fromkeys(RESULTS, expected)
