"""Run the background work of key indexes between requests. Imported when the first topic has an index."""

import asyncio
from collections.abc import Callable
from typing import Final

from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.keys.scheduler import KeyIndexes
from ottla.storage.log import Log

log = get_logger(__name__)

RETRY_SECONDS: Final = 5.0


def start_key_indexer(indexes: KeyIndexes, supervisor: Supervisor) -> None:
    supervisor.spawn(_work(indexes), name="key indexes")
    supervisor.spawn(_purge_and_retry(indexes), name="key indexes: purge and retry")


async def _work(indexes: KeyIndexes) -> None:
    woken = asyncio.Event()
    indexes.on_work = woken.set
    try:
        while True:
            while indexes.work():  # noqa: ASYNC110 - yields between turns, and does not poll
                await asyncio.sleep(0)
            woken.clear()
            await woken.wait()
    finally:
        indexes.on_work = None


async def _purge_and_retry(indexes: KeyIndexes) -> None:
    while True:
        await asyncio.sleep(RETRY_SECONDS)
        try:
            await asyncio.to_thread(indexes.purge)
        except OSError as error:
            log.warning("key index file not removed", reason=error)
        indexes.retry()


async def index_future_log(future: Log, check: Callable[[], None]) -> None:
    """Write the index files of a replica's copy in another log directory, so that it needs no rebuild when it serves.

    Nothing may change the copy meanwhile. Raises ``OSError``, and the errors of ``check``, which follows every pause.
    """
    indexes = KeyIndexes(future.disk)
    index = indexes.open(future)
    try:
        while indexes.work():
            await asyncio.sleep(0)
            check()
        index.save()
    finally:
        index.close()
    await asyncio.to_thread(indexes.purge)
