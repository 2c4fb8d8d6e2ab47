"""One run of a connector's task as a job of the worker pool: its entry point, and its messages to the ``Runner``."""

import logging
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.client._internal import metered
from ottla.connect.api.errors import BadRecordError, ConfigError, PermanentError
from ottla.connect.api.records import SourceOffset, SourcePartition
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.messages import (
    Counts,
    CountsRequest,
    Failed,
    FenceRequest,
    LevelsRequest,
    OffsetsCopy,
    OffsetsRequest,
    Progress,
    RecaptureCall,
    TakeoverRequest,
    TaskSpecification,
)
from ottla.connect.tasks.run import Run, Stopping
from ottla.connect.tasks.sink import run_sink
from ottla.connect.tasks.source import run_source
from ottla.masking.messages import without_secrets
from ottla.runtime.logging import masked_in_log
from ottla.services.errors import causes, describe, is_rejection
from ottla.services.pool.context import JobContext
from ottla.services.pool.errors import encodable
from ottla.services.quotas.meter import job_meter
from ottla.services.topic_machine import TopicRecord

DEFECTS: Final = (AssertionError, AttributeError, NameError, TypeError, LookupError)
"""Exceptions that indicate a bug: the log shows their traceback."""


async def run_task(context: JobContext) -> None:
    """Run a task until it is stopped or fails."""
    given = context.specification(TaskSpecification)
    owner = _Owner(context, partial(without_secrets, config=given.config))
    run: Run | None = None

    async def answer(request: CountsRequest | RecaptureCall | dict[str, int]) -> Counts | str | None:
        if isinstance(request, CountsRequest):
            return Counts() if run is None else replace(run.counts, skipped=run.policy.skipped)
        if not isinstance(request, RecaptureCall):
            _set_levels(request)
        elif run is not None:
            return await run.recapture(request.request)
        return None

    context.serve(CountsRequest | RecaptureCall | dict[str, int], answer)
    _set_levels(await context.call(LevelsRequest(), dict[str, int]))
    try:
        config = ConnectorConfig(given.config, given.restrictions, stored=True)
        owner.without_secrets = config.without_secrets
        config.raise_errors()
        with masked_in_log(config.without_secrets):
            run = Run(given, config, owner, context.stopping)
            if given.has_author and not run.logs_in_itself:
                run.meter = job_meter(context)
            with metered(run.meter):
                await (run_source(run) if config.connector.kind == "source" else run_sink(run))
    except Stopping:
        pass
    except Exception as error:
        await owner.failed(error, {})
        raise
    finally:
        for thread in () if run is None else run.threads:
            thread.end()
            if thread.hangs:
                context.report_hang("a call of its task has not returned")


def _set_levels(levels: dict[str, int]) -> None:
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)


class _Owner:
    def __init__(self, context: JobContext, without_secrets: Callable[[str], str]) -> None:
        self.without_secrets = without_secrets
        self._context = context
        self._has_failed = False

    async def fence_earlier_tasks(self) -> None:
        await self._context.emit(FenceRequest())

    async def source_offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        entries = await self._context.call(OffsetsRequest(), list[dict[str, Any]])
        return [(entry["partition"], entry["offset"]) for entry in entries]

    async def copy_offsets(self, records: list[TopicRecord]) -> None:
        if records:
            await self._context.emit(OffsetsCopy(records))

    async def take_over_offsets(self) -> None:
        await self._context.emit(TakeoverRequest())

    async def progress(self, progress: Progress) -> None:
        if not self._has_failed:
            waiting_for = progress.waiting_for and encodable(progress.waiting_for)
            task_config = progress.task_config and {key: encodable(text) for key, text in progress.task_config.items()}
            await self._context.emit(replace(progress, waiting_for=waiting_for, task_config=task_config))

    async def failed(self, error: Exception, dropped: dict[str, int]) -> None:
        if self._has_failed:
            return
        self._has_failed = True
        reason = str(error) if isinstance(error, ConfigError | PermanentError | BadRecordError) else describe(error)
        stack = self._printable("".join(traceback.format_exception(error))) if isinstance(error, DEFECTS) else None
        permanent = is_rejection(error) or any(isinstance(cause, PermanentError) for cause in causes(error))
        await self._context.emit(
            Failed(reason=self._printable(reason), stack=stack, permanent=permanent, dropped=dropped)
        )

    def _printable(self, text: str) -> str:
        return encodable(self.without_secrets(text))
