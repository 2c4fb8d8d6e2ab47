"""Groups of every type: list, describe, reset or commit offsets, and delete."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from operator import attrgetter
from typing import Any, Final

from starlette.requests import Request

from ottla.client import Admin, ErrorCode, KafkaError, TopicPartition
from ottla.console.backends import Backends
from ottla.console.monitor.groups import GroupSummary
from ottla.console.records.selection import parse_cursor, refuse_beyond_end
from ottla.console.routes.endpoint import Endpoint, Input, body, parameters
from ottla.console.routes.lineage import connectors
from ottla.console.routes.listing import Listing, ListParameters, listing
from ottla.console.routes.responses import GroupDetail, OffsetReset
from ottla.console.routes.topics import Offset
from ottla.operations import groups, offset_reset
from ottla.operations.changes.deletions import delete_groups
from ottla.operations.errors import raise_first
from ottla.operations.rows import GroupDescription
from ottla.services.http import HttpError, path_value

GROUP_SECONDS: Final = 10.0
"""How long the coordinator of a group may take."""


class GroupParameters(ListParameters, frozen=True, kw_only=True):
    topic: str = ""


class PartitionOffset(Input, frozen=True, kw_only=True):
    topic: str
    partition: int
    offset: Offset


class Reset(Input, frozen=True, kw_only=True):
    """The target is a position, the offsets of another group, or given offsets, such as those of a preview."""

    to: str | None = None
    to_group: str | None = None
    offsets: list[PartitionOffset] | None = None
    topics: list[str] = []
    """``TOPIC`` or ``TOPIC:PARTITION``; by default those with committed offsets."""
    dry_run: bool = False


class Commit(Input, frozen=True, kw_only=True):
    topic: str
    cursor: str


async def list_groups(request: Request, backends: Backends) -> Listing[GroupSummary]:
    wanted, listed = parameters(request, GroupParameters), (await backends.monitor.sample()).groups
    rows = (row for row in listed.values() if not wanted.topic or any(lag.topic == wanted.topic for lag in row.topics))
    return listing(rows, attrgetter("name"), wanted)


async def describe_group(request: Request, backends: Backends) -> GroupDetail:
    group, _ = await asyncio.gather(existing_group(request, backends.admin), backends.monitor.sample())
    return GroupDetail(group=group, lag=backends.monitor.lag_history.series(group.group))


async def delete_group(request: Request, backends: Backends) -> Any:
    parameters(request, Input)
    name = path_value(request, "group")
    warnings = await _refuse_running_sink(backends, name)
    raise_first(await delete_groups(backends.admin, [name]))
    return {"name": name, "warnings": warnings}


async def reset_offsets(request: Request, backends: Backends) -> OffsetReset:
    name, wanted = path_value(request, "group"), await body(request, Reset)
    if sum(target is not None for target in (wanted.to, wanted.to_group, wanted.offsets)) != 1:
        raise HttpError(400, "set exactly one of to, to_group and offsets")
    try:
        target = offset_reset.ResetTarget.parse(wanted.to, wanted.to_group, None)
    except ValueError as error:
        raise HttpError(400, f"to: {error}") from None
    if wanted.offsets is not None:
        target = offset_reset.ResetTarget(
            offsets={TopicPartition(row.topic, row.partition): row.offset for row in wanted.offsets}
        )
    warnings = await _refuse_running_sink(backends, name)
    rows = await offset_reset.plan(
        backends.admin, name, target, offset_reset.parse_chosen(wanted.topics), warnings.append
    )
    if not wanted.dry_run:
        with _without_members(name):
            if await groups.type_of(backends.admin, name) == "share":
                await offset_reset.restart_share_group(backends.admin, name, rows)
            elif moved := [row for row in rows if row.change != 0]:
                await offset_reset.carry_out(backends.admin, name, moved)
    return OffsetReset(rows=rows, warnings=warnings)


async def commit_cursor(request: Request, backends: Backends) -> Any:
    commit = await body(request, Commit)
    offsets = {TopicPartition(commit.topic, number): offset for number, offset in parse_cursor(commit.cursor).items()}
    await refuse_beyond_end(backends.admin, offsets)
    name = path_value(request, "group")
    rows = [offset_reset.seek_row(name, partition, None, offset) for partition, offset in offsets.items()]
    if rows:
        with _without_members(name):
            await offset_reset.carry_out(backends.admin, name, rows)
    return commit


async def existing_group(request: Request, admin: Admin) -> GroupDescription:
    """Return the group that the path names."""
    name = path_value(request, "group")
    try:
        async with asyncio.timeout(GROUP_SECONDS):
            return await groups.describe_group(admin, name)
    except TimeoutError:
        raise HttpError(503, f"group {name} cannot be read: its coordinator does not respond") from None
    except KafkaError as error:
        if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            raise HttpError(404, f"group {name} does not exist") from None
        raise


async def _refuse_running_sink(backends: Backends, name: str) -> list[str]:
    """Raise 409 for the group of a sink connector that is not stopped. Return a warning if Connect cannot be asked.

    Ottla's sink tasks do not join their group. So Kafka accepts a change, and the tasks' next commit reverts it.
    """
    try:
        known = await connectors(backends.connect) if "connect" in backends.services else []
    except HttpError as error:
        unchecked = f"If this is the group of a running connector, it will revert the change: {error.message}"
        return [unchecked] if name.startswith("connect-") else []
    for connector in known:
        if connector.kind == "sink" and connector.group == name and connector.state != "STOPPED":
            raise HttpError(409, f"group {name} belongs to the connector {connector.name}: stop the connector first")
    return []


@contextmanager
def _without_members(name: str) -> Iterator[None]:
    """Raise 409 if a change of offsets fails because the group has members."""
    try:
        yield
    except KafkaError as error:
        if error.code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.NON_EMPTY_GROUP):
            raise HttpError(409, f"group {name} has active members: stop its consumers first") from None
        raise


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/groups", list_groups),
    Endpoint("GET", "/api/v1/groups/{group}", describe_group),
    Endpoint("DELETE", "/api/v1/groups/{group}", delete_group),
    Endpoint("POST", "/api/v1/groups/{group}/reset", reset_offsets, has_dry_run=True),
    Endpoint("POST", "/api/v1/groups/{group}/commit", commit_cursor),
)
