"""The connector and its task. An offset has the number and the seed of the next record, as the original's has."""

import os
import time
from collections.abc import Iterator
from random import Random
from typing import ClassVar, Final

from ottla.connect.api import (
    ConfigError,
    Header,
    PermanentError,
    Remote,
    SourceConnector,
    SourceContext,
    SourceRecord,
    SourceTask,
)
from ottla.connect.connectors.datagen.generators import Model, compile_schema
from ottla.connect.connectors.datagen.quickstarts import QUICKSTARTS
from ottla.formats.types.model import DataType
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Type, group

SETTINGS: Final = Definition(
    *group(
        "Records",
        KAFKA_TOPIC := Setting("kafka.topic", Type.STRING, "The topic to write to.", required=True, importance="HIGH"),
        MAX_INTERVAL := Setting(
            "max.interval", Type.LONG, "The longest random pause between two records of a task, in ms.", 500
        ),
        ITERATIONS := Setting(
            "iterations", Type.INT, "How many records each task writes; below 1 there is no limit.", -1
        ),
        RANDOM_SEED := Setting(
            "random.seed", Type.LONG, "Makes the records reproducible. Each task has its own sequence."
        ),
    ),
    *group(
        "Schema",
        QUICKSTART := Setting(
            "quickstart", Type.STRING, "A built-in schema.", choices=tuple(QUICKSTARTS), importance="HIGH"
        ),
        SCHEMA_STRING := Setting("schema.string", Type.STRING, "An Avro schema with `arg.properties`.", ""),
        SCHEMA_FILENAME := Setting("schema.filename", Type.STRING, "A file with such a schema.", ""),
        SCHEMA_KEYFIELD := Setting(
            "schema.keyfield", Type.STRING, "The field that is the key; a quickstart has a default.", ""
        ),
    ),
)
_SCHEMA_SOURCES: Final = (QUICKSTART, SCHEMA_STRING, SCHEMA_FILENAME)
_SCHEMA_BYTES_MAX: Final = 16 << 20
_BATCH_RECORDS: Final = 1000
_BATCH_BYTES: Final = 1 << 20
_WAIT_SECONDS_MAX: Final = 0.5
_LAG_SECONDS_MAX: Final = 1.0
"""After a longer delay, the records that were due are not made up for."""
_LONG: Final = DataType("int64")


class DatagenConnector(SourceConnector):
    """Confluent's Datagen connector."""

    settings: ClassVar[Definition] = SETTINGS

    def check(self, config: Values) -> Iterator[ConfigError]:
        given = [source.name for source in _SCHEMA_SOURCES if config[source]]
        if len(given) != 1:
            yield ConfigError(
                given[-1] if given else "quickstart", f"set exactly one of {', '.join(map(str, _SCHEMA_SOURCES))}"
            )
        elif schema := QUICKSTARTS[name].schema if (name := config[QUICKSTART]) else config[SCHEMA_STRING]:
            try:
                _model(config, given[0], schema)
            except ConfigError as error:
                yield error

    def confine(self, config: Values) -> list[Remote]:
        del config
        return []

    def files(self, config: Values) -> list[tuple[str, str]]:
        return [("schema.filename", config[SCHEMA_FILENAME])] if config[SCHEMA_FILENAME] else []

    def open(self, config: Values, context: SourceContext) -> "DatagenSource":
        if quickstart := QUICKSTARTS.get(config[QUICKSTART] or ""):
            model = _model(config, "quickstart", quickstart.schema)
            return DatagenSource(config, context, model, config[SCHEMA_KEYFIELD] or quickstart.key)
        if config[SCHEMA_STRING]:
            model = _model(config, "schema.string", config[SCHEMA_STRING])
        else:
            model = _model(config, "schema.filename", _read(config[SCHEMA_FILENAME], context))
        return DatagenSource(config, context, model, config[SCHEMA_KEYFIELD])


class DatagenSource(SourceTask):
    """Draws records at random intervals."""

    def __init__(self, config: Values, context: SourceContext, model: Model, key: str) -> None:
        self._topic = config[KAFKA_TOPIC]
        self._interval_seconds: float = max(0, config[MAX_INTERVAL]) / 1000
        self._iterations = config[ITERATIONS]
        self._context = context
        self._model = model
        self._key = model.type.field(key)
        self._partition = {"task.id": context.task}
        self._random = Random(None if config[RANDOM_SEED] is None else f"{config[RANDOM_SEED]} {context.task}")
        offset = context.offset(self._partition) or {}
        self._generation = int(offset.get("task.generation", 0))
        self._number = int(offset.get("current.iteration", 0))
        self._seed = int(offset.get("random.seed", self._random.getrandbits(63)))
        self._due = time.monotonic()

    def poll(self) -> list[SourceRecord]:
        count = max(1, min(_BATCH_RECORDS, _BATCH_BYTES // (self._model.size + 1)))
        if self._iterations > 0:
            count = min(count, self._iterations - self._number)
        if count <= 0:
            self._context.waiting(f"all {self._iterations} records are written", kind="idle")
            return []
        time.sleep(min(max(0, self._due - time.monotonic()), _WAIT_SECONDS_MAX))
        now = time.monotonic()
        self._due = max(self._due, now - _LAG_SECONDS_MAX)
        records: list[SourceRecord] = []
        while len(records) < count and self._due <= now:
            records.append(self._next())
            self._due += self._random.random() * self._interval_seconds
        return records

    def _next(self) -> SourceRecord:
        self._random.seed(self._seed)
        try:
            value = self._model.draw(self._random, self._number)
        except ValueError as error:
            raise PermanentError(f"cannot generate record {self._number}: {error}") from None
        headers = {"task.generation": self._generation, **self._partition, "current.iteration": self._number}
        self._number, self._seed = self._number + 1, self._random.getrandbits(63)
        return SourceRecord(
            topic=self._topic,
            value=value,
            value_schema=self._model.type,
            key=None if self._key is None else value[self._key.name],
            key_schema=None if self._key is None else self._key.type,
            headers=tuple(Header(name, number, _LONG) for name, number in headers.items()),
            source_partition=self._partition,
            source_offset={
                "task.generation": self._generation + 1,
                "current.iteration": self._number,
                "random.seed": self._seed,
            },
        )


def _model(config: Values, setting: str, schema: str) -> Model:
    """Compile the schema that a setting gives. Raises ``ConfigError``."""
    try:
        model = compile_schema(schema)
    except ValueError as error:
        raise ConfigError(setting, str(error)) from None
    if (key := config[SCHEMA_KEYFIELD]) and model.type.field(key) is None:
        fields = ", ".join(field.name for field in model.type.fields)
        raise ConfigError("schema.keyfield", f"the schema has no field {key!r}; its fields are {fields}")
    return model


def _read(path: str, context: SourceContext) -> str:
    with open(context.directories.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        data = file.read(_SCHEMA_BYTES_MAX + 1) or b""
    if len(data) > _SCHEMA_BYTES_MAX:
        raise ConfigError("schema.filename", f"{path} is larger than {_SCHEMA_BYTES_MAX:,} bytes")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise ConfigError("schema.filename", f"{path} is not valid UTF-8: {error}") from None
