"""Calls of each function, aggregate and operator whose name both PostgreSQL and DuckDB have, with edge values."""

import itertools
import re
from dataclasses import dataclass

import duckdb

_INTEGERS = ["0", "1", "-1", "2", "-3", "7", "40"]
_FRACTIONS = ["0", "0.5", "-0.5", "1", "2.5", "-1.5", "0.1", "12.345"]
_TIMESTAMPS = ["2024-02-29 23:59:59.5", "2024-03-31 00:30:00", "2000-12-31 12:00:00", "1969-07-20 20:17:40.25"]
EDGES = {
    "bool": ["t", "f"],
    "int2": ["0", "-3", "7"],
    "int4": _INTEGERS,
    "int8": [*_INTEGERS[:6], "64"],
    "numeric": _FRACTIONS,
    "float4": ["0", "0.1", "-2.5"],
    "float8": [*_FRACTIONS, "NaN", "Infinity", "1e15"],
    "text": ["", "a", "abcab", " Straße É ", "a,b,,c", ",", "e\u0301😀", "%_\\\\", "\u00a0b\n"],
    "bytea": ["\\x", "\\x00ff61", "\\x61"],
    "date": ["2024-02-29", "2024-03-31", "1969-12-31", "2001-01-01"],
    "time": ["00:00:00", "23:59:59.5", "12:30:00"],
    "timestamp": _TIMESTAMPS,
    "timestamptz": [f"{text}+00" for text in _TIMESTAMPS],
    "interval": ["0 seconds", "1 month", "-1 day", "30 days", "1 year 2 months -3 days 04:05:06.5", "25 hours"],
    "json": ['{"a": 1, "abcab": [null]}', '[1, "a", null]', '"a"', "null"],
    "int4[]": ["{}", "{1}", "{2,NULL,1}", "{1,2}"],
    "text[]": ["{}", "{a}", "{abcab,0}", '{"a b",NULL}'],
    "uuid": ["00000000-0000-0000-0000-000000000001", "ffffffff-0000-0000-0000-000000000000"],
}
_CASTS = {"numeric": "numeric(12, 3)"}
_POLYMORPHIC = [
    {"element": "int4", "array": "int4[]"},
    {"element": "text", "array": "text[]"},
    *({"element": name} for name in ("bool", "float8", "interval", "timestamptz", "bytea")),
]
_SIGNATURES = """
    SELECT proname, prokind::text, proretset, proargtypes::oid[]::regtype[]::text[] FROM pg_proc
    WHERE provolatile != 'v' AND pronargs > 0 AND prokind != 'w'
        AND oid NOT IN (SELECT aggfnoid FROM pg_aggregate WHERE aggkind != 'n')
    UNION ALL
    SELECT oprname, 'o', false, array_remove(ARRAY[oprleft, oprright], 0)::regtype[]::text[] FROM pg_operator
    ORDER BY 1, 2, 4
"""
_NAMES = {
    "boolean": "bool",
    "smallint": "int2",
    "integer": "int4",
    "bigint": "int8",
    "real": "float4",
    "jsonb": "json",
    "double precision": "float8",
    "time without time zone": "time",
    "timestamp without time zone": "timestamp",
    "timestamp with time zone": "timestamptz",
}
# The parser of DuckDB has these, but its list of functions does not.
_SYNTAX = ("<>", "->", "#>", "#>>", "#", "?", "?|", "?&", "!~", "~*", "!~*")


@dataclass
class Call:
    name: str
    kind: str
    returns_set: bool
    types: list[str]
    is_jsonb: bool

    def __str__(self):
        return " ".join([self.name, *self.types]).replace(" json", " jsonb" if self.is_jsonb else " json")

    def arguments(self, rng, count_max):
        """Return rows of SQL constants: all combinations of the edge values and NULL, or a sample."""
        columns = [[*(f"'{text}'" for text in EDGES[name]), "NULL"] for name in self.types]
        casts = [_CASTS.get(name, "jsonb" if name == "json" and self.is_jsonb else name) for name in self.types]
        rows = [", ".join(map("{}::{}".format, row, casts)) for row in itertools.product(*columns)]
        return rows if len(rows) <= count_max else rng.sample(rows, count_max)

    def statement(self, rows):
        columns = "abcdefg"[: len(self.types)]
        if self.kind == "o":
            expression = f"a {self.name} b" if len(columns) == 2 else f"{self.name} a"
        else:
            order = " ORDER BY n" if self.kind == "a" else ""
            expression = f'"{self.name}"({", ".join(columns)}{order})'
        values = ", ".join(f"({number}, {row})" for number, row in enumerate(rows))
        order = "" if self.kind == "a" or self.returns_set else " ORDER BY n"
        return f"SELECT {expression} FROM (VALUES {values}) AS t(n, {', '.join(columns)}){order}"


def shared_calls(postgres):
    """Yield a `Call` for each of PostgreSQL's signatures with types that a topic can have."""
    with duckdb.connect() as database:
        names = {name for (name,) in database.execute("SELECT function_name FROM duckdb_functions()").fetchall()}
    for name, kind, returns_set, declared in postgres.execute(_SIGNATURES):
        if name in names or name in _SYNTAX:
            choices = {tuple(_concrete(text, choice) for text in declared) for choice in _POLYMORPHIC}
            for types in sorted(choices):
                if all(type_name in EDGES for type_name in types):
                    yield Call(name, kind, returns_set, list(types), "jsonb" in declared)


def _concrete(declared, choice):
    if re.fullmatch(r"any(compatible)?array", declared):
        return choice.get("array", "")
    if re.fullmatch(r'any(element|compatible|nonarray)|"any"', declared):
        return choice["element"]
    return _NAMES.get(declared, declared)
