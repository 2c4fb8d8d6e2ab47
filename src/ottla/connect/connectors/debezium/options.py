"""The shared settings, parsed. ``Names`` and ``TableFilter`` hold those that name topics and select tables."""

from collections.abc import Mapping, Sequence
from typing import Literal

from msgspec import Struct

from ottla.connect.api import SourceRecord, Values
from ottla.connect.connectors.debezium import settings
from ottla.connect.connectors.debezium.filters import (
    COLUMN_LISTS,
    SNAPSHOT_INCLUDE_COLLECTION_LIST,
    NameFilter,
    Patterns,
    TableId,
    table_rules,
)
from ottla.connect.connectors.debezium.masking import Mask, parse_masks
from ottla.connect.connectors.debezium.settings import select_overrides, snapshot_mode
from ottla.formats.java.regex import Regex

TruncateMode = Literal["deletes", "event", "skip"]
"""What becomes of a TRUNCATE: a delete event for each key, a truncate event, or nothing."""


class SignalTopic(Struct, frozen=True, kw_only=True):
    """The `kafka` channel of signals."""

    name: str
    bootstrap_servers: str | None
    consumer_settings: Mapping[str, str]


class KeyRule(Struct, frozen=True, kw_only=True):
    """An entry of ``message.key.columns``."""

    tables: Regex
    columns: Sequence[Patterns]
    """In the order of the key's fields."""


class ColumnOptions(Struct, frozen=True, kw_only=True):
    """Which columns the events have, and in which form."""

    included: NameFilter
    key_rules: Sequence[KeyRule]
    masks: Sequence[Mask]
    described_columns: Patterns
    described_types: Patterns
    """These two select the fields that have their SQL type as parameters."""
    fails_on_conversion: bool


class CaptureOptions(Struct, frozen=True, kw_only=True):
    """The behaviour of a change-capture task, whatever its database."""

    prefix: str
    server_address: str
    columns: ColumnOptions

    skipped_operations: frozenset[str]
    """Among `c`, `u` and `d`."""
    truncate_mode: TruncateMode
    copies_keyless: bool
    samples_added_columns: bool
    skips_refused_events: bool
    emits_tombstones: bool
    skips_unchanged_rows: bool
    tracks_transactions: bool
    has_context_headers: bool
    bad_row_mode: settings.BadRowMode

    takes_snapshots: bool
    snapshotted_tables: Patterns
    """Empty for all tables."""
    snapshot_queries: Mapping[str, str]
    """The queries of ``snapshot.select.statement.overrides``, by qualified table."""
    delay_seconds: Mapping[str, float]
    """The waits before and after the first snapshot, by the name of their setting."""

    heartbeat_seconds: float
    heartbeat_query: str | None
    notification_topic: str | None
    signal_topic: SignalTopic | None

    batch_size: int
    poll_seconds: float

    def snapshot_refusal(self, table: TableId) -> str | None:
        """Return the setting by which the user has chosen no snapshots of a table, if any."""
        if not self.takes_snapshots:
            return "snapshot.mode"
        if self.snapshotted_tables and str(table) not in self.snapshotted_tables:
            return "snapshot.include.collection.list"
        return None


def capture_options(config: Values) -> CaptureOptions:
    """Parse a configuration that has been validated."""
    is_notified = "sink" in config[settings.NOTIFICATION_ENABLED_CHANNELS]
    return CaptureOptions(
        prefix=config[settings.TOPIC_PREFIX],
        server_address=f"{config[settings.DATABASE_HOSTNAME]}:{config[settings.DATABASE_PORT]}",
        columns=_column_options(config),
        skipped_operations=frozenset(config[settings.SKIPPED_OPERATIONS]) & {"c", "u", "d"},
        truncate_mode=_truncate_mode(config),
        copies_keyless=config[settings.KEYLESS_TABLE_HANDLING_MODE] == "copy",
        samples_added_columns=config[settings.ADDED_COLUMN_HANDLING_MODE] == "sample",
        skips_refused_events=config[settings.INCOMPATIBLE_SCHEMA_HANDLING_MODE] == "backfill",
        emits_tombstones=config[settings.TOMBSTONES_ON_DELETE],
        skips_unchanged_rows=config[settings.SKIP_MESSAGES_WITHOUT_CHANGE],
        tracks_transactions=config[settings.PROVIDE_TRANSACTION_METADATA],
        has_context_headers=config[settings.EXTENDED_HEADERS_ENABLED],
        bad_row_mode=config[settings.EVENT_PROCESSING_FAILURE_HANDLING_MODE],
        takes_snapshots=snapshot_mode(config) != "no_data",
        snapshotted_tables=Patterns(config[SNAPSHOT_INCLUDE_COLLECTION_LIST]),
        snapshot_queries=select_overrides(config),
        delay_seconds={
            delay.name: config[delay] / 1000 for delay in (settings.SNAPSHOT_DELAY_MS, settings.STREAMING_DELAY_MS)
        },
        heartbeat_seconds=config[settings.HEARTBEAT_INTERVAL_MS] / 1000,
        heartbeat_query=config[settings.HEARTBEAT_ACTION_QUERY],
        notification_topic=config[settings.NOTIFICATION_SINK_TOPIC_NAME] if is_notified else None,
        signal_topic=_signal_topic(config),
        batch_size=config[settings.MAX_BATCH_SIZE],
        poll_seconds=config[settings.POLL_INTERVAL_MS] / 1000,
    )


def _column_options(config: Values) -> ColumnOptions:
    key_rules = [
        KeyRule(tables=tables, columns=[Patterns(part) for part in columns.split(",")])
        for tables, columns in table_rules(config[settings.MESSAGE_KEY_COLUMNS])
    ]
    return ColumnOptions(
        included=NameFilter.parse(config, COLUMN_LISTS),
        key_rules=key_rules,
        masks=list(parse_masks(config)),
        described_columns=Patterns(config[settings.COLUMN_PROPAGATE_SOURCE_TYPE]),
        described_types=Patterns(config[settings.DATATYPE_PROPAGATE_SOURCE_TYPE]),
        fails_on_conversion=config[settings.EVENT_CONVERTING_FAILURE_HANDLING_MODE] == "fail",
    )


def is_keyed_change(config: Values, record: SourceRecord) -> bool:
    """Return True if a record has the key of a table's row, and so do all others of that table."""
    name = None if record.key_schema is None else record.key_schema.name
    # A truncate event has no key.
    return name is not None and name.endswith(".Key") and _truncate_mode(config) != "event"


def _truncate_mode(config: Values) -> TruncateMode:
    if config[settings.TRUNCATE_HANDLING_MODE] == "include" or "t" not in config[settings.SKIPPED_OPERATIONS]:
        return "event"
    # Both settings skip truncates by default, as in Debezium. Only an explicit setting asks for a stale copy.
    if settings.SKIPPED_OPERATIONS in config or settings.TRUNCATE_HANDLING_MODE in config:
        return "skip"
    return "deletes"


def _signal_topic(config: Values) -> SignalTopic | None:
    if "kafka" not in config[settings.SIGNAL_ENABLED_CHANNELS]:
        return None
    return SignalTopic(
        name=config[settings.SIGNAL_KAFKA_TOPIC] or f"{config[settings.TOPIC_PREFIX]}-signal",
        bootstrap_servers=config[settings.SIGNAL_KAFKA_BOOTSTRAP_SERVERS],
        consumer_settings={
            name: value for name, value in config[settings.SIGNAL_CONSUMER_FAMILY].items() if name != "group.id"
        },
    )
