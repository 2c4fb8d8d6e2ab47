"""``latest.TOPIC``: the query that reduces the changes of a topic to the newest row of each key, and its input.

Offsets order the records of a key within a partition, as in compaction. Timestamps decide only between the newest
records of several partitions. The query has windows and no aggregates, because DuckDB cannot spill the strings in the
state of ``arg_max``.
"""

from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

from ottla.analytics.database import identifier, literal
from ottla.analytics.decoding import Decoded, TopicDecoder
from ottla.analytics.scans.metadata import METADATA

NO_KEY: Final = "the record has no key, so it has no row in a latest table"

_CHANGE_FIELDS: Final = (
    pa.field("__ottla_identity", pa.binary()),
    pa.field("__ottla_deleted", pa.bool_()),
    pa.field("__ottla_truncated", pa.bool_()),
    pa.field("__ottla_position", pa.int64()),
)

_QUERY: Final = """
WITH newest_in_partition AS (
    SELECT * {known_values}
    FROM {changes}
    WINDOW history AS (PARTITION BY __ottla_identity, _partition ORDER BY _offset ASC ROWS UNBOUNDED PRECEDING)
    QUALIFY lead(_offset) OVER history IS NULL
), judged AS (
    SELECT *, CASE
        WHEN __ottla_deleted OR __ottla_identity IS NULL THEN false
        WHEN lead(_offset) OVER partitions IS NOT NULL THEN false
        ELSE {survives_truncates}
    END AS __ottla_is_current
    FROM newest_in_partition
    WINDOW partitions AS (PARTITION BY __ottla_identity ORDER BY _timestamp ASC NULLS FIRST, _partition ASC)
)
SELECT COLUMNS(lambda name: NOT starts_with(name, '__ottla_'))
FROM (SELECT * {required_values} FROM judged WHERE __ottla_is_current)
"""

# A truncate event is in one partition. Only positions in the source database order it with the rows of the others.
_SURVIVES_TRUNCATES: Final = """CASE
    WHEN _offset < max(_offset) FILTER (__ottla_truncated) OVER (PARTITION BY _partition) THEN false
    WHEN count_if(__ottla_truncated) OVER () = count_if(__ottla_truncated) OVER (PARTITION BY _partition) THEN true
    WHEN __ottla_position > max(__ottla_position) FILTER (__ottla_truncated) OVER () THEN true
    WHEN __ottla_position < max(__ottla_position) FILTER (__ottla_truncated) OVER () THEN false
    ELSE {error}
END"""

# The value is in a list, to tell a NULL from a placeholder, which is passed over, and from the end of the row.
_KNOWN_VALUE: Final = """last_value(
    CASE WHEN __ottla_deleted THEN [] WHEN NOT {unavailable} THEN [{column}] END IGNORE NULLS
) OVER history AS {column}"""
_REQUIRED_VALUE: Final = (
    "CASE WHEN len({column}) = 1 THEN {column}[1] WHEN __ottla_is_current THEN {error} END AS {column}"
)


def latest_query(topic: str, changes: str, decoder: TopicDecoder | None) -> str:
    """Return the query over the table ``changes``. Without a decoder, it is that for a topic of plain rows."""
    survives_truncates = "true"
    if decoder is not None and decoder.is_debezium:
        error = _error(topic, "the row cannot be ordered with the truncate event in another partition")
        survives_truncates = _SURVIVES_TRUNCATES.format(error=error)
    known_values = []
    required_values = []
    for name, flag in _unavailable_flags(decoder).items():
        error = _error(topic, f"the event omits the unchanged value of {name}, and no earlier event has it")
        known_values.append(_KNOWN_VALUE.format(column=identifier(name), unavailable=flag))
        required_values.append(_REQUIRED_VALUE.format(column=identifier(name), error=error))
    return _QUERY.format(
        changes=changes,
        survives_truncates=survives_truncates,
        known_values=_replace(known_values),
        required_values=_replace(required_values),
    )


def changes_schema(decoder: TopicDecoder) -> pa.Schema:
    """Return the columns of the query's input."""
    flags = [pa.field(flag, pa.bool_()) for flag in _unavailable_flags(decoder).values()]
    return pa.schema([*decoder.latest_schema, *METADATA, *_CHANGE_FIELDS, *flags])


def change_columns(decoder: TopicDecoder, decoded: Decoded) -> dict[str, pa.Array]:
    """Return the columns of the query's input that the query does not pass on."""
    never = pa.repeat(False, decoded.count)
    return {
        "__ottla_identity": decoded.identity,
        "__ottla_deleted": decoded.deleted,
        "__ottla_truncated": never if decoded.truncated is None else decoded.truncated,
        "__ottla_position": pa.nulls(decoded.count, pa.int64()) if decoded.position is None else decoded.position,
        **{flag: decoded.unavailable.get(name, never) for name, flag in _unavailable_flags(decoder).items()},
    }


def keyless(decoded: Decoded) -> pa.BooleanArray:
    """Return for each record whether it lacks a key that it needs."""
    missing = pc.is_null(decoded.identity)
    return missing if decoded.truncated is None else pc.and_not(missing, decoded.truncated)


def _unavailable_flags(decoder: TopicDecoder | None) -> dict[str, str]:
    """Return the columns that can hold Debezium's placeholder for an unchanged value, and the names of their flags."""
    names = [] if decoder is None else sorted(decoder.may_be_unavailable)
    return {name: f"__ottla_unavailable_{index}" for index, name in enumerate(names)}


def _replace(expressions: list[str]) -> str:
    return f"REPLACE ({', '.join(expressions)})" if expressions else ""


def _error(topic: str, reason: str) -> str:
    arguments = f"{literal(topic)}, _partition, _offset, {literal(reason)}"
    return f"error(printf('topic %s, partition %d, offset %d: %s', {arguments}))"
