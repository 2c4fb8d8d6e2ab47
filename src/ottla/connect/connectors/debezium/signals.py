"""Signals, from the signal table or a Kafka topic. One that is not valid is ignored, and named in the status."""

import re
import time
from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.client import KafkaError, TopicPartition
from ottla.client.sync import Consumer
from ottla.connect.api import SourceContext
from ottla.connect.connectors.debezium.events import Events
from ottla.connect.connectors.debezium.filters import TableId, any_case
from ottla.connect.connectors.debezium.incremental import SUBJECT, IncrementalSnapshot
from ottla.connect.connectors.debezium.options import SignalTopic
from ottla.connect.connectors.debezium.snapshot_queue import Request, SnapshotQueue
from ottla.runtime.logging import get_logger

_WATERMARKS: Final = ("snapshot-window-open", "snapshot-window-close")
"""Debezium itself writes these to the signal table."""
_QUOTED: Final = re.compile(r'"((?:[^"]|"")*)"')
_TYPE_LENGTH_SHOWN: Final = 50
_POLL_SECONDS: Final = 0.1
_RETRY_SECONDS: Final = 10.0
_log = get_logger(__name__)


class _Condition(Struct, rename="kebab"):
    data_collection: str
    filter: str


class _Data(Struct, rename="kebab"):
    data_collections: list[str] = []
    type: str = "incremental"
    additional_conditions: list[_Condition] = []
    additional_condition: str | None = None
    message: str = ""


class _Message(Struct):
    type: str
    data: msgspec.Raw = msgspec.Raw(b"{}")


class Signals:
    """Carries out signals. ``tables`` returns the captured tables."""

    def __init__(
        self,
        queue: SnapshotQueue,
        snapshot: IncrementalSnapshot,
        events: Events,
        tables: Callable[[], Iterable[TableId]],
    ) -> None:
        self.problem: str | None = None
        """Why the latest signal was ignored, if it was."""
        self._queue = queue
        self._snapshot = snapshot
        self._events = events
        self._tables = tables

    def handle(self, kind: str, data: str | bytes | None) -> None:
        """Carry out a signal, given the JSON of its data."""
        if kind in _WATERMARKS:
            return
        try:
            self._handle(kind, msgspec.json.decode(data or "{}", type=_Data | None) or _Data())
        except ValueError as error:
            self.ignore(f"of the type {kind[:_TYPE_LENGTH_SHOWN]!r}", error)
        else:
            self.problem = None

    def ignore(self, which: str, error: ValueError) -> None:
        """Report a signal that is not valid, until a valid one arrives."""
        self.problem = f"a signal {which} was ignored: {error}"
        _log.warning("ignoring a signal that is not valid", signal=which, reason=str(error))

    def _handle(self, kind: str, data: _Data) -> None:
        match kind:
            case "execute-snapshot":
                self._execute(data)
            case "stop-snapshot":
                running = [request.table for request in self._queue.requests("incremental")]
                for table in _matching(data.data_collections or [".*"], running):
                    self._queue.complete(table)
                self._events.notify(SUBJECT, "ABORTED")
            case "pause-snapshot" | "resume-snapshot":
                self._snapshot.is_paused = kind == "pause-snapshot"
                self._events.notify(SUBJECT, "PAUSED" if self._snapshot.is_paused else "RESUMED")
            case "log":
                _log.info("signal", text=data.message)
            case _:
                raise ValueError("the type is unknown")

    def _execute(self, data: _Data) -> None:
        if data.type.lower() not in ("incremental", "blocking"):
            raise ValueError(f"the type of a snapshot is incremental or blocking, not {data.type!r}")
        if not (tables := _matching(data.data_collections, self._tables())):
            raise ValueError("data-collections matches no captured table")
        filters = {
            table: condition.filter
            for condition in data.additional_conditions
            for table in _matching([condition.data_collection], tables)
        }
        if data.type.lower() == "blocking":
            for table in tables:
                self._queue.put(Request(table, "blocking", query=filters.get(table)), is_signalled=True)
            return
        for table in tables:
            condition = filters.get(table, data.additional_condition)
            self._queue.put(Request(table, "incremental", condition=condition), is_signalled=True)
        self._events.notify(SUBJECT, "STARTED", data_collections=",".join(map(str, tables)))


class KafkaSignals:
    """Reads the signal topic. Its offset is committed with the effect of the signals, so each is carried out once."""

    def __init__(self, prefix: str, topic: SignalTopic, context: SourceContext) -> None:
        self.problem: str | None = None
        self._next_poll = 0.0
        self._context = context
        self._key = prefix.encode()
        self._topic = topic.name
        self._partition = {"server": prefix, "signal_topic": topic.name}
        self._offset: int = (context.offset(self._partition) or {}).get("offset", 0)
        settings = dict(context.kafka)
        if topic.bootstrap_servers not in (None, settings.get("bootstrap.servers")):
            # The worker's credentials stay with its own cluster.
            settings = {"bootstrap.servers": topic.bootstrap_servers}
        settings |= {"auto.offset.reset": "earliest", "isolation.level": "read_committed"}
        self._settings = settings | dict(topic.consumer_settings)
        self._consumer: Consumer[Any, Any] | None = None

    def poll(self, signals: Signals) -> None:
        """Carry out the signals that have arrived, without waiting."""
        if time.monotonic() < self._next_poll:
            return
        self._next_poll = time.monotonic() + _POLL_SECONDS
        try:
            if self._consumer is None:
                self._consumer = Consumer.from_config(self._settings, dialect="java")
                self._consumer.start()
                self._consumer.assign({TopicPartition(self._topic, 0): self._offset})
            records = self._consumer.get_many(seconds=0)
            self.problem = None
        except KafkaError as error:
            self.problem = f"the signal topic {self._topic} cannot be read: {error}"
            self._next_poll = time.monotonic() + _RETRY_SECONDS
            self.close()
            return
        for record in records:
            self._offset = record.offset + 1
            self._context.advance(self._partition, {"offset": self._offset})
            if record.key == self._key and record.value:
                try:
                    message = msgspec.json.decode(record.value, type=_Message)
                except ValueError as error:
                    signals.ignore(f"at offset {record.offset} of {self._topic}", error)
                else:
                    signals.handle(message.type, bytes(message.data))

    def close(self) -> None:
        if self._consumer is not None:
            self._consumer.close()
            self._consumer = None


def _matching(patterns: Iterable[str], tables: Iterable[TableId]) -> list[TableId]:
    """Return the tables that patterns match. A part in double quotes is literal."""
    literal = (_QUOTED.sub(lambda match: r"\Q" + match[1].replace('""', '"') + r"\E", text) for text in patterns)
    compiled = [any_case(pattern) for pattern in literal]
    return [table for table in tables if any(pattern.fullmatch(str(table)) for pattern in compiled)]
