"""Produces the body of a request as one record, so that curl and webhooks need no envelope.

The body is stored byte for byte, so its numbers and its signature stay valid. If the topic's subject has a schema, the
body is JSON, as for `ottla produce`, and is written with the latest version. A webhook can only be given a URL, so
the query says where the key and the headers come from.
"""

import re
from functools import lru_cache
from typing import Any, Final, Literal

import msgspec
from msgspec import Raw, Struct
from starlette.datastructures import Headers
from starlette.responses import Response

from ottla.client import ProducerRecord
from ottla.formats.registry_client import topic_subject
from ottla.rest_proxy.encoding import NULL, STRING, Encoder, is_string
from ottla.rest_proxy.media_types import Format
from ottla.rest_proxy.plain_keys import latest_encoder, schema_key
from ottla.rest_proxy.produce.envelope import OBJECTS_MAX, Envelope
from ottla.rest_proxy.produce.sending import encoded, headers_of, send
from ottla.rest_proxy.routes.endpoint import Call
from ottla.services.http import HttpError, json_response

CONDITIONS: Final = {
    "If-Match": 'Append only if the latest record of the key has this offset, such as `"41"`.',
    "If-None-Match": "With `*`, append only if the key has no record.",
}
CREDENTIALS: Final = ("authorization", "proxy-authorization", "cookie")
"""Headers that are never stored."""
CURL_DEFAULT: Final = "application/x-www-form-urlencoded"
_ENTITY_TAG: Final = re.compile(r'("?)(-1|[0-9]{1,18})\1')
_JSON_START: Final = re.compile(rb"\s*[{\[]")
_ENVELOPE_START: Final = re.compile(rb'\s*\{\s*"(records|(key|value)_schema(_id)?)"')


class PlainOptions(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The query of a plain body.

    The key is ``key``, the JSON field ``key_field`` (``order.id``) or the request's header ``key_header``. ``headers``
    lists the request's headers that the record gets. With ``format=json`` the body is JSON, whatever it looks like;
    with ``format=binary`` it is stored unchecked, also on a topic with a schema.
    """

    key: str | None = None
    key_field: str | None = None
    key_header: str | None = None
    headers: str = ""
    format: Literal["json", "binary"] | None = None

    def __post_init__(self) -> None:
        if sum(source is not None for source in (self.key, self.key_field, self.key_header)) > 1:
            raise ValueError("give only one of key, key_field and key_header")
        for name in (self.key_header or "", *self.header_names):
            if name.lower() in CREDENTIALS:
                raise ValueError(f"the header {name} holds credentials, and is never stored")

    @property
    def header_names(self) -> list[str]:
        return [name.strip() for name in self.headers.split(",") if name.strip()]


class Appended(Struct, frozen=True):
    """Where the record is stored. The response's ``ETag`` is its offset."""

    topic: str
    partition: int
    offset: int
    timestamp: int


async def produce_plain(call: Call, topic: str, partition: int | None) -> Response:
    options, sent = call.query(PlainOptions), call.request.headers
    condition = headers_of(None, expected_offset(sent))
    value = await call.content()
    key = _key_of(call, options, value)
    key_bytes = _field_key(key) if isinstance(key, Raw) else key
    if options.format != "binary":
        check_body(value, call.content_type, options)
        if key is not None and (keys := await latest_encoder(call.clients, topic, "key")) is not None:
            key_bytes = schema_key(keys, key)
        if (values := await latest_encoder(call.clients, topic, "value")) is not None:
            value = _schema_value(values, value, topic)
    # Starlette reads the bytes of a header as Latin-1.
    copied = [(name, text.encode("latin-1")) for name in options.header_names for text in sent.getlist(name)]
    (result,) = await send(call.clients, [ProducerRecord(topic, value, key_bytes, partition, (*copied, *condition))])
    if isinstance(result, HttpError):
        raise result
    response = json_response(Appended(topic, result.partition, result.offset, result.timestamp))
    response.headers["ETag"] = f'"{result.offset}"'
    return response


def expected_offset(headers: Headers) -> int | None:
    """Return the offset that the key's latest record must have, -1 for no record. Raises ``HttpError`` 400."""
    match headers.getlist("if-match"), headers.getlist("if-none-match"):
        case [], []:
            return None
        case [], ["*"]:
            return -1
        case [tag], [] if found := _ENTITY_TAG.fullmatch(tag):
            return int(found[2])
    raise HttpError(400, 'a condition is either If-Match: "OFFSET" or If-None-Match: *')


def _key_of(call: Call, options: PlainOptions, body: bytes) -> Raw | bytes | None:
    """Return a field as JSON, and any other key as it was sent. Raises ``HttpError`` 422 if it is missing."""
    if options.key_field is not None:
        return _field(body, options.key_field)
    if options.key_header is not None:
        if options.key_header not in call.request.headers:
            raise HttpError(422, f"key_header: the request has no header {options.key_header}")
        return call.request.headers[options.key_header].encode("latin-1")
    return None if options.key is None else call.query_bytes("key")


def check_body(body: bytes, content_type: str, options: PlainOptions) -> None:
    """Raise ``HttpError`` for a body that was hardly meant to be stored as it is."""
    if not body:
        raise HttpError(400, "the body is empty; to store that, add ?format=binary")
    is_declared = options.format == "json" or content_type.endswith(("/json", "+json"))
    if is_declared or (content_type == CURL_DEFAULT and _JSON_START.match(body)):
        try:
            msgspec.json.decode(body.decode(), type=Raw)
        except (ValueError, RecursionError) as error:
            raise HttpError(400, f"the body is not valid JSON: {error}; to store it, add ?format=binary") from None
    if options.format is None and _is_envelope(body):
        raise HttpError(
            415,
            f"the body is a request of the v2 API: send it with a Content-Type such as {Format.JSON.media_type}, or "
            "add ?format=json to store it as one record",
        )


def _is_envelope(body: bytes) -> bool:
    if not _ENVELOPE_START.match(body) or body.count(b"{") > OBJECTS_MAX:
        return False
    try:
        msgspec.json.decode(body, type=Envelope)
    except ValueError, RecursionError:
        return False
    return True


def _field(body: bytes, path: str) -> Raw:
    content = Raw(body)
    try:
        for name in path.split("."):
            content = _field_decoder(name).decode(content).content
    except ValueError, RecursionError:
        content = NULL
    if content == NULL:
        raise HttpError(422, f"key_field: the body is not JSON with a value at {path}")
    return content


@lru_cache(maxsize=64)
def _field_decoder(name: str) -> "msgspec.json.Decoder[Any]":
    """Return a decoder that skips all other fields, so that it needs no memory for them."""
    return msgspec.json.Decoder(msgspec.defstruct("Field", [("content", Raw)], rename={"content": name}))


def _field_key(content: Raw) -> bytes | None:
    """Return the bytes that `ottla produce --key-field` writes: a string's text, and any other JSON as it is."""
    return encoded(STRING, content, "the key") if is_string(content) else bytes(content)


def _schema_value(encoder: Encoder, body: bytes, topic: str) -> bytes:
    place = f"the body does not fit the latest schema of {topic_subject(topic, 'value')}"
    value = encoded(encoder, Raw(body.strip()), place)
    if value is None:
        raise HttpError(422, "the body is null, which would delete its key; the v2 and v3 APIs write tombstones")
    return value
