"""The PostgreSQL type of each DuckDB type. It is one that holds every value exactly."""

from typing import Final, cast

from duckdb.sqltypes import DuckDBPyType
from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState


class PgType(Struct, frozen=True):
    """A row of ``pg_type``, and the DuckDB type of a parameter."""

    oid: int
    array_oid: int
    name: str
    sql_name: str
    length: int
    category: str
    duckdb_name: str
    element: "PgType | None" = None

    def array(self) -> "PgType":
        return PgType(self.array_oid, 0, f"_{self.name}", f"{self.sql_name}[]", -1, "A", f"{self.duckdb_name}[]", self)


class Field(Struct, frozen=True, kw_only=True):
    """A column of a result or a table."""

    name: str
    type: PgType
    source: DuckDBPyType
    modifier: int = -1


_SCALARS: Final = (
    PgType(16, 1000, "bool", "boolean", 1, "B", "BOOLEAN"),
    PgType(17, 1001, "bytea", "bytea", -1, "U", "BLOB"),
    PgType(18, 1002, "char", '"char"', 1, "Z", "VARCHAR"),
    PgType(19, 1003, "name", "name", 64, "S", "VARCHAR"),
    PgType(20, 1016, "int8", "bigint", 8, "N", "BIGINT"),
    PgType(21, 1005, "int2", "smallint", 2, "N", "SMALLINT"),
    PgType(23, 1007, "int4", "integer", 4, "N", "INTEGER"),
    PgType(25, 1009, "text", "text", -1, "S", "VARCHAR"),
    PgType(26, 1028, "oid", "oid", 4, "N", "UINTEGER"),
    PgType(114, 199, "json", "json", -1, "U", "JSON"),
    PgType(700, 1021, "float4", "real", 4, "N", "FLOAT"),
    PgType(701, 1022, "float8", "double precision", 8, "N", "DOUBLE"),
    PgType(1042, 1014, "bpchar", "character", -1, "S", "VARCHAR"),
    PgType(1043, 1015, "varchar", "character varying", -1, "S", "VARCHAR"),
    PgType(1082, 1182, "date", "date", 4, "D", "DATE"),
    PgType(1083, 1183, "time", "time without time zone", 8, "D", "TIME"),
    PgType(1114, 1115, "timestamp", "timestamp without time zone", 8, "D", "TIMESTAMP"),
    PgType(1184, 1185, "timestamptz", "timestamp with time zone", 8, "D", "TIMESTAMPTZ"),
    PgType(1186, 1187, "interval", "interval", 16, "T", "INTERVAL"),
    PgType(1700, 1231, "numeric", "numeric", -1, "N", "DECIMAL"),
    PgType(2950, 2951, "uuid", "uuid", 16, "U", "UUID"),
    PgType(3802, 3807, "jsonb", "jsonb", -1, "U", "JSON"),
)
TYPES: Final = {pg_type.name: pg_type for scalar in _SCALARS for pg_type in (scalar, scalar.array())}
TYPES_BY_OID: Final = {pg_type.oid: pg_type for pg_type in TYPES.values()}

_DUCKDB_IDS: Final = {
    "bool": ("boolean",),
    "int2": ("tinyint", "utinyint", "smallint"),
    "int4": ("usmallint", "integer"),
    "int8": ("uinteger", "bigint"),
    "numeric": ("ubigint", "hugeint", "decimal"),
    "float4": ("float",),
    "float8": ("double",),
    "bytea": ("blob",),
    "uuid": ("uuid",),
    "date": ("date",),
    "time": ("time",),
    "timestamp": ("timestamp", "timestamp_s", "timestamp_ms"),
    "timestamptz": ("timestamp with time zone",),
    "interval": ("interval",),
    "json": ("struct", "tuple", "map"),
    # PostgreSQL's times end at microseconds.
    "text": ("varchar", "enum", "null", "time_ns", "timestamp_ns", "timestamptz_ns"),
}
_BY_DUCKDB_ID: Final = {type_id: TYPES[name] for name, ids in _DUCKDB_IDS.items() for type_id in ids}
LISTS: Final = ("list", "array")


def field_of(name: str, source: DuckDBPyType) -> Field:
    pg_type = type_of(source)
    scalar = children(source)[0] if pg_type.element else source
    if scalar.id != "decimal":
        return Field(name=name, type=pg_type, source=source)
    digits = cast("dict[str, int]", dict(scalar.children))
    return Field(name=name, type=pg_type, source=source, modifier=(digits["precision"] << 16 | digits["scale"]) + 4)


def type_of(source: DuckDBPyType) -> PgType:
    """Return the type in which values are sent. Raises ``PostgresError`` if there is none."""
    if source.id in LISTS:
        element = type_of(children(source)[0])
        # An array of several dimensions must be rectangular, unlike a list of lists.
        return TYPES["json"] if element.element or element.name == "json" else element.array()
    if str(source) == "JSON":
        return TYPES["json"]
    if source.id not in _BY_DUCKDB_ID:
        message = f"the type {source} cannot be sent to a PostgreSQL client"
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, message, hint="Cast the value to VARCHAR.")
    return _BY_DUCKDB_ID[source.id]


def children(source: DuckDBPyType) -> list[DuckDBPyType]:
    """Return the types of a list's elements, a map's keys and values, or a struct's fields."""
    return [child for _, child in source.children if isinstance(child, DuckDBPyType)]
