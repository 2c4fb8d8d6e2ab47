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
MIXED_TIMESTAMPS = 816057649
"""The seed of a file in which some timestamps of a field have a `T`, and others a space."""


@pytest.mark.parametrize("seed", [*seeds.several(FILES), MIXED_TIMESTAMPS])
def test_a_topic_answers_as_its_file(
    seed: int, ottla_bootstrap: str, make_ottla_topic: Callable[..., str], tmp_path: Path
) -> None:
    rng = Random(seed)
    lines = generate_lines(rng)
    file = tmp_path / "records.jsonl"
    file.write_bytes(b"\n".join([*lines, b""]))
    topic = make_ottla_topic()
    send_lines(ottla_bootstrap, topic, lines)
    found = differences(ottla_bootstrap, topic, file, rng, STATEMENTS)
    assert not found, "\n".join(found)
