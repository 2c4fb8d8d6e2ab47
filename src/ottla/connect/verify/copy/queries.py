"""The SQL that reads a table's rows, and that sums their hashes in buckets within the database. Pure.

Checksums only narrow the search: equal sums mean equal rows, but equal rows may have different texts in two
databases. A row's bucket is a hash of its key, because two collations share no order in which to cut ranges.
"""
# ruff: noqa: S608 - names are quoted

from collections.abc import Collection, Sequence
from typing import Final

from msgspec import Struct

from ottla.connect.connectors.databases.model import Column, Dialect, double_quoted

_BUCKETS: Final = 16_381
"""A prime, because many keys are multiples of a power of two."""
_NUMBERS: Final = ("integer", "decimal")
_ASCII_FAMILIES: Final = (*_NUMBERS, "float", "date", "time", "timestamp", "instant")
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
    verbatim: Collection[int] = ()
    """The positions of the JSON columns whose text counts, because both sides keep it."""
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
    """Return the query for each bucket with the number of its rows, and the sum of their hashes."""
    joined = _joined(selection, range(len(selection.columns)))
    rows = selection.table
    bucket = _bucket(selection)
    if selection.dialect == "mysql":
        # The text is null above max_allowed_packet. Such a row gets a random hash, and so a closer look.
        digest = _number("mysql", f"COALESCE(SHA2({joined}, 256), SHA2(UUID(), 256))", digits=14)
    elif selection.is_all_postgres:
        digest = _postgres_hash(joined)
    else:
        # Adding up bytes is faster than parsing digits. OFFSET keeps the hash from being computed for each byte.
        rows = f"(SELECT {bucket} AS bucket, {_postgres_sha256(joined)} AS hash FROM {rows} OFFSET 0) AS hashed"
        bucket = "bucket"
        digest = " + ".join(f"(get_byte(hash, {index})::bigint << {48 - 8 * index})" for index in range(7))
    return f"SELECT {bucket}, count(*), sum({digest}) FROM {rows} GROUP BY 1"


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
    joined = _joined(selection, selection.key)
    if selection.is_all_postgres:
        return f"abs(mod({_postgres_hash(joined)}, {_BUCKETS}))::int"
    # MySQL 9.6 has no MD5.
    hexadecimal = (
        f"SHA2({joined}, 256)" if selection.dialect == "mysql" else f"encode({_postgres_sha256(joined)}, 'hex')"
    )
    return f"mod({_number(selection.dialect, hexadecimal, digits=6)}, {_BUCKETS})"


def _postgres_hash(text: str) -> str:
    return f'hashtextextended(({text}) COLLATE "C", 0)'


def _postgres_sha256(text: str) -> str:
    return f"sha256(textsend({text}))"  # That is the client's encoding, UTF-8.


def _number(dialect: Dialect, hexadecimal: str, *, digits: int) -> str:
    """Return the first digits of a hexadecimal text as a number."""
    if dialect == "postgres":
        return f"('x' || left({hexadecimal}, {digits}))::bit({4 * digits})::bigint"
    return f"CAST(CONV(LEFT({hexadecimal}, {digits}), 16, 10) AS UNSIGNED)"


def _joined(selection: Selection, positions: Sequence[int]) -> str:
    """Return the texts of some columns. ASCII's unit separator is between them, and its record separator is null."""
    is_postgres = selection.dialect == "postgres"
    null = "chr(30)" if is_postgres else "_utf8mb4 X'1E'"
    texts = []
    for position in positions:
        column = selection.columns[position]
        text_of = _value if position in selection.verbatim else _text
        text = "NULL" if column is None else text_of(selection.dialect, column)
        if position in selection.padded:
            text = f"rtrim({text})"
        if not is_postgres and column is not None and column.family not in _ASCII_FAMILIES:
            text = f"CONVERT({text} USING utf8mb4)"
        texts.append(f"COALESCE({text}, {null})")
    return _concatenated(texts) if is_postgres else f"CONCAT_WS(_utf8mb4 X'1F', {', '.join(texts)})"


def _concatenated(texts: Sequence[str]) -> str:
    """The operator is faster than PostgreSQL's functions. In a balanced tree it copies each text only a few times."""
    if len(texts) == 1:
        return texts[0]
    middle = len(texts) // 2
    return f"({_concatenated(texts[:middle])} || chr(31) || {_concatenated(texts[middle:])})"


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
            return f"trim_scale({name})::text"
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
