"""PostgreSQL, through psycopg. The session's formats are fixed, so that the server's defaults do not matter."""

from collections.abc import Generator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import psycopg
from psycopg import sql
from psycopg.abc import AdaptContext, Buffer
from psycopg.adapt import Loader

from ottla.connect.connectors.databases.model import (
    Column,
    Constraints,
    Dialect,
    Family,
    Fault,
    ForeignKey,
    Row,
    TableName,
    double_quoted,
)

_DEFAULTS: Final = {"connect_timeout": "10", "keepalives_idle": "60", "fallback_application_name": "ottla-connect"}
_SESSION: Final = {
    "DateStyle": "ISO, YMD",
    "IntervalStyle": "postgres",
    "TimeZone": "UTC",
    "extra_float_digits": "3",
    "bytea_output": "hex",
    "standard_conforming_strings": "on",
}
_TABLES: Final = """
SELECT n.nspname, c.relname, CASE c.relkind WHEN 'v' THEN 'VIEW' WHEN 'm' THEN 'MATERIALIZED VIEW'
  WHEN 'f' THEN 'FOREIGN TABLE' WHEN 'p' THEN 'PARTITIONED TABLE' ELSE 'TABLE' END
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f') AND NOT c.relispartition AND c.relpersistence <> 't'
AND n.nspname <> 'information_schema' AND n.nspname !~ '^pg_' ORDER BY c.oid
"""
_COLUMNS: Final = """
SELECT a.attname, a.atttypid::bigint, a.atttypmod, a.attnotnull, a.atthasdef, a.attgenerated <> '', a.attidentity::text,
  coalesce(pg_get_expr(d.adbin, d.adrelid) LIKE 'nextval(%%', false),
  has_column_privilege(a.attrelid, a.attnum, 'SELECT'), coalesce(NOT c.collisdeterministic, false),
  coalesce(col_description(a.attrelid, a.attnum), '')
FROM pg_attribute a LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
LEFT JOIN pg_collation c ON c.oid = a.attcollation
WHERE a.attrelid = to_regclass(%s) AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum
"""
_NAME: Final = """
SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass(%s)
"""
_UNIQUE_KEYS: Final = """
SELECT ARRAY(SELECT attname::text FROM pg_attribute
  WHERE attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) ORDER BY attnum)
FROM pg_index WHERE indrelid = to_regclass(%s) AND indisunique AND indexprs IS NULL AND indpred IS NULL
ORDER BY NOT indisprimary, indexrelid
"""
_FOREIGN_KEYS: Final = """
SELECT k.conname, ARRAY[cn.nspname, c.relname]::text[],
  ARRAY(SELECT attname::text FROM unnest(k.conkey) WITH ORDINALITY AS u (number, position)
    JOIN pg_attribute ON (attrelid, attnum) = (k.conrelid, number) ORDER BY position),
  ARRAY[pn.nspname, p.relname]::text[],
  ARRAY(SELECT attname::text FROM unnest(k.confkey) WITH ORDINALITY AS u (number, position)
    JOIN pg_attribute ON (attrelid, attnum) = (k.confrelid, number) ORDER BY position),
  k.confdeltype IN ('c', 'n', 'd')
FROM pg_constraint k
JOIN pg_class c ON c.oid = coalesce(pg_partition_root(k.conrelid), k.conrelid)
JOIN pg_namespace cn ON cn.oid = c.relnamespace
JOIN pg_class p ON p.oid = k.confrelid JOIN pg_namespace pn ON pn.oid = p.relnamespace
WHERE k.contype = 'f' AND k.conparentid = 0 AND to_regclass(%s) IN (c.oid, p.oid) ORDER BY k.oid
"""
"""The foreign key of a single partition counts as one of its partitioned table, through which rows are written."""
_TYPE: Final = """
SELECT typname, typbasetype::bigint, typtypmod, CASE typcategory WHEN 'A' THEN typelem::bigint ELSE 0 END,
  typnotnull, typdefaultbin IS NOT NULL
FROM pg_type WHERE oid = %s::bigint::oid
"""
_FAMILIES: Final[Mapping[str, Family]] = {
    **dict.fromkeys(("int2", "int4", "int8"), "integer"),
    **dict.fromkeys(("float4", "float8"), "float"),
    **dict.fromkeys(("text", "varchar", "bpchar"), "text"),
    **dict.fromkeys(("json", "jsonb"), "json"),
    **dict.fromkeys(("bit", "varbit"), "bit"),
    **dict.fromkeys(("geometry", "geography", "point", "box", "lseg", "path", "polygon", "circle", "line"), "geometry"),
    "bool": "boolean",
    "numeric": "decimal",
    "bytea": "binary",
    "date": "date",
    "time": "time",
    "timestamp": "timestamp",
    "timestamptz": "instant",
    "interval": "interval",
}
_ROW_STATES: Final = ("21", "22", "23", "44", "54", "P0001")
"""Cardinality, data, integrity and check option violations, program limits, and a trigger's RAISE."""
_VALUE_STATES: Final = ("22", "54")
"""Data exceptions and program limits."""
_CONFLICT_STATES: Final = ("23001", "23503", "23505", "23P01")
"""Violations of RESTRICT, a foreign key, a unique index and an exclusion constraint."""
_MICROSECOND_DIGITS: Final = 6
_READ_ONLY: Final = "25006"


class _Type(NamedTuple):
    name: str
    base: int
    """The base type of a domain, or else 0."""
    base_modifier: int
    element: int
    """The element type of an array, or else 0."""
    is_required: bool
    has_default: bool


class _TemporalLoader(Loader):
    """Returns the text of a date or time that Python's types cannot hold, such as infinity."""

    def __init__(self, oid: int, context: AdaptContext | None = None) -> None:
        super().__init__(oid, context)
        default = psycopg.adapters.get_loader(oid, self.format)
        assert default is not None
        self._default = default(oid, context)

    def load(self, data: Buffer) -> Any:
        try:
            return self._default.load(data)
        except psycopg.DataError:
            return bytes(data).decode()


class Postgres:
    """Implements ``Database``."""

    dialect: Dialect = "postgres"

    def __init__(self, **options: str) -> None:
        """Connect with libpq's keywords, and optionally ``search_path``."""
        session = _SESSION | ({"search_path": options.pop("search_path")} if "search_path" in options else {})
        keywords: dict[str, Any] = _DEFAULTS | options | {"client_encoding": "UTF8"}
        # A prepared statement would fail when its table changes, and behind PgBouncer.
        self.connection = psycopg.connect(autocommit=True, prepare_threshold=None, **keywords)
        for name in ("date", "time", "timetz", "timestamp", "timestamptz"):
            self.connection.adapters.register_loader(name, _TemporalLoader)
        self.name = self.connection.info.dbname
        self._types: dict[int, _Type] = {}
        try:
            calls = (f"set_config('{name}', {self.literal(value)}, false)" for name, value in session.items())
            self.execute(f"SELECT {', '.join(calls)}")
        except BaseException:
            self.close()
            raise

    def execute(self, statement: str) -> Sequence[Row]:
        cursor = self.connection.execute(statement.encode())
        return [] if cursor.description is None else cursor.fetchall()

    def stream(self, query: str, size: int) -> Generator[Sequence[Row]]:
        self.execute("BEGIN; SET LOCAL idle_in_transaction_session_timeout = 0")
        try:
            self.execute(f"DECLARE result NO SCROLL CURSOR FOR {query}")
            while rows := self.execute(f"FETCH {size} FROM result"):
                yield rows
        finally:
            if not self.connection.closed:
                self.execute("ROLLBACK")

    def quote(self, *parts: str) -> str:
        return double_quoted(*parts)

    def literal(self, value: Any) -> str:
        return sql.quote(value, self.connection)

    def tables(self) -> list[TableName]:
        return [TableName((self.name, schema, table), kind) for schema, table, kind in self.execute(_TABLES)]

    def columns(self, *parts: str) -> tuple[Column, ...]:
        rows = self.connection.execute(_COLUMNS, (self.quote(*parts),)).fetchall()
        return tuple(
            self._column(
                name,
                oid,
                modifier,
                nullable=not not_null,
                has_default=has_default,
                generated=generated,
                auto_increment=bool(identity) or serial,
                identity_always=identity == "a",
                readable=readable,
                is_loose=loose,
                comment=text,
            )
            for name, oid, modifier, not_null, has_default, generated, identity, serial, readable, loose, text in rows
        )

    def constraints(self, *parts: str) -> Constraints:
        arguments = (self.quote(*parts),)
        unique_keys = self.connection.execute(_UNIQUE_KEYS, arguments).fetchall()
        foreign_keys: dict[object, ForeignKey] = {}
        for name, *lists, cascades in self.connection.execute(_FOREIGN_KEYS, arguments).fetchall():
            child, columns, parent, referenced = map(tuple, lists)
            # Several partitions may each have the same one.
            foreign_keys[child, columns, parent, referenced] = ForeignKey(
                name=name, child=child, columns=columns, parent=parent, referenced=referenced, cascades=cascades
            )
        return Constraints(
            table=self.connection.execute(_NAME, arguments).fetchone() or parts,
            unique_keys=tuple(tuple(columns) for (columns,) in unique_keys),
            foreign_keys=tuple(foreign_keys.values()),
        )

    def result_columns(self, query: str) -> tuple[Column, ...]:
        cursor = self.connection.execute(f"SELECT * FROM ({query}\n) AS result LIMIT 0".encode())  # noqa: S608
        assert cursor.pgresult is not None
        return tuple(
            self._column(column.name, column.type_code, cursor.pgresult.fmod(index))
            for index, column in enumerate(cursor.description or ())
        )

    def fault(self, error: Exception) -> Fault | None:
        if not isinstance(error, psycopg.Error):
            return None
        state = error.sqlstate or ""
        if state.startswith(_ROW_STATES) or isinstance(error, psycopg.DataError):
            return "row"
        is_outage = self.connection.closed or isinstance(error, psycopg.OperationalError) or state == _READ_ONLY
        return "outage" if is_outage else "table"

    def is_conflict(self, error: Exception) -> bool:
        return isinstance(error, psycopg.Error) and error.sqlstate in _CONFLICT_STATES

    def rejected_column(self, error: Exception, columns: Sequence[Column]) -> Column | None:
        if not isinstance(error, psycopg.Error) or not (error.sqlstate or "").startswith(_VALUE_STATES):
            return None
        # In any language, COPY's line is like `COPY t, line 1, column n: "abc"`.
        lines = (line for line in (error.diag.context or "").splitlines() if "COPY" in line)
        place = next(lines, "").partition(":")[0].rstrip()
        named = [column for column in columns if place.endswith(f" {column.name}")]
        return max(named, key=lambda column: len(column.name), default=None)

    def close(self) -> None:
        self.connection.close()

    def _type(self, oid: int) -> _Type:
        found = self._types.get(oid)
        # A domain's NOT NULL can be dropped at any time.
        if found is None or found.is_required:
            (row,) = self.connection.execute(_TYPE, (oid,)).fetchall()
            found = self._types[oid] = _Type(*row)
        return found

    def _column(
        self,
        name: str,
        oid: int,
        modifier: int,
        *,
        is_loose: bool = False,
        has_default: bool = False,
        **constraints: Any,
    ) -> Column:
        declaration = f"{oid}({modifier})"
        is_array = has_required_domain = False
        current = self._type(oid)
        has_default = has_default or current.has_default
        while current.base or current.element:
            if current.is_required and not is_array:
                has_required_domain = True
            if current.base:
                modifier = current.base_modifier
            else:
                is_array = True
            current = self._type(current.base or current.element)
        type_name = current.name
        precision = scale = length = fraction_digits = None
        if type_name == "numeric" and modifier >= 0:
            # The scale is a signed number of 11 bits.
            precision, scale = (modifier - 4) >> 16, (((modifier - 4) & 0x7FF) ^ 0x400) - 0x400
        elif type_name == "bit" and modifier >= 0:
            precision = modifier
        elif type_name in ("varchar", "bpchar") and modifier >= 0:
            length = modifier - 4
        elif type_name.startswith("time") and 0 <= modifier < _MICROSECOND_DIGITS:
            fraction_digits = modifier
        return Column(
            name=name,
            type=type_name,
            family=_FAMILIES.get(type_name, "other"),
            declaration=declaration,
            is_array=is_array,
            precision=precision,
            scale=scale,
            length=length,
            fraction_digits=fraction_digits,
            is_loose=is_loose or type_name == "citext",
            has_required_domain=has_required_domain,
            has_default=has_default,
            **constraints,
        )
