"""Schemas that others have registered: the SQL types that they have, and how rows are written with them.

SQL has no unions. As in Kafka Connect, a union and a Protobuf ``oneof`` are a struct with a field for each alternative.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serializer import Declared
from ottla.formats.types.annotations import DEFAULT_PRECISION
from ottla.formats.types.conversion import Convert, each_item, nullable, unchanged
from ottla.formats.types.model import DataType, Field, Kind, struct_of
from ottla.sql import types
from ottla.sql.formats.coercion import by_upper_case

UNION: Final = "<union>"
"""The name of a struct that stands for a union."""
ONEOF: Final = "<oneof>"
"""The name of a struct whose fields belong to the enclosing message."""
_SCALARS: Final[Mapping[Kind, DataType]] = {
    **{scalar.kind: scalar for scalar in types.BY_KEYWORD.values()},
    "int8": types.INTEGER,
    "int16": types.INTEGER,
    "float32": types.DOUBLE,
    "enum": types.STRING,
}


class ForeignSchema(Struct, frozen=True):
    """A schema's type, with structs for its unions, and the writer of what ``fitter`` makes for that type."""

    type: DataType
    declared: Declared


def rewritten(data_type: DataType, rewrite: Callable[[DataType], DataType]) -> DataType:
    """Return a type after ``rewrite`` of all its parts, from the innermost."""
    return rewrite(
        replace(
            data_type,
            keys=data_type.keys and rewritten(data_type.keys, rewrite),
            items=data_type.items and rewritten(data_type.items, rewrite),
            fields=tuple(replace(field, type=rewritten(field.type, rewrite)) for field in data_type.fields),
            branches=tuple(rewritten(branch, rewrite) for branch in data_type.branches),
        )
    )


def with_union_structs(data_type: DataType, branch_name: Callable[[int, DataType], str]) -> DataType:
    """Return a type in which each union is a struct."""

    def rewrite(part: DataType) -> DataType:
        if part.kind != "union":
            return part
        fields = ((branch_name(index, branch), branch) for index, branch in enumerate(part.branches))
        return struct_of(fields, name=UNION, optional=part.optional)

    return rewritten(data_type, rewrite)


def sql_type(data_type: DataType, *, keep_case: bool) -> DataType | None:
    """Return the SQL type of a schema's type, or None if there is none. Fields without one are left out."""
    match data_type.kind:
        case "struct":
            fields = ((field.name, sql_type(field.type, keep_case=keep_case)) for field in data_type.fields)
            return types.struct_type((name if keep_case else name.upper(), kept) for name, kept in fields if kept)
        case "array":
            item = sql_type(data_type.item, keep_case=keep_case)
            return item and types.array_type(item)
        case "map":
            key, item = (sql_type(part, keep_case=keep_case) for part in data_type.children)
            return types.map_type(key, item) if key and item and not key.is_container else None
        case "decimal":
            precision, scale = data_type.precision or DEFAULT_PRECISION, data_type.scale or 0
            return types.decimal_type(precision, scale) if 0 <= scale <= precision else None
    return _SCALARS.get(data_type.kind)


def fitter(given: DataType, target: DataType) -> Convert:
    """Return the function that makes a value of a schema's type of a SQL value. Both raise ``ValueError``."""
    if given.kind != target.kind and given.is_container:
        raise ValueError(f"it is {given}, but the schema has {target}")
    match given.kind:
        case "struct":
            return _struct_fitter(given, target)
        case "array":
            return each_item(nullable(fitter(given.item, target.item)))
        case "map":
            fitter(given.key, target.key)
            item = nullable(fitter(given.item, target.item))
            return lambda entries: {key: item(value) for key, value in entries.items()}
    if given != (expected := sql_type(target, keep_case=True)):
        raise ValueError(f"it is {given}, but the schema has {expected or target}")
    return unchanged


def _struct_fitter(given: DataType, target: DataType) -> Convert:
    exact = {field.name: field for field in target.fields}
    folded = by_upper_case(exact)
    steps: dict[str, tuple[str, Convert]] = {}
    for field in given.fields:
        found = exact.get(field.name) or folded.get(field.name.upper())
        if found is None or found.name in steps:
            raise ValueError(f"the schema has no field for {field.name}; it has {', '.join(exact)}")
        try:
            steps[found.name] = field.name, nullable(fitter(field.type, found.type))
        except ValueError as error:
            raise ValueError(f"{field.name}: {error}") from None

    def fit(value: Mapping[str, Any]) -> Any:
        # The STRUCT of an INSERT lacks the fields that it has not given.
        values = {name: convert(value[source]) for name, (source, convert) in steps.items() if source in value}
        if target.name not in (UNION, ONEOF):
            return _complete(values, target.fields)
        chosen = {name: content for name, content in values.items() if content is not None}
        if len(chosen) > 1:
            raise ValueError(f"only one of {', '.join(chosen)} may be set")
        return chosen if target.name == ONEOF else next(iter(chosen.values()), None)

    if target.name != UNION:
        for field in target.fields:
            if field.name not in steps and _is_required(field):
                raise ValueError(f"there is no column for the required field {field.name}")
    return fit


def _complete(values: Mapping[str, Any], fields: Iterable[Field]) -> dict[str, Any]:
    record: dict[str, Any] = {}
    for field in fields:
        value = values.get(field.name)
        if field.type.name == ONEOF:
            record.update(value or {})
        elif value is not None or (field.type.optional and (field.name in values or not field.omissible)):
            record[field.name] = value
        elif _is_required(field):
            raise ValueError(f"field {field.name} of the schema cannot be null")
    return record


def _is_required(field: Field) -> bool:
    return not (field.omissible or field.type.optional)
