"""The fetch session with one broker (KIP-227): a request names only the partitions that changed since the last one.

Most often only the offset of one partition changed. Such a request differs from the one before in two numbers, and its
answer in three numbers and the records. So each partition has a template for both (``wire.template``).
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.model import TopicPartition, Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.fetch_template import fetch_template
from ottla.wire.frame import RequestHeader
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic
from ottla.wire.template import Filled, NumbersTemplate

TOPIC_ID_VERSION: Final = 13
"""From this version on, Fetch names topics by id."""
EPOCH_MAX: Final = 2**31 - 1
SESSION_LOST: Final = frozenset(
    (
        ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
        ErrorCode.INVALID_FETCH_SESSION_EPOCH,
        ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
    )
)


class FetchSettings(Struct, frozen=True, kw_only=True):
    """The options of fetch requests, and how many bytes may wait for the application."""

    max_wait_ms: int = 500
    min_bytes: int = 1
    max_bytes: int = 16 * 1024 * 1024
    partition_max_bytes: int = 4 * 1024 * 1024
    stock_bytes_max: int = 32 * 1024 * 1024
    isolation_level: str | None = "read_uncommitted"
    """None is ``read_uncommitted`` until the first transaction of an event store, and then ``read_committed``."""
    rack: str = ""

    @property
    def read_committed(self) -> bool:
        return self.isolation_level == "read_committed"


class FetchPosition(NamedTuple):
    """The offset to fetch a partition from, its topic id, and its leader epoch (-1: unknown)."""

    offset: int
    topic_id: Uuid
    leader_epoch: int


Read = Callable[[bytes], Filled | None]


class _Templates(NamedTuple):
    request: NumbersTemplate
    read: Read | None
    """``None`` below ``TOPIC_ID_VERSION``."""


class FetchSession:
    """The partitions that the broker keeps for this client, and the next request."""

    __slots__ = ("_moved", "_sent", "_spoken", "_templates", "epoch", "session_id")

    def __init__(self) -> None:
        self.session_id = 0
        self.epoch = 0
        self._sent: dict[TopicPartition, FetchPosition] = {}
        self._moved: dict[TopicPartition, int] = {}
        """The offsets that ``frame`` has sent since the last ``request``."""
        self._templates: dict[TopicPartition, _Templates] = {}
        self._spoken: tuple[FetchSettings, int] | None = None
        """Settings and version of the last request."""

    def request(
        self, wanted: Mapping[TopicPartition, FetchPosition], settings: FetchSettings, version: int
    ) -> FetchRequest:
        """Return the request after which the session holds ``wanted`` and no other partition."""
        changed, forgotten = self._changes(wanted)
        if self._spoken != (settings, version):
            self._spoken = settings, version
            self._templates.clear()
        return self._request(changed, forgotten, self.epoch)

    def frame(
        self, partition: TopicPartition, offset: int, client_id: str, correlation_id: int
    ) -> tuple[bytes, Read | None]:
        """Return the next request as bytes, and the function that reads its answer, when only the offset of
        ``partition`` changed since the last request.

        The function reads an answer that holds records of that partition only: high watermark, last stable offset, log
        start offset. It returns ``None`` for any other answer.
        """
        templates = self._templates.get(partition)
        if templates is None:
            templates = self._templates[partition] = self._make_templates(partition, client_id)
        self._moved[partition] = offset
        return templates.request.frame(correlation_id, self.epoch, offset), templates.read

    def answered(self, session_id: int) -> None:
        """Note the session id of an answer; 0 means that the broker keeps no session."""
        if session_id != self.session_id:
            self._templates.clear()
        self.session_id = session_id
        self.epoch = 0 if session_id == 0 else self.epoch % EPOCH_MAX + 1

    def reset(self) -> None:
        """Begin a new session: the next request names all partitions."""
        self.session_id = self.epoch = 0
        self._sent = {}
        self._moved.clear()
        self._templates.clear()

    def _make_templates(self, partition: TopicPartition, client_id: str) -> _Templates:
        assert self._spoken is not None, "the first request names everything"
        want, (settings, version) = self._sent[partition], self._spoken

        def moved(epoch: int, offset: int) -> FetchRequest:
            return self._request({partition: want._replace(offset=offset)}, (), epoch)

        request = NumbersTemplate(RequestHeader(ApiKey.FETCH, version, 0, client_id), "iq", moved)
        if version < TOPIC_ID_VERSION:
            return _Templates(request, None)
        answer = fetch_template(
            version, self.session_id, want.topic_id, partition.partition, looks_for_aborted=settings.read_committed
        )
        return _Templates(request, answer.read)

    def _request(
        self, changed: Mapping[TopicPartition, FetchPosition], forgotten: Iterable[tuple[str, Uuid, int]], epoch: int
    ) -> FetchRequest:
        assert self._spoken is not None
        settings, version = self._spoken
        by_id = version >= TOPIC_ID_VERSION
        topics: dict[tuple[str, Uuid], FetchTopic] = {}
        for partition, want in changed.items():
            entry = topics.get((partition.topic, want.topic_id))
            if entry is None:
                entry = FetchTopic(topic_id=want.topic_id) if by_id else FetchTopic(topic=partition.topic)
                entry.partitions = []
                topics[partition.topic, want.topic_id] = entry
            entry.partitions.append(
                FetchPartition(
                    partition=partition.partition,
                    fetch_offset=want.offset,
                    current_leader_epoch=want.leader_epoch,
                    partition_max_bytes=settings.partition_max_bytes,
                )
            )
        return FetchRequest(
            max_wait_ms=settings.max_wait_ms,
            min_bytes=settings.min_bytes,
            max_bytes=settings.max_bytes,
            isolation_level=int(settings.read_committed),
            session_id=self.session_id,
            session_epoch=epoch,
            topics=list(topics.values()),
            forgotten_topics_data=_forgotten(forgotten, by_id=by_id),
            rack_id=settings.rack,
        )

    def _changes(
        self, wanted: Mapping[TopicPartition, FetchPosition]
    ) -> tuple[Mapping[TopicPartition, FetchPosition], list[tuple[str, Uuid, int]]]:
        """Return the partitions to name and those to forget. A topic that was created again is another topic, so ids
        are compared too.
        """
        sent, self._sent = self._sent, dict(wanted)
        for partition, offset in self._moved.items():
            sent[partition] = sent[partition]._replace(offset=offset)
        self._moved.clear()
        if self.epoch == 0:
            return wanted, []
        changed = {partition: want for partition, want in wanted.items() if sent.get(partition) != want}
        for partition, before in sent.items():
            if partition not in wanted or wanted[partition][1:] != before[1:]:
                self._templates.pop(partition, None)
        forgotten = [
            (partition.topic, want.topic_id, partition.partition)
            for partition, want in sent.items()
            if partition not in wanted or wanted[partition].topic_id != want.topic_id
        ]
        return changed, forgotten


def _forgotten(partitions: Iterable[tuple[str, Uuid, int]], *, by_id: bool) -> list[ForgottenTopic]:
    numbers: defaultdict[tuple[str, Uuid], list[int]] = defaultdict(list)
    for topic, topic_id, index in partitions:
        numbers[topic, topic_id].append(index)
    make: Callable[..., ForgottenTopic] = ForgottenTopic
    return [
        make(topic_id=topic_id, partitions=indexes) if by_id else make(topic=topic, partitions=indexes)
        for (topic, topic_id), indexes in numbers.items()
    ]
