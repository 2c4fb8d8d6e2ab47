"""Reads from a cluster the jobs on which no service reports, and the acknowledgements of all kinds."""

import asyncio
import time
from collections.abc import Awaitable, Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client import Admin, KafkaError
from ottla.client._internal import ClusterSnapshot
from ottla.model.internal_topics import LOSSES
from ottla.monitoring import loss_topic
from ottla.monitoring.acknowledgements import Acknowledgements
from ottla.monitoring.jobs import Drops, JobStatus
from ottla.monitoring.kinds import CONSUMER_GROUPS, KINDS, JobKind
from ottla.monitoring.observers.cluster import ObservedCluster

OBSERVER_SECONDS: Final = 10.0


class Observation(Struct, frozen=True, kw_only=True):
    """What one user sees of a cluster's jobs."""

    jobs: Mapping[JobKind, list[JobStatus]] = {}
    acknowledgements: Acknowledgements = {}
    errors: Mapping[str, str] = {}
    """By the name of a check, why it could not be made."""


async def observe_jobs(
    admin: Admin,
    clients: Mapping[str, Any],
    snapshot: ClusterSnapshot,
    *,
    is_read_only: bool,
    seconds: float = OBSERVER_SECONDS,
) -> Observation:
    """Run all observers. One that fails or takes more than ``seconds`` does not affect the others."""
    now_ms = time.time_ns() // 1_000_000
    cluster = ObservedCluster(
        admin=admin, clients=clients, snapshot=snapshot, now_ms=now_ms, is_read_only=is_read_only, seconds=seconds
    )
    errors: dict[str, str] = {}
    jobs: dict[JobKind, list[JobStatus]] = {}

    async def attempt[T](check: str, call: Awaitable[T]) -> T | None:
        try:
            return await asyncio.wait_for(call, seconds)
        except (KafkaError, OSError) as error:
            errors[check] = str(error) or "a broker does not respond"
            return None

    async def run(kind: JobKind, seen: ObservedCluster) -> None:
        if kind.observe is not None:
            jobs[kind] = await attempt(kind.check, kind.observe(seen)) or []

    cluster = replace(cluster, stored_losses=await attempt("acknowledged losses", cluster.latest_values(LOSSES)))
    await asyncio.gather(*(run(kind, cluster) for kind in KINDS if kind is not CONSUMER_GROUPS))
    names = frozenset(job.name for own in jobs.values() for job in own)
    await run(CONSUMER_GROUPS, replace(cluster, other_jobs=names))
    return Observation(
        jobs={kind: jobs[kind] for kind in KINDS if kind in jobs},
        acknowledgements=loss_topic.entries(cluster.stored_losses or {}, loss_topic.ACKNOWLEDGED, Drops),
        errors=errors,
    )
