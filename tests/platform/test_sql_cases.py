"""The cases in `tests/unit/sql/cases` through `ottla start`, one after the other, with third-party clients.

One case of each file runs in CI, at one of the paces that it allows. `tools/soak` runs all cases at all paces.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import get_args

import pytest

pytest.importorskip("kafka", reason="kafka-python is not installed (extra `interop`)")
pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")

from harness.sql_cases import CASE_FILES, Case, read_cases
from harness.sql_replay import Replay
from harness.sql_transcript import Pace, Transcript
from harness.started import started
from ottla.client.sync import Admin

pytestmark = pytest.mark.interop

PACES: tuple[Pace, ...] = get_args(Pace)
SAMPLE_INPUTS_MAX = 4
NO_RETENTION = ("-c", "log.retention.check.interval.ms=86400000")
"""The timestamps of the cases are in 1970, so any retention check would delete their records."""
Run = Callable[[Transcript, Pace, int], None]


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    with (
        started(tmp_path_factory.mktemp("sql"), "--services", "registry,sql", *NO_RETENTION, lines=3) as (_, addresses),
        Admin(addresses["bootstrap"]) as admin,
    ):
        yield lambda transcript, pace, partitions: Replay(transcript, addresses, admin, partitions).run(pace)


@pytest.mark.parametrize("path", CASE_FILES, ids=lambda path: path.stem)
def test_a_case_of_each_file(run: Run, path: Path) -> None:
    rng, cases = random.Random(path.stem), list(read_cases(path))
    rng.shuffle(cases)
    transcripts = (
        transcript for transcript in map(Transcript, cases) if transcript.inputs and transcript.allows("stepwise")
    )
    transcript = next((short for short in transcripts if len(short.inputs) <= SAMPLE_INPUTS_MAX), Transcript(cases[0]))
    run(transcript, rng.choice([pace for pace in PACES if transcript.allows(pace)]), 1)


@pytest.mark.parametrize(
    "name",
    [
        "joins: a stream is repartitioned to meet a table, and either column is the key",
        "joins: a table with another key format is repartitioned",
    ],
)
def test_a_join_over_several_partitions(run: Run, name: str) -> None:
    case = next(case for path in CASE_FILES if path.stem == "joins" for case in read_cases(path) if case.name == name)
    run(Transcript(case), "stepwise", 3)


@pytest.mark.soak
@pytest.mark.parametrize("case", [case for path in CASE_FILES for case in read_cases(path)], ids=lambda case: case.name)
def test_case(run: Run, case: Case) -> None:
    transcript = Transcript(case)
    for pace in filter(transcript.allows, PACES):
        run(transcript, pace, 1)
