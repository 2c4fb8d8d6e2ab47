"""Keeps the Avro schema of change events backward compatible when a table gets a required column.

A reader's schema may gain only fields that have a default. NOT NULL says nothing about the events from before it, so
the same rows are written with optional columns if the registry rejects the exact schema.
"""

from msgspec.structs import replace

from ottla.formats.types.model import DataType


def with_optional_columns(schema: DataType) -> DataType:
    """Return the type of an envelope or an unwrapped row with optional columns. Any other type is unchanged."""
    name = schema.name or ""
    if name.endswith(".Envelope"):
        fields = [replace(field, type=with_optional_columns(field.type)) for field in schema.fields]
    elif name.endswith(".Value"):
        fields = [replace(field, type=replace(field.type, optional=True)) for field in schema.fields]
    else:
        return schema
    return replace(schema, fields=tuple(fields))
