"""The connectors, which differ in their parsers."""

import os
from abc import abstractmethod
from collections.abc import Iterator
from functools import partial
from typing import ClassVar

from ottla.connect.api import ConfigError, Remote, SourceConnector, SourceContext
from ottla.connect.connectors.spooldir import settings
from ottla.connect.connectors.spooldir.parsers import CsvParser, JsonParser, LineParser, Parser
from ottla.connect.connectors.spooldir.schemas import parse_schema
from ottla.connect.connectors.spooldir.settings import CSV_SETTINGS, JSON_SETTINGS, TEXT_SETTINGS
from ottla.connect.connectors.spooldir.structs import Structs
from ottla.connect.connectors.spooldir.task import SpoolDirSource
from ottla.settings.definition import Definition, Values


class _SpoolDirConnector(SourceConnector):
    settings: ClassVar[Definition] = TEXT_SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        if config[settings.CLEANUP_POLICY].startswith("MOVE") and not config[settings.FINISHED_PATH]:
            yield ConfigError("finished.path", f"it is required if cleanup.policy is {config[settings.CLEANUP_POLICY]}")
        if config[settings.CLEANUP_POLICY] != "NONE" and config[settings.INPUT_PATH]:
            for key in (settings.FINISHED_PATH, settings.ERROR_PATH):
                if config[key] and os.path.realpath(config[key]) == os.path.realpath(config[settings.INPUT_PATH]):
                    yield ConfigError(key.name, "it must differ from input.path, or files would be read again")

    def confine(self, config: Values) -> list[Remote]:
        del config
        return []

    def files(self, config: Values) -> list[tuple[str, str]]:
        keys = (settings.INPUT_PATH, settings.FINISHED_PATH, settings.ERROR_PATH)
        return [(key.name, os.path.join(config[key], "*")) for key in keys if config[key]]

    def open(self, config: Values, context: SourceContext) -> SpoolDirSource:
        return SpoolDirSource(config, context, partial(self._parser, config))

    @abstractmethod
    def _parser(self, config: Values, name: str) -> Parser: ...


class SpoolDirLineDelimitedSourceConnector(_SpoolDirConnector):
    """Reads each line as a string."""

    def _parser(self, config: Values, name: str) -> Parser:
        del config
        return LineParser(name)


class SpoolDirSchemaLessJsonSourceConnector(_SpoolDirConnector):
    """Reads each JSON object as a string."""

    def _parser(self, config: Values, name: str) -> Parser:
        del config
        return JsonParser(name, None)


class SpoolDirJsonSourceConnector(_SpoolDirConnector):
    """Reads each JSON object as a struct."""

    settings: ClassVar[Definition] = JSON_SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from super().check(config)
        yield from _schema_errors(config)

    def _parser(self, config: Values, name: str) -> Parser:
        return JsonParser(name, Structs(config, ",", exact_names=True))


class SpoolDirCsvSourceConnector(_SpoolDirConnector):
    """Reads each row of CSV as a struct."""

    settings: ClassVar[Definition] = CSV_SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        yield from super().check(config)
        yield from _schema_errors(config)
        separator = config[settings.CSV_SEPARATOR_CHAR]
        if separator and separator in (config[settings.CSV_QUOTE_CHAR], config[settings.CSV_ESCAPE_CHAR]):
            yield ConfigError("csv.separator.char", "it must differ from csv.quote.char and csv.escape.char")

    def _parser(self, config: Values, name: str) -> Parser:
        return CsvParser(name, config)


def _schema_errors(config: Values) -> Iterator[ConfigError]:
    schema = parse_schema(config[settings.VALUE_SCHEMA])
    if schema is None and not config[settings.SCHEMA_GENERATION_ENABLED]:
        yield ConfigError("value.schema", "it is required unless schema.generation.enabled is true")
    if config[settings.TIMESTAMP_MODE] == "FIELD":
        field = None if schema is None else schema.field(config[settings.TIMESTAMP_FIELD])
        if field is None or field.type.kind != "timestamp" or field.type.optional:
            yield ConfigError("timestamp.field", "it must name a Timestamp of value.schema that is not optional")
