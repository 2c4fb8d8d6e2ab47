"""The most used transforms of the project kafka-connect-transform-common."""

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Record, Setting, Transform, Type, Values
from ottla.connect.converters.json_converter import JsonCodec
from ottla.connect.transforms.parts import CACHE_SIZE, Compiled, PartTransform
from ottla.formats.types.renaming import renamed

_CASES: Final = ("LOWER_HYPHEN", "LOWER_UNDERSCORE", "LOWER_CAMEL", "UPPER_CAMEL", "UPPER_UNDERSCORE")
_CASE_SETTINGS: Final = Definition(
    FROM := Setting("from", Type.STRING, "The case of the old names.", required=True, choices=_CASES),
    TO := Setting("to", Type.STRING, "The case of the new names.", required=True, choices=_CASES),
)
_SEPARATORS: Final = {"HYPHEN": "-", "UNDERSCORE": "_", "CAMEL": ""}


def _recased(name: str, source: str, target: str) -> str:
    if source == target:
        return name
    words = re.split(_SEPARATORS[source.partition("_")[2]] or "(?<=.)(?=[A-Z])", name)
    initial, _, style = target.partition("_")
    if style == "CAMEL":
        return (words[0].lower() if initial == "LOWER" else words[0].capitalize()) + "".join(
            map(str.capitalize, words[1:])
        )
    joined = _SEPARATORS[style].join(words)
    return joined.lower() if initial == "LOWER" else joined.upper()


def _renamer(config: Values) -> Callable[[str], str]:
    return lru_cache(CACHE_SIZE)(partial(_recased, source=config[FROM], target=config[TO]))


class ChangeTopicCase(Transform):
    """Changes the case of the topic."""

    settings = _CASE_SETTINGS

    def __init__(self, config: Values) -> None:
        self._rename = _renamer(config)

    def __call__(self, record: Record) -> Record:
        return replace(record, topic=self._rename(record.topic))


class ChangeCase(PartTransform):
    """Changes the case of the names of fields, also in nested structs and arrays."""

    settings = _CASE_SETTINGS

    def __init__(self, config: Values) -> None:
        super().__init__(config)
        self._rename = _renamer(config)

    def compile(self, schema: DataType | None) -> Compiled:
        return (None, self._schemaless) if schema is None else renamed(schema, self._rename)

    def _schemaless(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {self._rename(name): self._schemaless(item) for name, item in value.items()}
        return list(map(self._schemaless, value)) if isinstance(value, list) else value


class ToJSON(PartTransform):
    """Replaces the key or value by its JSON."""

    settings = Definition(
        OUTPUT_SCHEMA_TYPE := Setting(
            "output.schema.type", Type.STRING, "The type of the JSON.", "STRING", choices=("STRING", "BYTES")
        ),
        SCHEMAS_ENABLE := Setting(
            "schemas.enable", Type.BOOLEAN, "Whether the JSON is an envelope with the schema.", default=False
        ),
    )

    def compile(self, schema: DataType | None) -> Compiled:
        write = partial(JsonCodec(schemas=self.config[self.SCHEMAS_ENABLE]).to_bytes, "", schema=schema)
        if self.config[self.OUTPUT_SCHEMA_TYPE] == "BYTES":
            return DataType("bytes", optional=True), write
        return DataType("string", optional=True), lambda value: (write(value) or b"").decode()
