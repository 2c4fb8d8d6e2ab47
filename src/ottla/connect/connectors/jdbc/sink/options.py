"""What a sink does, whichever connector's settings say so."""

from collections.abc import Callable
from typing import Literal

from msgspec import Struct

from ottla.connect.connectors.changes.rows import Action
from ottla.formats.java.datetimes.zones import Zone

KeyMode = Literal["none", "kafka", "record_key", "record_value", "record_header"]


class Options(Struct, frozen=True, kw_only=True):
    """The behaviour of a sink."""

    mode: Action
    key_mode: KeyMode
    key_fields: tuple[str, ...]
    key_setting: str
    """The name of the setting for ``key_fields``, for messages."""
    deletes: bool
    truncates: bool = False
    copies_keyless: bool = False
    """It applies the change events of tables without a key."""
    reads_envelopes: bool = False
    """It unwraps Debezium's change events, and skips the events that it is not asked to apply."""
    merges: bool = True
    """It writes only the last state of each key in a batch."""
    is_tolerant: bool = False
    """Bad records are skipped."""
    placeholder: str
    """What Debezium sends for a value that has not changed and that it does not know."""

    table_format: Callable[[str], str]
    """Returns the name of a topic's table, which may still refer to fields of an event's ``source``."""
    includes: Callable[[str, str], bool]
    """Returns True if a topic's field is written."""
    quotes: bool
    creates: bool
    evolves: bool
    postgis_schema: str | None = None

    zone: Zone
    replaces_nulls: bool = False
    timestamp_fields: tuple[str, ...] = ()
    timestamp_type: str = "MicroTimestamp"
    """Debezium's name for the integers in ``timestamp_fields``."""
    string_column: str | None = None

    max_retries: int
    backoff_ms: int

    @property
    def rebuilds(self) -> bool:
        """Return True if it may build the copy of a table anew from the topic."""
        return self.mode == "upsert" and self.creates and self.evolves

    @property
    def stores_positions(self) -> bool:
        """Return True if its tables are copies of their topics, and it may create a table for their positions."""
        return self.mode == "upsert" and self.creates and self.deletes
