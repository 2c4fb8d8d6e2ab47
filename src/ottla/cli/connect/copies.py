"""`ottla connect copy`: checks both databases, creates a source and a sink, and follows their progress."""

import re
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click
from msgspec import Struct

from ottla.cli.connect.client import ConnectClient
from ottla.cli.connect.findings import sql_script
from ottla.cli.options import Failure
from ottla.cli.output.printing import Column, count_text, print_columns, put, say
from ottla.cli.output.rows import ConnectorRow
from ottla.connect.copies import configs
from ottla.connect.copies.configs import Config, Table
from ottla.connect.copies.reports import TableProgress
from ottla.connect.copies.urls import DatabaseUrl, IcebergUrl, parse_source, parse_target

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*")
"""Without dots: the topic pattern of the copy `shop` would match the topics of `shop.eu`."""
_POLL_SECONDS: Final = 0.5
_LOG_SECONDS: Final = 10.0
_CONFIRM_SECONDS: Final = 2.0
"""The offsets of an earlier run say that all is copied, until its connectors have restarted and looked."""
_NAMES_SHOWN: Final = 10
_REBUILDING: Final = " is being rebuilt, because "


class CopyRequest(Struct, frozen=True, kw_only=True):
    """The arguments of the command."""

    source: DatabaseUrl
    target: DatabaseUrl | IcebergUrl
    name: str
    patterns: Sequence[str]
    source_changes: Mapping[str, str]
    sink_changes: Mapping[str, str]
    replaces: bool = False
    """The tables and settings of an earlier run are discarded."""


def parse_urls(urls: Sequence[str]) -> tuple[DatabaseUrl, DatabaseUrl | IcebergUrl]:
    """Return the source and the target. Raises ``click.UsageError``, which never quotes an argument."""
    if len(urls) != 2:
        raise click.UsageError("pass two URLs, the source's and the target's; put a pattern of --table in quotes")
    try:
        source = parse_source(urls[0])
    except ValueError as error:
        raise click.UsageError(f"SOURCE_URL: {error}") from None
    try:
        target = parse_target(urls[1], Path.cwd())
    except ValueError as error:
        raise click.UsageError(f"TARGET_URL: {error}") from None
    if isinstance(target, DatabaseUrl) and source.place == target.place:
        raise click.UsageError("the source and the target are the same database")
    return source, target


def create(worker: ConnectClient, request: CopyRequest) -> int:
    """Create or update both connectors, and return the fingerprint of the source's table filter. Raises ``Failure``."""
    if not _NAME.fullmatch(request.name):
        raise click.UsageError("--name: use letters, digits, '_' and '-'")
    try:
        source = configs.source_config(request.name, request.source, request.target, request.patterns)
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    sink = configs.sink_config(request.name, request.target)
    existing = _existing(worker, {**source, **request.source_changes}, {**sink, **request.sink_changes})
    source, sink = (
        configs.updated(planned, existing.get(planned["name"], {}), replaces=request.replaces) | dict(changes)
        for planned, changes in ((source, request.source_changes), (sink, request.sink_changes))
    )
    tables, occupied, table_filter = _check(worker, source, sink)
    _check_patterns(request.patterns, tables)
    sink = configs.table_naming(request.source, request.target, tables) | sink
    if request.source.address.dialect == "postgres" and not configs.names_schemas(sink):
        source = _only_schema(tables) | source
        table_filter = worker.check(source)["table_filter"]  # That setting is a part of the filter.
    if not existing:
        _warn_of_occupied(tables, occupied)
    elif sink["name"] in existing:
        _warn_of_dropped(worker.tables(sink["name"]), tables)
    for config in (source, sink):
        _put(worker, config, is_new=config["name"] not in existing)
    return table_filter


def follow(worker: ConnectClient, name: str, table_filter: int, *, stall_seconds: int) -> None:
    """Wait until the target has the rows that each table had at its snapshot. Raises ``Failure``."""
    names = configs.source_name(name), configs.sink_name(name)
    goals: dict[str, int] = {}
    previous = None
    deadline = 0.0
    next_log = 0.0
    unfinished_time = time.monotonic()
    confirm_seconds = _CONFIRM_SECONDS if worker.tables(names[1]) else 0.0
    while True:
        # This comes first: until the source has restarted with its new filter, the rows are of the earlier tables.
        offsets = worker.call("GET", names[0], "/offsets")["offsets"]
        rows = worker.tables(names[1])
        connectors = [worker.connector(one) for one in names]
        goals = _goals(rows, goals)
        done = [row for row in rows if row.table in goals and row.end - row.lag >= goals[row.table]]
        rebuilds = [task.trace for task in connectors[1].tasks if _REBUILDING in (task.trace or "")]
        is_copied = len(done) == len(rows) and _lists_all_tables(rows, offsets, table_filter) and not rebuilds
        is_finished = is_copied and all(map(_is_running, connectors))
        if not is_finished:
            unfinished_time = time.monotonic()
        elif time.monotonic() - unfinished_time >= confirm_seconds:
            break
        # The source of a table that is done, or that the sink has stopped, may go on writing.
        work = [(row.phase, row.end - row.lag, goals.get(row.table, row.end)) for row in rows if row not in done]
        if is_finished or (work, rebuilds) != previous:
            previous = (work, rebuilds)
            deadline = time.monotonic() + stall_seconds
        has_failed = any(task.state == "FAILED" for connector in connectors for task in connector.tasks)
        if has_failed or time.monotonic() > deadline:
            show(worker, names[1], rows, sources=names[:1])
            problem = "a connector has failed" if has_failed else f"nothing was copied for {stall_seconds} s"
            raise Failure(
                problem, f"the connectors keep trying; `ottla connect progress {name}` shows how far they are."
            )
        if time.monotonic() >= next_log and rows and not is_copied:
            copied = f"{len(done)} of {count_text(len(rows), 'table')} copied"
            say(f"{'rebuilding' if rebuilds else copied}, lag {sum(row.lag for row in rows):,}")
            next_log = time.monotonic() + (2 if sys.stderr.isatty() else _LOG_SECONDS)
        time.sleep(_POLL_SECONDS)
    show(worker, names[1], rows, sources=names[:1])
    say(f"changes are copied from now on; `ottla connect progress {name}` shows the lag")


def show(
    worker: ConnectClient, sink: str, rows: Sequence[TableProgress], *, sources: Sequence[str] = (), wide: bool = False
) -> None:
    """Print the tables, and then what the connectors' tasks report."""
    names = dict.fromkeys([*sources, *(row.source for row in rows), sink])
    connectors = {name: worker.connector(name) for name in names}
    columns = (
        Column("TABLE", lambda row: row.table),
        Column("STATE", lambda row: _state(row, connectors[row.source], connectors[sink])),
        Column("OFFSET", lambda row: row.end - row.lag),
        Column("LAG", lambda row: row.lag),
        Column("TOPIC", lambda row: row.topic, wide=True),
    )
    print_columns(rows, columns, wide=wide)
    for name, connector in connectors.items():
        if not connector.tasks:
            put(f"\n{name} is {connector.state}, and has no tasks\n")
        for task in connector.tasks:
            if task.trace or task.state != "RUNNING":
                note = (task.trace or "").partition("\n")[0]
                put(f"\n{name} is {task.state}{note and ': '}{note}\n")
                if "execute-snapshot" in note:
                    say(f"`ottla connect resync {sink} TABLE` does what that signal does")


def _goals(rows: Sequence[TableProgress], earlier: Mapping[str, int]) -> dict[str, int]:
    """Return for each table the end of its topic at the first look after its latest snapshot."""
    return {
        row.table: earlier.get(row.table, row.end)
        for row in rows
        if row.phase == "streaming" or (row.phase == "backfill" and row.table in earlier)
    }


def _state(row: TableProgress, source: ConnectorRow, sink: ConnectorRow) -> str:
    """A lag of 0 says nothing while the source writes no events, or the sink checks none."""
    if not (_is_running(source) and _is_running(sink)):
        return "not running"
    if row.phase != "streaming":
        return row.phase
    return "behind" if row.lag else "caught up"


def _is_running(connector: ConnectorRow) -> bool:
    return bool(connector.tasks) and all(task.state == "RUNNING" for task in connector.tasks)


def _existing(worker: ConnectClient, *planned: Config) -> dict[str, Config]:
    """Return the configurations of the connectors that exist. Raises ``Failure`` if they are another copy's."""
    known = {row.connector for row in worker.connectors()}
    existing = {}
    for config in planned:
        if (name := config["name"]) in known:
            existing[name] = stored = worker.call("GET", name, "/config")
            if any(stored.get(setting) != config.get(setting) for setting in configs.ADDRESS_SETTINGS):
                raise Failure(f"the connector {name} exists, and has another database", "pass another --name.")
    return existing


def _check(worker: ConnectClient, source: Config, sink: Config) -> tuple[list[Table], list[Table], int]:
    """Print the findings of both sides, and return the tables of each and the source's table filter."""
    reports: dict[str, Any] = {"source": worker.check(source), "target": worker.check(sink)}
    for side, report in reports.items():
        if report["findings"]:
            put(f"-- In the {side}:\n{sql_script(report['findings'])}\n")
    severities = [finding["severity"] for report in reports.values() for finding in report["findings"]]
    if errors := severities.count("error"):
        raise Failure(
            f"the check has found {count_text(errors, 'error')}, so nothing was changed",
            "review the SQL above, run it as the database's administrator, and repeat this command.",
        )
    tables, occupied = ([(schema, name) for schema, name in report.get("tables", ())] for report in reports.values())
    return tables, occupied, reports["source"]["table_filter"]


def _check_patterns(patterns: Sequence[str], tables: Sequence[Table]) -> None:
    for pattern in patterns:
        regex = re.compile(configs.table_regex(pattern), re.IGNORECASE)
        if not any(regex.fullmatch(".".join(table)) for table in tables):
            raise Failure(
                "a pattern of --table matches no table" if "://" in pattern else f"no table matches --table {pattern}",
                "a pattern is TABLE or SCHEMA.TABLE, with * for any text and ? for one character.",
            )


def _only_schema(tables: Sequence[Table]) -> Config:
    first, *others = sorted({schema for schema, _ in tables}) or ["public"]
    if others:
        raise Failure(
            f"the tables of the schemas {first} and {others[0]} would get the same names in the target",
            "copy each schema with its own --table 'SCHEMA.*' and --name, into its own database.",
        )
    say(f"the target has no schemas, so only the tables of the schema {first} are copied, also in future")
    return configs.only_schema(first)


def _warn_of_occupied(tables: Sequence[Table], occupied: Sequence[Table]) -> None:
    copied = {name for _, name in tables}
    if names := sorted({name for _, name in occupied} & copied):
        effect = "rows with the source's keys are replaced, and others stay"
        say(f"warning: the target already has {_listed(names)}: {effect}")


def _warn_of_dropped(copied: Sequence[TableProgress], tables: Sequence[Table]) -> None:
    if names := sorted({row.table for row in copied} - {".".join(table) for table in tables}):
        say(
            f"warning: no longer copying {_listed(names)}: the copies stay as they are. "
            "--table replaces the earlier patterns, so repeat those that you want to keep"
        )


def _listed(names: Sequence[str]) -> str:
    return ", ".join(names[:_NAMES_SHOWN]) + (", ..." if len(names) > _NAMES_SHOWN else "")


def _put(worker: ConnectClient, config: Config, *, is_new: bool) -> None:
    name = config["name"]
    if is_new:
        # Offsets outlive a deleted connector of this name, and would skip rows that the target lacks.
        worker.create(name, config, "STOPPED")
        try:
            worker.call("DELETE", name, "/offsets")
        except BaseException:
            worker.call("DELETE", name)  # The next run would take it for an existing copy, and keep those offsets.
            raise
    else:
        worker.call("PUT", name, "/config", config)
    worker.call("PUT", name, "/resume")
    say(f"{'created' if is_new else 'updated'} connector {name}")


def _lists_all_tables(rows: Sequence[TableProgress], offsets: Sequence[Any], table_filter: int) -> bool:
    """Return True if the rows have every table of a filter. There may be none, once the source streams."""
    stored = {entry["offset"]["table_filter"] for entry in offsets if "table_filter" in entry["offset"]}
    if rows:
        return stored <= {table_filter}
    return table_filter in stored and not any("table" in entry["partition"] for entry in offsets)
