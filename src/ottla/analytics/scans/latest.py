"""``latest.TOPIC``: the query that reduces the changes of a topic to the newest row of each key, and its input.

Offsets order the records of a key within a partition, as in compaction. Timestamps decide only between the newest
records of several partitions. The query finds the offsets of the newest records, and joins them with the spilled
changes. It does not group or sort whole rows, which would need memory in proportion to their size.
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
    pa.field("__ottla_emitted", pa.int64()),
)

# ``recency`` is the timestamp and then the partition, as one number: aggregates of a fixed size can spill.
_QUERY: Final = """
WITH changes AS MATERIALIZED (
    FROM {changes}
), newest_in_partition AS (
    SELECT __ottla_identity, _partition, max(_offset) AS _offset,
        arg_max(coalesce(epoch_ms(_timestamp), -1), _offset)::HUGEINT * 4294967296 + _partition AS recency
    FROM changes WHERE __ottla_identity IS NOT NULL GROUP BY __ottla_identity, _partition
), newest AS (
    SELECT arg_max(_partition, recency) AS _partition, arg_max(_offset, recency) AS _offset
    FROM newest_in_partition GROUP BY __ottla_identity
), live AS NOT MATERIALIZED (
    FROM changes SEMI JOIN newest USING (_partition, _offset) WHERE NOT __ottla_deleted AND NOT __ottla_truncated
)
SELECT COLUMNS(lambda name: NOT starts_with(name, '__ottla_')) FROM ({rows})
"""

# A truncate event is in one partition. Positions in the source database order it with the rows of the others.
# The rows of an incremental snapshot have none, so the connector's clock decides for them.
_WITHOUT_TRUNCATED: Final = """
WITH truncates AS (
    SELECT _partition, max(_offset) AS _offset, arg_max_null(__ottla_position, _offset) AS position,
        arg_max_null(__ottla_emitted, _offset) AS emitted
    FROM changes WHERE __ottla_truncated GROUP BY _partition
)
FROM live, (SELECT list(truncates) AS __ottla_truncates FROM truncates)
WHERE __ottla_truncates IS NULL OR list_bool_and(list_transform(__ottla_truncates, lambda __ottla_truncate: CASE
    WHEN _partition = __ottla_truncate._partition THEN _offset > __ottla_truncate._offset
    WHEN __ottla_position != __ottla_truncate.position THEN __ottla_position > __ottla_truncate.position
    WHEN __ottla_emitted != __ottla_truncate.emitted THEN __ottla_emitted > __ottla_truncate.emitted
    ELSE {error}
END))
"""

_WITH_UNCHANGED_VALUES: Final = """
WITH present AS MATERIALIZED (
    {rows}
), incomplete AS (
    SELECT __ottla_identity, _partition FROM present WHERE {is_incomplete}
), completed AS (
    SELECT * REPLACE ({known_values}), lead(_offset) OVER history IS NULL AS __ottla_is_newest
    FROM changes SEMI JOIN incomplete USING (__ottla_identity, _partition)
    WINDOW history AS (PARTITION BY __ottla_identity ORDER BY _offset ASC ROWS UNBOUNDED PRECEDING)
)
FROM present WHERE NOT ({is_incomplete})
UNION ALL BY NAME
SELECT * REPLACE ({required_values}) FROM completed WHERE __ottla_is_newest
"""
# The value is in a list, to tell a NULL from a placeholder, which is passed over, and from a deleted row.
_KNOWN_VALUE: Final = """last_value(
    CASE WHEN __ottla_deleted THEN [] WHEN NOT {unavailable} THEN [{column}] END IGNORE NULLS
) OVER history AS {column}"""
_REQUIRED_VALUE: Final = (
    "CASE WHEN len({column}) = 1 THEN {column}[1] WHEN __ottla_is_newest THEN {error} END AS {column}"
)


def latest_query(topic: str, changes: str, decoder: TopicDecoder | None) -> str:
    """Return the query over the table ``changes``. Without a decoder, it is that for a topic of plain rows."""
    rows = "FROM live"
    if decoder is not None and decoder.is_debezium:
        error = _error(topic, "the row cannot be ordered with the truncate event in another partition")
        rows = _WITHOUT_TRUNCATED.format(error=error)
        if decoder.may_be_unavailable:
            rows = _with_unchanged_values(topic, rows, _unavailable_flags(decoder))
    return _QUERY.format(changes=changes, rows=rows)


def changes_schema(decoder: TopicDecoder) -> pa.Schema:
    """Return the columns of the query's input."""
    flags = [pa.field(flag, pa.bool_()) for flag in _unavailable_flags(decoder).values()]
    return pa.schema([*decoder.latest_schema, *METADATA, *_CHANGE_FIELDS, *flags])


def change_columns(decoder: TopicDecoder, decoded: Decoded) -> dict[str, pa.Array]:
    """Return the columns of the query's input that the query does not pass on."""
    never = pa.repeat(False, decoded.count)
    unknown = pa.nulls(decoded.count, pa.int64())
    return {
        "__ottla_identity": decoded.identity,
        "__ottla_deleted": decoded.deleted,
        "__ottla_truncated": never if decoded.truncated is None else decoded.truncated,
        "__ottla_position": unknown if decoded.position is None else decoded.position,
        "__ottla_emitted": unknown if decoded.emitted is None else decoded.emitted,
        **{flag: decoded.unavailable.get(name, never) for name, flag in _unavailable_flags(decoder).items()},
    }


def keyless(decoded: Decoded) -> pa.BooleanArray:
    """Return for each record whether it lacks a key that it needs."""
    missing = pc.is_null(decoded.identity)
    return missing if decoded.truncated is None else pc.and_not(missing, decoded.truncated)


def _unavailable_flags(decoder: TopicDecoder) -> dict[str, str]:
    """Return the columns that can hold Debezium's placeholder for an unchanged value, and the names of their flags."""
    names = sorted(decoder.may_be_unavailable)
    return {name: f"__ottla_unavailable_{index}" for index, name in enumerate(names)}


def _with_unchanged_values(topic: str, rows: str, flags: dict[str, str]) -> str:
    """Return a query that replaces the placeholders in ``rows`` with the values of earlier events."""
    known_values = []
    required_values = []
    for name, flag in flags.items():
        error = _error(topic, f"the event omits the unchanged value of {name}, and no earlier event has it")
        known_values.append(_KNOWN_VALUE.format(column=identifier(name), unavailable=flag))
        required_values.append(_REQUIRED_VALUE.format(column=identifier(name), error=error))
    return _WITH_UNCHANGED_VALUES.format(
        rows=rows,
        is_incomplete=" OR ".join(flags.values()),
        known_values=", ".join(known_values),
        required_values=", ".join(required_values),
    )


def _error(topic: str, reason: str) -> str:
    arguments = f"{literal(topic)}, _partition, _offset, {literal(reason)}"
    return f"error(printf('topic %s, partition %d, offset %d: %s', {arguments}))"
