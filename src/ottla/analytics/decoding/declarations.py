"""Applies the types that a user has declared for columns."""

from collections.abc import Mapping

from msgspec.structs import replace

from ottla.analytics.decoding.changes import row_type
from ottla.analytics.decoding.columns import value_columns
from ottla.analytics.field_names import RESERVED
from ottla.formats.types.model import DataType, Field


def with_declared(value_type: DataType, declared: Mapping[str, DataType]) -> DataType:
    """Return the type of values with declared columns. Only JSON may have more fields than are known.

    In Debezium's envelope, the columns of the row can be declared too. Raises ``ValueError``.
    """
    for name, column in declared.items():
        if row_type(value_type) is None or _position(value_type, name) is not None:
            value_type = _with_column(value_type, name, column)
            continue
        for image in filter(None, map(value_type.field, ("before", "after"))):
            value_type = _with_column(value_type, image.name, _with_column(image.type, name, column))
    return value_type


def _with_column(struct: DataType, name: str, column: DataType) -> DataType:
    if struct.kind == "null":
        struct = DataType("struct", open=True)
    fields = list(struct.fields)
    position = _position(struct, name)
    if position is not None:
        fields[position] = replace(fields[position], type=column)
    elif struct.open and name.lower() not in RESERVED:
        fields.append(Field(name, column))
    else:
        raise ValueError(f"a type is declared for {name}, but the columns are: {', '.join(value_columns(struct))}")
    return replace(struct, fields=tuple(fields))


def _position(struct: DataType, name: str) -> int | None:
    names = [column.lower() for column in value_columns(struct)]
    return names.index(name.lower()) if struct.fields and name.lower() in names else None
