"""The response with an instance's records. The instance moves past them only if all of it could be written."""

from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec
from msgspec import Raw, Struct
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from ottla.formats.detection.detector import Sampled
from ottla.formats.framing import Part
from ottla.rest_proxy.consumers.held_records import Record
from ottla.rest_proxy.decoding import Decoder
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.media_types import Format
from ottla.services.http import HttpError
from ottla.services.streaming import write


class ConsumedRecord(Struct, frozen=True):
    """The key and the value are in the format of the instance."""

    topic: str
    key: Raw
    value: Raw
    partition: int
    offset: int


async def embed(records: Sequence[Record], embedded: Format, decoder: Decoder, bytes_max: int) -> list[ConsumedRecord]:
    """Return the first records, until their JSON reaches ``bytes_max`` or one cannot be decoded.

    If that is the first one, raise ``HttpError``.
    """
    keys: dict[str, list[Sampled]] = {record.topic: [] for record in records}
    for record in records:
        if record.key is not None and embedded is not Format.BINARY:
            keys[record.topic].append(Sampled(record.key, record.headers))
    detected = {topic: await decoder.detect_keys(topic, sample) for topic, sample in keys.items()}

    async def decode(record: Record, part: Part) -> Raw:
        try:
            if part == "key":
                return await decoder.key(embedded, record.topic, record.key, record.headers, detected[record.topic])
            return await decoder.value(embedded, record.topic, record.value, record.headers)
        except ValueError as error:
            raise Code.CONVERSION_FAILED.error(
                f"the {part} of {record.topic}-{record.partition} at offset {record.offset} cannot be read as "
                f"{embedded}: {error}; to skip the record, seek to offset {record.offset + 1}"
            ) from None

    consumed: list[ConsumedRecord] = []
    size_bytes = 0
    try:
        for record in records:
            key = await decode(record, "key")
            value = await decode(record, "value")
            consumed.append(ConsumedRecord(record.topic, key, value, record.partition, record.offset))
            size_bytes += len(key) + len(value)
            if size_bytes >= bytes_max:
                break
    except HttpError:
        if not consumed:
            raise
    return consumed


class Delivery(Response):
    """Calls ``on_written`` before the last byte, if the client is still there and has taken most of the others.

    So the client's next request cannot come before that call, and without that call the client has no valid response.
    """

    def __init__(self, records: Sequence[ConsumedRecord], media_type: str, on_written: Callable[[], None]) -> None:
        super().__init__(msgspec.json.encode(records), headers={"cache-control": "no-store"}, media_type=media_type)
        self._on_written = on_written

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with suppress(TimeoutError):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            await write(scope, send, bytes(self.body[:-1]))
            if scope["method"] != "HEAD" and not await Request(scope, receive).is_disconnected():
                self._on_written()
            await send({"type": "http.response.body", "body": bytes(self.body[-1:])})
