"""MySQL and MariaDB, through PyMySQL.

The session's time zone is UTC, so that TIMESTAMP columns are unambiguous. Dates and times are returned as the server's
text, which can hold more than Python's types.
"""

import ssl
from collections.abc import Generator, Mapping, Sequence
from typing import Any, Final

import pymysql
from pymysql.constants import CLIENT, FIELD_TYPE, FLAG
from pymysql.converters import conversions
from pymysql.cursors import SSCursor

from ottla.connect.connectors.databases.model import (
    Column,
    Constraints,
    Dialect,
    Family,
    Fault,
    ForeignKey,
    Row,
    TableName,
)

_TABLES: Final = """
SELECT table_schema, table_name, IF(table_type = 'VIEW', 'VIEW', 'TABLE') FROM information_schema.tables
WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED', 'VIEW')
AND table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys') ORDER BY 1, 2
"""
_FOREIGN_KEYS: Final = """
SELECT k.constraint_name, k.table_name, k.referenced_table_schema, k.referenced_table_name, r.delete_rule,
  k.column_name, k.referenced_column_name
FROM information_schema.key_column_usage k JOIN information_schema.referential_constraints r
  ON r.constraint_name = k.constraint_name AND r.table_name = k.table_name
WHERE k.table_schema = %(schema)s AND r.constraint_schema = %(schema)s AND k.referenced_table_name IS NOT NULL
ORDER BY k.ordinal_position
"""
"""Of one database only, because MariaDB opens every table that the conditions leave."""
_FAMILIES: Final[Mapping[str, Family]] = {
    **dict.fromkeys(("tinyint", "smallint", "mediumint", "int", "bigint", "year"), "integer"),
    **dict.fromkeys(("float", "double"), "float"),
    **dict.fromkeys(("char", "varchar", "tinytext", "text", "mediumtext", "longtext"), "text"),
    **dict.fromkeys(("binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob", "vector"), "binary"),
    **dict.fromkeys(("geometry", "point", "linestring", "polygon", "geometrycollection", "geomcollection"), "geometry"),
    **dict.fromkeys(("multipoint", "multilinestring", "multipolygon"), "geometry"),
    "decimal": "decimal",
    "json": "json",
    "bit": "bit",
    "date": "date",
    "time": "time",
    "datetime": "timestamp",
    "timestamp": "instant",
}
_TEMPORAL_TYPES: Final = {
    FIELD_TYPE.DATE: "date",
    FIELD_TYPE.TIME: "time",
    FIELD_TYPE.DATETIME: "datetime",
    FIELD_TYPE.TIMESTAMP: "timestamp",
}
_RESULT_TYPES: Final = {
    **_TEMPORAL_TYPES,
    FIELD_TYPE.TINY: "tinyint",
    FIELD_TYPE.SHORT: "smallint",
    FIELD_TYPE.INT24: "mediumint",
    FIELD_TYPE.LONG: "int",
    FIELD_TYPE.LONGLONG: "bigint",
    FIELD_TYPE.YEAR: "year",
    FIELD_TYPE.FLOAT: "float",
    FIELD_TYPE.DOUBLE: "double",
    FIELD_TYPE.NEWDECIMAL: "decimal",
    FIELD_TYPE.JSON: "json",
    FIELD_TYPE.BIT: "bit",
}
_LARGE_OBJECT_BYTES: Final = {
    **dict.fromkeys(("tinytext", "tinyblob"), 2**8 - 1),
    **dict.fromkeys(("text", "blob"), 2**16 - 1),
    **dict.fromkeys(("mediumtext", "mediumblob"), 2**24 - 1),
}
_EXACT_COLLATIONS: Final = ("_nopad_bin", "_0900_bin")
"""All others ignore at least trailing spaces."""
_MICROSECOND_DIGITS: Final = 6
_CONFLICT_ERRORS: Final = frozenset({1062, 1451, 1452, 1586})
_BINARY_CHARSET: Final = 63
_NO_SUCH_TABLE: Final = 1146
_ROW_ERRORS: Final = frozenset(
    {1048, 1062, 1263, 1264, 1265, 1292, 1300, 1364, 1365, 1366, 1367, 1369, 1406, 1411, 1416, 1441, 1451, 1452, 1526}
    | {1586, 1644, 1690, 3140, 3144, 3157, 3643, 3819, 4025}
)
"""Values that do not fit, violated constraints, and a trigger's SIGNAL."""
_VALUE_ERRORS: Final = frozenset({1264, 1265, 1292, 1366, 1367, 3140})
"""Values that their column's type cannot hold."""
_OUTAGE_ERRORS: Final = frozenset({1040, 1047, 1053, 1114, 1205, 1213, 1290, 1317, 1792, 1836, 1927, 4031})
"""Too many connections, shutdown, a full disk, lock conflicts, a read-only server, and a killed or idle session."""
_CLIENT_ERRORS: Final = range(2000, 3000)


def tls_arguments(
    mode: str, *, ca: str | None = None, certificate: str | None = None, key: str | None = None
) -> dict[str, Any]:
    """Return PyMySQL's arguments for one of MySQL's ``--ssl-mode`` values in lower case, and PEM files."""
    if mode in ("disabled", "preferred"):
        return {"ssl_disabled": mode == "disabled"}
    context = ssl.create_default_context(cafile=ca)
    context.check_hostname = mode == "verify_identity"
    # The certificates that MySQL generates lack extensions that Python 3.13 requires.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if mode == "required":
        context.verify_mode = ssl.CERT_NONE
    if certificate:
        context.load_cert_chain(certificate, key)
    return {"ssl": context}


class Mysql:
    """Implements ``Database``."""

    dialect: Dialect = "mysql"

    def __init__(self, **options: str) -> None:
        """Connect with the options of an ``Address``."""
        socket_seconds = int(options.get("socket_timeout_ms", 0)) / 1000 or None
        self.name = options.get("database", "")
        self.connection = pymysql.connect(
            host=options["host"],
            port=int(options["port"]),
            user=options.get("user"),
            password=options.get("password", "").encode(),
            database=self.name or None,
            charset="utf8mb4",
            autocommit=True,
            client_flag=CLIENT.FOUND_ROWS,
            conv={kind: convert for kind, convert in conversions.items() if kind not in _TEMPORAL_TYPES},
            connect_timeout=int(options.get("connect_timeout_ms", 0)) / 1000 or 10,
            read_timeout=socket_seconds,
            write_timeout=socket_seconds,
            **tls_arguments(
                options.get("ssl_mode", "preferred"),
                ca=options.get("ssl_ca"),
                certificate=options.get("ssl_certificate"),
            ),
        )
        try:
            # The server waits this long for a client that is busy with Kafka to take the next rows of a result.
            variables = [options.get("session_variables"), "time_zone = '+00:00'", "net_write_timeout = 86400"]
            self.execute(f"SET {', '.join(filter(None, variables))}")
        except BaseException:
            self.close()
            raise

    def execute(self, statement: str) -> Sequence[Row]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return tuple(cursor.fetchall())

    def stream(self, query: str, size: int) -> Generator[Sequence[Row]]:
        cursor = self.connection.cursor(SSCursor)
        cursor.execute(query)
        try:
            while rows := cursor.fetchmany(size):
                yield rows
        finally:
            if not self.connection.open:
                # Otherwise PyMySQL would try to read the rest of the result when it is garbage-collected.
                _result(cursor).unbuffered_active = False
            cursor.close()

    def quote(self, *parts: str) -> str:
        return ".".join("`" + part.replace("`", "``") + "`" for part in parts)

    def literal(self, value: Any) -> str:
        return f"X'{value.hex()}'" if isinstance(value, bytes) else str(self.connection.escape(value))

    def tables(self) -> list[TableName]:
        return [TableName((database, table), kind) for database, table, kind in self.execute(_TABLES)]

    def columns(self, *parts: str) -> tuple[Column, ...]:
        try:
            rows = self.execute(f"SHOW FULL COLUMNS FROM {self.quote(*parts)}")
        except pymysql.ProgrammingError as error:
            if error.args[0] != _NO_SUCH_TABLE:
                raise
            return ()
        columns = []
        for row in rows:
            name, declaration, collation, null, _, default, extra, _, comment = _decoded(row)
            extras = (extra or "").upper().replace(",", " ").split()
            columns.append(
                _column(
                    name,
                    declaration,
                    nullable=null == "YES",
                    has_default=default is not None or declaration.startswith("enum"),
                    generated="GENERATED" in extras,
                    auto_increment="AUTO_INCREMENT" in extras,
                    is_loose=bool(collation) and not collation.endswith(_EXACT_COLLATIONS),
                    comment=comment or "",
                )
            )
        return tuple(columns)

    def constraints(self, *parts: str) -> Constraints:
        ((folds_case,),) = self.execute("SELECT @@lower_case_table_names")

        def table_name(*names: str) -> tuple[str, ...]:
            return tuple(name.lower() for name in names) if folds_case else names

        table = table_name(*(self.name, *parts)[-2:])
        indexes: dict[str, list[str]] = {}
        for row in self.execute(f"SHOW INDEX FROM {self.quote(*parts)} WHERE non_unique = 0"):
            _, _, index, _, column, *_ = _decoded(row)
            indexes.setdefault(index, []).append(column)
        pairs: dict[Row, list[Row]] = {}
        for row in map(_decoded, self.execute(_FOREIGN_KEYS % {"schema": self.literal(table[0])})):
            pairs.setdefault(row[:-2], []).append(row[-2:])
        foreign_keys = [
            ForeignKey(
                name=name,
                child=table_name(table[0], child),
                columns=tuple(column for column, _ in columns),
                parent=table_name(parent_schema, parent),
                referenced=tuple(referenced for _, referenced in columns),
                cascades=rule not in ("RESTRICT", "NO ACTION"),
            )
            for (name, child, parent_schema, parent, rule), columns in pairs.items()
        ]
        return Constraints(
            table=table,
            # The primary key is listed first. An expression has no column name.
            unique_keys=tuple(tuple(columns) for columns in indexes.values() if all(columns)),
            foreign_keys=tuple(key for key in foreign_keys if table in (key.child, key.parent)),
        )

    def result_columns(self, query: str) -> tuple[Column, ...]:
        with self.connection.cursor() as cursor:
            cursor.execute(f"SELECT * FROM ({query}\n) AS result LIMIT 0")  # noqa: S608
            return tuple(_column(field.name, _declaration(field)) for field in _result(cursor).fields)

    def fault(self, error: Exception) -> Fault | None:
        if not isinstance(error, pymysql.MySQLError):
            return None
        code = error.args[0] if error.args else None
        if code in _ROW_ERRORS:
            return "row"
        return "outage" if code in _OUTAGE_ERRORS or code in _CLIENT_ERRORS or not self.connection.open else "table"

    def is_conflict(self, error: Exception) -> bool:
        return isinstance(error, pymysql.MySQLError) and bool(error.args) and error.args[0] in _CONFLICT_ERRORS

    def rejected_column(self, error: Exception, columns: Sequence[Column]) -> Column | None:
        if not isinstance(error, pymysql.MySQLError) or error.args[:1] not in zip(_VALUE_ERRORS):
            return None
        # The message has the value first, and then 'name', 'table.name' or `table`.`name`.
        message = str(error.args[-1])
        places = {
            column: max(message.rfind(f"{start}{column.name}{end}") for start, end in ("''", "``", ".'", ".`"))
            for column in columns
        }
        column = max(places, key=places.__getitem__, default=None)
        return column if column is not None and places[column] >= 0 else None

    def close(self) -> None:
        if self.connection.open:
            self.connection.close()


def _decoded(row: Row) -> Row:
    """Return a row of metadata with strings. Some versions of MySQL 8 return them as blobs."""
    return tuple(cell.decode(errors="replace") if isinstance(cell, bytes) else cell for cell in row)


def _result(cursor: Any) -> Any:
    """Return a cursor's result. The public description lacks the flags and the character set of its fields."""
    return cursor._result  # noqa: SLF001


def _declaration(field: Any) -> str:
    name = _RESULT_TYPES.get(field.type_code, "blob" if field.charsetnr == _BINARY_CHARSET else "text")
    unsigned = bool(field.flags & FLAG.UNSIGNED)
    if name == "decimal":
        # The length counts the point and the sign.
        return f"decimal({field.length - bool(field.scale) - (not unsigned)},{field.scale})"
    return f"{name}({field.length})" + " unsigned" * unsigned


def _column(name: str, declaration: str, **constraints: Any) -> Column:
    type_name, _, arguments = declaration.partition(" ")[0].partition("(")
    family = _FAMILIES.get(type_name, "other")
    precision, _, scale = arguments.rstrip(")").partition(",") if family in ("decimal", "bit") else ("", "", "")
    size = int(arguments.rstrip(")")) if arguments.rstrip(")").isdigit() else 0
    has_length = type_name in ("char", "varchar", "binary", "varbinary")
    has_fraction = family in ("time", "timestamp", "instant")
    return Column(
        name=name,
        type=type_name,
        family=family,
        declaration=declaration,
        precision=int(precision) if precision else None,
        scale=int(scale) if scale else None,
        length=size if has_length else _LARGE_OBJECT_BYTES.get(type_name),
        fraction_digits=size if has_fraction and size < _MICROSECOND_DIGITS else None,
        **constraints,
    )
