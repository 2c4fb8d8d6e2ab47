"""Which tables of a change-capture source a sink reads, from their settings and the source's offsets. Pure."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api.connector_settings import CONNECTOR_CLASS, TOPICS, TOPICS_REGEX, TRANSFORM_ALIASES
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.copies.reports import Phase
from ottla.model.internal_topics import is_selected_by
from ottla.settings.definition import Values

_PHASES: Final[Mapping[str | None, Phase]] = {"blocking": "snapshot", "completed": "streaming"}


class CapturedTable(Struct, frozen=True, kw_only=True):
    """A table that a source has read or is going to."""

    id: TableId
    topic: str
    phase: Phase


def captured_tables(source: Values, offsets: Iterable[Mapping[str, Any]]) -> list[CapturedTable]:
    """Return a source's tables. There are none if transforms may have sent their events to other topics."""
    if source[TRANSFORM_ALIASES]:
        return []
    names = names_of(source)
    tables = []
    for entry in offsets:
        partition = entry["partition"]
        if is_table_partition(partition) and partition["server"] == names.prefix:
            table = TableId(partition["namespace"], partition["table"])
            phase = _PHASES.get(entry["offset"].get("snapshot"), "backfill")
            tables.append(CapturedTable(id=table, topic=names.topic(table), phase=phase))
    return sorted(tables, key=lambda table: table.id)


def is_table_partition(partition: Mapping[str, Any]) -> bool:
    return partition.keys() == {"server", "namespace", "table"}


def names_of(source: Values) -> Names:
    return Names.parse(source, has_schemas=is_postgres(source))


def is_postgres(source: Values) -> bool:
    return "postgres" in source[CONNECTOR_CLASS].lower()


def reads(sink: Values, topic: str) -> bool:
    """Return True if a sink subscribes to a topic."""
    if sink[TOPICS]:
        return topic in sink[TOPICS]
    return is_selected_by(re.compile(sink[TOPICS_REGEX]), topic)
