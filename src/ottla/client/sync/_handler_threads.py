"""Runs the handlers of a blocking share consumer in threads, while the client's own thread renews their locks."""

import asyncio
import inspect
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final

from ottla.client._config.validation import check_worker_options
from ottla.client._share.consumer import ShareConsumer
from ottla.client._share.records import ShareRecord
from ottla.client.sync._portal import Portal

_NOT_BLOCKING: Final = "the handler must be a plain function; for `async def` use ottla.client.ShareConsumer"


def run_in_threads(
    portal: Portal, consumer: ShareConsumer[Any, Any], handler: Callable[[ShareRecord], object], **options: Any
) -> None:
    """Block in ``consumer.run``. ``options`` are its keyword arguments."""
    check_worker_options({"handler": handler, **options})
    if inspect.iscoroutinefunction(handler):
        raise TypeError(_NOT_BLOCKING)
    threads = ThreadPoolExecutor(options["concurrency"], thread_name_prefix="ottla handler")
    fatal: list[BaseException] = []

    def call(record: ShareRecord) -> BaseException | None:
        """Return the exception that must end the worker, if any. In the client's thread it would end the loop."""
        try:
            result = handler(record)
        except (SystemExit, KeyboardInterrupt) as error:
            return error
        except StopIteration as error:
            # A future of asyncio cannot hold this exception, and would never end.
            raise RuntimeError("the handler raised StopIteration") from error
        return TypeError(_NOT_BLOCKING) if inspect.isawaitable(result) or inspect.isgenerator(result) else None

    async def handle(record: ShareRecord) -> None:
        error = await asyncio.get_running_loop().run_in_executor(threads, call, record)
        if error is not None:
            fatal.append(error)
            consumer.stop()
            consumer.acknowledge(record, "release")

    def wait(running: Future[None]) -> None:
        try:
            running.result()
        except (SystemExit, KeyboardInterrupt):
            portal.call(consumer.stop)
            running.result()
            raise

    try:
        portal.run(consumer.run(handle, **options), wait=wait)
    finally:
        threads.shutdown(wait=False)
    if fatal:
        raise fatal[0]
