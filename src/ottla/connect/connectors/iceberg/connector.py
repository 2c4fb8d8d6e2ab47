"""IcebergSinkConnector: writes records to Apache Iceberg tables, exactly once."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, ClassVar, Final

from ottla.connect.api import (
    ConfigError,
    Definition,
    Driver,
    Finding,
    SinkConnector,
    SinkContext,
    SinkTask,
    TaskContext,
    Values,
)
from ottla.connect.api.connector import ErasureUse, KeyUse
from ottla.connect.api.connector_settings import TRANSFORM_ALIASES
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.iceberg import settings
from ottla.connect.connectors.iceberg.catalog_settings import URI, catalog_errors, catalog_files
from ottla.connect.connectors.iceberg.settings import SETTINGS, replaces_rows, table_errors
from ottla.connect.connectors.local_paths import unwritable
from ottla.connect.connectors.table_sinks import CopiedTable

if TYPE_CHECKING:
    from pyiceberg.catalog import Catalog

_DRIVERS: Final = [Driver(module, "ottla[iceberg]") for module in ("pyiceberg", "pyiceberg_core", "pyarrow")]


class IcebergSinkConnector(SinkConnector):
    """Apache Iceberg's sink, with the upserts of Tabular's earlier one."""

    settings: ClassVar[Definition] = SETTINGS

    def check(self, config: Values) -> Iterable[ConfigError]:
        missing = [error for driver in _DRIVERS for error in driver.errors()]
        return [*missing, *catalog_errors(config), *table_errors(config)]

    def files(self, config: Values) -> Iterable[tuple[str, str]]:
        return catalog_files(config)

    def key_use(self, config: Values, topic: str) -> KeyUse:
        # The ID columns may have what the key loses.
        return "used" if replaces_rows(config) else "ignored"

    def erasure_use(self, config: Values, topic: str) -> ErasureUse:
        # A tombstone has no field that selects its table.
        return "deletes" if replaces_rows(config) and not config[settings.ROUTE_FIELD] else "none"

    def preflight(self, config: Values, context: TaskContext) -> Iterator[Finding]:
        """Ask the catalog for its namespaces."""
        if (file := dict(catalog_files(config)).get(URI.name)) is not None:  # Opening it would create it.
            path = context.directories.resolve(file)
            yield from unwritable(next(place for place in (path, *path.parents) if place.exists()))
            return
        with self.catalog(config, context.directories) as catalog:
            catalog.list_namespaces()

    def open(self, config: Values, context: SinkContext) -> SinkTask:
        from ottla.connect.connectors.iceberg.task import IcebergSinkTask  # noqa: PLC0415 - needs the extra

        return IcebergSinkTask(config, context)

    def catalog(self, config: Values, directories: AllowedDirectories) -> "AbstractContextManager[Catalog]":
        """Implements ``CatalogSink``."""
        from ottla.connect.connectors.iceberg.catalog import open_catalog  # noqa: PLC0415 - needs the extra

        return open_catalog(config, directories)

    def is_plain_copy(self, config: Values, text: Mapping[str, str]) -> bool:
        """Implements ``CopySink``."""
        kinds = [
            text.get(f"transforms.{alias}.type", "").strip().rpartition(".")[2] for alias in config[TRANSFORM_ALIASES]
        ]
        return (
            kinds == ["DebeziumTransform"]
            and config[settings.DYNAMIC]
            and config[settings.ROUTE_FIELD] == "_cdc.target"
            and config[settings.CDC_FIELD] == "_cdc.op"
            and config[settings.DEFAULT_COMMIT_BRANCH] == "main"
        )

    def copies_keyless(self, config: Values) -> bool:
        return False

    def copied_table(
        self, config: Values, text: Mapping[str, str], topic: str, source: Mapping[str, str]
    ) -> CopiedTable:
        (alias,) = config[TRANSFORM_ALIASES]
        pattern = text.get(f"transforms.{alias}.cdc.target.pattern", "").strip() or "{db}.{table}"
        name = pattern.replace("{db}", source.get("schema", source["db"])).replace("{table}", source["table"]).lower()
        return CopiedTable(name=name, parts=name.split("."))
