"""Records as actions of the bulk API: destination, id, version and document.

Whatever would make the server reject a whole request, such as an id that is too long, is found here for one record.
"""

import re
from collections.abc import Collection, Mapping
from functools import lru_cache, partial
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, SinkRecord, Values
from ottla.connect.connectors.changes.case_conflicts import CaseConflicts
from ottla.connect.connectors.changes.events import ChangeEvent, is_captured, is_envelope, read_event
from ottla.connect.connectors.changes.rebuilding.records import row_of, struct_for
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER, Placeholders
from ottla.connect.connectors.elasticsearch import settings
from ottla.connect.connectors.elasticsearch.mappings import document_writer
from ottla.connect.connectors.elasticsearch.semantic_fields import converted_fields
from ottla.connect.connectors.elasticsearch.settings import (
    IdStrategy,
)
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.values.json_numbers import decode_json, encode_decimals

_ID_BYTES_MAX: Final = 512
_NAME_BYTES_MAX: Final = 255
_CACHED_MAX: Final = 1000
_INVALID_NAME: Final = re.compile(r'^$|^[-_+]|^\.\.?$|[\\/*?"<>| ,#:]')
_IGNORED_PARTS: Final = {
    "key": (settings.KEY_IGNORE, settings.TOPIC_KEY_IGNORE),
    "schema": (settings.SCHEMA_IGNORE, settings.TOPIC_SCHEMA_IGNORE),
}


class DataStreams(Struct, frozen=True, kw_only=True):
    """How documents are written to data streams."""

    timestamp_field: str = "@timestamp"
    timestamp_sources: tuple[str, ...] = ()
    """Fields from which the timestamp is copied."""
    template: str | None = None
    """The index template to create if it is missing; if it is empty, one for each data stream."""


class Layout(Struct, frozen=True, kw_only=True):
    """Where documents go and how they are identified: the part in which the two connectors' settings differ."""

    names: Mapping[str, str]
    """The destinations of some topics."""
    pattern: str = "${topic}"
    """The destination of any other topic."""
    is_external: bool = False
    """Only ``names`` are written to, and they must exist."""
    data_streams: DataStreams | None = None
    ids: IdStrategy = "record.key"
    ids_without_key: IdStrategy = "topic.partition.offset"


class Action(Struct, frozen=True, gc=False):
    """One item of a bulk request."""

    record: SinkRecord
    index: str
    id: str | None
    lines: bytes
    schema: DataType | None
    """What the index's mapping is made from."""
    is_ordered: bool
    """The result depends on the order of the actions for this document, because they have no version."""
    unchanged: tuple[str, ...] = ()
    """The fields that the document lacks, because only the stored one has their values."""
    is_captured: bool = False
    """The document is a row of a captured table."""
    envelope: SinkRecord | None = None
    """The change event from which the row was taken."""
    is_rebuildable: bool = False
    """The record has schemas for its key and its row, and an index can be built anew from such records alone."""

    def with_logical_values(self, names: Collection[str]) -> "Action":
        """Return the action with dates and numbers in these semantic fields."""
        assert self.schema is not None
        values = converted_fields(self.record.value, self.schema, set(names).difference(self.unchanged))
        return self.with_fields({name: msgspec.Raw(encode_decimals(value)) for name, value in values.items()})

    def with_fields(self, values: Mapping[str, msgspec.Raw]) -> "Action":
        """Return the action with further or other values in its document."""
        header, body, _ = self.lines.split(b"\n")
        outer = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
        fields = msgspec.json.decode(outer["doc"], type=dict[str, msgspec.Raw]) if self.is_ordered else outer
        fields.update(values)
        body = msgspec.json.encode({**outer, "doc": fields} if self.is_ordered else fields)
        # Another writer's value may have line breaks between its tokens.
        return replace(self, lines=b"%b\n%b\n" % (header, body.replace(b"\n", b" ")))


class Actions:
    """Converts the records of one task."""

    def __init__(self, config: Values, layout: Layout, topics: Collection[str]) -> None:
        self.unapplied: dict[str, str] = {}
        """For the status: why change events of a topic were not applied."""
        self._config = config
        self._layout = layout
        self._case_conflicts = CaseConflicts(topics)
        self._upserts = config[settings.WRITE_METHOD] == "upsert"
        self._placeholders = Placeholders(config[PLACEHOLDER])
        self._deletes = config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete"
        self._index = lru_cache(_CACHED_MAX)(self._index_of)
        self._writer = lru_cache(_CACHED_MAX)(
            partial(document_writer, compact_maps=config[settings.COMPACT_MAP_ENTRIES])
        )

    def of(self, record: SinkRecord, *, unwraps: bool = True) -> Action | None:
        """Return a record's action, or None if it changes no document. Raises ``ValueError``."""
        layout = self._layout
        ids = self.ids(record.topic)
        # Any other destination is a log, which gets each event as it is.
        is_copy = ids == "record.key" and layout.data_streams is None
        applies = is_copy and self._deletes
        event = read_event(record, envelopes=applies and unwraps, markers=applies)
        envelope = None if event is None or event.source is None else record
        if is_copy and envelope is None:
            self._name_whole_event(record)
        if event is not None and event.operation == "truncate":
            topic = record.topic_partition.topic
            reason = "the index is right only if the source also sends deletes, as Ottla's do"
            self.unapplied[topic] = f"a truncate in {topic} was skipped: {reason}"
            return None
        if event is not None:
            record = _as_row(record, event)
        if record.value is None and (record.key is None or ids != "record.key"):
            return None
        captured = event is not None and is_captured(record, event)
        if captured and is_copy:
            self._check_case(record)
        index, document_id = self._index(record.topic), _document_id(record, ids)
        target: dict[str, Any] = {"_index": index} if document_id is None else {"_index": index, "_id": document_id}
        if is_copy and not self._upserts:
            target |= {"version": self._version(record), "version_type": "external"}
        schema = None if record.value is None or self._ignores("schema", record.topic) else record.value_schema
        unchanged = self._unchanged(record)
        lines: list[dict[str, Any]]
        if record.value is None:
            lines = [{"delete": target}]
        elif self._upserts:
            document = self._document(record, unchanged, mapped=schema is not None)
            lines = [{"update": target | {"retry_on_conflict": 5}}, {"doc": document, "doc_as_upsert": True}]
        else:
            operation = "index" if layout.data_streams is None else "create"
            lines = [{operation: target}, self._document(record, unchanged, mapped=schema is not None)]
        encoded = b"".join([encode_decimals(line) + b"\n" for line in lines])
        return Action(
            record,
            index,
            document_id,
            encoded,
            schema,
            is_ordered=self._upserts,
            unchanged=unchanged if is_copy else (),
            is_captured=captured,
            envelope=envelope,
            is_rebuildable=captured and applies and self._is_rebuildable(record),
        )

    def for_rebuild(self, change: Change, index: str) -> Action:
        """Return the action that writes a change to a new index. Raises ``ValueError``."""
        layout = change.layout
        row = row_of(change)
        key = {field.name: row[field.name] for field in layout.fields[: layout.key_size]}
        schema = None if change.action == "delete" else struct_for(layout)
        record = replace(change.record, key=key, value=None if schema is None else row, value_schema=schema)
        # Under its new key, an outdated row may get its next record from a partition with lower offsets.
        version = 0 if layout.is_outdated else record.offset
        target = {"_index": index, "_id": id_of(record), "version": version, "version_type": "external_gte"}
        lines = [{"delete": target}] if schema is None else [{"index": target}, self._document(record, (), mapped=True)]
        encoded = b"".join([encode_decimals(line) + b"\n" for line in lines])
        return Action(record, index, id_of(record), encoded, schema, is_ordered=False, is_captured=True)

    def ids(self, topic: str) -> IdStrategy:
        """Return how the documents of a topic are identified."""
        return self._layout.ids_without_key if self._ignores("key", topic) else self._layout.ids

    def _is_rebuildable(self, record: SinkRecord) -> bool:
        if (
            self._layout.is_external
            or self._config[settings.EXTERNAL_VERSION_HEADER]
            or self._ignores("schema", record.topic)
        ):
            return False
        has_key_schema = record.key_schema is not None and bool(record.key_schema.fields)
        return has_key_schema and (record.value is None or record.value_schema is not None)

    def _name_whole_event(self, record: SinkRecord) -> None:
        if isinstance(record.value, dict) and is_envelope(record.value, record.value_schema):
            topic = record.topic_partition.topic
            self.unapplied[topic] = (
                f"the change events in {topic} are stored whole: for a copy of the table, "
                "set behavior.on.null.values=delete and write to a new index"
            )

    def _check_case(self, record: SinkRecord) -> None:
        if record.topic not in self._layout.names and (conflict := self._case_conflicts.conflict(record, record.topic)):
            raise ValueError(f"{conflict}: give it an index of its own in topic.index.map")

    def _unchanged(self, record: SinkRecord) -> tuple[str, ...]:
        if not isinstance(record.value, dict):
            return ()
        return tuple(self._placeholders.unchanged_fields(record.value, record.value_schema))

    def _ignores(self, part: Literal["key", "schema"], topic: str) -> bool:
        for_all, topics = _IGNORED_PARTS[part]
        return self._config[for_all] or topic in self._config[topics]

    def _index_of(self, topic: str) -> str:
        name = self._layout.names.get(topic)
        if name is None:
            if self._layout.is_external:
                raise LookupError(f"topic.to.external.resource.mapping has no entry for the topic {topic}")
            name = self._layout.pattern.replace("${topic}", topic).lower()
            name = name.encode()[:_NAME_BYTES_MAX].decode(errors="ignore")
            name = name[1:] if name.startswith(("-", "_")) else name
            name = name.replace(".", "dot") if name in (".", "..") else name
        check_name(name)
        return name

    def _version(self, record: SinkRecord) -> int:
        name = self._config[settings.EXTERNAL_VERSION_HEADER]
        if not name:
            return record.offset
        value = next((header.value for header in reversed(record.headers) if header.name == name), None)
        text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
        if not re.fullmatch(r"[0-9]{1,19}", text) or int(text) >= 1 << 63:
            raise ValueError(f"the header {name} is missing or is not a version from 0 to 2^63 - 1")
        return int(text)

    def _document(self, record: SinkRecord, unchanged: tuple[str, ...], *, mapped: bool) -> dict[str, Any]:
        value, schema = record.value, record.value_schema
        if isinstance(value, str | bytes):
            try:
                value = decode_json(value.encode() if isinstance(value, str) else value)
            except ValueError as error:
                raise ValueError(f"the value is not valid JSON: {error}") from None
        elif schema is None:
            value = schemaless_json(value)
        elif write := self._writer(schema, mapped=mapped):
            value = write(value)
        if not isinstance(value, dict):
            raise ValueError(f"a document is an object, not {type(value).__name__}: wrap it with HoistField")
        if unchanged:
            value = {name: item for name, item in value.items() if name not in unchanged}
        streams = self._layout.data_streams
        if streams is None:
            return value
        fields = (*streams.timestamp_sources, streams.timestamp_field)
        timestamp = next((value[name] for name in fields if value.get(name) is not None), record.timestamp_ms)
        return value | {streams.timestamp_field: timestamp}


def _as_row(record: SinkRecord, event: ChangeEvent) -> SinkRecord:
    """Return a record as a plain row or a tombstone. Raises ``ValueError``."""
    if event.operation == "delete":
        return replace(record, value=None)
    if event.source is None:
        return record
    if event.row is None:
        raise ValueError("the change event has no row")
    return replace(record, value=event.row, value_schema=event.schema)


def check_name(name: str) -> None:
    """Raise ``ValueError`` unless this can be the name of one index or data stream."""
    if _INVALID_NAME.search(name):
        raise ValueError(f"{name!r} is not a valid index name")


def id_of(record: SinkRecord) -> str:
    """Return the ID of the document for a record's key. Raises ``ValueError``."""
    return str(_document_id(record, "record.key"))


def _document_id(record: SinkRecord, ids: IdStrategy) -> str | None:
    if ids == "none":
        return None
    if ids == "topic.partition.offset":
        # With the topic that was read, because a transform may merge several topics.
        return f"{record.topic_partition.topic}+{record.partition}+{record.offset}"
    if record.key is None or record.key == "":
        raise ValueError("the key is the document's id, but the record has none: set key.ignore=true")
    if isinstance(record.key, dict) and record.key:
        document_id = _struct_id(record.key)
    elif type(record.key) in (str, int):
        document_id = str(record.key)
    else:
        raise ValueError(
            f"a document's id is a string, an integer or a struct, but the key is {type(record.key).__name__}: "
            "use ExtractField$Key, or set key.ignore=true"
        )
    if len(document_id.encode()) > _ID_BYTES_MAX:
        raise ValueError(f"the key is longer than the {_ID_BYTES_MAX} bytes that a document's id may have")
    return document_id


def _struct_id(key: dict[str, Any]) -> str:
    """Return the only field of a key as ExtractField would give it, or else a JSON array of the fields, by name."""
    values = [key[name] for name in sorted(key)]
    if len(values) == 1 and type(values[0]) in (str, int) and values[0] != "":
        return str(values[0])
    return encode_decimals(schemaless_json(values)).decode()
