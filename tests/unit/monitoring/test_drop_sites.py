"""Code that logs that it leaves records out has to count them too: health checks do not read logs."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import ottla

SOURCE = Path(ottla.__file__).parent
PACKAGES = ("backup", "broker/shares", "client/_share", "connect", "shares", "sql", "streams")
"""Those that run jobs."""
LEAVES_OUT = re.compile(r"\b((skip|drop)(s|ped|ping)?|discard\w*|deleted before|g[ia]ven? up|lost|left out)\b")
COUNTS = re.compile(r"\.dropped\b|\.skipped \+=|\.report\(|\.follow_log_start\(")
LEVELS = ("info", "warning", "error")
NOT_COUNTED_THERE = {
    "broker/shares/delivery/drop_log.py": "the ledger has counted the records",
    "client/_share/dead_letters.py": "the broker counts a rejection, and health checks count the dead letters",
    "client/_share/preparation.py": "a new group starts at the end, as its setting says",
    "connect/connectors/http_sinks/resumable.py": "its callers count errors; a null value is a deletion",
    "connect/connectors/jdbc/sink/rebuilding/target.py": "it is about the defaults of columns",
    "connect/connectors/mysql/stream.py": "a backfill replaces the rows",
    "connect/connectors/postgres/task.py": "it is about a replication slot",
    "connect/tasks/offsets_topic.py": "it is about a foreign record in the offsets topic",
    "connect/tasks/sink_group.py": "it is about offsets that were restored",
    "connect/transforms/confluent.py": "the transform exists to filter tombstones",
    "streams/runtime/tasks.py": "the error policy has counted the record",
    "streams/timestamps.py": "the windows count these records",
    "streams/windows/late.py": "the windows count these records",
}
"""The files with one such message whose function counts nothing, and why that is right."""


def uncounted_messages(text: str) -> Iterator[str]:
    for function in ast.walk(ast.parse(text)):
        if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            for node in ast.walk(function):
                match node:
                    case ast.Call(func=ast.Attribute(attr=level), args=[message, *_]) if level in LEVELS:
                        if LEAVES_OUT.search(ast.unparse(message)) and not COUNTS.search(ast.unparse(function)):
                            yield ast.unparse(message)


@pytest.mark.slow
def test_each_place_that_logs_a_loss_counts_it() -> None:
    found = [
        (path.relative_to(SOURCE).as_posix(), message)
        for package in PACKAGES
        for path in (SOURCE / package).rglob("*.py")
        if LEAVES_OUT.search(text := path.read_text(encoding="utf-8"))
        for message in uncounted_messages(text)
    ]
    assert sorted(path for path, _ in found) == sorted(NOT_COUNTED_THERE), found
