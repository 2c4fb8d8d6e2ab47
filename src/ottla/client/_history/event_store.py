"""The event store: the events of each key in a topic, with optimistic concurrency.

The store keeps no events or states: every load asks the leaders, and the leader checks every append. See
docs/design/storage.md#in-the-client.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from types import TracebackType, UnionType
from typing import TYPE_CHECKING, Any, Self

from msgspec import Struct

from ottla.client._cluster.cluster import RecoveryStrategy
from ottla.client._config.validation import check_event_store_options
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import ConfigError
from ottla.client._history.appender import Appender
from ottla.client._history.event_codec import EventCodec
from ottla.client._history.events import Append, History, LoadedState, NewEvent
from ottla.client._history.keyed_topic import KeyedTopic
from ottla.client._history.loader import Loader
from ottla.client._history.repeats import KeyAppend, identify
from ottla.client._history.snapshots import Snapshots
from ottla.client._history.state_fold import StateFold
from ottla.client._history.version import version_argument
from ottla.client._producer.producer import CompressionName, Producer
from ottla.client._serde import Deserializer, Serializer
from ottla.model.models import is_model

if TYPE_CHECKING:
    from ssl import SSLContext

    from ottla.client._admin.erasure import Erasure
    from ottla.client._security.sasl import Sasl, Tls


class EventStore[EventT = Any]:
    """Loads and appends the events of keys, in an existing topic with ``ottla.key.index=true``.

    Use it as ``async with EventStore("host:port", "accounts", Deposited | Withdrawn) as store``. ``events`` is a
    dataclass, a ``msgspec.Struct``, a pydantic model or a union of them; each event is stored as JSON, with its class
    name in ``type``. For other formats pass ``serializer`` and ``deserializer`` instead; with none of these, events are
    bytes. Keys are ``str`` or ``bytes``, unless there is a ``key_serializer``. ``on_malformed`` gets each record that
    cannot be deserialized, and returns an event in its place, or None to skip it.

    ``load_state`` needs the type ``state`` and ``fold(state, event)``, which returns the next state. The first state is
    ``state()``, or None if the type allows that. A load that folds ``snapshot_every`` events writes a snapshot. Changes
    of the code are detected; change ``fold_version`` if the result changes for another reason.

    With ``allow_incomplete``, ``load`` returns the events that compaction and deletion have left.
    ``delivery_timeout_ms`` limits the retries of appends and loads. Calls may be concurrent.
    """

    def __init__(
        self,
        bootstrap_servers: str | Sequence[str],
        topic: str,
        events: type[EventT] | UnionType | None = None,
        *,
        serializer: Serializer | None = None,
        deserializer: Deserializer[EventT] | None = None,
        key_serializer: Serializer | None = None,
        on_malformed: Callable[[ConsumerRecord], EventT | None] | None = None,
        state: Any = None,
        fold: Callable[[Any, Any], Any] | None = None,
        fold_version: str = "",
        snapshot_every: int = 100,
        allow_incomplete: bool = False,
        compression: CompressionName = "none",
        max_request_size: int = 1_048_576,
        delivery_timeout_ms: float = 120_000,
        request_timeout_ms: float = 30_000,
        connections_max_idle_ms: float = 540_000,
        startup_timeout_ms: float = 0,
        metadata_recovery_strategy: RecoveryStrategy = "rebootstrap",
        metadata_recovery_rebootstrap_trigger_ms: float = 300_000,
        tls: "bool | Tls | SSLContext" = False,
        sasl: "Sasl | None" = None,
        client_id: str = "ottla-event-store",
    ) -> None:
        check_event_store_options(locals())
        self._codec = EventCodec(
            topic,
            events,
            serializer=serializer,
            deserializer=deserializer,
            key_serializer=key_serializer,
            on_malformed=on_malformed,
        )
        self._fold: StateFold | None = None
        if state is not None or fold is not None or fold_version:
            if allow_incomplete:
                raise ConfigError("fold= cannot be combined with allow_incomplete: a state is the fold of all events")
            self._fold = StateFold(state, fold, inputs=(fold_version, events, deserializer, on_malformed))
        self._new_producer: Callable[..., Producer] = lambda **options: Producer(
            bootstrap_servers,
            create_topics=False,
            linger_ms=0,
            compression=compression,
            max_request_size=max_request_size,
            max_block_ms=delivery_timeout_ms,
            delivery_timeout_ms=delivery_timeout_ms,
            request_timeout_ms=request_timeout_ms,
            connections_max_idle_ms=connections_max_idle_ms,
            startup_timeout_ms=startup_timeout_ms,
            metadata_recovery_strategy=metadata_recovery_strategy,
            metadata_recovery_rebootstrap_trigger_ms=metadata_recovery_rebootstrap_trigger_ms,
            tls=tls,
            sasl=sasl,
            client_id=client_id,
            **options,
        )
        self._producer = self._new_producer()
        self._name = topic
        self._allow_incomplete = allow_incomplete
        self._snapshot_every = snapshot_every
        self._seconds = delivery_timeout_ms / 1000
        self._parts: _Parts | None = None

    @classmethod
    def from_config(cls, config: Mapping[str, Any], **options: Any) -> Self:
        """Make a store from Kafka's names of connection settings, as ``Admin.from_config`` does. ``options`` are the
        other arguments of this class, such as ``topic``.
        """
        from ottla.client._config.translation import client_arguments  # noqa: PLC0415 - for programs that use it

        return cls(**client_arguments("admin", config, options))

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._close(flush=error is None or isinstance(error, Exception))

    async def start(self) -> None:
        """Connect. ``async with`` does this. Raises ``UnknownTopicError``: a store never creates its topic."""
        await self._producer.start()
        try:
            metadata = await self._producer.partitions_for(self._name)
        except BaseException:
            await self._producer.close()
            raise
        topic = KeyedTopic(self._producer, metadata, seconds=self._seconds)
        loader = Loader(topic, self._codec, allow_incomplete=self._allow_incomplete)
        self._parts = _Parts(
            topic=topic,
            loader=loader,
            appender=Appender(topic, self._new_producer),
            snapshots=None if self._fold is None else Snapshots(topic, loader, self._fold, every=self._snapshot_every),
        )

    async def close(self) -> None:
        """Wait for the appends that are queued, and close all connections."""
        await self._close(flush=True)

    async def load(self, key: Any, *, after: int | str = -1) -> History[EventT]:
        """Return the events of a key; with ``after``, only those since a snapshot of that ``version_id``. An
        integer ``version`` works too, with a warning: after a restore it can be the offset of another event.

        Raises ``IncompleteHistoryError`` if events may be missing or ``after`` is of another history,
        ``DeserializationError`` and ``KafkaError``.
        """
        version = version_argument("after", after)
        data = (await self._codec.key(key)).key
        if version.is_bare:
            self._warn_of_integer("after")
        return await self._started().loader.load(data, version)

    async def load_state(self, key: Any) -> LoadedState:
        """Return the fold of all events of a key, from its snapshot if that is valid. Raises as ``load`` does."""
        if self._fold is None:
            raise ConfigError("load_state needs a store with state= and fold=")
        data = (await self._codec.key(key)).key
        snapshots = self._started().snapshots
        assert snapshots is not None
        return await snapshots.load_state(data)

    async def append[VersionT: (int, str)](
        self, key: Any, events: Iterable[EventT | NewEvent[EventT]], *, expected: VersionT
    ) -> VersionT:
        """Append all events or none, if the key's version is ``expected`` (-1: a new key). Return the new version:
        an integer for an integer, and a version id for a version id (``"-1"``: a new key).

        Raises ``ConflictError`` if the key has another version: load it and decide again. After
        ``OutcomeUnknownError``, or if the call is cancelled or interrupted, the events may be written. After any other
        error they are not. Without events, this only checks the version.

        If the events are ``NewEvent``s with ids that were appended before, this writes nothing and returns the version
        of that append, whatever ``expected`` is. It raises ``DuplicateEventError`` if only some of the ids match.
        """
        [part] = identify([await self._encode(Append(key, events, expected))])
        appender = self._started().appender
        if not part.records:
            return (await appender.check(part)).in_form_of(expected)
        [version] = await appender.append([part])
        return version.in_form_of(expected)

    async def append_many(self, appends: Iterable[Append[EventT]]) -> list[Any]:
        """Append to several keys atomically, and return their new versions in the same order.

        Everything else is as in ``append``. ``ConflictError.key`` is the key that has another version.
        """
        parts: dict[bytes, KeyAppend] = {}
        appends = list(appends)
        for append in appends:
            if not isinstance(append, Append):
                raise TypeError(
                    f"append_many takes a list of Append(key, events, expected), not of {type(append).__name__}"
                )
            part = await self._encode(append)
            if part.key in parts:
                raise ValueError(f"key {part.key!r:.200} occurs twice: put its events into one Append")
            if not part.records:
                raise ValueError(f"key {part.key!r:.200} has no events: only a write keeps its version from changing")
            parts[part.key] = part
        identified = identify(list(parts.values()))
        versions = await self._started().appender.append(identified) if identified else []
        return [
            version.text if isinstance(append.expected, str) else version.offset
            for append, version in zip(appends, versions, strict=True)
        ]

    async def erase(self, key: Any) -> "list[Erasure]":
        """Erase all events of a key and its snapshot, permanently. Loads omit them at once. The key can be used anew.

        No replica's files have the key after ``ottla.erasure.deadline.ms``, which the topic and that of its snapshots
        each have. This needs Delete on both, and raises as ``Admin.erase_key`` does.
        """
        from ottla.client._admin.erasure import erase_key  # noqa: PLC0415 - few programs erase

        data = (await self._codec.key(key)).key
        snapshots = None if self._fold is None else True
        cluster = self._started().topic.cluster
        return await erase_key(cluster, self._name, data, snapshots=snapshots, seconds=self._seconds)

    async def _encode(self, append: Append[EventT]) -> KeyAppend:
        expected = version_argument("expected", append.expected)
        events: Any = append.events
        # A pydantic model is iterable.
        if isinstance(events, str | bytes | Mapping) or not isinstance(events, Iterable) or is_model(type(events)):
            raise TypeError(f"events must be a list, not {type(events).__name__}: pass [event] for a single one")
        keyed = await self._codec.key(append.key)
        if expected.is_bare:
            expected = self._started().topic.identified(keyed.key, expected)
        if expected.is_bare:
            self._warn_of_integer("expected")
        return KeyAppend(key=keyed.key, records=await self._codec.encode(keyed, events), expected=expected)

    def _warn_of_integer(self, name: str) -> None:
        self._started().topic.warn_once(
            f"{name}= is a plain integer, which after a restore or in another cluster can be the offset of another "
            "event: keep history.version_id in place of history.version"
        )

    async def _close(self, *, flush: bool) -> None:
        try:
            if self._parts is not None:
                await self._parts.appender.close(flush=flush)
        finally:
            await self._producer.close(flush=flush)

    def _started(self) -> "_Parts":
        if self._parts is None:
            raise RuntimeError("the event store is not started: enter its `with` block, or call start()")
        return self._parts


class _Parts(Struct, frozen=True, kw_only=True):
    """The parts of a store that need the topic's metadata."""

    topic: KeyedTopic
    loader: Loader
    appender: Appender
    snapshots: Snapshots | None
