"""Runs a source connector's preflight check without a worker."""

from collections.abc import Iterable, Mapping

from ottla.connect.api import Finding, SourceOffset, SourcePartition
from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.tasks.contexts import SourceTaskContext
from ottla.connect.tasks.error_policy import ErrorPolicy


def findings_of(
    settings: Mapping[str, str], offsets: Iterable[tuple[SourcePartition, SourceOffset]] = ()
) -> list[Finding]:
    config = ConnectorConfig(settings)
    config.raise_errors()
    context = SourceTaskContext(config, ErrorPolicy(config, 0), {}, 0, 1)
    context.dry_run = True
    context.restore(offsets)
    return list(config.connector.preflight(config.values, context))
