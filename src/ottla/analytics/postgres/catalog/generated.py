"""A definition for each relation and information function of PostgreSQL's catalog, from ``postgres.txt``.

A relation always has all of PostgreSQL's columns. Its rows are those of the view ``_NAME`` of ``schema.sql``, if there
is one. A column that this view lacks is NULL, or zero, false or empty where PostgreSQL has no NULL. For example::

    relation pg_am 2601 oid:oid! amname:name!
    CREATE VIEW pg_am AS SELECT coalesce("oid"::UINTEGER, '0'::UINTEGER) AS "oid", ... FROM (... _pg_am)
"""

from collections.abc import Container, Sequence
from importlib.resources import files
from typing import Final

from ottla.analytics.postgres.values.types import TYPES

_TEXT: Final = files(__package__).joinpath("postgres.txt").read_text(encoding="utf-8")
_LINES: Final = [line.split() for line in _TEXT.splitlines() if not line.startswith("#")]
RELATION_OIDS: Final = {name: int(oid) for kind, name, oid, *_ in _LINES if kind == "relation"}
REGPROC_COLUMNS: Final = frozenset(
    word.partition(":")[0] for line in _LINES for word in line if word.rstrip("!").endswith(":regproc")
)
"""The columns that hold a function. Here that is its name, or ``-`` for the OID 0."""

_OTHER_TYPES: Final = {
    "char": "_char",
    "_char": "_char[]",
    "int2vector": "INT2[]",
    "oidvector": "UINTEGER[]",
    "xid": "UINTEGER",
    "regclass": "UINTEGER",
}


def generated_statements(defined: Container[str]) -> dict[str, str]:
    """Return the CREATE statement of each object that is not among the names ``defined`` by ``schema.sql``."""
    statements = {}
    for kind, name, detail, *columns in _LINES:
        if kind == "relation":
            statements[name] = _view(name, columns, has_rows=f"_{name}" in defined)
        elif name not in defined:
            statements[name] = _macro(name, detail)
    return statements


def _view(name: str, columns: Sequence[str], *, has_rows: bool) -> str:
    items = []
    nulls = []
    for column in columns:
        column_name, _, type_name = column.rstrip("!").partition(":")
        duckdb_type = _duckdb_type(type_name)
        value = f'"{column_name}"::{duckdb_type}'
        if column.endswith("!") and has_rows:
            value = f"coalesce({value}, '{_zero(type_name)}'::{duckdb_type})"
        items.append(f'{value} AS "{column_name}"')
        nulls.append(f'NULL AS "{column_name}"')
    source = f"SELECT {', '.join(nulls)} WHERE false"
    if has_rows:
        source += f" UNION ALL BY NAME FROM _{name}"
    return f"CREATE VIEW {name} AS SELECT {', '.join(items)} FROM ({source})"  # noqa: S608 - own names


def _macro(name: str, result_type: str) -> str:
    """Topics have no definitions, comments or known sizes, so most of these functions return NULL."""
    if name.startswith("has_"):
        # The privileges are the last of two to four arguments.
        return f"CREATE MACRO {name}(a, b, c := NULL, d := NULL) AS _is_granted(coalesce(d::TEXT, c::TEXT, b::TEXT))"
    result = "true" if name.endswith("_is_visible") else f"NULL::{_duckdb_type(result_type)}"
    return f"CREATE MACRO {name}(a, b := NULL, c := NULL) AS {result}"


def _duckdb_type(name: str) -> str:
    if name in _OTHER_TYPES:
        return _OTHER_TYPES[name]
    if name in TYPES:
        return TYPES[name].duckdb_name
    return "TEXT[]" if name.startswith("_") else "TEXT"


def _zero(type_name: str) -> str:
    if type_name == "regproc":
        return "-"
    duckdb_type = _duckdb_type(type_name)
    if duckdb_type.endswith("[]"):
        return "[]"
    return "" if duckdb_type in ("_char", "TEXT", "VARCHAR") else "0"
