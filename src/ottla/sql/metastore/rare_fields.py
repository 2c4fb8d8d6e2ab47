"""Adds the fields that a query names, but that the sample of ``FROM TOPIC 'name'`` lacks, by reading the whole topic.

Without this, ``WHERE refund->amount > 5`` would be an error if only a few records in the middle of the topic had a
refund, or if only an earlier schema had that field. Reading takes time, so it is done only for a query that cannot be
planned.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, Final

from msgspec.structs import astuple, replace

from ottla.formats.detection.detector import Sampled
from ottla.formats.framing import FRAME_BYTES, schema_header
from ottla.formats.types.model import DataType
from ottla.sql import types
from ottla.sql.formats.coercion import by_upper_case
from ottla.sql.formats.envelopes import has_envelope
from ottla.sql.formats.samples import Sampler, json_values
from ottla.sql.formats.schemas import Schemas
from ottla.sql.metastore.topic_inference import infer_value
from ottla.sql.parser import ast
from ottla.sql.plan.relation import ROWOFFSET, ROWPARTITION, ROWTIME, WINDOWEND, WINDOWSTART, Column, Relation

EXAMPLES_MAX: Final = 100
"""The records from which the type of one field is inferred; also the most schemas that are examined."""
_PSEUDO_COLUMNS: Final = frozenset({ROWTIME, ROWPARTITION, ROWOFFSET, WINDOWSTART, WINDOWEND})

Path = tuple[str, ...]
"""A column and the fields within it, in upper case and without subscripts: ``items[1]->price`` is (ITEMS, PRICE)."""
Scanner = Callable[[str], AsyncGenerator[Sequence[Sampled]]]
"""Takes the name of a topic, and yields its values in batches."""


async def with_rare_fields(
    query: ast.Select, relations: Mapping[str, Relation], schemas: Schemas, sample: Sampler, scan: Scanner
) -> dict[str, Relation]:
    """Return the streams of ``infer_topics`` with the fields that were found in addition. Raises ``SqlError``."""
    widened = dict(relations)
    for topic, relation in relations.items():
        if relation.value_format.name == "KAFKA" or relation.value_format.wrap_single is False:
            continue  # The values are one column, not fields.
        keys = {column.name for column in relation.key_columns}
        paths = {path for path in _named_paths(query) if path[0] not in keys}
        row = types.struct_type((column.name, column.type) for column in relation.value_columns)
        if relation.value_format.name == "JSON":
            examples = await _json_examples(topic, paths, sample, scan)
        else:
            examples = await _schema_examples(topic, {path for path in paths if not _has_field(row, path)}, scan)
        for path, values in examples:
            found = await infer_value(topic, values, schemas)
            found_row = types.struct_type((column.name, column.type) for column in found.columns)
            if found.format.name == relation.value_format.name and _has_field(found_row, path):
                row = _with_field(row, found_row, path)
        columns = [Column(field.name, field.type) for field in row.fields]
        widened[topic] = replace(relation, columns=(*relation.key_columns, *columns))
    return widened


def _named_paths(query: ast.Select) -> set[Path]:
    """Return the columns and fields in a query, without the names that the query defines itself."""
    paths = set()
    defined = set(_PSEUDO_COLUMNS)
    for node in _nodes(query):
        if isinstance(node, ast.Lambda):
            defined.update(node.parameters)
        elif isinstance(node, ast.SelectItem) and node.alias and _path(node.value)[:1] != (node.alias,):
            defined.add(node.alias)
        elif path := _path(node):
            paths.add(path)
    return {path for path in paths if path[0] not in defined}


def _nodes(part: object) -> Iterator[ast.Node]:
    pending = [part]
    for item in pending:
        if isinstance(item, ast.Node):
            yield item
            pending += astuple(item)
        elif isinstance(item, tuple):
            pending += item


def _path(node: object) -> Path:
    """Return the path that an expression stands for; it is empty for any other expression."""
    match node:
        case ast.ColumnRef(name=name):
            return (name.upper(),)
        case ast.FieldRef(struct=struct, name=name) if parent := _path(struct):
            return (*parent, name.upper())
        case ast.Operation(operator="[]", operands=(container, _)):
            return _path(container)
    return ()


async def _json_examples(
    topic: str, paths: set[Path], sample: Sampler, scan: Scanner
) -> list[tuple[Path, list[Sampled]]]:
    """Return values that have a field, for each field that is missing or null in the whole sample."""
    examples: dict[Path, list[Sampled]] = {path: [] for path in sorted(paths)}
    await asyncio.to_thread(_collect, (await sample(topic))["value"], examples)
    rare: dict[Path, list[Sampled]] = {path: [] for path, found in examples.items() if not found}
    if rare:
        async with aclosing(scan(topic)) as batches:
            async for values in batches:
                await asyncio.to_thread(_collect, values, rare)
                if all(len(found) == EXAMPLES_MAX for found in rare.values()):
                    break
    return [(path, found) for path, found in rare.items() if found]


def _collect(values: Sequence[Sampled], examples: Mapping[Path, list[Sampled]]) -> None:
    for path, found in examples.items():
        # Parsing is slow, so look for the name first. One that is not a plain word may be written with escapes.
        name = path[-1].encode() if path[-1].isascii() and path[-1].isidentifier() else b""
        for value in values:
            if len(found) == EXAMPLES_MAX:
                break
            if name in value.data.upper() and any(_has_value(row, path) for row in _rows(value.data)):
                found.append(value)


def _rows(data: bytes) -> list[Any]:
    """Return the JSON object of a value and, if it is Connect's envelope, its payload."""
    rows = [value for value in json_values([data]) if isinstance(value, dict)]
    return rows + [row["payload"] for row in rows if has_envelope(row)]


def _has_value(value: Any, path: Path) -> bool:
    if isinstance(value, list):
        return any(_has_value(item, path) for item in value)
    if not path:
        return value is not None
    return isinstance(value, dict) and _has_value(by_upper_case(value).get(path[0]), path[1:])


async def _schema_examples(topic: str, paths: set[Path], scan: Scanner) -> list[tuple[Path, list[Sampled]]]:
    """Return a value of each schema in the topic, for each of the fields."""
    by_schema: dict[bytes, Sampled] = {}
    if paths:
        async with aclosing(scan(topic)) as batches:
            async for values in batches:
                for value in values:
                    if len(by_schema) < EXAMPLES_MAX:
                        by_schema.setdefault(schema_header("value", value.headers) or value.data[:FRAME_BYTES], value)
    return [(path, [value]) for path in sorted(paths) for value in by_schema.values()]


def _has_field(data_type: DataType, path: Path) -> bool:
    if not path:
        return True
    if data_type.kind in ("array", "map"):
        return _has_field(data_type.item, path)
    field = data_type.field(path[0])
    return field is not None and _has_field(field.type, path[1:])


def _with_field(known: DataType, found: DataType, path: Path) -> DataType:
    """Return ``known`` with the type that ``found`` has at a path."""
    if not path or known.kind != found.kind:
        return found
    if known.kind == "array":
        return types.array_type(_with_field(known.item, found.item, path))
    addition = found.field(path[0])
    if addition is None:
        return found
    fields = {field.name: field.type for field in known.fields}
    fields[path[0]] = _with_field(fields.get(path[0], addition.type), addition.type, path[1:])
    return types.struct_type(fields.items())
