"""What a seek keeps of an offset's metadata. Covers: operations/applications/seek_metadata."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import ottla
from ottla.operations.applications.seek_metadata import FIELDS, after_seek
from ottla.streams.runtime import checkpoints

EXTENTS = {"changelog": checkpoints.Checkpoint(topic_id=bytes(16), start_offset=0, end_offset=7)}
STATE = {"key-placement": 1, "split-keys": 1, "prices-versions.end": 60, "pairs:sequence^": 4}
PROGRESS = {"stream-time": 70, "sales": 60, "prices-versions.stream-time": 65, "!20da1901:n:skipped": 3}
POSITION = {"in:cursor-time": 70}
SHAPE = {"~": 1, "~7808a3d2": 335922034}


@pytest.mark.parametrize(("offset", "kept"), [(4, STATE), (5, STATE | PROGRESS | POSITION), (6, STATE | PROGRESS)])
def test_a_seek_keeps_what_stays_true(offset: int, kept: dict[str, int]) -> None:
    metadata = checkpoints.encode(EXTENTS, STATE | PROGRESS | POSITION | SHAPE, 2)
    assert after_seek(metadata, old_offset=5, new_offset=offset) == checkpoints.encode({}, kept, 2)


@pytest.mark.parametrize("metadata", ["", "my note", "AgAAAYvP5WgA", "Ag==", "AgAAAAAAAAAB/////w==", "größe"])
def test_a_seek_drops_the_metadata_of_other_consumers(metadata: str) -> None:
    assert after_seek(metadata, old_offset=5, new_offset=6) == ""


def test_a_task_without_stores_starts_afresh_after_a_seek_back() -> None:
    assert after_seek(checkpoints.encode({}, PROGRESS, 0), old_offset=5, new_offset=0) == ""


def fields_in(source: str) -> Iterator[str]:
    """Yield the last parts of the keys that a module builds: ``f"{store}:field"``, or a constant that it looks up."""
    yield from re.findall(r'(?:_key =|return) f"\{[^}]+\}[:.]([a-z-]+)"', source)
    for name, value in re.findall(r'^(\w+): Final = (".*")$', source, re.MULTILINE):
        text = ast.literal_eval(value)
        is_key = text.startswith((":", ".")) or re.search(rf"(?:metadata|committed)(?:\[|\.get\(){name}\b", source)
        if is_key:
            yield re.split("[:.]", text)[-1]


def test_every_key_of_the_processor_metadata_has_a_scope() -> None:
    root = Path(ottla.__file__).parent
    sources = (path.read_text() for package in ("streams", "sql/operators") for path in (root / package).rglob("*.py"))
    used = {
        field for source in sources if "processor metadata" in source.replace("_", " ") for field in fields_in(source)
    }
    assert {"end", "sequence", "key-placement", "run-start", "unfinished", "event-time"} <= used
    assert used - {field for fields in FIELDS.values() for field in fields} == set()
