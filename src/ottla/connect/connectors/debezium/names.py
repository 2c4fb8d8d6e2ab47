"""The names of topics, schemas and fields."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, Self
from zlib import crc32

from msgspec import Struct

from ottla.connect.api import Values
from ottla.connect.connectors.debezium import settings
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.debezium.settings import Adjustment
from ottla.formats.types.name_adjustment import adjusted_field_name, adjusted_schema_name, replaced, with_escapes

_NOT_IN_TOPIC: Final = re.compile(r"[^A-Za-z0-9._-]")
_AMBIGUOUS_IN_TOPIC: Final = re.compile(r"[^A-Za-z0-9_-]|_(?=u[0-9a-f]{4})")
"""Also the dot between the parts of a name, and what would look like an escape."""
_TOPIC_LENGTH_MAX: Final = 249


class Names(Struct, frozen=True, kw_only=True):
    """Applies the naming strategy and the adjustment modes."""

    prefix: str
    delimiter: str
    escapes_topics: bool
    escapes_sparingly: bool
    """Unlike Debezium's escapes, these leave `order_items` as it is."""
    omits_namespace: bool
    schema_mode: Adjustment
    field_mode: Adjustment
    heartbeat_topic: str
    transaction_topic: str

    @classmethod
    def parse(cls, config: Values, *, has_schemas: bool) -> Self:
        """Read a valid configuration."""
        strategy = config[settings.TOPIC_NAMING_STRATEGY]
        prefix = config[settings.TOPIC_PREFIX]
        delimiter = config[settings.TOPIC_DELIMITER]
        # Debezium 1.x, which had no topic.prefix, always adjusted the names of schemas.
        is_old = config.keys[settings.TOPIC_PREFIX.name] == "database.server.name"
        return cls(
            prefix=prefix,
            delimiter=delimiter,
            escapes_topics="Unicode" in strategy,
            escapes_sparingly=strategy == settings.ESCAPING_STRATEGY,
            omits_namespace=has_schemas and ".Default" in strategy,
            schema_mode=config[settings.SCHEMA_NAME_ADJUSTMENT_MODE] or ("avro" if is_old else "none"),
            field_mode=config[settings.FIELD_NAME_ADJUSTMENT_MODE]
            or ("avro" if config[settings.SANITIZE_FIELD_NAMES] else "none"),
            heartbeat_topic=config[settings.TOPIC_HEARTBEAT_NAME]
            or config[settings.TOPIC_HEARTBEAT_PREFIX] + delimiter + prefix,
            transaction_topic=prefix + delimiter + config[settings.TOPIC_TRANSACTION],
        )

    def topic(self, table: TableId) -> str:
        if self.escapes_sparingly:
            parts = (with_escapes(part, _AMBIGUOUS_IN_TOPIC) for part in table)
            return _shortened(self.delimiter.join((self.prefix, *parts)))
        return replaced(self.delimiter.join(self._parts(table)), _NOT_IN_TOPIC, escape=self.escapes_topics)

    def collisions(self, tables: Iterable[TableId]) -> Iterator[str]:
        """Yield a problem for each topic that tables share because characters of their names were replaced."""
        by_topic = defaultdict(list)
        for table in tables:
            by_topic[self.topic(table)].append(table)
        for topic, sharing in by_topic.items():
            if len({self.delimiter.join(self._parts(table)) for table in sharing}) > 1:
                yield (
                    f"the tables {' and '.join(map(str, sorted(sharing)))} share the topic {topic}, where their rows "
                    "replace each other: set topic.naming.strategy=io.debezium.schema.SchemaUnicodeTopicNamingStrategy "
                    "and reset the offsets, or exclude tables"
                )

    def schema(self, name: str) -> str:
        return adjusted_schema_name(name, self.schema_mode)

    def field(self, column: str) -> str:
        return adjusted_field_name(column, self.field_mode)

    def _parts(self, table: TableId) -> tuple[str, ...]:
        return (self.prefix, table.name) if self.omits_namespace else (self.prefix, *table)


def _shortened(topic: str) -> str:
    if len(topic) <= _TOPIC_LENGTH_MAX:
        return topic
    suffix = f"-{crc32(topic.encode()):08x}"
    return topic[: _TOPIC_LENGTH_MAX - len(suffix)] + suffix
