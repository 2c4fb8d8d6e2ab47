"""Joins the share group, and runs the handler until a signal arrives."""

import asyncio
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Final

import click
from msgspec import Struct

from ottla.cli.connection import Connection, run_client
from ottla.cli.output.printing import count_text, say
from ottla.cli.work.handlers import HandlerSource, load_handler
from ottla.client import Admin, AuthorizationError, ConfigResource, KafkaError, ShareConsumer, ShareRecord, sync
from ottla.operations.groups import type_of

OFFSET_RESET: Final = "share.auto.offset.reset"


class WorkOptions(Struct, frozen=True, kw_only=True):
    """The options of the command line."""

    topics: tuple[str, ...]
    group: str
    group_config: Mapping[str, str]
    processes: int | None
    run: Mapping[str, Any]
    """The arguments of ``ShareConsumer.run``."""


def work(source: HandlerSource, connection: Connection, options: WorkOptions) -> None:
    """Handle jobs until SIGTERM or Ctrl-C."""
    handler = load_handler(source)
    arguments: dict[str, Any] = connection.share_consumer_options() | {
        "group": options.group,
        "topics": list(options.topics),
        "group_config": run_client(connection.with_admin(lambda admin: prepare_group(admin, options))),
    }
    if options.processes is not None:
        run_client(_run_in_processes(source, options.processes, ShareConsumer(**arguments), options))
    elif handler.is_async:
        run_client(_run_in_loop(handler.call_async, ShareConsumer(**arguments), options, options.run, "task"))
    else:
        consumer: sync.ShareConsumer[bytes, bytes] = sync.ShareConsumer(**arguments)
        with consumer, _stopping_on_signals(consumer.stop):
            _announce(options, "thread")
            consumer.run(handler.call, **options.run)


async def prepare_group(admin: Admin, options: WorkOptions) -> dict[str, str]:
    """Check the topics and the group, and return the group's settings."""
    # A member would wait silently for a topic that does not exist.
    await admin.describe_topics(options.topics)
    kind = await type_of(admin, options.group)
    if kind not in (None, "share"):
        raise click.BadParameter(f"{options.group} is a {kind} group", param_hint="--group")
    config = dict(options.group_config)
    if OFFSET_RESET not in config and await _may_start_earliest(admin, options, is_new=kind is None):
        config[OFFSET_RESET] = "earliest"
    return config


async def _may_start_earliest(admin: Admin, options: WorkOptions, *, is_new: bool) -> bool:
    """Return True if the group is new to a topic, has no start position, and this user may set one.

    Without that permission, the consumer warns of the jobs that it skips.
    """
    if not is_new:
        started = {partition.topic for partition in await admin.share_group_offsets(options.group)}
        if started.issuperset(options.topics):
            return False
    group = ConfigResource("group", options.group)
    described = (await admin.describe_configs([group], names=[OFFSET_RESET]))[group]
    if isinstance(described, KafkaError):
        error: KafkaError | None = described
    elif any(value.source_name == "group" for value in described):
        return False
    else:
        error = (await admin.alter_configs({group: {OFFSET_RESET: "earliest"}}, validate_only=True))[group]
    if error is not None and not isinstance(error, AuthorizationError):
        raise error
    return error is None


async def _run_in_processes(source: HandlerSource, count: int, consumer: ShareConsumer, options: WorkOptions) -> None:
    from ottla.cli.work.processes import ProcessPool

    arguments = dict(options.run)
    time_limit_ms = arguments.pop("time_limit_ms", None)
    async with ProcessPool(source, count, time_limit_ms) as pool:
        await _run_in_loop(pool.run, consumer, options, arguments, "process")


async def _run_in_loop(
    handler: Callable[[ShareRecord], Awaitable[None]],
    consumer: ShareConsumer,
    options: WorkOptions,
    arguments: Mapping[str, Any],
    slot: str,
) -> None:
    loop = asyncio.get_running_loop()
    async with consumer:
        with _stopping_on_signals(lambda: loop.call_soon_threadsafe(consumer.stop)):
            _announce(options, slot)
            await consumer.run(handler, **arguments)


def _announce(options: WorkOptions, slot: str) -> None:
    count = options.run["concurrency"]
    slots = f"{count} processes" if slot == "process" and count > 1 else count_text(count, slot)
    say(f"taking jobs from {', '.join(options.topics)} in group {options.group}, with {slots}")


@contextmanager
def _stopping_on_signals(stop: Callable[[], object]) -> Iterator[None]:
    """Call ``stop`` at SIGTERM or Ctrl-C, and exit at a further Ctrl-C. Tools like `timeout` send SIGTERM twice."""
    is_stopping = False

    def on_signal(number: int, _frame: object) -> None:
        nonlocal is_stopping
        if not is_stopping:
            is_stopping = True
            stop()
            _say_in_signal_handler("stopping when the running jobs have finished; press Ctrl-C to exit at once")
        elif number == signal.SIGINT:
            _say_in_signal_handler("interrupted: the running jobs will be delivered again")
            os._exit(128 + signal.SIGINT)

    previous = {number: signal.signal(number, on_signal) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    finally:
        for number, handler in previous.items():
            # A repeated SIGTERM must not cut off the last acknowledgements.
            signal.signal(number, signal.SIG_IGN if is_stopping and number == signal.SIGTERM else handler)


def _say_in_signal_handler(text: str) -> None:
    # The interrupted code may be writing to ``sys.stderr``, which is not reentrant.
    with suppress(OSError):
        os.write(sys.stderr.fileno(), f"{text}\n".encode())
