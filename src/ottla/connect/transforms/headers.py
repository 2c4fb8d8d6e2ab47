"""The transforms of Apache Kafka that add and remove headers."""

from typing import Any

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Header, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.parts import REPLACE_NULL, Compiled, PartTransform, field_type, rebuilt, text
from ottla.formats.types.connect_text import from_text


class InsertHeader(Transform):
    """Adds a header with a constant value."""

    settings = Definition(
        HEADER := Setting("header", Type.STRING, "The name of the header.", required=True),
        VALUE_LITERAL := Setting(
            "value.literal", Type.STRING, "The value, which is parsed as by SimpleHeaderConverter.", required=True
        ),
    )

    def __init__(self, config: Values) -> None:
        self._header = Header(text(config, self.HEADER), *from_text(text(config, self.VALUE_LITERAL)))

    def __call__(self, record: Record) -> Record:
        return replace(record, headers=(*record.headers, self._header))


class DropHeaders(Transform):
    """Removes headers."""

    settings = Definition(HEADERS := Setting("headers", Type.LIST, "The names of the headers.", required=True))

    def __init__(self, config: Values) -> None:
        self._names = frozenset(config[self.HEADERS])

    def __call__(self, record: Record) -> Record:
        return replace(record, headers=tuple(header for header in record.headers if header.name not in self._names))


class HeaderFrom(PartTransform):
    """Copies or moves fields to headers."""

    settings = Definition(
        FIELDS := Setting("fields", Type.LIST, "The fields.", required=True),
        HEADERS := Setting("headers", Type.LIST, "The header for each field.", required=True),
        OPERATION := Setting(
            "operation", Type.STRING, "Whether the fields stay.", required=True, choices=("copy", "move")
        ),
        REPLACE_NULL,
    )

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        if len(config[self.FIELDS]) != len(config[self.HEADERS]):
            raise config.error(self.HEADERS, "it must have as many elements as fields")

    def __call__(self, record: Record) -> Record:
        value, schema = self.part(record)
        schema, split = self.compiled(schema)
        parts: tuple[Any, list[Header]] = split(value)
        return replace(self.with_part(record, parts[0], schema), headers=(*record.headers, *parts[1]))

    def compile(self, schema: DataType | None) -> Compiled:
        read, names, moves = self.reader(schema), self.config[self.FIELDS], self.config[self.OPERATION] == "move"
        sources = list(zip(self.config[self.HEADERS], names, strict=True))
        types = {name: schema and field_type(schema, name) for name in names}

        def split(value: Any) -> tuple[Any, list[Header]]:
            fields = read(value)
            rest = {name: item for name, item in fields.items() if name not in types} if moves else value
            return rest, [Header(header, fields.get(name), types[name]) for header, name in sources]

        if schema is not None and moves:
            return rebuilt(schema, (field for field in schema.fields if field.name not in types)), split
        return schema, split
