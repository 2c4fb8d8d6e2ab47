"""What the transforms of a record's key or value have in common.

A transform compiles each schema once, into the new schema and a function for the values. As in Kafka Connect, a struct
that is rebuilt keeps its name, version, documentation and parameters, but is no longer optional.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, ClassVar, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Field, Record, Setting, Transform, Type, Values
from ottla.formats.types.conversion import Convert

CACHE_SIZE: Final = 1024
"""The schemas or topics for which a transform keeps its results."""
REPLACE_NULL: Final = Setting(
    "replace.null.with.default", Type.BOOLEAN, "Whether an optional field's default replaces null.", default=False
)
"""True in Apache Kafka, where any transform turns SQL's NULL into its column's default."""

Compiled = tuple[DataType | None, Convert]
"""The new schema, and the conversion of a value."""
Fields = dict[str, Any]


class PartTransform(Transform):
    """A transform of the value. Each subclass has a nested class ``Key``, which transforms the key instead."""

    Key: ClassVar[type["PartTransform"]]
    is_key: ClassVar[bool] = False
    skips_null: ClassVar[bool] = True
    """Whether a record without the part is left as it is, with its schema."""

    def __init_subclass__(cls) -> None:
        if not cls.is_key:
            cls.Key = type(cls.__name__, (cls,), {"is_key": True, "__doc__": cls.__doc__})

    def __init__(self, config: Values) -> None:
        self.config = config
        self.compiled = lru_cache(CACHE_SIZE)(self.compile)

    def __call__(self, record: Record) -> Record | None:
        value, schema = self.part(record)
        if value is None and self.skips_null:
            return record
        schema, convert = self.compiled(schema)
        return self.with_part(record, convert(value), schema)

    @abstractmethod
    def compile(self, schema: DataType | None) -> Compiled:
        """Raises ``ValueError`` if the transform does not apply to the schema."""

    def part(self, record: Record) -> tuple[Any, DataType | None]:
        return (record.key, record.key_schema) if self.is_key else (record.value, record.value_schema)

    def with_part(self, record: Record, value: Any, schema: DataType | None) -> Record:
        if self.is_key:
            return replace(record, key=value, key_schema=schema)
        return replace(record, value=value, value_schema=schema)

    def reader(self, schema: DataType | None) -> Callable[[Any], Fields]:
        """Return ``fields_reader`` for a transform that has the setting ``REPLACE_NULL``."""
        return fields_reader(schema, with_defaults=self.config[REPLACE_NULL])


def fields_reader(schema: DataType | None, *, with_defaults: bool) -> Callable[[Any], Fields]:
    """Return the function that checks that a value has fields, and returns them. The result must not be changed.

    A required field cannot be null, so it gets its default even without ``with_defaults``.
    """
    if schema is not None and schema.kind != "struct":
        raise ValueError(f"expected a struct, but the schema is {schema}")
    fields = [] if schema is None else [field for field in schema.fields if with_defaults or not field.type.optional]
    defaults = [(field.name, field.type.default.value) for field in fields if field.type.default is not None]

    def read(value: Any) -> Fields:
        if not isinstance(value, dict):
            found = "null" if value is None else type(value).__name__
            raise ValueError(f"expected a struct or a JSON object, but found {found}")
        if defaults and (missing := {name: default for name, default in defaults if value.get(name) is None}):
            return value | missing
        return value

    return read


def rebuilt(struct: DataType, fields: Iterable[Field]) -> DataType:
    """Return a required struct with other fields. Raises ``ValueError`` if two have the same name."""
    by_name: dict[str, Field] = {}
    for field in fields:
        if field.name in by_name:
            raise ValueError(f"the result would have two fields named {field.name!r}")
        by_name[field.name] = field
    return replace(struct, optional=False, default=None, fields=tuple(by_name.values()))


def field_type(struct: DataType, name: str) -> DataType:
    """Return the type of a field. Raises ``ValueError`` if there is none."""
    if (field := struct.field(name)) is None:
        names = ", ".join(field.name for field in struct.fields)
        raise ValueError(f"there is no field {name!r}; " + (f"the fields are {names}" if names else f"found {struct}"))
    return field.type


def on_fields(read: Callable[[Any], Fields], conversions: dict[str, Convert]) -> Convert:
    """Return the conversion of some fields. One that is null or missing becomes null."""

    def convert_fields(value: Any) -> Fields:
        fields = read(value).copy()
        for name, convert in conversions.items():
            try:
                fields[name] = None if (item := fields.get(name)) is None else convert(item)
            except ValueError as error:
                raise ValueError(f"field {name}: {error}") from None
        return fields

    return convert_fields


def text(config: Values, setting: Setting[str | None]) -> str:
    """Return a string setting without surrounding spaces, as Java reads it, or the empty string."""
    return (config[setting] or "").strip()
