"""The output of `ottla connect verify`."""

import sys
import time
from collections.abc import Iterable
from typing import Final

import msgspec

from ottla.cli.output.printing import Column, print_columns, put, say
from ottla.connect.verify.reports import Line, Progress, Report, TableReport

CANNOT_TELL: Final = 4
EXIT_CODES: Final = {"equal": 0, "repaired": 0, "different": 1, "unknown": CANNOT_TELL}
_LOG_SECONDS: Final = 10.0
"""How often progress is shown if stderr is not a terminal."""
_CLEAR_LINE: Final = "\r\x1b[K"
_COMPARED: Final = {
    "databases": "the source database with the copy",
    "source": "the source database with its topics",
    "sink": "the topics with the sink's tables",
}
_TABLES: Final = (
    Column("TABLE", lambda row: row.table),
    Column("TOPIC", lambda row: row.topic),
    Column("ROWS", lambda row: row.rows),
    Column("MISSING", lambda row: row.missing),
    Column("EXTRA", lambda row: row.extra),
    Column("DIFFERENT", lambda row: row.different),
    Column("RESULT", lambda row: "cannot tell" if row.verdict == "unknown" else row.verdict),
)


def follow(name: str, lines: Iterable[Line]) -> Report:
    """Show the progress on stderr, and return the report."""
    is_terminal = sys.stderr.isatty()
    next_log = 0.0
    try:
        for line in lines:
            if line.report is not None:
                return line.report
            if line.progress is not None and is_terminal:
                _overwrite(_progress_text(line.progress))
            elif line.progress is not None and time.monotonic() >= next_log:
                say(_progress_text(line.progress))
                next_log = time.monotonic() + _LOG_SECONDS
    finally:
        if is_terminal:
            _overwrite("")
    return Report(connector=name, verdict="unknown", reason="the worker has ended the verification")


def print_report(report: Report) -> None:
    """Print the differing keys, then a line for each table, then what was compared and what could not be."""
    for table in report.tables:
        _print_differences(table)
    if report.tables:
        print_columns(report.tables, _TABLES)
    if report.compared is not None:
        put(f"\ncompared {_COMPARED[report.compared]}\n")
    if report.indirect_reason is not None:
        put(f"no source database was read: {report.indirect_reason}\n")
    if report.reason is not None:
        put(f"cannot tell: {report.reason}\n")
    put("".join(f"\n{table.table}: {table.reason}\n" for table in report.tables if table.reason))


def _print_differences(table: TableReport) -> None:
    total = table.missing + table.extra + table.different
    for difference in table.differences:
        columns = f" in {', '.join(difference.columns)}" if difference.columns else ""
        repaired = " (repaired)" if difference.repaired else ""
        put(f"{table.table}  {msgspec.json.encode(difference.key).decode()}  {difference.kind}{columns}{repaired}\n")
    if hidden := total - len(table.differences):
        put(f"{table.table}  ... and {hidden:,} more; --limit lists more\n")
    if total:
        put("\n")


def _progress_text(progress: Progress) -> str:
    return progress.step if progress.count is None else f"{progress.step}: {progress.count:,}"


def _overwrite(text: str) -> None:
    from shutil import get_terminal_size

    sys.stderr.write(_CLEAR_LINE + text[: get_terminal_size().columns - 1])
    sys.stderr.flush()
