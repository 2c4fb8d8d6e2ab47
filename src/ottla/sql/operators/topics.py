"""Reads the topic of a stream or table, and writes the topic of a query's result."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from ottla.formats.java.datetimes.patterns import timestamp_parser
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.formats.serdes import value_serde
from ottla.sql.operators.chains import Chain, tuple_of, unpack
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.keys import relation_key
from ottla.sql.plan import steps
from ottla.sql.plan.relation import ROWOFFSET, ROWPARTITION, ROWTIME, WINDOWEND, WINDOWSTART, Column, Relation
from ottla.streams.batch import Batch, Headers
from ottla.streams.dsl import Stream
from ottla.streams.dsl.flow import add_source
from ottla.streams.durations import timestamp_ms
from ottla.streams.operators.context import Context
from ottla.streams.operators.stateless import transform
from ottla.streams.topology import Source, Topology

_PSEUDO_COLUMNS = {
    ROWTIME: "batch.timestamps[index]",
    ROWPARTITION: "context.source_partition",
    ROWOFFSET: "batch.offsets[index]",
    WINDOWSTART: "None if key is None else key.start",
    WINDOWEND: "None if key is None else key.end",
}


def read(scan: steps.Scan, topology: Topology, environment: Environment) -> tuple[Stream[Any, Any], Chain]:
    """Return the records of a relation with only the needed columns decoded, and the chain that makes rows of them."""
    relation, schemas = scan.relation, environment.schemas
    wanted = {*scan.columns, relation.timestamp_column}
    needed = [index for index, column in enumerate(relation.value_columns) if column.name in wanted]
    decoded = [relation.value_columns[index] for index in needed]
    key = relation_key(relation, schemas)
    value = value_serde(relation.value_columns, relation.value_format, relation.topic, schemas, needed)
    source = Source(label="source", topics=(relation.topic,), key=key, value=value, is_table=relation.kind == "TABLE")
    # The planner has made all scans of a topic equal.
    source = next((known for known in topology.sources if known.topics == source.topics), None) or add_source(
        topology, source
    )
    stream: Stream[Any, Any] = Stream(topology, source, key, value)
    if any(column.name == relation.timestamp_column for column in decoded):
        # At the source, it also decides the order among the inputs of a join.
        source.timestamp = _event_time(relation, decoded)
    else:
        stream = _with_event_time(stream, relation)
    return stream, Chain(head=partial(_emit_columns, scan, decoded), windowed=relation.window is not None)


def write(rows: Stream[Any, Any], sink: Relation, environment: Environment) -> None:
    """Write records whose rows have the value columns of a relation."""
    value = value_serde(sink.value_columns, sink.value_format, sink.topic, environment.schemas)
    _with_event_time(rows, sink).to(sink.topic, key=relation_key(sink, environment.schemas), value=value)


def _emit_columns(scan: steps.Scan, decoded: Sequence[Column], source: FunctionSource) -> list[str]:
    relation = scan.relation
    variables = dict(zip((column.name for column in decoded), unpack(source, "value", len(decoded)), strict=True))
    keys = [column.name for column in relation.key_columns]
    if not set(keys).isdisjoint(scan.columns):
        values = f"{tuple_of(['None'] * len(keys))} if key is None else {'key.key' if relation.window else 'key'}"
        variables |= zip(keys, unpack(source, values, len(keys)), strict=True)
    headers = {column.name: column for column in relation.columns if column.role == "headers"}
    for name in scan.columns:
        if name not in variables:
            variables[name] = source.variable()
            if name in headers:
                value = f"{source.bind(_header_reader(headers[name]))}(batch.headers[index] if batch.headers else ())"
            else:
                value = _PSEUDO_COLUMNS[name]
            source.line(f"{variables[name]} = {value}")
    return [variables[name] for name in scan.columns]


def _header_reader(column: Column) -> Callable[[Headers], Any]:
    if column.header is None:
        return lambda headers: [{"KEY": name, "VALUE": value} for name, value in headers]
    return lambda headers: dict(headers).get(column.header or "")


def _with_event_time(stream: Stream[Any, Any], relation: Relation) -> Stream[Any, Any]:
    """Take the timestamps of records from the relation's TIMESTAMP column, if it has one."""
    if relation.timestamp_column is None:
        return stream
    in_key = any(column.name == relation.timestamp_column for column in relation.key_columns)
    extract = _event_time(relation, relation.key_columns if in_key else relation.value_columns)

    def timestamp_of(key: Any, row: Any, timestamp: int) -> int:
        values = (key.key if key is not None and relation.window else key) if in_key else row
        return timestamp if values is None else timestamp_ms(extract(values))

    def stamp(context: Context, batch: Batch) -> Batch:
        batch, timestamps = context.apply(timestamp_of, batch, batch.keys, batch.values, batch.timestamps)
        return batch.with_timestamps(timestamps)

    return Stream(
        stream.topology, stream.node.then("timestamp", transform(stamp)), stream.key_serde, stream.value_serde
    )


def _event_time(relation: Relation, columns: Sequence[Column]) -> Callable[[Sequence[Any]], int]:
    name = relation.timestamp_column
    index = [column.name for column in columns].index(name or "")
    parse = int if relation.timestamp_format is None else timestamp_parser(relation.timestamp_format)

    def extract(values: Sequence[Any]) -> int:
        if values[index] is None:
            raise ValueError(f"the timestamp column {name} is NULL")
        return parse(values[index])

    return extract
