"""Stream processing with Kafka Streams' semantics in Python: transformations, joins and aggregations over topics.

::

    app = App("shop", "localhost:9092", exactly_once=True, state_dir="state")
    (app.stream("lines", value=str).flat_map(str.split).group_by(lambda word: word, key=str, name="words")
        .count(name="word-counts").to_stream().to("counts", value=int))
    app.run()
"""

from typing import TYPE_CHECKING

from ottla.formats.serdes import Serde
from ottla.services.errors import register_error
from ottla.streams.app import App
from ottla.streams.batch import Batch, Record
from ottla.streams.dsl import Cogrouped, GlobalTable, Grouped, GroupedTable, Stream, Table
from ottla.streams.errors import (
    QueryError,
    RecordError,
    SinkError,
    StateError,
    StoreUnavailableError,
    TopologyError,
    UnavailableError,
    UnknownStoreError,
)
from ottla.streams.processors.processor import Cancellable, Processor, ProcessorContext, Timer
from ottla.streams.processors.stores import KeyValueStore, StoreDefinition, Version, VersionedStore
from ottla.streams.processors.ttl import Ttl
from ottla.streams.queries.status import Status, TaskStatus
from ottla.streams.queries.views import Entry, Page, StoreView
from ottla.streams.registry_formats import Avro, JsonSchema, Protobuf
from ottla.streams.runtime.checkpoints import ChangelogLostError
from ottla.streams.stores.session import SessionStore
from ottla.streams.stores.window import WindowStore
from ottla.streams.testing import TestDriver
from ottla.streams.windows.calendar import Calendar
from ottla.streams.windows.counted import Counted, CountWindow
from ottla.streams.windows.definitions import Hopping, Session, Sliding, Tumbling
from ottla.streams.windows.keys import Windowed

if TYPE_CHECKING:
    from ottla.streams.runner import Instance

__all__ = [
    "App",
    "Avro",
    "Batch",
    "Calendar",
    "Cancellable",
    "ChangelogLostError",
    "Cogrouped",
    "CountWindow",
    "Counted",
    "Entry",
    "GlobalTable",
    "Grouped",
    "GroupedTable",
    "Hopping",
    "Instance",
    "JsonSchema",
    "KeyValueStore",
    "Page",
    "Processor",
    "ProcessorContext",
    "Protobuf",
    "QueryError",
    "Record",
    "RecordError",
    "Serde",
    "Session",
    "SessionStore",
    "SinkError",
    "Sliding",
    "StateError",
    "Status",
    "StoreDefinition",
    "StoreUnavailableError",
    "StoreView",
    "Stream",
    "Table",
    "TaskStatus",
    "TestDriver",
    "Timer",
    "TopologyError",
    "Ttl",
    "Tumbling",
    "UnavailableError",
    "UnknownStoreError",
    "Version",
    "VersionedStore",
    "WindowStore",
    "Windowed",
    "register_error",
]

if not TYPE_CHECKING:  # A type checker would accept any name.

    def __getattr__(name: str) -> object:
        if name != "Instance":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from ottla.streams.runner import Instance  # noqa: PLC0415 - it imports the worker and the clients

        return Instance
