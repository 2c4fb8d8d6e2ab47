"""Runs the handlers of a blocking share consumer in threads, while the client's own thread renews their locks.

A thread cannot be cancelled. So the task that stands for it outlasts a cancellation, and with it the job's lock.
"""

import asyncio
import inspect
import threading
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
    # Each handler that exceeds the time limit is replaced, up to as many as there are slots.
    spare = 0 if options["time_limit_ms"] is None else options["concurrency"]
    threads = ThreadPoolExecutor(options["concurrency"] + spare, thread_name_prefix="ottla handler")
    returned = threading.Event()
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
        error = await _outcome(threads.submit(call, record), returned)
        if error is not None:
            fatal.append(error)
            consumer.stop()
            consumer.acknowledge(record, "release")

    def wait(running: Future[None]) -> None:
        try:
            running.result()
        except SystemExit, KeyboardInterrupt:
            portal.call(consumer.stop)
            running.result()
            raise

    try:
        portal.run(consumer.run(handle, **options), wait=wait)
    finally:
        returned.set()
        threads.shutdown(wait=False)
    if fatal:
        raise fatal[0]


async def _outcome(call: Future[BaseException | None], returned: threading.Event) -> BaseException | None:
    """Wait for a call. It can be cancelled only before it begins, or after a second Ctrl-C has made ``run`` return."""
    while not call.done():
        try:
            return await asyncio.wrap_future(call)
        except asyncio.CancelledError:
            if call.cancel() or returned.is_set():
                raise
    return call.result()
