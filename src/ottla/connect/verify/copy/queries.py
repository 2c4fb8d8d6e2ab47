"""The SQL that reads a table's rows, and that sums their hashes in buckets within the database. Pure.

Checksums only narrow the search: equal sums mean equal rows, but equal rows may have different texts in two
databases. A row's bucket is a hash of its key, because two collations share no order in which to cut ranges.
"""
# ruff: noqa: S608 - names are quoted

from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct

from ottla.connect.connectors.databases.model import Column, Dialect, double_quoted

_BUCKETS: Final = 65_521
"""A prime, because many keys are multiples of a power of two."""
_NUMBERS: Final = ("integer", "decimal")
_PORTABLE_FAMILIES: Final = ("boolean", "text", "binary", "date", "timestamp", "instant")


class Selection(Struct, frozen=True, kw_only=True):
    """The columns of one side, in the order of the source's. None stands for one that a copy lacks, and is null."""

    dialect: Dialect
    table: str
    """As SQL."""
    columns: Sequence[Column | None]
    key: Sequence[int]
    """The positions of the columns that decide a row's bucket."""
    padded: Collection[int] = ()
    """The positions of the columns in which trailing spaces do not count."""
    has_integer_key: bool = False
    """The source's key is one integer, which needs no hash."""
    is_all_postgres: bool = False
    """Both sides have PostgreSQL's own hash function, which is several times as fast as SHA-256."""


def has_same_buckets(source: Selection, copy: Selection) -> bool:
    """Return True if equal keys are certain to have equal texts on both sides."""
    if "sqlite" in (source.dialect, copy.dialect):
        return False  # It has no hash function.
    for position in source.key:
        left = source.columns[position]
        right = copy.columns[position]
        if left is None or right is None or left.is_array or right.is_array:
            return False
        is_portable = left.family == right.family and left.family in _PORTABLE_FAMILIES
        is_number = left.family in _NUMBERS and right.family in _NUMBERS
        if not (is_portable or is_number or left.type == right.type == "uuid"):
            return False
    return True


def checksums_query(selection: Selection) -> str:
    """Return the query for each bucket with its rows, those of them that have a hash, and the sum of the hashes."""
    positions = range(len(selection.columns))
    digest = _digest(selection, positions, digits=15)
    if selection.is_all_postgres:
        digest = f'hashtextextended(({_joined(selection, positions)}) COLLATE "C", 0)'
    # MySQL's text is null above max_allowed_packet. OFFSET keeps PostgreSQL from computing the hash twice.
    fence = " OFFSET 0" if selection.dialect == "postgres" else ""
    rows = f"SELECT {_bucket(selection)} AS bucket, {digest} AS digest FROM {selection.table}{fence}"
    return f"SELECT bucket, count(*), count(digest), sum(digest) FROM ({rows}) AS hashed GROUP BY bucket"


def rows_query(selection: Selection, buckets: Collection[int] | None) -> str:
    """Return the query for the bucket and the values of each row in some buckets, or for 0 and the values of all."""
    values = ", ".join("NULL" if column is None else _value(selection.dialect, column) for column in selection.columns)
    if buckets is None:
        return f"SELECT 0, {values} FROM {selection.table}"
    bucket = _bucket(selection)
    return f"SELECT {bucket}, {values} FROM {selection.table} WHERE {bucket} IN ({', '.join(map(str, buckets))})"


def _value(dialect: Dialect, column: Column) -> str:
    """Return a value in a form that the driver can load, whatever its range."""
    name = _quoted(dialect, column.name)
    if dialect == "mysql":
        # The text of a FLOAT has only six digits.
        return {"bit": f"{name} + 0", "float": f"{name} + 0e0"}.get(column.family, name)
    if dialect == "sqlite" or (column.family == "binary" and not column.is_array):
        return name
    if column.is_array or column.type == "hstore":
        return f"to_json({name})::text"
    if column.type == "bit":
        return f"'b' || {name}::text"
    if column.type == "money":
        return f"{name}::numeric::text"
    if column.family == "other":
        # A cast would add a mask to an address, and a row of nulls is itself null to IS NULL.
        return f"CASE WHEN num_nulls({name}) = 0 THEN concat({name}) END"
    return f"{name}::text"


def _bucket(selection: Selection) -> str:
    key = selection.columns[selection.key[0]]
    if selection.has_integer_key and key is not None and key.family in _NUMBERS:
        remainder = f"abs(mod({_quoted(selection.dialect, key.name)}, {_BUCKETS}))"
        return f"{remainder}::int" if selection.dialect == "postgres" else f"CAST({remainder} AS SIGNED)"
    return _digest(selection, selection.key, digits=4)


def _digest(selection: Selection, positions: Sequence[int], *, digits: int) -> str:
    """Return the first hexadecimal digits of the hash of some columns, as a number. MySQL 9.6 has no MD5."""
    joined = _joined(selection, positions)
    if selection.dialect == "postgres":
        hexadecimal = f"left(encode(sha256(convert_to({joined}, 'UTF8')), 'hex'), {digits})"
        return f"('x' || {hexadecimal})::bit({4 * digits})::bigint"
    return f"CAST(CONV(LEFT(SHA2({joined}, 256), {digits}), 16, 10) AS UNSIGNED)"


def _joined(selection: Selection, positions: Sequence[int]) -> str:
    """Return the texts of some columns. ASCII's unit separator is between them, and its record separator is null."""
    texts = []
    for position in positions:
        column = selection.columns[position]
        text = "NULL" if column is None else _text(selection.dialect, column)
        texts.append(f"rtrim({text})" if position in selection.padded else text)
    if selection.dialect == "postgres":
        return f"array_to_string(ARRAY[{', '.join(texts)}]::text[], chr(31), chr(30))"
    filled = ", ".join(f"COALESCE(CONVERT({text} USING utf8mb4), _utf8mb4 X'1E')" for text in texts)
    return f"CONCAT_WS(_utf8mb4 X'1F', {filled})"


def _text(dialect: Dialect, column: Column) -> str:
    """Return a value's text, which for the usual types is the same in PostgreSQL and MySQL."""
    name = _quoted(dialect, column.name)
    if dialect == "mysql":
        if column.family in ("binary", "geometry"):
            return f"SHA2({name}, 256)"
        if column.scale or (column.family in ("time", "timestamp", "instant") and column.fraction_digits != 0):
            return f"TRIM(TRAILING '.' FROM TRIM(TRAILING '0' FROM {name}))"
        return _value(dialect, column)
    match None if column.is_array else column.family:
        case "boolean":
            return f"{name}::int::text"
        case "decimal":
            return f"CASE WHEN scale({name}) > 0 THEN rtrim(rtrim({name}::text, '0'), '.') ELSE {name}::text END"
        case "float":
            return f"{name}::float8::text"
        case "binary":
            return f"encode(sha256({name}), 'hex')"
        case "instant":
            return f"({name} AT TIME ZONE 'UTC')::text"
        case "json":
            return f"{name}::jsonb::text"
    return _value(dialect, column)


def _quoted(dialect: Dialect, name: str) -> str:
    return "`" + name.replace("`", "``") + "`" if dialect == "mysql" else double_quoted(name)
