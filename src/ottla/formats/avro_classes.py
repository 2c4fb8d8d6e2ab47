"""The Avro schema of a Python class.

``int`` is a long, ``float`` a double, ``X | None`` a union with null; a default of the class is one of the schema. A
field may name another type: ``Annotated[int, msgspec.Meta(extra={"avro": "int"})]``.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec
from msgspec import NODEFAULT, Struct, inspect

from ottla.formats.avro_schema import MISSING, NAME, AvroError, all_types, fits, parse_avro, print_avro
from ottla.formats.python_values import model_values
from ottla.formats.registry.class_unions import untagged_classes
from ottla.model.models import is_model

_SIMPLE: Final[Mapping[type, Any]] = {
    inspect.NoneType: "null",
    inspect.BoolType: "boolean",
    inspect.IntType: "long",
    inspect.FloatType: "double",
    inspect.StrType: "string",
    inspect.BytesType: "bytes",
    inspect.ByteArrayType: "bytes",
    inspect.DateTimeType: {"type": "long", "logicalType": "timestamp-micros"},
    inspect.DateType: {"type": "int", "logicalType": "date"},
    inspect.TimeType: {"type": "long", "logicalType": "time-micros"},
    inspect.UUIDType: {"type": "string", "logicalType": "uuid"},
}
_LISTS: Final = (inspect.ListType, inspect.SetType, inspect.FrozenSetType, inspect.CollectionType, inspect.VarTupleType)
_RECORDS: Final = (inspect.StructType, inspect.DataclassType, inspect.TypedDictType)
_EXTRA: Final = "avro"
_EMPTY: Final = (list, dict, set, frozenset)
"""Factories whose result is the same each time, and so a default."""


class _Field(Struct, frozen=True):
    name: str
    type: Any
    default: Any
    factory: Any


def avro_schema_of(kind: Any, *, namespace: str = "") -> str:
    """Return the schema of a class, a union of classes, or any type that ``msgspec`` knows. Raises ``AvroError``."""
    deriving = _Deriving()
    branches = [deriving.schema(_info(member, ""), f"/{member.__name__}") for member in untagged_classes(kind)]
    tree = branches or deriving.schema(_info(kind, ""), "")
    if namespace and branches:
        # A record that an earlier branch contains is only named.
        tree = [f"{namespace}.{one}" if isinstance(one, str) else one | {"namespace": namespace} for one in branches]
    elif namespace and isinstance(tree, dict) and "name" in tree:
        tree["namespace"] = namespace
    schema = parse_avro(json.dumps(tree), check_names=False)
    for one in all_types(schema):
        for field in one.fields:
            if field.default is not MISSING and not fits(field.schema, field.default):
                field.default = MISSING  # A time's default, for example, is not a number here.
    return print_avro(schema)


def _info(kind: Any, path: str) -> Any:
    try:
        return inspect.type_info(kind)
    except (TypeError, NameError) as error:
        raise AvroError(path, f"{kind!r} has no schema: {error}") from None


class _Deriving:
    def __init__(self) -> None:
        self._named: dict[str, Any] = {}
        """The classes that have a name in the schema already."""

    def schema(self, info: Any, path: str) -> Any:
        if isinstance(info, inspect.Metadata):
            own = (info.extra or {}).get(_EXTRA)
            return self.schema(info.type, path) if own is None else own
        if type(info) in _SIMPLE:
            return _SIMPLE[type(info)]
        if isinstance(info, inspect.UnionType):
            return self._union(info, path)
        if isinstance(info, _LISTS):
            return {"type": "array", "items": self.schema(info.item_type, f"{path}/items")}
        if isinstance(info, inspect.DictType):
            if not isinstance(info.key_type, inspect.StrType):
                raise AvroError(path, "the keys of an Avro map must be strings: dict[str, ...]")
            return {"type": "map", "values": self.schema(info.value_type, f"{path}/values")}
        if isinstance(info, inspect.EnumType):
            return self._enum(info.cls, path)
        if isinstance(info, inspect.LiteralType):
            return _common([type(one) for one in info.values], path)
        if isinstance(info, _RECORDS) or (isinstance(info, inspect.CustomType) and is_model(info.cls)):
            return self._record(info, path)
        raise AvroError(path, _fault(info))

    def _union(self, info: Any, path: str) -> Any:
        parts = sorted(info.types, key=lambda one: not isinstance(one, inspect.NoneType))
        return [self.schema(one, path) for one in parts]

    def _enum(self, kind: Any, path: str) -> Any:
        values = [one.value for one in kind]
        if not all(isinstance(one, str) and NAME.fullmatch(one) for one in values):
            return _common([type(one) for one in values], path)
        return self._declared(kind, path, lambda: {"type": "enum", "name": kind.__name__, "symbols": values})

    def _record(self, info: Any, path: str) -> Any:
        kind = info.cls

        def declare() -> Any:
            fields = [self._field(one, f"{path}/{one.name}") for one in _fields(info, path)]
            tag = getattr(info, "tag", None)
            if tag is not None:
                # It tells records of a union apart, when they are written and when they are read.
                only = {"type": "enum", "name": f"{kind.__name__}Tag", "symbols": [str(tag)]}
                fields.insert(0, {"name": info.tag_field, "type": only})
            return {"type": "record", "name": kind.__name__, "fields": fields}

        if getattr(info, "array_like", False):
            raise AvroError(
                path, f"{kind.__name__} is encoded as an array (array_like), but Avro records need named fields"
            )
        return self._declared(kind, path, declare)

    def _declared(self, kind: Any, path: str, declare: Callable[[], Any]) -> Any:
        name = kind.__name__
        if name in self._named:
            if self._named[name] is not kind:
                raise AvroError(path, f"two classes have the name {name}; in Avro each needs its own")
            return name
        self._named[name] = kind
        return declare()

    def _field(self, field: _Field, path: str) -> Any:
        if not NAME.fullmatch(field.name):
            raise AvroError(path, f"{field.name!r} is not a valid Avro field name: use letters, digits and _")
        schema = self.schema(field.type, path)
        written = {"name": field.name, "type": schema}
        default = field.default
        if default is NODEFAULT and field.factory in _EMPTY:
            default = field.factory()
        if default is NODEFAULT:
            return written
        default = msgspec.to_builtins(default, builtin_types=(bytes,), enc_hook=model_values)
        if isinstance(schema, list) and schema[0] == "null" and default is not None:
            # Avro's defaults are of the first type of a union.
            written["type"] = [*schema[1:], "null"]
        return written | {"default": default.decode("latin-1") if isinstance(default, bytes) else default}


def _fields(info: Any, path: str) -> Iterator[_Field]:
    if not isinstance(info, inspect.CustomType):
        for one in info.fields:
            yield _Field(one.encode_name, one.type, one.default, one.default_factory)
        return
    model: Any = info.cls
    for name, one in model.model_fields.items():
        default = NODEFAULT if one.is_required() or one.default_factory is not None else one.default
        wanted = one.serialization_alias or one.alias or name
        found = _info(one.annotation, f"{path}/{name}")
        extra = next((meta.extra for meta in one.metadata if isinstance(meta, msgspec.Meta) and meta.extra), None)
        if extra is not None:
            found = inspect.Metadata(found, None, extra)
        yield _Field(wanted, found, default, one.default_factory or NODEFAULT)


def _common(kinds: list[type], path: str) -> str:
    """Return the type of all values of an enum or a ``Literal``."""
    types = {str: "string", int: "long", bytes: "bytes"}
    if len(set(kinds)) != 1 or kinds[0] not in types:
        raise AvroError(path, f"these values have no common type: {', '.join(one.__name__ for one in kinds)}")
    return types[kinds[0]]


def _fault(info: Any) -> str:
    if isinstance(info, inspect.DecimalType):
        return (
            "Avro needs the precision and scale of a Decimal: Annotated[Decimal, msgspec.Meta(extra={'avro': {'type': "
            "'bytes', 'logicalType': 'decimal', 'precision': 12, 'scale': 2}})]"
        )
    name = getattr(info, "cls", type(info)).__name__
    return f"{name.removesuffix('Type')} has no Avro type: Annotated[..., msgspec.Meta(extra={{'avro': ...}})]"
