"""`ottla work`: run a function for each job of a work queue."""

import sys
from collections.abc import Callable
from typing import Any, Final

import click

from ottla.cli.connection import Connection
from ottla.cli.options import (
    HELP_NAMES,
    Number,
    complete_group,
    complete_topic,
    connection_options,
    duration_ms,
    log_level_option,
    setting_values,
)
from ottla.cli.records.schema_values import known_registry, registry_option

CONCURRENCY: Final = 10
EXAMPLES: Final = """\b
Examples:
  ottla work mail:send -t mails -g mailers --dead-letter-topic dlq.mails
  ottla work images.py:resize -t images -g resizers --processes 4 --time-limit 5m
"""


def _duration_option[CommandT: Callable[..., Any]](flag: str, text: str) -> Callable[[CommandT], CommandT]:
    """Return the option of an argument of ``ShareConsumer.run``, which has the default."""
    name = f"{flag.removeprefix('--').replace('-', '_')}_ms"
    return click.option(flag, name, callback=duration_ms, metavar="DURATION", help=text)


@click.command(name="work", context_settings=HELP_NAMES, epilog=EXAMPLES)
@click.argument("target", metavar="MODULE:FUNCTION|FILE.py:FUNCTION")
@click.option(
    "-t",
    "--topic",
    "topics",
    metavar="TOPIC",
    multiple=True,
    required=True,
    shell_complete=complete_topic,
    help="The topic with the jobs; repeatable.",
)
@click.option(
    "-g",
    "--group",
    metavar="GROUP",
    required=True,
    shell_complete=complete_group,
    help="The share group. Each job goes to one of its workers.",
)
@click.option(
    "--concurrency",
    type=Number(1),
    metavar="N",
    help=f"Run N jobs at once, in threads or tasks.  [default: {CONCURRENCY}]",
)
@click.option("--processes", type=Number(1, 1000), metavar="N", help="Run N jobs at once, each in a child process.")
@click.option("--dead-letter-topic", metavar="TOPIC", help="Keep the jobs that are given up here, with their errors.")
@click.option(
    "--max-attempts",
    type=Number(1),
    metavar="N",
    help="Give a job up after N failures. By default after the group's share.delivery.count.limit, and a failure "
    "counts only while other jobs succeed.",
)
@_duration_option("--retry-backoff", "The wait before the first retry; it doubles with each.  [default: 1s]")
@_duration_option("--retry-backoff-max", "The longest wait before a retry.  [default: 1h]")
@_duration_option("--time-limit", "Fail an attempt that takes longer, such as 90s. A thread is only reported.")
@_duration_option("--stop-timeout", "How long tasks and processes may go on after SIGTERM or Ctrl-C.  [default: 30s]")
@click.option(
    "-c",
    "--group-config",
    metavar="KEY=VALUE",
    multiple=True,
    callback=setting_values,
    help="A setting of the group, which applies to all its workers; repeatable.",
)
@registry_option
@log_level_option
@connection_options
def command(
    target: str,
    *,
    topics: tuple[str, ...],
    group: str,
    group_config: dict[str, str],
    processes: int | None,
    registry: str | None,
    log_level: str,
    connection: Connection,
    **run_options: Any,
) -> None:
    """Call FUNCTION for each job of a topic, until SIGTERM or Ctrl-C.

    The annotation of its parameter is the type of the jobs: a dataclass, a msgspec Struct, a pydantic model, a union of
    them, dict, str or bytes, or ShareRecord[KEY, VALUE] for the whole record. Jobs are JSON, or have an Avro, Protobuf
    or JSON schema in the registry. A job that does not fit the type is rejected, if other jobs do fit.

    A job is done when the function returns, and retried if it raises an exception other than RejectRecord. An
    `async def` function runs in asyncio, any other in threads. With --processes, a child that dies or exceeds the time
    limit is replaced, and fails only its own job.

    A new group starts at the earliest job, if the user may set its share.auto.offset.reset.
    """
    from ottla.cli.work.handlers import HandlerSource
    from ottla.cli.work.runner import WorkOptions, work
    from ottla.runtime.logging import log_to_stderr

    run = {name: value for name, value in run_options.items() if value is not None}
    if processes is not None and "concurrency" in run:
        raise click.UsageError("--concurrency conflicts with --processes: each process runs one job at a time")
    if run.get("time_limit_ms") == 0:
        raise click.BadParameter("no job could run; omit the option for no limit", param_hint="--time-limit")
    run.setdefault("concurrency", processes or CONCURRENCY)
    log_to_stderr(log_level)
    # What a handler prints should reach a log file or a pipe as it happens.
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]
    config = dict(connection.config)
    work(
        HandlerSource(target=target, registry=known_registry(registry, config), config=config),
        connection,
        WorkOptions(topics=topics, group=group, group_config=group_config, processes=processes, run=run),
    )
