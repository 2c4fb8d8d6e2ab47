"""What is wrong with a value that an Avro schema does not take. ``fastavro``'s own errors name no place in it."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ottla.formats.avro_schema import MISSING, AvroSchema
from ottla.formats.values.avro_numbers import convert_number, is_convertible
from ottla.formats.values.avro_unions import branch_name

_PYTHON: Final[Mapping[str, tuple[type, ...]]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "string": (str,),
    "bytes": (bytes, bytearray),
    "fixed": (bytes, bytearray),
}


def fault_in(schema: AvroSchema, value: Any, path: str = "") -> str | None:
    """Return the place that does not fit, and why; None if nothing is found."""
    return next(_faults(schema, value, path), None)


def _faults(schema: AvroSchema, value: Any, path: str) -> Iterator[str]:
    match schema.kind:
        case "union":
            yield from _faults_of_union(schema, value, path)
        case "record" | "error" if isinstance(value, Mapping):
            names = {field.name: field for field in schema.fields}
            for name in value.keys() - names.keys() - {"-type"}:
                yield f"{path}/{name}: {schema.short_name} has no such field; available: {', '.join(names)}"
            for name, field in names.items():
                if name in value:
                    yield from _faults(field.schema, value[name], f"{path}/{name}")
                elif field.default is MISSING:
                    yield from (f"{path}/{name}: missing" for _ in _faults(field.schema, None, ""))
        case "array" if isinstance(value, list | tuple):
            for number, one in enumerate(value):
                yield from _faults(schema.inner, one, f"{path}/{number}")
        case "map" if isinstance(value, Mapping):
            for name, one in value.items():
                yield from _faults(schema.inner, one, f"{path}/{name}")
        case _:
            if (reason := _scalar_fault(schema, value)) is not None:
                yield f"{path or '/'}: {reason}"


def _scalar_fault(schema: AvroSchema, value: Any) -> str | None:
    if is_convertible(schema, value):
        try:
            convert_number(schema, value)
        except ValueError as error:
            return str(error)
    elif not _fits(schema, value):
        shown = repr(value)
        return f"{shown if len(shown) < 60 else type(value).__name__} is not a valid {_named(schema)}"
    return None


def _faults_of_union(schema: AvroSchema, value: Any, path: str) -> Iterator[str]:
    if isinstance(value, tuple) and len(value) == 2:
        for branch in schema.branches:
            if value[0] == branch_name(branch):
                yield from _faults(branch, value[1], path)
                return
    found = [fault_in(branch, value, path) for branch in schema.branches]
    if None in found:
        return
    others = [fault for branch, fault in zip(schema.branches, found, strict=True) if branch.kind != "null"]
    if len(others) == 1 and others[0] is not None:
        yield others[0]
        return
    yield f"{path or '/'}: {type(value).__name__} matches none of {', '.join(map(_named, schema.branches))}"


def _fits(schema: AvroSchema, value: Any) -> bool:
    if "logicalType" in schema.properties and not isinstance(value, str | int | float | bytes | None):
        return True
    if schema.kind == "enum":
        return value in schema.symbols
    return isinstance(value, _PYTHON.get(schema.kind, ()))


def _named(schema: AvroSchema) -> str:
    return schema.short_name or schema.kind
