"""A source connector's check of the other system, as a job of the worker pool.

It runs where tasks run, with their files and config providers. Drivers stay out of the process of the REST API.
"""

from functools import partial
from typing import Final

from msgspec.structs import replace

from ottla.connect.api.findings import Finding
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy
from ottla.connect.tasks.messages import PreflightReport, PreflightSpecification
from ottla.connect.tasks.thread import TaskThread
from ottla.services.errors import describe
from ottla.services.pool.context import JobContext
from ottla.services.pool.errors import encodable

CHECK_SECONDS: Final = 60.0


async def run_preflight(context: JobContext) -> None:
    """Send one ``PreflightReport`` to the owner."""
    given = context.specification(PreflightSpecification)
    config = ConnectorConfig(given.task.config, given.task.restrictions)
    task_context = SourceTaskContext(config, ErrorPolicy(config, 0), given.task.clients.admin, 0, 1)
    task_context.dry_run = True
    task_context.restore((entry["partition"], entry["offset"]) for entry in given.offsets)
    thread = TaskThread(f"preflight {config.name}", call_seconds=CHECK_SECONDS)
    try:
        findings = await thread.call(partial(_findings, config, task_context))
    except Exception as error:
        findings = [Finding(problem=describe(error))]
    finally:
        thread.end()
    printable = [_printable(finding, config) for finding in findings or ()]
    await context.emit(PreflightReport(checked=findings is not None, findings=printable))
    if thread.hangs:
        context.report_hang("a connector's preflight check has not returned")


def _findings(config: ConnectorConfig, context: SourceTaskContext) -> list[Finding] | None:
    # A plugin that only has the shape of the protocol does not inherit the method.
    preflight = getattr(config.connector, "preflight", None)
    findings = None if preflight is None else preflight(config.values, context)
    return None if findings is None else list(findings)


def _printable(finding: Finding, config: ConnectorConfig) -> Finding:
    # The SQL is built from names. Masking a role whose password equals its name would make the statement wrong.
    sql = finding.sql and finding.sql.rstrip().removesuffix(";") + ";"
    return replace(finding, problem=encodable(config.without_secrets(finding.problem)), sql=encodable(sql))
