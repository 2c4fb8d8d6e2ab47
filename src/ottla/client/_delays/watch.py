"""Runs a task for each delay topic while that topic exists, and starts it again after a failure."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from ottla.client._admin.admin import Admin
from ottla.client._admin.delay_topics import look_up, require_mover_rights
from ottla.client._cluster.cluster import Cluster
from ottla.client._cluster.outage_log import logger
from ottla.client._delays.mover import Mover, moving_producer
from ottla.client._errors import AuthorizationError
from ottla.model import Uuid
from ottla.model.delays import delay_topic
from ottla.runtime.backoff import Backoff
from ottla.runtime.futures import coalesced
from ottla.wire.errors import ErrorCode, KafkaError

LOOK_UP_SECONDS: Final = 1.0
DENIED_SECONDS: Final = 60.0
"""How long a denied request is not repeated: each is a line in the broker's audit log."""
RESTART_SECONDS: Final = (0.5, 15.0)

Work = Callable[[], Awaitable[None]]


async def keep_delivering(admin: Admin, targets: Collection[str], started: Callable[[], object]) -> None:
    """Deliver the delayed records of topics until the task is cancelled. Raises ``AuthorizationError`` at the start."""
    cluster = admin._cluster  # noqa: SLF001 - not part of the public interface
    for target in targets:
        await require_mover_rights(cluster, target)
    started()
    await watch_delay_topics(cluster, {target: partial(deliver_delayed, cluster, target) for target in targets})


async def deliver_delayed(cluster: Cluster, target: str) -> None:
    """Move the delayed records of ``target`` until the task is cancelled. Raises ``KafkaError``."""
    # A member that cannot write would keep its levels from those that can.
    await require_mover_rights(cluster, target)
    async with moving_producer(cluster) as producer:
        await Mover(cluster, producer, target).run()


async def watch_delay_topics(cluster: Cluster, work: Mapping[str, Work]) -> None:
    """Run the work of each target while its delay topic exists, until the task is cancelled."""
    loop = asyncio.get_running_loop()
    targets = {delay_topic(target): target for target in work}
    denied_until = dict.fromkeys(targets, 0.0)
    running: dict[str, tuple[Uuid, asyncio.Task[None]]] = {}
    async with asyncio.TaskGroup() as group:
        while True:
            found = {}
            if names := [name for name in targets if denied_until[name] <= loop.time()]:
                with suppress(ConnectionError, KafkaError):
                    found = await look_up(cluster, names, operations=False)
            for name, topic in found.items():
                if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                    denied_until[name] = loop.time() + DENIED_SECONDS
                if name in running and running[name][0] != topic.topic_id:
                    _, task = running.pop(name)
                    task.cancel()
                    await asyncio.wait([task])
                if name not in running and not topic.error_code:
                    task = group.create_task(_keep_running(name, work[targets[name]]), name=f"mover of {name}")
                    running[name] = (topic.topic_id, task)
            await asyncio.sleep(coalesced(LOOK_UP_SECONDS))


async def _keep_running(name: str, work: Work) -> None:
    loop = asyncio.get_running_loop()
    backoff = Backoff(*RESTART_SECONDS)
    logged = None
    while True:
        started_at = loop.time()
        try:
            await work()
        except Exception as raised:
            error: BaseException = raised
            while isinstance(error, BaseExceptionGroup):
                error = error.exceptions[0]
            task = asyncio.current_task()
            if task is not None and task.cancelling():
                # An error while the clients were closed has replaced the cancellation.
                return
            if loop.time() - started_at > DENIED_SECONDS:
                backoff.reset()
                logged = None
            if str(error) != logged:
                logged = str(error)
                unexpected = None if isinstance(error, KafkaError | ConnectionError) else error
                logger.warning("cannot deliver the records of %s: %s; trying again", name, error, exc_info=unexpected)
            await asyncio.sleep(DENIED_SECONDS if isinstance(error, AuthorizationError) else backoff.next_seconds())
