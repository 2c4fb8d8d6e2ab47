"""The media types of the v2 API: ``application/vnd.kafka[.FORMAT].v2+json``."""

from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from ottla.services.http import JSON, HttpError
from ottla.services.negotiation import preferred

V2: Final = "application/vnd.kafka.v2+json"
"""Of a body without keys or values."""
V2_TYPES: Final = (V2, "application/vnd.kafka+json", JSON)
"""The same JSON is served under each of these, in this order of preference."""


class Format(StrEnum):
    """How keys and values are embedded in JSON."""

    BINARY = "binary"
    JSON = "json"
    AVRO = "avro"
    PROTOBUF = "protobuf"
    JSON_SCHEMA = "jsonschema"

    @property
    def media_type(self) -> str:
        return f"application/vnd.kafka.{self}.v2+json"

    @property
    def schema_type(self) -> str | None:
        """The type of its schemas in the registry; None for a format without schemas."""
        return _SCHEMA_TYPES.get(self)


_SCHEMA_TYPES: Final = {Format.AVRO: "AVRO", Format.PROTOBUF: "PROTOBUF", Format.JSON_SCHEMA: "JSON"}
FORMATS: Final = {embedded.media_type: embedded for embedded in Format}
"""By their media types."""


def media_type_of(content_type: str) -> str:
    """Return the value of a ``Content-Type`` header without its parameters."""
    return content_type.partition(";")[0].strip().lower()


def negotiate(accept: str, offered: Sequence[str]) -> str:
    """Return the media type for an ``Accept`` header. Raises ``HttpError`` 406."""
    media_type = preferred(accept, offered)
    if media_type is None:
        raise HttpError(406, f"the Accept header must allow one of {', '.join(offered)}")
    return media_type
