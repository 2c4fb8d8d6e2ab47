"""Debezium's dates, timestamps and decimals of any scale, as dates and numbers in a document.

The index decides: a field that it already maps in another way keeps Debezium's own representation.
"""

from collections.abc import Collection
from functools import lru_cache
from typing import Any, Final, NamedTuple

from ottla.connect.api import DataType
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import logical_type, with_finite_bounds

_SCHEMAS_MAX: Final = 1000


class SemanticField(NamedTuple):
    mapping: dict[str, str]
    convert: Convert


@lru_cache(_SCHEMAS_MAX)
def semantic_fields(schema: DataType) -> dict[str, SemanticField]:
    """Return the fields of a row that have such a type, by name."""
    fields = {}
    for field in schema.fields:
        logical, convert = logical_type(field.type) or (None, None)
        if logical is None or convert is None:
            continue
        if logical.kind == "decimal":
            fields[field.name] = SemanticField({"type": "double"}, convert)
        elif logical.kind in ("date", "timestamp"):
            fields[field.name] = SemanticField({"type": "date"}, _iso_text(with_finite_bounds(logical, convert)))
    return fields


def converted_fields(row: dict[str, Any], schema: DataType, names: Collection[str]) -> dict[str, Any]:
    """Return the values of these semantic fields for the document."""
    fields = semantic_fields(schema)
    return {name: fields[name].convert(row[name]) for name in names if row.get(name) is not None}


def _iso_text(convert: Convert) -> Convert:
    def text(value: Any) -> Any:
        try:
            # Text keeps the microseconds in the stored document, although the index has milliseconds.
            return convert(value).isoformat()
        except ValueError as error:
            # The server rejects this document alone, and quotes the text. A number it would take for milliseconds.
            return f"not a supported date: {error}"

    return text
