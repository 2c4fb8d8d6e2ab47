"""An Iceberg catalog as the copy's side of a comparison."""

from collections.abc import Collection, Sequence
from itertools import repeat

from pyiceberg.catalog import Catalog
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError

from ottla.connect.connectors.databases.model import Column, Dialect
from ottla.connect.verify.control import CannotTell
from ottla.connect.verify.copy.queries import Selection
from ottla.connect.verify.copy.sides import Rows


class IcebergSide:
    """Implements ``Side``."""

    dialect: Dialect = "sqlite"
    """Like SQLite, it has no checksums and returns values as they are."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    def columns(self, table: Sequence[str]) -> Sequence[Column]:
        try:
            fields = self._catalog.load_table(self.name_of(table)).schema().fields
        except NoSuchTableError, NoSuchNamespaceError:
            return ()
        return [Column(name=field.name, type=str(field.field_type), family="other") for field in fields]

    def name_of(self, table: Sequence[str]) -> str:
        return ".".join(table)

    def checksums(self, selection: Selection) -> dict[int, tuple[int, int]]:
        raise CannotTell(f"{selection.table} has no checksums")

    def rows(self, selection: Selection, buckets: Collection[int] | None) -> Rows:
        assert buckets is None
        names = tuple(column.name for column in selection.columns if column is not None)
        for batch in self._catalog.load_table(selection.table).scan(selected_fields=names).to_arrow_batch_reader():
            try:
                columns = [
                    repeat(None) if column is None else batch[column.name].to_pylist() for column in selection.columns
                ]
            except (OverflowError, ValueError) as error:
                raise CannotTell(f"it has a value that cannot be read: {error}") from error
            yield list(zip(repeat(0, batch.num_rows), *columns, strict=False))
