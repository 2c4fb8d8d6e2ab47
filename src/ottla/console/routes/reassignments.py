"""Partition reassignments: plan, start, follow and cancel; and preferred leader elections."""

import asyncio
from typing import Annotated, Final, Literal

from msgspec import Meta
from starlette.requests import Request

from ottla.client import ErrorCode, TopicPartition
from ottla.console.backends import Backends
from ottla.console.routes.endpoint import Endpoint, Input, body, parameters
from ottla.console.routes.responses import LeadersElected, MovesCancelled, MovesStarted, RunningMove
from ottla.operations import reassignment
from ottla.operations.errors import raise_first
from ottla.operations.partitions import TRAFFIC_SECONDS, ClusterSnapshot, moves_in_progress, picture, replica_sizes
from ottla.operations.reassignment_plan import Layout, NotEnoughBrokers, Plan
from ottla.operations.rows import MoveRow
from ottla.services.http import HttpError


class Goal(Input, frozen=True, kw_only=True):
    """``number`` is the broker to drain, or the replication factor."""

    goal: Literal["balance", "balance_leaders", "drain", "replication_factor"]
    number: int = 0
    topic: str = ""


class Move(Input, frozen=True, kw_only=True):
    topic: str
    partition: int
    replicas: Annotated[tuple[Annotated[int, Meta(ge=0, le=2**31 - 1)], ...], Meta(min_length=1)]


class Moves(Input, frozen=True, kw_only=True):
    """``throttle`` is in bytes per second."""

    partitions: Annotated[list[Move], Meta(min_length=1)]
    throttle: Annotated[int, Meta(ge=1)] | None = None


async def list_reassignments(_: Request, backends: Backends) -> list[RunningMove]:
    moves = await moves_in_progress(backends.admin)
    sizes = await replica_sizes(backends.admin, sorted(moves)) if moves else {}
    return [
        RunningMove(
            topic=partition.topic,
            partition=partition.partition,
            replicas=list(move.replicas),
            adding=list(move.adding),
            removing=list(move.removing),
            bytes_to_copy=len(move.adding) * max(sizes.get((partition, broker), 0) for broker in move.replicas),
            bytes_copied=sum(sizes.get((partition, broker), 0) for broker in move.adding),
        )
        for partition, move in sorted(moves.items())
    ]


async def plan(request: Request, backends: Backends) -> list[MoveRow]:
    """Return the moves that reach a goal. Partitions without a leader cannot move."""
    wanted = parameters(request, Goal)
    is_balance = wanted.goal in ("balance", "balance_leaders")
    now = await picture(backends.admin, traffic_seconds=TRAFFIC_SECONDS if is_balance else 0)
    chosen = [partition for partition in sorted(now.partitions) if wanted.topic in ("", partition.topic)]
    if wanted.topic and not chosen:
        await backends.admin.find_topics([wanted.topic])  # Raises if the user may not describe it.
        raise HttpError(404, f"topic {wanted.topic} does not exist")
    try:
        return await asyncio.to_thread(_rows_for, wanted, now, set(chosen) - now.offline)
    except NotEnoughBrokers as error:
        raise HttpError(400, str(error)) from None


def _rows_for(wanted: Goal, now: ClusterSnapshot, chosen: set[TopicPartition]) -> list[MoveRow]:
    layout = now.layout(chosen)
    return reassignment.rows_of(now, _moves_for(wanted, layout), layout.reasons())


def _moves_for(wanted: Goal, layout: Layout) -> Plan:
    if wanted.goal == "drain":
        return layout.away_from(wanted.number)
    if wanted.goal != "replication_factor":
        return layout.balanced(leaders_only=wanted.goal == "balance_leaders")
    if wanted.number < 1:
        raise HttpError(400, "the replication factor must be at least 1")
    return layout.resized(wanted.number)


async def start(request: Request, backends: Backends) -> MovesStarted:
    wanted, now = await body(request, Moves), await picture(backends.admin)
    moves = {TopicPartition(move.topic, move.partition): move.replicas for move in wanted.partitions}
    if unknown := sorted(map(str, moves.keys() - now.partitions.keys())):
        raise HttpError(404, f"these partitions do not exist: {', '.join(unknown)}")
    warnings: list[str] = []
    rejected = await reassignment.start(backends.admin, now, moves, wanted.throttle, warnings.append)
    warnings += [f"{partition} was rejected: {error}" for partition, error in rejected.items()]
    return MovesStarted(started=len(moves) - len(rejected), warnings=warnings)


async def cancel(request: Request, backends: Backends) -> MovesCancelled:
    """Cancel the reassignments in progress with their throttle. If there are none, remove all throttles."""
    parameters(request, Input)
    moves, warnings = sorted(await moves_in_progress(backends.admin)), list[str]()
    if moves:
        raise_first(await reassignment.cancel(backends.admin, moves, warnings.append))
    else:
        await reassignment.remove_all_throttles(backends.admin, warnings.append)
    return MovesCancelled(cancelled=len(moves), warnings=warnings)


async def elect_leaders(_: Request, backends: Backends) -> LeadersElected:
    outcomes = await backends.admin.elect_leaders()
    warnings = [
        f"{partition} keeps its leader: {error}"
        for partition, error in outcomes.items()
        if error is not None and error.code is not ErrorCode.ELECTION_NOT_NEEDED
    ]
    return LeadersElected(elected=sum(error is None for error in outcomes.values()), warnings=warnings)


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/reassignments", list_reassignments),
    Endpoint("GET", "/api/v1/reassignments/plan", plan),
    Endpoint("POST", "/api/v1/reassignments", start),
    Endpoint("DELETE", "/api/v1/reassignments", cancel),
    Endpoint("POST", "/api/v1/elections", elect_leaders),
)
