"""A small blocking Kafka client that follows the protocol guide and shares no code with `ottla`.

The chaos and hostile suites use it because they control every byte, for example the sequence number of a retry after a
crash, or a length field. It supports only the old, non-flexible versions that Kafka 4.3.1 still serves.
"""

from __future__ import annotations

import itertools
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Self

import crc32c

PRODUCE, FETCH, LIST_OFFSETS, METADATA, API_VERSIONS, CREATE_TOPICS, INIT_PRODUCER_ID = 0, 1, 2, 3, 18, 19, 22

NONE = 0
OFFSET_OUT_OF_RANGE = 1
CORRUPT_MESSAGE = 2
DUPLICATE_SEQUENCE_NUMBER = 46
TOPIC_ALREADY_EXISTS = 36
ERROR_NAMES = {
    1: "OFFSET_OUT_OF_RANGE",
    2: "CORRUPT_MESSAGE",
    10: "MESSAGE_TOO_LARGE",
    45: "OUT_OF_ORDER_SEQUENCE_NUMBER",
    46: "DUPLICATE_SEQUENCE_NUMBER",
    47: "INVALID_PRODUCER_EPOCH",
    48: "INVALID_TXN_STATE",
    56: "KAFKA_STORAGE_ERROR",
    59: "UNKNOWN_PRODUCER_ID",
    87: "INVALID_RECORD",
}
# Errors during a change of leader or coordinator, or of storage that recovers: a correct client repeats the request.
RETRIABLE = frozenset({3, 5, 6, 7, 13, 14, 15, 16, 19, 20, 51, 56, 74, 75, 78, 89})
FETCH_VERSION, LIST_OFFSETS_VERSION = 9, 4
ANY_EPOCH = -1


class ProtocolFailure(Exception):
    """The broker answered with an error code, or closed the connection."""

    def __init__(self, what: str, code: int | None = None) -> None:
        super().__init__(f"{what}: {ERROR_NAMES.get(code, f'error {code}')}" if code is not None else what)
        self.code = code


@dataclass(frozen=True, slots=True, kw_only=True)
class RawRecord:
    """One record of a fetch."""

    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None
    producer_id: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Fetched:
    """The answer to one fetch. `next_offset` is the next offset to fetch, after empty batches too."""

    high_watermark: int
    stable_offset: int
    records: list[RawRecord]
    next_offset: int


class RawConnection:
    """One TCP connection. `request` waits for the answer; `send` and `receive` allow several requests in flight."""

    def __init__(self, host: str, port: int, *, timeout: float = 10.0, client_id: str = "raw") -> None:
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.leader_epoch = ANY_EPOCH
        """The leader epoch of the partition for which this connection is used. A leader that was replaced and does not
        know it yet then refuses reads."""
        self._client_id = string(client_id)
        self._correlation = itertools.count(1)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket; safe to call twice."""
        self.socket.close()

    def send(self, api_key: int, version: int, body: bytes) -> int:
        """Send one request and return its correlation id."""
        correlation, frame = self._frame(api_key, version, body)
        self.socket.sendall(frame)
        return correlation

    def _frame(self, api_key: int, version: int, body: bytes) -> tuple[int, bytes]:
        correlation = next(self._correlation)
        frame = struct.pack(">hhi", api_key, version, correlation) + self._client_id + body
        return correlation, struct.pack(">i", len(frame)) + frame

    def receive(self) -> tuple[int, bytes]:
        """Return correlation id and body of the next response."""
        size = struct.unpack(">i", self.read_exactly(4))[0]
        frame = self.read_exactly(size)
        return struct.unpack(">i", frame[:4])[0], frame[4:]

    def request(self, api_key: int, version: int, body: bytes) -> Reader:
        """Send a request and return its answer."""
        correlation = self.send(api_key, version, body)
        answered, body = self.receive()
        if answered != correlation:
            raise ProtocolFailure(f"response {answered} for request {correlation}")
        return Reader(body)

    def request_all(self, *requests: tuple[int, int, bytes]) -> list[Reader]:
        """Send requests (API key, version, body) in one write, and return their answers in the same order."""
        sent = [self._frame(*request) for request in requests]
        self.socket.sendall(b"".join(frame for _, frame in sent))
        answers = [self.receive() for _ in sent]
        if [correlation for correlation, _ in answers] != [correlation for correlation, _ in sent]:
            raise ProtocolFailure("the answers are not in the order of the requests")
        return [Reader(body) for _, body in answers]

    def read_exactly(self, size: int) -> bytes:
        """Read `size` bytes. Raises `ProtocolFailure` if the connection ends before."""
        chunks = bytearray()
        while len(chunks) < size:
            chunk = self.socket.recv(min(size - len(chunks), 1 << 20))
            if not chunk:
                raise ProtocolFailure("connection closed by the broker")
            chunks += chunk
        return bytes(chunks)

    # -- the few requests that tests need -------------------------------------------------------------------------

    def api_versions(self) -> dict[int, tuple[int, int]]:
        """Return the lowest and the highest version of each API that the broker supports."""
        answer = self.request(API_VERSIONS, 0, b"")
        _check(answer.int16(), "ApiVersions")
        return {key: (low, high) for key, low, high in (answer.take(">hhh") for _ in range(answer.int32()))}

    def create_topic(
        self, name: str, partitions: int = 1, configs: dict[str, str] | None = None, *, replicas: int = 1
    ) -> None:
        """Create a topic, unless it exists."""
        body = create_topic_body(name, partitions, configs or {}, replicas=replicas)
        parse_create_topic(self.request(CREATE_TOPICS, 2, body))

    def init_producer(self) -> tuple[int, int]:
        """Return a new producer id and epoch. Retries while the broker is loading."""

        return retry(lambda: parse_init_producer(self.request(INIT_PRODUCER_ID, 0, INIT_PRODUCER_BODY)))

    def produce(
        self, topic: str, partition: int, batch: bytes, *, acks: int = -1, transactional_id: str | None = None
    ) -> int:
        """Append one batch and return its base offset."""
        body = produce_body(topic, partition, batch, acks=acks, transactional_id=transactional_id)
        answer = self.request(PRODUCE, 3, body)
        return parse_produce(answer)

    def end_offset(self, topic: str, partition: int) -> int:
        """Return the high watermark, from ListOffsets."""
        return self.list_offset(topic, partition, -1)

    def list_offset(self, topic: str, partition: int, timestamp: int) -> int:
        """Return the offset for a timestamp or for one of its special values."""
        body = list_offset_body(topic, partition, timestamp, self.leader_epoch)
        return parse_list_offset(self.request(LIST_OFFSETS, LIST_OFFSETS_VERSION, body))

    def fetch(self, topic: str, partition: int, offset: int, *, max_wait_ms: int = 0) -> tuple[int, list[RawRecord]]:
        """Return the high watermark and the records from `offset` on (uncompressed batches only)."""
        fetched = self.read(topic, partition, offset, max_wait_ms=max_wait_ms)
        return fetched.high_watermark, fetched.records

    def read(
        self, topic: str, partition: int, offset: int, *, max_wait_ms: int = 0, committed: bool = False
    ) -> Fetched:
        """Fetch once; with `committed`, without records of aborted or open transactions."""
        body = fetch_body(
            topic, partition, offset, leader_epoch=self.leader_epoch, max_wait_ms=max_wait_ms, committed=committed
        )
        return parse_fetch(self.request(FETCH, FETCH_VERSION, body), offset)


def retry[T](ask: Callable[[], T], *, seconds: float = 30.0) -> T:
    """Call `ask` until it succeeds or fails with an error that a client must not retry."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return ask()
        except ProtocolFailure as failure:
            if failure.code not in RETRIABLE or time.monotonic() > deadline:
                raise
            time.sleep(0.05)


class Reader:
    """A cursor over a response body."""

    def __init__(self, buffer: bytes) -> None:
        self.buffer = buffer
        self.position = 0

    def take(self, layout: str) -> tuple[int, ...]:
        """Unpack a `struct` layout."""
        values = struct.unpack_from(layout, self.buffer, self.position)
        self.position += struct.calcsize(layout)
        return values

    def int16(self) -> int:
        return self.take(">h")[0]

    def int32(self) -> int:
        return self.take(">i")[0]

    def int64(self) -> int:
        return self.take(">q")[0]

    def raw(self, size: int) -> bytes:
        self.position += size
        return self.buffer[self.position - size : self.position]

    def string(self) -> str | None:
        size = self.int16()
        return None if size < 0 else self.raw(size).decode()


def string(value: str) -> bytes:
    """Encode a string of a non-flexible version."""
    encoded = value.encode()
    return struct.pack(">h", len(encoded)) + encoded


def create_topic_body(name: str, partitions: int, configs: dict[str, str], *, replicas: int = 1) -> bytes:
    """Return the body of CreateTopics v2 for one topic."""
    entry = string(name) + struct.pack(">ihi", partitions, replicas, 0) + struct.pack(">i", len(configs))
    entry += b"".join(string(key) + string(value) for key, value in configs.items())
    return struct.pack(">i", 1) + entry + struct.pack(">ib", 30_000, 0)


def parse_create_topic(answer: Reader) -> None:
    """Check the response of CreateTopics v2. An existing topic is no error."""
    answer.int32()
    answer.int32()
    name = answer.string()
    code = answer.int16()
    if code != TOPIC_ALREADY_EXISTS:
        _check(code, f"CreateTopics {name}")


INIT_PRODUCER_BODY = struct.pack(">hi", -1, 60_000)
"""The body of InitProducerId v0 without a transactional id."""


def parse_init_producer(answer: Reader) -> tuple[int, int]:
    """Return producer id and epoch from the response of InitProducerId v0."""
    answer.int32()
    _check(answer.int16(), "InitProducerId")
    producer_id, epoch = answer.take(">qh")
    return producer_id, epoch


def list_offset_body(topic: str, partition: int, timestamp: int, leader_epoch: int = ANY_EPOCH) -> bytes:
    """Return the body of ListOffsets v4 for one partition."""
    head = struct.pack(">ibi", -1, 0, 1) + string(topic)
    return head + struct.pack(">iiiq", 1, partition, leader_epoch, timestamp)


def parse_list_offset(answer: Reader) -> int:
    """Return the offset from the response of ListOffsets v4 for one partition."""
    answer.int32()
    answer.int32()
    answer.string()
    answer.int32()
    answer.int32()
    _check(answer.int16(), "ListOffsets")
    answer.int64()
    return answer.int64()


def fetch_body(
    topic: str,
    partition: int,
    offset: int,
    *,
    leader_epoch: int = ANY_EPOCH,
    max_wait_ms: int = 0,
    committed: bool = False,
) -> bytes:
    """Return the body of Fetch v9 for one partition, without a fetch session."""
    body = struct.pack(">iiiibii", -1, max_wait_ms, 1, 8 << 20, committed, 0, -1) + struct.pack(">i", 1) + string(topic)
    return body + struct.pack(">iiiqqi", 1, partition, leader_epoch, offset, -1, 4 << 20) + struct.pack(">i", 0)


def parse_fetch(answer: Reader, offset: int) -> Fetched:
    """Return the records from ``offset`` on from the response of Fetch v9 for one partition."""
    answer.int32()
    _check(answer.int16(), "Fetch")
    answer.int32()
    answer.int32()
    answer.string()
    answer.int32()
    answer.int32()
    _check(answer.int16(), "Fetch")
    high_watermark, stable, _log_start = answer.int64(), answer.int64(), answer.int64()
    aborted = [answer.take(">qq") for _ in range(max(answer.int32(), 0))]
    data = answer.raw(max(answer.int32(), 0))
    records = [record for record in read_batches(data, aborted) if record.offset >= offset]
    return Fetched(
        high_watermark=high_watermark,
        stable_offset=stable,
        records=records,
        next_offset=max(offset, end_of_batches(data)),
    )


def produce_body(topic: str, partition: int, batch: bytes, *, acks: int, transactional_id: str | None = None) -> bytes:
    """Return the body of Produce v3 with one batch."""
    name = struct.pack(">h", -1) if transactional_id is None else string(transactional_id)
    head = name + struct.pack(">hii", acks, 30_000, 1) + string(topic)
    return head + struct.pack(">iii", 1, partition, len(batch)) + batch


def parse_produce(answer: Reader) -> int:
    """Return the base offset from the response of Produce v3 for one partition."""
    answer.int32()
    answer.string()
    answer.int32()
    answer.int32()
    _check(answer.int16(), "Produce")
    return answer.int64()


def build_batch(
    values: Sequence[bytes],
    *,
    producer_id: int = -1,
    epoch: int = -1,
    sequence: int = -1,
    key: bytes | None = None,
    transactional: bool = False,
) -> bytes:
    """Return an uncompressed record batch (v2) with these values."""
    now = time.time_ns() // 1_000_000
    records = b"".join(build_record(delta, key, value) for delta, value in enumerate(values))
    last = len(values) - 1
    attributes = 0x10 if transactional else 0
    body = struct.pack(">hiqqqhii", attributes, last, now, now, producer_id, epoch, sequence, len(values)) + records
    checksum = crc32c.crc32c(body)
    return struct.pack(">qiibI", 0, 9 + len(body), -1, 2, checksum) + body


def read_batches(data: bytes, aborted: Sequence[tuple[int, ...]] = ()) -> Iterator[RawRecord]:
    """Yield the records of the complete, uncompressed batches in a fetch answer, after a check of their checksums.

    `aborted` has pairs of producer id and first offset of the transactions to leave out.
    """
    waiting = sorted(aborted, key=lambda transaction: transaction[1])
    left_out: set[int] = set()
    for base, position, end in _complete_batches(data):
        checksum, attributes, last, first_timestamp, _, producer_id = struct.unpack_from(">Ihiqqq", data, position + 17)
        if crc32c.crc32c(data[position + 21 : end]) != checksum:
            raise ProtocolFailure(f"batch at offset {base}: checksum differs", CORRUPT_MESSAGE)
        while waiting and waiting[0][1] <= base + last:
            left_out.add(waiting.pop(0)[0])
        if attributes & 0x20:  # control batches hold no application records; a marker ends its transaction
            left_out.discard(producer_id)
        elif not (attributes & 0x10 and producer_id in left_out):
            count = struct.unpack_from(">i", data, position + 57)[0]
            yield from _read_records(data, position + 61, count, (base, first_timestamp, producer_id))


def end_of_batches(data: bytes) -> int:
    """Return the offset after the last complete batch, or -1 if there is none."""
    ends = [
        base + struct.unpack_from(">i", data, position + 23)[0] + 1 for base, position, _ in _complete_batches(data)
    ]
    return ends[-1] if ends else -1


def _complete_batches(data: bytes) -> Iterator[tuple[int, int, int]]:
    """Yield base offset, position and end of each complete batch."""
    position = 0
    while position + 61 <= len(data):
        base, length = struct.unpack_from(">qi", data, position)
        end = position + 12 + length
        if end > len(data):
            return
        yield base, position, end
        position = end


def _read_records(data: bytes, position: int, count: int, batch: tuple[int, int, int]) -> Iterator[RawRecord]:
    base, first_timestamp, producer_id = batch
    for _ in range(count):
        size, start = _varint(data, position)
        timestamp_delta, cursor = _varint(data, start + 1)
        offset_delta, cursor = _varint(data, cursor)
        key, cursor = _bytes(data, cursor)
        value, cursor = _bytes(data, cursor)
        yield RawRecord(
            offset=base + offset_delta,
            timestamp=first_timestamp + timestamp_delta,
            key=key,
            value=value,
            producer_id=producer_id,
        )
        position = start + size


def build_record(delta: int, key: bytes | None, value: bytes | None, time_delta: int = 0) -> bytes:
    """Encode a record of a v2 batch, without headers."""
    body = b"\x00" + _zigzag(time_delta) + _zigzag(delta)
    for part in (key, value):
        body += _zigzag(-1) if part is None else _zigzag(len(part)) + part
    body += _zigzag(0)
    return _zigzag(len(body)) + body


def _zigzag(value: int) -> bytes:
    rest = (value << 1) ^ (value >> 63)
    out = bytearray()
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    return bytes(out)


def _varint(data: bytes, position: int) -> tuple[int, int]:
    shift = rest = 0
    while True:
        byte = data[position]
        position += 1
        rest |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (rest >> 1) ^ -(rest & 1), position
        shift += 7


def _bytes(data: bytes, position: int) -> tuple[bytes | None, int]:
    size, position = _varint(data, position)
    return (None, position) if size < 0 else (data[position : position + size], position + size)


def _check(code: int, what: str) -> None:
    if code != NONE:
        raise ProtocolFailure(what, code)
