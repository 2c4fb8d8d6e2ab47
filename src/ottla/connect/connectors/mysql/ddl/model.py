"""Table definitions. They are stored as JSON in the connector's offsets, so their fields are a persistent format."""

from typing import Final, Literal

from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId

PRIMARY: Final = "PRIMARY"
INTEGER_BYTES: Final = {"tinyint": 1, "smallint": 2, "mediumint": 3, "int": 4, "bigint": 8}
TEXTS: Final = ("char", "varchar", "tinytext", "text", "mediumtext", "longtext")
BINARIES: Final = ("binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob")
"""In the order of ``TEXTS``."""
FULL_UNICODE: Final = ("utf8mb4", "utf16", "utf16le", "utf32", "gb18030")
"""The character sets that have every character."""
BOOLEANS: Final = ("BOOL", "BOOLEAN")
GEOMETRIES: Final = (
    *("geometry", "point", "linestring", "polygon"),
    *("multipoint", "multilinestring", "multipolygon", "geometrycollection"),
)


class ColumnDefinition(Struct, kw_only=True, omit_defaults=True):
    name: str
    type: str
    """In lower case, and not a synonym."""
    declared_type: str
    """As it was written, in upper case and without its arguments.

    A BOOLEAN is a TINYINT, as in the catalog. Only the definitions that earlier releases stored have ``BOOLEANS``.
    """
    length: int | None = None
    scale: int | None = None
    unsigned: bool = False
    labels: tuple[str, ...] = ()
    """Of an ENUM or a SET."""
    charset: str | None = None
    nullable: bool = True
    default: str | None = None
    """A literal without its quotes. For the current time it is the epoch."""
    default_kind: Literal["text", "hex", "bits", "now"] = "text"
    auto_increment: bool = False
    is_row_end: bool = False
    """It is declared AS ROW END, for system versioning."""
    comment: str | None = None

    @property
    def has_charset(self) -> bool:
        return self.type in (*TEXTS, "enum", "set")


class ForeignKey(Struct, kw_only=True, omit_defaults=True):
    name: str
    columns: list[str]
    parent: TableId
    parent_columns: list[str]
    """Empty if the statement has left them out, which means the primary key."""
    on_delete: str = ""
    on_update: str = ""
    """These two are `CASCADE` or `SET NULL`, or empty for the actions that change no row."""


class TableDefinition(Struct, kw_only=True, omit_defaults=True):
    columns: list[ColumnDefinition]
    charset: str
    unique_keys: dict[str, list[str]] = {}
    """Columns by the name of the index, which is ``PRIMARY`` for the primary key."""
    hash_columns: int = 0
    """MariaDB appends a hidden column for each unique key that is too long for an index."""
    is_versioned: bool = False
    """MariaDB's system versioning. Unless the start and the end of a row are declared, they are two hidden columns."""
    comment: str | None = None
    foreign_keys: list[ForeignKey] | None = None
    """None in the definitions that earlier releases stored."""
    former_columns: list[str] = []
    """The names, in lower case, of columns that are gone. Copies of the table may still have their values."""
    added_columns: list[str] = []
    """The names, in lower case, of columns that the events of older rows lack. A sink gives those the default."""

    @property
    def key(self) -> list[str]:
        """The primary key, else the first unique key without nullable columns."""
        required = {column.name for column in self.columns if not column.nullable}
        return self.unique_keys.get(PRIMARY) or next(filter(required.issuperset, self.unique_keys.values()), [])
