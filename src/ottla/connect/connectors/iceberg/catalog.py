"""Opens a catalog that imports no classes by name and stays within the allowed directories.

The author of a configuration also chooses the catalog, so its responses and table properties are trusted no further.
"""

from importlib import import_module
from typing import Any, Final, cast

from pyiceberg.catalog import Catalog
from pyiceberg.io.pyarrow import PyArrowFileIO

from ottla.connect.api import Values
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.connectors.iceberg.catalog_settings import CATALOG, catalog_properties, catalog_type, database_url

_CLASSES: Final = {
    "rest": ("rest", "RestCatalog"),
    "jdbc": ("sql", "SqlCatalog"),
    "glue": ("glue", "GlueCatalog"),
    "hive": ("hive", "HiveCatalog"),
}
_DIRECTORIES: Final = "ottla.directories"
_LOCATION_PROVIDER: Final = "write.py-location-provider.impl"


class RestrictedFileIO(PyArrowFileIO):
    """Checks each local path before it is read, written or deleted."""

    def parse_location(self, location: str, properties: Any = None) -> tuple[str, str, str]:  # type: ignore[override]
        del properties
        scheme, host, path = super().parse_location(location)
        if scheme in ("hdfs", "viewfs"):
            raise PermissionError(f"{location}: HDFS is not supported")
        if scheme == "file":
            path = str(self.properties[_DIRECTORIES].resolve(path))
        return scheme, host, path


def open_catalog(config: Values, directories: AllowedDirectories) -> Catalog:
    """Connect to the catalog. Unlike ``load_catalog``, this ignores the worker's ``.pyiceberg.yaml``."""
    kind, properties = catalog_type(config), catalog_properties(config)
    if kind == "jdbc":
        from sqlalchemy import URL  # noqa: PLC0415 - slow, and only for this catalog

        url = database_url(config)
        if url["drivername"] == "sqlite":
            file = directories.resolve(url["database"])
            file.parent.mkdir(parents=True, exist_ok=True)
            url["database"] = str(file)
        # The SQL catalog reads metadata files without ``_load_file_io``.
        properties |= {"py-io-impl": f"{__name__}.{RestrictedFileIO.__name__}", _DIRECTORIES: directories}
        properties |= {"uri": URL.create(**url), "pool_pre_ping": "true"}
    module, name = _CLASSES[kind]
    base: Any = getattr(import_module(f"pyiceberg.catalog.{module}"), name)

    class RestrictedCatalog(base):  # type: ignore[misc]
        def _load_file_io(self, properties: Any = None, location: str | None = None) -> RestrictedFileIO:
            """Return the file system for a table that is being loaded or created with these properties."""
            del location
            merged = {**self.properties, **(properties or {}), _DIRECTORIES: directories}
            if _LOCATION_PROVIDER in merged:
                raise PermissionError(f"the table property {_LOCATION_PROVIDER} is not supported")
            return RestrictedFileIO({key: value for key, value in merged.items() if not key.endswith("-impl")})

        def _fetch_config(self) -> None:
            """Take a REST catalog's configuration, except for the parts that name classes and local files."""
            super()._fetch_config()
            for key in ("auth", "ssl"):
                self.properties.pop(key, None)
            if "auth" in properties:
                self.properties["auth"] = properties["auth"]

    return cast(Catalog, RestrictedCatalog(config[CATALOG], **properties))
