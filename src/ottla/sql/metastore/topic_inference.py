"""The stream that ``FROM TOPIC 'name'`` reads: its formats and columns follow from a sample of its records."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ottla.formats.detection.detector import Detected, Name, Sampled, detect, names_schema, probes, without_windows
from ottla.formats.framing import Headers, Part
from ottla.formats.registry.cache import SchemaNeeded
from ottla.formats.registry.readers import Message
from ottla.formats.registry_client import RegisteredSchema, topic_subject
from ottla.formats.texts import payload_checker
from ottla.formats.types.model import DataType
from ottla.sql import types
from ottla.sql.errors import SqlError
from ottla.sql.formats.envelopes import has_envelope, payload_type
from ottla.sql.formats.foreign_schemas import rewritten
from ottla.sql.formats.samples import Sampler, json_type, json_values
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import WINDOW_COLUMNS
from ottla.sql.metastore.inference import message_name, registered_part
from ottla.sql.metastore.options import InferredPart
from ottla.sql.parser import ast
from ottla.sql.plan.relation import Column, Format, Relation

_NAMES: Final = {"key": "ROWKEY", "value": "ROWVAL"}
_PRIMITIVES: Final[Mapping[Name, DataType]] = {
    "boolean": types.BOOLEAN,
    "int32": types.INTEGER,
    "int64": types.BIGINT,
    "float64": types.DOUBLE,
}


async def infer_topics(query: ast.Select, schemas: Schemas, sample: Sampler) -> dict[str, Relation]:
    """Return a stream for each topic that a query names. Raises ``SqlError``."""
    relations = {}
    for source in ast.all_sources(query):
        if source.topic is not None and source.topic not in relations:
            try:
                relations[source.topic] = await _relation(source.name, source.topic, schemas, sample)
            except SqlError as error:
                raise SqlError(str(error), source.at) from error.__cause__
    return relations


def rows_needed(query: ast.Select) -> int | None:
    """Return the ``LIMIT`` of a query that only shows the first rows of its source, and otherwise None."""
    only_shows = all(isinstance(item.value, ast.Star | ast.ColumnRef) for item in query.items)
    clauses = (query.joins, query.window, query.where, query.group_by, query.having, query.order_by)
    has_clause = any(clauses) or query.partition_by or query.source.branches
    return query.limit if only_shows and not has_clause else None


def shows_all_fields(query: ast.Select, columns: Sequence[Column]) -> bool:
    """Return True if a query with these ``columns`` returns fields that it does not name."""
    has_star = any(isinstance(item.value, ast.Star | ast.StructStar) for item in query.items)
    return has_star or any(part.kind == "struct" for column in columns for part in column.type.walk())


async def infer_value(topic: str, sample: Sequence[Sampled], schemas: Schemas) -> InferredPart:
    """Return the format and the columns of some values of a topic. Raises ``SqlError``."""
    if not sample:
        return await _of_subject(topic, "value", schemas) or _primitive("value", "text", sample)
    name, _ = await _detect(topic, "value", sample, schemas)
    inferred = await _registered(topic, "value", name, sample, schemas)
    # With its schema in a header, a value of JSON Schema is plain JSON.
    if inferred is None and name in ("json", "envelope", "unknown schema"):
        inferred = await asyncio.to_thread(_json, [data for data, _ in sample])
    return inferred or _primitive("value", name, sample)


async def _relation(name: str, topic: str, schemas: Schemas, sample: Sampler) -> Relation:
    sampled = await sample(topic)
    key = await _infer_key(topic, sampled["key"], schemas)
    value = await infer_value(topic, sampled["value"], schemas)
    taken = {column.name for column in value.columns}
    if not taken.isdisjoint(column.name for column in key.columns):
        key = _primitive("key", "binary", sampled["key"])
    return Relation(
        name=name,
        kind="STREAM",
        topic=topic,
        columns=(*(column for column in key.columns if column.name not in taken), *value.columns),
        key_format=key.format,
        value_format=replace(value.format, is_sampled=True),
    )


async def _infer_key(topic: str, sample: Sequence[Sampled], schemas: Schemas) -> InferredPart:
    if not sample:
        return await _of_subject(topic, "key", schemas) or _primitive("key", "text", sample)
    name, window = await _detect(topic, "key", sample, schemas)
    keys = without_windows(sample, window)
    key = await _registered(topic, "key", name, keys, schemas) or _primitive("key", name, keys)
    if window is None:
        return key
    times = (Column(column, types.BIGINT, "key") for column in WINDOW_COLUMNS[window])
    return InferredPart((*key.columns, *times), replace(key.format, sampled_window=window))


async def _detect(topic: str, part: Part, sample: Sequence[Sampled], schemas: Schemas) -> Detected:
    if not schemas.has_registry:
        return await asyncio.to_thread(detect, part, sample)
    checkers = schemas.readers(topic, part, None, payload_checker)
    named = probes(part, sample)
    await schemas.fetch_for(topic, part, [data for data, _ in named], [headers for _, headers in named])

    def matches(data: bytes, headers: Headers) -> bool:
        try:
            return checkers.read_record(part, data, headers)
        except ValueError, SchemaNeeded:
            return False

    return await asyncio.to_thread(detect, part, sample, matches)


async def _of_subject(topic: str, part: Part, schemas: Schemas) -> InferredPart | None:
    latest = await schemas.find(topic_subject(topic, part), None) if schemas.has_registry else None
    return None if latest is None else await asyncio.to_thread(_of_schema, latest, (), part)


async def _registered(
    topic: str, part: Part, name: Name, sample: Sequence[Sampled], schemas: Schemas
) -> InferredPart | None:
    """Return the columns of the schema of the latest record. If the records do not match it, they are bad records."""
    if not schemas.has_registry or name not in ("registered", "unknown schema"):
        return None
    data, headers = next(sampled for sampled in reversed(sample) if names_schema(part, *sampled))
    await schemas.fetch_for(topic, part, [data], [headers])
    # These readers return the schema and the message of a record in place of its value.
    readers = schemas.readers(topic, part, None, lambda schema, message: lambda _: (schema, message))
    try:
        schema, message = readers.read_record(part, data, headers)
    except ValueError:
        return None
    return await asyncio.to_thread(_of_schema, schema, message, part)


def _of_schema(schema: RegisteredSchema, message: Message, part: Part) -> InferredPart:
    serialization = Format("JSON_SR" if schema.type == "JSON" else schema.type)
    if message not in ((), (0,)):
        serialization = replace(serialization, schema_name=_message_name(schema, message))
    try:
        inferred = registered_part(serialization, part, schema)
    except SqlError:
        inferred = registered_part(replace(serialization, wrap_single=False), part, schema)
    if schema.type != "JSON" or part == "key":
        return inferred
    columns = tuple(replace(column, type=rewritten(column.type, _open_object)) for column in inferred.columns)
    return InferredPart(columns, inferred.format)


def _open_object(data_type: DataType) -> DataType:
    """An object without properties is how JSON Schema states a map. As a struct it would have none of its entries."""
    is_map = data_type.kind == "struct" and not data_type.fields
    return types.map_type(types.STRING, types.STRING) if is_map else data_type


def _message_name(schema: RegisteredSchema, message: Message) -> str:
    try:
        return message_name(schema, message)
    except ValueError as error:
        raise SqlError(f"cannot infer columns from schema {schema.label}: {error}") from None


def _json(sample: Sequence[bytes]) -> InferredPart | None:
    """Return the columns of values that are mostly JSON objects."""
    objects = [value for value in json_values(sample) if isinstance(value, dict)]
    if not objects or 2 * len(objects) < sum(bool(data.strip()) for data in sample):
        return None
    serialization, data_type = Format("JSON"), None
    if all(map(has_envelope, objects)):
        with suppress(ValueError):
            if (payload := payload_type(objects)).fields:
                serialization, data_type = Format("JSON", envelope="CONNECT"), payload
    data_type = data_type or json_type(objects)
    if not data_type.fields:
        return InferredPart((Column(_NAMES["value"], data_type),), Format("JSON", wrap_single=False))
    return InferredPart(tuple(Column(field.name, field.type) for field in data_type.fields), serialization)


def _primitive(part: Part, name: Name, sample: Sequence[Sampled]) -> InferredPart:
    data_type = _PRIMITIVES.get(name) or (types.STRING if _are_strings(sample) else types.BYTES)
    return InferredPart((Column(_NAMES[part], data_type, part),), Format("KAFKA"))


def _are_strings(sample: Sequence[Sampled]) -> bool:
    """Return True if a STRING holds each of them. Unlike the detector's text, it may have control characters."""
    with suppress(UnicodeDecodeError):
        return not any("\0" in data.decode() for data, _ in sample)
    return False
