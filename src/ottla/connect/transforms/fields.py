"""The transforms of Apache Kafka that add, remove, rename and mask fields."""

from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Record, Setting, SinkRecord, Type, Values, struct_of
from ottla.connect.transforms.parts import REPLACE_NULL, Compiled, PartTransform, field_type, on_fields, rebuilt, text
from ottla.formats.java.numbers import narrowed, shortest_float32
from ottla.formats.types.model import INTEGER_BITS, Kind
from ottla.formats.types.temporal import FROM_INTEGER, timestamp_of
from ottla.formats.values.decimals import from_unscaled, to_decimal, to_unscaled

_INSERTED: Final[Mapping[str, Kind]] = {
    "topic": "string",
    "partition": "int32",
    "offset": "int64",
    "timestamp": "timestamp",
    "static": "string",
}
_REQUIRED: Final = "A `!` after the name makes the field required."


class InsertField(PartTransform):
    """Adds fields with the record's topic, partition, offset or timestamp, or with a constant."""

    settings = Definition(
        TOPIC_FIELD := Setting("topic.field", Type.STRING, f"The field for the topic. {_REQUIRED}"),
        PARTITION_FIELD := Setting("partition.field", Type.STRING, "The field for the partition."),
        OFFSET_FIELD := Setting("offset.field", Type.STRING, "The field for the offset; only in sinks."),
        TIMESTAMP_FIELD := Setting("timestamp.field", Type.STRING, "The field for the timestamp."),
        STATIC_FIELD := Setting("static.field", Type.STRING, "The field for `static.value`."),
        STATIC_VALUE := Setting("static.value", Type.STRING, "A constant string."),
        REPLACE_NULL,
    )

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        settings = (self.TOPIC_FIELD, self.PARTITION_FIELD, self.OFFSET_FIELD, self.TIMESTAMP_FIELD, self.STATIC_FIELD)
        names = {setting.name.removesuffix(".field"): text(config, setting) for setting in settings}
        self._fields = {
            source: Field(name[:-1] if name[-1] in "?!" else name, DataType(kind, optional=name[-1] != "!"))
            for source, kind in _INSERTED.items()
            if (name := names[source])
        }
        self._constant = text(config, self.STATIC_VALUE)
        if not self._fields:
            raise config.error(self.STATIC_FIELD, "set at least one of the settings that end with .field")
        if "static" in self._fields and self.STATIC_VALUE not in config:
            raise config.error(self.STATIC_VALUE, "this setting is missing")

    def __call__(self, record: Record) -> Record:
        value, schema = self.part(record)
        if value is None:
            return record
        schema, read = self.compiled(schema)
        fields = read(value).copy()
        for source, field in self._fields.items():
            if (item := self._inserted(record, source)) is not None:
                fields[field.name] = timestamp_of(item) if schema and source == "timestamp" else item
            elif schema is not None:
                if not field.type.optional:
                    raise ValueError(f"the record has no {source} for the required field {field.name!r}")
                fields[field.name] = None
        return self.with_part(record, fields, schema)

    def compile(self, schema: DataType | None) -> Compiled:
        read = self.reader(schema)
        return schema and rebuilt(schema, [*schema.fields, *self._fields.values()]), read

    def _inserted(self, record: Record, source: str) -> Any:
        if source == "offset" and not isinstance(record, SinkRecord):
            raise ValueError("offset.field needs a sink: the record of a source has no offset yet")
        if source == "static":
            return self._constant
        return getattr(record, "timestamp_ms" if source == "timestamp" else source)


def _renames(pairs: tuple[str, ...]) -> dict[str, str]:
    renames = [pair.split(":") for pair in pairs]
    if any(len(names) != 2 or not names[1] for names in renames):
        raise ValueError("expected pairs such as old:new")
    return dict(renames)


class ReplaceField(PartTransform):
    """Removes and renames fields."""

    settings = Definition(
        EXCLUDE := Setting("exclude", Type.LIST, "The fields to remove.", default=(), aliases=("blacklist",)),
        INCLUDE := Setting("include", Type.LIST, "The only fields to keep.", default=(), aliases=("whitelist",)),
        RENAMES := Setting("renames", Type.LIST, "Pairs of names, such as `old:new`.", default=(), validator=_renames),
        REPLACE_NULL,
    )

    def compile(self, schema: DataType | None) -> Compiled:
        read, renames = self.reader(schema), _renames(self.config[self.RENAMES])
        excluded, included = frozenset(self.config[self.EXCLUDE]), frozenset(self.config[self.INCLUDE])

        def is_kept(name: str) -> bool:
            return name not in excluded and (not included or name in included)

        if schema is None:
            return None, lambda value: {
                renames.get(name, name): item for name, item in read(value).items() if is_kept(name)
            }
        kept = {
            old.name: replace(old, name=renames.get(old.name, old.name)) for old in schema.fields if is_kept(old.name)
        }
        names = [(old, field.name) for old, field in kept.items()]

        def convert(value: Any) -> Any:
            fields = read(value)
            return {new: fields.get(old) for old, new in names}

        return rebuilt(schema, kept.values()), convert


_KINDS: Final[Mapping[type, Kind]] = {bool: "boolean", int: "int64", str: "string", list: "array", dict: "map"}
_EMPTY: Final[Mapping[Kind, Callable[[], Any]]] = {
    **dict.fromkeys(INTEGER_BITS, int),
    **dict.fromkeys(("float32", "float64"), float),
    "boolean": bool,
    "string": str,
    "bytes": bytes,
    "array": list,
    "map": dict,
}


class MaskField(PartTransform):
    """Replaces the values of fields by zero, false, an empty value or a constant. Null stays null."""

    settings = Definition(
        FIELDS := Setting("fields", Type.LIST, "The fields to mask.", required=True),
        REPLACEMENT := Setting("replacement", Type.STRING, "The constant, for strings and numbers."),
        REPLACE_NULL,
    )

    def compile(self, schema: DataType | None) -> Compiled:
        read, names = self.reader(schema), self.config[self.FIELDS]
        if schema is None:
            return None, on_fields(read, dict.fromkeys(names, lambda value: self._mask(_type_of(value))))
        masked = [field for field in schema.fields if field.name in names]
        return schema, on_fields(read, {field.name: self._masker(field.type) for field in masked})

    def _masker(self, data_type: DataType) -> Callable[[Any], Any]:
        return lambda _: self._mask(data_type)

    def _mask(self, data_type: DataType) -> Any:
        kind, replacement = data_type.kind, text(self.config, self.REPLACEMENT)
        if kind == "decimal":
            number, scale = to_decimal(replacement or 0), data_type.scale
            return number if scale is None else from_unscaled(to_unscaled(number, scale), scale)
        if not replacement and (kind in _EMPTY or kind in FROM_INTEGER):
            return _EMPTY[kind]() if kind in _EMPTY else FROM_INTEGER[kind](0)
        match kind:
            case "string":
                return replacement
            case "float32":
                return shortest_float32(float(to_decimal(replacement)))
            case "float64":
                return float(to_decimal(replacement))
            case _ if kind in INTEGER_BITS:
                return narrowed(to_decimal(replacement), INTEGER_BITS[kind])
        raise ValueError(f"{data_type.sql_name} cannot be masked" + " with a replacement" * bool(replacement))


def _type_of(value: Any) -> DataType:
    if isinstance(value, float | Decimal):
        return DataType("float64" if isinstance(value, float) else "decimal")
    return DataType(_KINDS.get(type(value), "any"))


class ValueToKey(PartTransform):
    """Replaces the key by a struct with some fields of the value."""

    settings = Definition(
        FIELDS := Setting("fields", Type.LIST, "The fields of the new key.", required=True), REPLACE_NULL
    )

    def __call__(self, record: Record) -> Record:
        schema, read = self.compiled(record.value_schema)
        fields = read(record.value)
        return replace(record, key={name: fields.get(name) for name in self.config[self.FIELDS]}, key_schema=schema)

    def compile(self, schema: DataType | None) -> Compiled:
        read, names = self.reader(schema), dict.fromkeys(self.config[self.FIELDS])
        return schema and struct_of((name, field_type(schema, name)) for name in names), read
