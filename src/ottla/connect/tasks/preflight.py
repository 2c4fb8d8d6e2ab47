"""A connector's check of the other system, as a job of the worker pool.

It runs where tasks run, with their files and config providers. Drivers stay out of the process of the REST API.
"""

from functools import partial
from typing import Final, Protocol, runtime_checkable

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
from ottla.settings.definition import Values

CHECK_SECONDS: Final = 60.0


@runtime_checkable
class _HasTables(Protocol):
    """A connector that `ottla connect copy` uses."""

    def tables(self, config: Values, context: SourceTaskContext) -> list[tuple[str, str]]: ...


@runtime_checkable
class _HasTableFilter(Protocol):
    """A change-capture source."""

    def table_filter(self, config: Values) -> int: ...


async def run_preflight(context: JobContext) -> None:
    """Send one ``PreflightReport`` to the owner."""
    given = context.specification(PreflightSpecification)
    config = ConnectorConfig(given.task.config, given.task.restrictions)
    clients = given.task.clients.overridden(config.values)
    task_context = SourceTaskContext(config, ErrorPolicy(config, 0), clients.admin, 0, 1)
    task_context.dry_run = True
    task_context.restore((entry["partition"], entry["offset"]) for entry in given.offsets)
    thread = TaskThread(f"preflight {config.name}", call_seconds=CHECK_SECONDS)
    findings: list[Finding] = []
    tables: list[tuple[str, str]] = []
    checked = True
    try:
        checked = await thread.call(partial(_collect, config, task_context, findings))
        if isinstance(config.connector, _HasTables) and all(finding.severity != "error" for finding in findings):
            tables = await thread.call(partial(config.connector.tables, config.values, task_context))
    except Exception as error:
        # The findings so far often have the cause of the error, and its fix.
        findings = [*findings, Finding(problem=describe(error))]
    finally:
        thread.end()
    printable = [_printable(finding, config) for finding in findings]
    selection = config.connector.table_filter(config.values) if isinstance(config.connector, _HasTableFilter) else None
    await context.emit(PreflightReport(checked=checked, findings=printable, tables=tables, table_filter=selection))
    if thread.hangs:
        context.report_hang("a connector's preflight check has not returned")


def _collect(config: ConnectorConfig, context: SourceTaskContext, findings: list[Finding]) -> bool:
    """Append each finding as it is made. Return False if the connector has no check."""
    # A plugin that only has the shape of the protocol does not inherit the method.
    preflight = getattr(config.connector, "preflight", None)
    found = None if preflight is None else preflight(config.values, context)
    for finding in found or ():
        findings.append(finding)  # noqa: PERF402 - the caller reads the list if the check fails or hangs
    return found is not None


def _printable(finding: Finding, config: ConnectorConfig) -> Finding:
    # The SQL is built from names. Masking a role whose password equals its name would make the statement wrong.
    sql = finding.sql and finding.sql.rstrip().removesuffix(";") + ";"
    return replace(finding, problem=encodable(config.without_secrets(finding.problem)), sql=encodable(sql))
