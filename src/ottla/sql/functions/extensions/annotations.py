"""The SQL types of Python's annotations, and the conversions of values in both directions.

Both directions copy containers, so a user's function can neither change a row nor keep a part of one.
"""

from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from types import NoneType, UnionType
from typing import Annotated, Any, Final, Union, get_args, get_origin, get_type_hints, is_typeddict

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.types.conversion import Convert, each_item, expect, nullable, unchanged
from ottla.formats.types.model import INTEGER_BITS, DataType
from ottla.formats.types.temporal import FROM_INTEGER, TO_INTEGER
from ottla.model.event_classes import unaliased
from ottla.sql import types
from ottla.sql.errors import first_duplicate
from ottla.sql.functions.operators.arithmetic import decimal_rounding, narrow
from ottla.sql.parser.data_types import parse_data_type

_SCALARS: Final[Mapping[type, DataType]] = {
    bool: types.BOOLEAN,
    int: types.BIGINT,
    float: types.DOUBLE,
    str: types.STRING,
    bytes: types.BYTES,
    date: types.DATE,
    time: types.TIME,
    datetime: types.TIMESTAMP,
}


class Declared(Struct, frozen=True):
    """An annotation. Both conversions take None; ``to_sql`` raises an exception for a value of another type."""

    type: DataType
    to_python: Convert
    to_sql: Convert
    allows_none: bool = False


def declared(annotation: Any) -> Declared:
    """Return the meaning of an annotation. Raises ``TypeError`` if it has no SQL type."""
    annotation = unaliased(annotation)
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin in (Union, UnionType) and len(arguments) == 2 and NoneType in arguments:
        return replace(declared(arguments[arguments[0] is NoneType]), allows_none=True)
    if origin is Annotated:
        texts = [text for text in arguments[1:] if isinstance(text, str)]
        return _scalar(unaliased(arguments[0]), parse_data_type(texts[0])) if texts else declared(arguments[0])
    if origin is list:
        item = declared(arguments[0])
        return _declared(types.array_type(item.type), each_item(item.to_python), each_item(item.to_sql))
    if origin is dict:
        return _map(declared(arguments[0]), declared(arguments[1]))
    if is_typeddict(annotation):
        return _struct({name: declared(hint) for name, hint in get_type_hints(annotation, include_extras=True).items()})
    if annotation is Decimal:
        raise TypeError('Decimal needs a precision and a scale, as in Annotated[Decimal, "DECIMAL(10, 2)"]')
    if annotation not in _SCALARS:
        raise TypeError(f"{annotation!r} has no SQL type")
    return _scalar(annotation, _SCALARS[annotation])


def _declared(data_type: DataType, to_python: Convert | None, to_sql: Convert) -> Declared:
    return Declared(data_type, nullable(to_python), nullable(to_sql))


def _scalar(python_type: Any, data_type: DataType) -> Declared:
    kind = data_type.kind
    if data_type != _SCALARS.get(python_type) and (python_type, kind) not in ((int, "int32"), (Decimal, "decimal")):
        raise TypeError(f"{python_type!r} cannot be {data_type}")
    accepted = (python_type, int) if python_type in (float, Decimal) else (python_type,)
    convert = _normalizer(data_type)

    def to_sql(value: Any) -> Any:
        # A bool is an int and a datetime is a date, but not in SQL.
        if not isinstance(value, accepted) or (type(value) in (bool, datetime) and type(value) is not python_type):
            raise ValueError(f"{type(value).__name__} where {python_type.__name__} is expected")
        return convert(value)

    return _declared(data_type, FROM_INTEGER.get(kind), to_sql)


def _normalizer(data_type: DataType) -> Convert:
    """Return the conversion of an instance of the type's class, or of a subclass, to its value in a row."""

    def integer(value: int) -> int:
        if narrow(value, INTEGER_BITS[data_type.kind]) != value:
            raise ValueError(f"the value is out of range for {data_type}")
        return int(value)

    match data_type.kind:
        case "int32" | "int64":
            return integer
        case "decimal":
            return decimal_rounding(data_type)
        case "float64":
            return float
        case "string":
            return lambda text: text.encode().decode()  # Fails for an unpaired surrogate, which no format can write.
        case "bytes":
            return bytes
    return TO_INTEGER.get(data_type.kind, unchanged)


def _map(key: Declared, item: Declared) -> Declared:
    if key.type.is_container:
        raise TypeError(f"the keys of a dict cannot be {key.type}")

    def converting(convert_key: Convert, convert_item: Convert) -> Callable[[Any], dict[Any, Any]]:
        return lambda entries: {convert_key(name): convert_item(value) for name, value in expect(entries, dict).items()}

    def key_to_sql(name: Any) -> Any:
        if name is None:
            raise ValueError("the key of a MAP cannot be None")
        return key.to_sql(name)

    return _declared(
        types.map_type(key.type, item.type),
        converting(key.to_python, item.to_python),
        converting(key_to_sql, item.to_sql),
    )


def _struct(fields: Mapping[str, Declared]) -> Declared:
    """The names of the fields are in upper case in SQL, as names without quotes are."""
    if duplicate := first_duplicate(name.upper() for name in fields):
        raise TypeError(f"two fields are named {duplicate} in SQL")

    def to_python(struct: dict[str, Any]) -> dict[str, Any]:
        return {name: field.to_python(struct[name.upper()]) for name, field in fields.items()}

    def to_sql(struct: Any) -> dict[str, Any]:
        if unknown := expect(struct, dict).keys() - fields.keys():
            raise ValueError(f"unknown field {unknown.pop()!r}")
        return {name.upper(): field.to_sql(struct.get(name)) for name, field in fields.items()}

    data_type = types.struct_type((name.upper(), field.type) for name, field in fields.items())
    return _declared(data_type, to_python, to_sql)
