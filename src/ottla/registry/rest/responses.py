"""How the registry answers: fields without a value are left out, errors have Confluent's codes."""

from http import HTTPStatus
from typing import Any, Final

import msgspec
from msgspec import structs
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from ottla.registry.schemas.schema import Schema
from ottla.registry.store import contexts
from ottla.registry.store.records import StoredSchema
from ottla.services.http import HttpError, json_response
from ottla.services.negotiation import preferred

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
MEDIA_TYPES: Final = (MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json")
"""The same JSON is served under each of these, in this order of preference."""
ROUTING_ERRORS: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_ACCEPTABLE)
"""Confluent's server answers these with the status line as its message."""


def answer(value: Any) -> Response:
    return json_response(value, media_type=MEDIA_TYPE)


def text_answer(text: str) -> Response:
    return PlainTextResponse(text, media_type=MEDIA_TYPE)


def write_error(status: int, code: int | None, message: str) -> Response:
    if code is None and status in ROUTING_ERRORS:
        message = f"HTTP {status} {HTTPStatus(status).phrase}: {message}"
    return json_response({"error_code": code or status, "message": message}, status=status, media_type=MEDIA_TYPE)


def negotiate(accept: str) -> str:
    """Return the media type for an ``Accept`` header (RFC 9110, section 12.5.1). Raises ``HttpError`` 406."""
    best = preferred(accept, MEDIA_TYPES)
    if best is None:
        raise HttpError(406, f"the Accept header must allow one of {', '.join(MEDIA_TYPES)}")
    return best


class Describer:
    """Describes schemas as one request wants them: ``referenceFormat`` chooses how references name their subjects."""

    def __init__(self, request: Request) -> None:
        self._qualified = request.query_params.get("referenceFormat", "").lower() == "qualified"

    def content(self, subject: str, schema: Schema, text: str) -> dict[str, Any]:
        """Return what a schema consists of. ``text`` is the schema in the requested format."""
        content: dict[str, Any] = {"schemaType": schema.type, "schema": text}
        if schema.references:
            context, _ = contexts.split(subject)
            content["references"] = [
                structs.replace(reference, subject=contexts.inside(context, reference.subject))
                if self._qualified
                else reference
                for reference in schema.references
            ]
        for name, encoded in (("metadata", schema.metadata), ("ruleSet", schema.rules)):
            if encoded:
                content[name] = msgspec.Raw(encoded.encode())
        return content

    def version(self, stored: StoredSchema, text: str) -> dict[str, Any]:
        """Return all about one version."""
        described = {"subject": stored.subject, "version": stored.version, "id": stored.id, "guid": stored.schema.guid}
        described |= self.content(stored.subject, stored.schema, text)
        if stored.timestamp_ms >= 0:
            described["ts"] = stored.timestamp_ms
        return described | ({"deleted": True} if stored.deleted else {})
