"""The transforms of Apache Kafka that change how a value is nested, and the name of its schema."""

import re
from collections.abc import Iterator
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Default, Definition, Field, Setting, Type, Values, struct_of
from ottla.connect.transforms.parts import (
    REPLACE_NULL,
    Compiled,
    Fields,
    PartTransform,
    field_type,
    fields_reader,
    rebuilt,
    text,
)
from ottla.formats.types.conversion import nullable

_STEP: Final = re.compile(r"`(.*?)(?<!\\)`(\.|\Z)|(?!`)([^.]*)(\.|\Z)", re.DOTALL)


def field_path(path: str) -> list[str]:
    """Return the names in a path such as ``a.b``. A name with dots is in backticks. Raises ``ValueError``."""
    names, position = [], 0
    while step := _STEP.match(path, position):
        names.append(step[3] if step[1] is None else step[1].replace("\\`.", "`."))
        if not (step[2] or step[4]):
            return names
        position = step.end()
    raise ValueError(f"the backtick at index {position} of {path!r} is not closed")


class ExtractField(PartTransform):
    """Replaces the key or value by one of its fields."""

    settings = Definition(
        FIELD := Setting("field", Type.STRING, "The field.", required=True),
        FIELD_SYNTAX_VERSION := Setting(
            "field.syntax.version",
            Type.STRING,
            "With `V2`, `field` is a path such as `a.b`, and a name that has dots is in backticks.",
            default="V1",
            choices=("V1", "V2"),
        ),
        REPLACE_NULL,
    )
    skips_null = False

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        field = text(config, self.FIELD)
        try:
            self._path = field_path(field) if config[self.FIELD_SYNTAX_VERSION] == "V2" else [field]
        except ValueError as error:
            raise config.error(self.FIELD, str(error)) from None

    def compile(self, schema: DataType | None) -> Compiled:
        steps = []
        for remaining, name in zip(range(len(self._path), 0, -1), self._path, strict=True):
            steps.append((fields_reader(schema, with_defaults=remaining > 1 or self.config[REPLACE_NULL]), name))
            schema = schema and field_type(schema, name)

        def extract(value: Any) -> Any:
            for read, name in steps:
                value = None if value is None else read(value).get(name)
            return value

        return schema, extract


class HoistField(PartTransform):
    """Wraps the key or value in a struct with one field."""

    settings = Definition(FIELD := Setting("field", Type.STRING, "The name of the field.", required=True))
    skips_null = False

    def compile(self, schema: DataType | None) -> Compiled:
        name = text(self.config, self.FIELD)

        def hoist(value: Any) -> Fields:
            if value is None and schema is not None and not schema.optional:
                raise ValueError(f"null for the required field {name!r}")
            return {name: value}

        return schema and struct_of([(name, schema)]), hoist


class Flatten(PartTransform):
    """Replaces nested structs by their fields, whose names are joined. Arrays stay as they are."""

    settings = Definition(
        DELIMITER := Setting("delimiter", Type.STRING, "The text between the names.", default="."), REPLACE_NULL
    )

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        self._delimiter = text(config, self.DELIMITER)

    def compile(self, schema: DataType | None) -> Compiled:
        read = fields_reader(schema, with_defaults=False)
        if schema is None:
            return None, lambda value: dict(self._flat_items(read(value), ""))
        leaves = list(self._leaves(schema, (), schema.optional, schema.default.value if schema.default else None))

        with_defaults = self.config[REPLACE_NULL]

        def flatten(value: Any) -> Fields:
            fields = read(value)
            return {field.name: _value_at(fields, path, with_defaults=with_defaults) for field, path in leaves}

        return rebuilt(schema, (field for field, _ in leaves)), flatten

    def _flat_items(self, fields: Fields, prefix: str) -> Iterator[tuple[str, Any]]:
        for name, value in fields.items():
            joined = f"{prefix}{self._delimiter}{name}" if prefix else name
            if isinstance(value, dict):
                yield from self._flat_items(value, joined)
            else:
                yield joined, value

    def _leaves(
        self, struct: DataType, path: tuple[Field, ...], optional: bool, defaults: Fields | None
    ) -> Iterator[tuple[Field, tuple[Field, ...]]]:
        """Yield each new field with the fields that lead to it. It inherits optionality and defaults from these."""
        for field in struct.fields:
            steps, is_optional = (*path, field), optional or field.type.optional
            default = field.type.default.value if field.type.default else (defaults or {}).get(field.name)
            if field.type.kind == "struct":
                yield from self._leaves(field.type, steps, is_optional, default)
            else:
                leaf = replace(field.type, optional=is_optional, default=None if default is None else Default(default))
                yield Field(self._delimiter.join(step.name for step in steps), leaf), steps


def _value_at(value: Any, path: tuple[Field, ...], *, with_defaults: bool) -> Any:
    for field in path:
        if (value := value.get(field.name)) is None:
            if field.type.default is None or (field.type.optional and not with_defaults):
                return None
            value = field.type.default.value
    return value


class SetSchemaMetadata(PartTransform):
    """Sets the name or the version of a struct's schema."""

    settings = Definition(
        SCHEMA_NAME := Setting("schema.name", Type.STRING, "The name."),
        SCHEMA_VERSION := Setting("schema.version", Type.INT, "The version."),
        REPLACE_NULL,
    )
    skips_null = False

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        if not text(config, self.SCHEMA_NAME) and self.SCHEMA_VERSION not in config:
            raise config.error(self.SCHEMA_NAME, "set it, or schema.version")

    def compile(self, schema: DataType | None) -> Compiled:
        if schema is None:
            return None, nullable(_without_schema)
        name = text(self.config, self.SCHEMA_NAME) or schema.name
        version = schema.version if self.config[self.SCHEMA_VERSION] is None else self.config[self.SCHEMA_VERSION]
        return replace(schema, name=name, version=version), nullable(self.reader(schema))


def _without_schema(_: Any) -> None:
    raise ValueError("the record has no schema to change")
