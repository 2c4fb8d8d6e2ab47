"""The generator's model of a database: enough to write only statements that are valid."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Literal

from msgspec import Struct

Key = tuple[str, ...]
"""The literals of a row's key."""
KeyShape = Literal["integer", "text", "pair", "none"]
KEY_COLUMNS: dict[KeyShape, tuple[str, ...]] = {
    "integer": ("id",),
    "text": ("code",),
    "pair": ("id", "code"),
    "none": ("id",),
}
PARTITION_COUNT = 4
IDS_PER_PARTITION = 10
CODES = ("a", "A", "b", "B", "e", "é", "É", "ss", "ß", "日本", "😀", "😁", "it''s", "x/y", "1", "01")


class ColumnType(Struct, frozen=True):
    postgres: str
    mysql: str
    literals: tuple[str, ...]
    """Values that the narrower types of its family cannot hold."""


FAMILIES: dict[str, tuple[ColumnType, ...]] = {
    "int": (
        ColumnType("smallint", "smallint", ("0", "7", "-3", "32767")),
        ColumnType("integer", "int", ("100000", "-2147483648")),
        ColumnType("bigint", "bigint", ("5000000000", "9007199254740993")),
    ),
    "text": (
        ColumnType(
            "varchar(20)", "varchar(20)", ("'plain'", "''", "'Zoë 日本 👍'", "'it''s'", "' padded '", "'01234'")
        ),
        ColumnType("varchar(300)", "varchar(300)", (f"'{'long ñ ' * 6}'",)),
    ),
    "decimal": (
        ColumnType("numeric(10,2)", "decimal(10,2)", ("1.50", "0", "-999.99", "123456.78")),
        ColumnType("numeric(14,4)", "decimal(14,4)", ("0.0001", "2.7183")),
        ColumnType("numeric(24,4)", "decimal(24,4)", ("12345678901234567890.1234",)),
    ),
    "float": (
        ColumnType("real", "float", ("0.5", "-1.25", "1024")),
        ColumnType("double precision", "double", ("0.1", "1e100")),
    ),
    "time": (
        ColumnType("timestamp(3)", "datetime(3)", ("'2024-02-29 12:00:00'", "'1969-12-31 23:59:59.123'")),
        ColumnType("timestamp(6)", "datetime(6)", ("'2038-01-19 03:14:08.123456'",)),
    ),
    "date": (ColumnType("date", "date", ("'2024-02-29'", "'1970-01-01'", "'1901-12-13'")),),
    "flag": (ColumnType("boolean", "boolean", ("true", "false")),),
    "enum": (ColumnType("mood", "enum('ok','sad','né')", ("'ok'", "'sad'", "'né'")),),
    "json": (ColumnType("jsonb", "json", ("""'{"a": [1, "é"]}'""", """'{"a": [], "b": null}'""")),),
    "bytes": (ColumnType("bytea", "blob", ("'abc'", "''", "'é'")),),
    "large": (ColumnType("text", "mediumtext", ("large(1)", "large(2)", "large(3)", "'small'")),),
}
"""Each family from its narrowest type to its widest. `large` returns a text that PostgreSQL stores out of line."""
WITHOUT_DEFAULT = frozenset({"json", "bytes", "large"})


@dataclass
class Column:
    name: str
    """It begins with the family that the column was created with, so that two tables agree about a name."""
    family: str
    width: int = 0
    is_required: bool = False
    default: str | None = None

    @property
    def literals(self) -> list[str]:
        return [literal for narrower in FAMILIES[self.family][: self.width + 1] for literal in narrower.literals]


@dataclass(eq=False)
class Table:
    """Besides its key and `columns`, each table has the integer `n`, which no DDL changes."""

    name: str
    shape: KeyShape
    columns: list[Column]
    keys: list[Key] = field(default_factory=list)
    """Every key that the table has, and perhaps some that a cascade has deleted."""
    partitions: dict[int, str] = field(default_factory=dict)
    """The names of its partitions by their number. Partition 2 has the IDs 20 to 29."""
    generated: dict[str, str] = field(default_factory=dict)
    """`STORED` or `VIRTUAL`, by column."""
    dropped: list[Column] = field(default_factory=list)
    reference: ForeignKey | None = None
    has_full_identity: bool = False
    has_wide_key: bool = False
    has_changed_key: bool = False
    has_other_key: bool = False
    """Its primary key is not `key_columns`."""
    has_text_id: bool = False
    has_decimal_id: bool = False
    renamed_key: tuple[str, ...] = ()
    surrogate_key: str | None = None

    @property
    def key_columns(self) -> tuple[str, ...]:
        """The columns by which the application tells its rows apart."""
        return self.renamed_key or KEY_COLUMNS[self.shape]

    def where(self, key: Key) -> str:
        if self.has_text_id:
            key = (f"'{key[0]}'", *key[1:])
        return " AND ".join(f"{name} = {literal}" for name, literal in zip(self.key_columns, key, strict=True))


@dataclass
class ForeignKey:
    name: str
    column: str
    parent: Table
    cascades: bool


def ids_of(partition: int) -> range:
    return range(partition * IDS_PER_PARTITION, (partition + 1) * IDS_PER_PARTITION)
