"""One verification as a job of a worker pool. The comparison blocks, so it has a thread of its own."""

import asyncio
import math
import traceback
from functools import partial
from typing import Final

from msgspec.structs import replace

from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.table_sinks import DatabaseSink
from ottla.connect.tasks.job import DEFECTS
from ottla.connect.tasks.messages import Recapture
from ottla.connect.tasks.thread import TaskThread
from ottla.connect.verify.control import CannotTell, Control
from ottla.connect.verify.copy.targets import indirect_reason
from ottla.connect.verify.copy.verification import verify_copy
from ottla.connect.verify.messages import ConnectorState, Output, StateRequest, VerifySpecification
from ottla.connect.verify.reports import Line, Report, summary
from ottla.connect.verify.sink.verification import verify_sink
from ottla.connect.verify.source import is_change_capture, verify_source
from ottla.formats.values.json_numbers import encode_json
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.services.errors import describe
from ottla.services.pool.context import JobContext
from ottla.services.pool.errors import encodable

log = get_logger(__name__)

PROGRESS_SECONDS: Final = 1.0


async def run_verification(context: JobContext) -> None:
    """Send the progress to the owner, and finally the report."""
    given = context.specification(VerifySpecification)
    config = ConnectorConfig(given.task.config, given.task.restrictions, stored=True)
    source = None
    if given.source is not None:
        source = ConnectorConfig(given.source.config, given.source.restrictions, stored=True)
    configs = [config] if source is None else [config, source]
    control = Control(given.request, _Owner(context))
    thread = TaskThread(f"verify {config.name}", call_seconds=math.inf)
    supervisor = Supervisor()
    try:
        with context.cancel_on_stop():
            supervisor.spawn(_send_progress(context, control, configs), "progress")
            report = await thread.call(partial(_verify, given, config, source, control))
    finally:
        thread.end()
        await supervisor.stop()
    await context.emit(Output(encode_json(Line(report=_without_secrets(report, configs)))))


def _verify(
    given: VerifySpecification, config: ConnectorConfig, source: ConnectorConfig | None, control: Control
) -> Report:
    task = given.task
    try:
        config.raise_errors()
        if is_change_capture(config):
            return summary(task.name, "source", verify_source(task, config, control))
        indirect = given.indirect_reason if source is None else indirect_reason(source, config)
        if source is not None and indirect is None:
            return summary(task.name, "databases", verify_copy(task, config, source, control))
        if isinstance(config.connector, DatabaseSink):
            tables = verify_sink(task, config, config.connector, control)
            return replace(summary(task.name, "sink", tables), indirect_reason=indirect)
        kinds = "PostgreSQL and MySQL sources, JDBC sinks and copies in Iceberg"
        reason = f"only {kinds} can be verified, not {config.plugin.simple_name}"
        if source is not None:
            reason += f": it is not compared with its source database, because {indirect}"
    except CannotTell as error:
        reason = str(error)
    except Exception as error:
        reason = describe(error)
        if isinstance(error, DEFECTS):
            stack = _printable(traceback.format_exc(), [config] if source is None else [config, source])
            log.error("verification failed", connector=task.name, reason=stack)
    return Report(connector=task.name, verdict="unknown", reason=reason)


async def _send_progress(context: JobContext, control: Control, configs: list[ConnectorConfig]) -> None:
    """Send it even if it is unchanged, so that no proxy takes the response for idle."""
    while True:
        await asyncio.sleep(PROGRESS_SECONDS)
        progress = control.progress
        shown = replace(progress, step=_printable(progress.step, configs))
        await context.emit(Output(encode_json(Line(progress=shown))))


def _without_secrets(report: Report, configs: list[ConnectorConfig]) -> Report:
    def printable(reason: str | None) -> str | None:
        return reason and _printable(reason, configs)

    tables = tuple(replace(table, reason=printable(table.reason)) for table in report.tables)
    return replace(report, reason=printable(report.reason), tables=tables)


def _printable(text: str, configs: list[ConnectorConfig]) -> str:
    for config in configs:
        text = config.without_secrets(text)
    return encodable(text)


class _Owner:
    """Implements ``Owner`` for the thread."""

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._loop = asyncio.get_running_loop()

    def state(self, *, of_source: bool = False) -> ConnectorState:
        return self._call(StateRequest(of_source), ConnectorState)

    def recapture(self, request: Recapture) -> str:
        return self._call(request, str)

    def _call[T](self, request: object, reply_type: type[T]) -> T:
        return asyncio.run_coroutine_threadsafe(self._context.call(request, reply_type), self._loop).result()
