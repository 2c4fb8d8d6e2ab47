"""What DuckDB reads from a file of untidy JSON, Ottla reads from a topic, with the same answers and no option.

`OTTLA_UNTIDY_FILES` is the number of generated files.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from analytics.untidy.answers import differences, send_lines
from analytics.untidy.untidy_json import generate_lines
from harness import seeds

FILES = int(os.environ.get("OTTLA_UNTIDY_FILES", "12"))
STATEMENTS = 15


@pytest.mark.parametrize("seed", seeds.several(FILES))
def test_a_topic_answers_as_its_file(
    seed: int, ottla_bootstrap: str, make_ottla_topic: Callable[..., str], tmp_path: Path
) -> None:
    _check_answers(seed, ottla_bootstrap, make_ottla_topic(), tmp_path)


@pytest.mark.parametrize("seed", [816057649, 253441814], ids=["with and without a T", "with and without a time zone"])
def test_a_field_mixes_notations_of_timestamps(
    seed: int, ottla_bootstrap: str, make_ottla_topic: Callable[..., str], tmp_path: Path
) -> None:
    _check_answers(seed, ottla_bootstrap, make_ottla_topic(), tmp_path)


def _check_answers(seed: int, bootstrap: str, topic: str, directory: Path) -> None:
    rng = Random(seed)
    lines = generate_lines(rng)
    file = directory / "records.jsonl"
    file.write_bytes(b"\n".join([*lines, b""]))
    send_lines(bootstrap, topic, lines)
    found = differences(bootstrap, topic, file, rng, STATEMENTS)
    assert not found, "\n".join(found)
