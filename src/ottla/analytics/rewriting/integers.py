"""Gives the integers of JSON 128 bits. DuckDB reads them so from a file if they have both signs."""

from collections.abc import Iterable

import pyarrow as pa

from ottla.analytics.database import identifier


def with_hugeints(query: str, columns: Iterable[pa.Field]) -> str:
    """Return a query with HUGEINT for BIGINT in some of its columns, also within structs and lists."""
    widened = {identifier(column.name): _widened(identifier(column.name), column.type) for column in columns}
    replacements = ", ".join(f"{value} AS {name}" for name, value in widened.items() if value != name)
    return f"SELECT * REPLACE ({replacements}) FROM ({query})" if replacements else query  # noqa: S608


def _widened(value: str, kind: pa.DataType) -> str:
    """Return an expression for a value with HUGEINT, or the value itself if it has no BIGINT."""
    if kind == pa.int64():
        return f"{value}::HUGEINT"
    if pa.types.is_list(kind) and (item := _widened("item", kind.value_type)) != "item":
        return f"list_transform({value}, lambda item: {item})"
    if pa.types.is_struct(kind):
        names = [identifier(field.name) for field in kind]
        parts = [f"({value}).{name}" for name in names]
        widened = list(map(_widened, parts, (field.type for field in kind)))
        if widened != parts:
            fields = ", ".join(f"{name} := {part}" for name, part in zip(names, widened, strict=True))
            return f"(CASE WHEN {value} IS NOT NULL THEN struct_pack({fields}) END)"
    return value
