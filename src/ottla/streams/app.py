"""A streams application: its name, its cluster, its settings and its topology."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from contextvars import ContextVar
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, overload

from msgspec.structs import replace

from ottla.formats.serdes import Serde, serde_of
from ottla.settings.values import parse_boolean
from ottla.streams.dsl import GlobalTable, Stream, Table, source_stream, source_table
from ottla.streams.durations import TIMESTAMP_MAX, Duration, Timestamp, duration_ms
from ottla.streams.errors import RecordError
from ottla.streams.failures import Dropped
from ottla.streams.processors.stores import KeyValueStore, StoreDefinition, VersionedStore
from ottla.streams.processors.ttl import Ttl
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.session import SessionStore, session_store_spec
from ottla.streams.stores.versioned import versioned_spec
from ottla.streams.stores.window import WindowStore, window_store_spec
from ottla.streams.topology import Topology, check_name

if TYPE_CHECKING:
    from starlette.types import ASGIApp

    from ottla.streams.runner import Instance


run_interceptor: Final[ContextVar[Callable[[App, int | None], None] | None]] = ContextVar("run", default=None)
"""Gets the calls of ``App.run`` while ``ottla streams`` imports a module, which may lack a ``__main__`` guard."""


class App:
    """A streams application. Processes with the same ``name`` share the work; ``name`` prefixes internal topics.

    ``exactly_once``: results, state and offsets are committed together in a transaction. Otherwise a crash may
    process records again. ``state_dir`` keeps the state between runs; without it, state is restored from changelogs.
    ``on_error`` is for records that cannot be deserialized or that make a function fail: ``"stop"`` ends the
    application with a ``RecordError`` that names the record, ``"skip"`` logs and skips it, and ``"dead_letter"`` also
    writes it to ``dead_letter_topic``, by default ``NAME-dead-letters``. Naming that topic selects this policy.
    ``late_topic`` gets the records that arrive after the grace period of a window or join, in the form of dead letters.
    ``tracing`` processes each record of a sampled OpenTelemetry trace in a span of its own.
    ``http`` serves interactive queries and probes at ``HOST:PORT``, or at a port of 127.0.0.1; 0 takes a free one.
    ``config`` has settings under Kafka's names: those of the clients, such as for TLS and SASL, and Kafka Streams'
    ``replication.factor``, ``topic.*`` and ``max.task.idle.ms``. ``run`` rejects unsupported settings.
    ``ottla.services.ssl.*`` and ``ottla.services.authentication`` secure ``http``.
    """

    def __init__(
        self,
        name: str,
        bootstrap_servers: str,
        *,
        exactly_once: bool = False,
        state_dir: str | Path | None = None,
        commit_interval_ms: int | None = None,
        on_error: Literal["stop", "skip", "dead_letter"] | None = None,
        dead_letter_topic: str | None = None,
        late_topic: str | None = None,
        tracing: bool = False,
        http: str | int | None = None,
        config: dict[str, Any] | None = None,
    ) -> None:
        if isinstance(commit_interval_ms, str | timedelta):
            raise TypeError(f"commit_interval_ms must be a number of milliseconds, not {commit_interval_ms!r}")
        if commit_interval_ms is not None and not commit_interval_ms >= 0:
            raise ValueError(f"commit_interval_ms={commit_interval_ms!r}: the minimum is 0")
        self.name = name
        self.topology = Topology(name, tracing=_flag(tracing, "tracing"))
        self.exactly_once = _flag(exactly_once, "exactly_once")
        self.state_dir = None if state_dir is None else Path(state_dir)
        default_ms = 100 if self.exactly_once else 1_000
        self.commit_interval_ms = default_ms if commit_interval_ms is None else commit_interval_ms
        self.dead_letter_topic = _dead_letter_topic(name, on_error, dead_letter_topic)
        self.skip_errors = on_error == "skip" or self.dead_letter_topic is not None
        self.on_skipped: Callable[[RecordError], None] | None = None
        """Gets the error of each skipped record, in place of the log."""
        self.on_dropped: Callable[[Dropped], None] | None = None
        """Gets the records that are late, have no key, or have a timestamp in the future."""
        if late_topic is not None:
            check_name(late_topic, "the late topic")
        self.late_topic = late_topic
        self.config = {**(config or {}), "bootstrap.servers": bootstrap_servers}
        self.http = http
        self.instance: Instance | None = None
        """The instance that this process has started last."""
        self.process_number = 0
        """Which of the processes of ``run(processes=N)`` this is."""

    @overload
    def stream[K = bytes, V = bytes](
        self,
        *topics: str,
        pattern: str | re.Pattern[str] | None = None,
        key: type[K] | Serde[K] = ...,
        value: type[V] | Serde[V] = ...,
        timestamp: Callable[[V], Timestamp] | None = None,
    ) -> Stream[K, V]: ...

    @overload
    def stream(
        self,
        *topics: str,
        pattern: str | re.Pattern[str] | None = None,
        key: object = ...,
        value: object = ...,
        timestamp: Callable[[Any], Timestamp] | None = None,
    ) -> Stream[Any, Any]: ...

    def stream(
        self,
        *topics: str,
        pattern: str | re.Pattern[str] | None = None,
        key: Any = bytes,
        value: Any = bytes,
        timestamp: Callable[[Any], Timestamp] | None = None,
    ) -> Stream[Any, Any]:
        """Read topics as a record stream.

        ``key`` and ``value`` are types: ``str``, ``int``, a dataclass, ``dict``. ``timestamp`` extracts the event time
        from each value, in place of the record's timestamp. In place of ``topics``, ``pattern`` selects all whose whole
        names match a regular expression, also those that are created later.
        """
        return source_stream(self.topology, topics, key, value, timestamp, pattern=pattern)

    @overload
    def table[K = bytes, V = bytes](
        self,
        topic: str,
        *,
        key: type[K] | Serde[K] = ...,
        value: type[V] | Serde[V] = ...,
        name: str,
        timestamp: Callable[[V], Timestamp] | None = None,
        history: Duration | None = None,
        ttl: Duration | Ttl | None = None,
    ) -> Table[K, V]: ...

    @overload
    def table(
        self,
        topic: str,
        *,
        key: object = ...,
        value: object = ...,
        name: str,
        timestamp: Callable[[Any], Timestamp] | None = None,
        history: Duration | None = None,
        ttl: Duration | Ttl | None = None,
    ) -> Table[Any, Any]: ...

    def table(
        self,
        topic: str,
        *,
        key: Any = bytes,
        value: Any = bytes,
        name: str,
        timestamp: Callable[[Any], Timestamp] | None = None,
        history: Duration | None = None,
        ttl: Duration | Ttl | None = None,
    ) -> Table[Any, Any]:
        """Read a topic as a table: the latest value per key, materialized in the store ``name``.

        With ``history`` the table is versioned: a stream that joins it sees each row as of the record's timestamp.
        With ``ttl``, a row is deleted when stream time is that far past its timestamp.
        """
        return source_table(self.topology, topic, key, value, name, timestamp=timestamp, history=history, ttl=ttl)

    @overload
    def global_table[K = bytes, V = bytes](
        self, topic: str, *, key: type[K] | Serde[K] = ..., value: type[V] | Serde[V] = ..., name: str
    ) -> GlobalTable[K, V]: ...

    @overload
    def global_table(
        self, topic: str, *, key: object = ..., value: object = ..., name: str
    ) -> GlobalTable[Any, Any]: ...

    def global_table(self, topic: str, *, key: Any = bytes, value: Any = bytes, name: str) -> GlobalTable[Any, Any]:
        """Read all partitions of a topic into the store ``name`` in every process, before its tasks start."""
        return GlobalTable(self.topology, topic, key, value, name)

    def key_value_store[K = bytes, V = bytes](
        self, name: str, *, key: type[K] | Serde[K], value: type[V] | Serde[V]
    ) -> StoreDefinition[KeyValueStore[K, V]]:
        """Declare a key-value store for ``Stream.process``."""
        spec = StoreSpec(name=name, key=serde_of(key), value=serde_of(value))
        return StoreDefinition(self.topology, spec, KeyValueStore)

    def window_store[K = bytes, V = bytes](
        self,
        name: str,
        *,
        key: type[K] | Serde[K],
        value: type[V] | Serde[V],
        size: Duration,
        retention: Duration,
        duplicates: bool = False,
    ) -> StoreDefinition[WindowStore[K, V]]:
        """Declare a store for ``Stream.process`` with a value, or with ``duplicates`` several, per key and window."""
        size_ms = duration_ms(size, "size", minimum_ms=1)
        spec = window_store_spec(
            name,
            serde_of(key),
            serde_of(value),
            end_of=lambda start: min(start + size_ms, TIMESTAMP_MAX),
            retention_ms=duration_ms(retention, "retention", minimum_ms=size_ms),
            duplicates=duplicates,
        )
        return StoreDefinition(self.topology, replace(spec, windows=f"windows of {size_ms} ms"), WindowStore)

    def session_store[K = bytes, V = bytes](
        self, name: str, *, key: type[K] | Serde[K], value: type[V] | Serde[V], retention: Duration
    ) -> StoreDefinition[SessionStore[K, V]]:
        """Declare a store for ``Stream.process`` with a value per key and session."""
        retention_ms = duration_ms(retention, "retention", minimum_ms=1)
        spec = session_store_spec(name, serde_of(key), serde_of(value), retention_ms=retention_ms)
        return StoreDefinition(self.topology, replace(spec, windows="sessions"), SessionStore)

    def versioned_store[K = bytes, V = bytes](
        self, name: str, *, key: type[K] | Serde[K], value: type[V] | Serde[V], history: Duration
    ) -> StoreDefinition[VersionedStore[K, V]]:
        """Declare a store for ``Stream.process`` that keeps the earlier values of its keys for ``history``."""
        spec = versioned_spec(name, serde_of(key), serde_of(value), duration_ms(history, "history"))
        return StoreDefinition(self.topology, spec, VersionedStore)

    def run(self, *, processes: int | None = None) -> None:
        """Run until SIGTERM or SIGINT, then commit and stop. The application's functions run on this thread.

        With ``processes``, so many instances run in forked child processes instead. One that is killed is restarted;
        an error that ends one stops all, and is raised here.
        """
        from ottla.streams import runner  # noqa: PLC0415 - an application under test does not need it

        if (intercept := run_interceptor.get()) is not None:
            intercept(self, processes)
        elif processes is None:
            runner.run(self)
        else:
            from ottla.streams.processes import supervise  # noqa: PLC0415 - as above

            supervise(self, processes)

    def running(self) -> AbstractAsyncContextManager[Instance]:
        """Run beside an asyncio program, during an ``async with`` block; for example in a FastAPI lifespan.

        The application runs on threads of its own, and only its asynchronous functions on the caller's event loop.
        An error that ends it is logged at once, and raised by ``Instance.wait`` and at the end of the block.
        """
        from ottla.streams import runner  # noqa: PLC0415 - an application under test does not need it

        return runner.running(self)

    def asgi(self) -> ASGIApp:
        """Return the routes of ``http=`` for another ASGI application to mount. They answer 503 until ``running``.

        They have no authentication, whatever the settings of ``http=``: the other application must check its users.
        """
        from ottla.streams.queries.api import query_api  # noqa: PLC0415 - Starlette is slow to import

        return query_api(lambda: self.instance)


def _flag(value: object, name: str) -> bool:
    """Return a flag, which may be a text from an environment variable: ``"false"`` would count as true."""
    try:
        return parse_boolean(value) if value and isinstance(value, str) else bool(value)
    except ValueError as error:
        raise ValueError(f"{name}={value!r}: {error}") from None


def _dead_letter_topic(application: str, on_error: str | None, topic: str | None) -> str | None:
    if on_error not in (None, "stop", "skip", "dead_letter"):
        raise ValueError(f"on_error must be 'dead_letter', 'stop' or 'skip', not {on_error!r}")
    if topic is None:
        return f"{application}-dead-letters" if on_error == "dead_letter" else None
    if on_error in ("stop", "skip"):
        raise ValueError(f"dead_letter_topic has no effect with on_error={on_error!r}: use on_error='dead_letter'")
    check_name(topic, "the dead-letter topic")
    return topic
