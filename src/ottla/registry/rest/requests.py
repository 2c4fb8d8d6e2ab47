"""What requests to the registry say: bodies, parts of the path, parameters."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct
from starlette.requests import Request

from ottla.formats.contracts.rules import RuleSet
from ottla.registry import errors
from ottla.registry.errors import RegistryError
from ottla.registry.schemas.data_contracts import Metadata
from ottla.registry.schemas.schema import Reference
from ottla.registry.schemas.schema_types import TYPES
from ottla.registry.store import contexts
from ottla.registry.store.state import State
from ottla.registry.store.subjects import DIGITS_MAX, RECORD_BYTES_MAX, Draft
from ottla.services.http import flag, path_value, read_json

FORWARDED: Final = "x-forward"
"""The header of a write that another instance has forwarded to the primary."""
SEARCH_MAX: Final = 1000
"""As many schemas are returned at once."""
TEXT_CHARACTERS_MAX: Final = 2 * RECORD_BYTES_MAX
"""A schema with more characters, white space not counted, is refused before it is parsed. The margin is for comments
and base64, which are not stored."""


class SchemaRequest(Struct, kw_only=True, rename="camel"):
    """The body of a registration, a look-up or a check. Fields that are not known are ignored."""

    schema: str | None = None
    schema_type: str | None = None
    references: tuple[Reference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: RuleSet | None = None
    id: int | None = None
    version: int | None = None
    schema_tags_to_add: Any = None
    schema_tags_to_remove: Any = None
    propagate_schema_tags: bool | None = None


async def read_draft(request: Request) -> Draft:
    """Return the schema in a request."""
    body: SchemaRequest = await read_json(request, SchemaRequest)
    if body.schema_tags_to_add or body.schema_tags_to_remove or body.propagate_schema_tags:
        raise tags_refused()
    _check_size(body)
    kind = (body.schema_type or "AVRO").upper()
    if kind not in TYPES:
        raise errors.invalid_schema(f"unknown schema type {kind!r}; valid types are {', '.join(TYPES)}")
    return Draft(
        text=body.schema or "",
        type=kind,
        references=body.references or (),
        metadata=body.metadata,
        rules=body.rule_set,
        normalize=flag(request, "normalize"),
        id=body.id or 0,
        version=body.version or 0,
    )


def _check_size(body: SchemaRequest) -> None:
    text = body.schema or ""
    if len(text) - sum(map(text.count, " \t\r\n")) > TEXT_CHARACTERS_MAX:
        raise errors.schema_too_large(f"it has more than {TEXT_CHARACTERS_MAX} characters, white space not counted")
    if len(msgspec.json.encode((body.references, body.metadata, body.rule_set))) > RECORD_BYTES_MAX:
        raise errors.schema_too_large(f"its references, metadata and rules exceed {RECORD_BYTES_MAX} bytes")


async def read_config(request: Request) -> dict[str, Any]:
    """Return the fields of a configuration in a request."""
    if len(await request.body()) > RECORD_BYTES_MAX:
        raise errors.invalid_config(f"it exceeds the limit of {RECORD_BYTES_MAX} bytes")
    fields: dict[str, Any] = await read_json(request)
    return fields


def tags_refused() -> RegistryError:
    return errors.not_permitted("Editing the tags of a schema is not supported. Register the schema with its tags.")


def subject_of(request: Request, state: State) -> str:
    """Return the subject that a path means: its alias, if it has one."""
    name = contexts.plain(path_value(request, "subject"))
    config = state.configs.get(name)
    if config is None or not config.alias:
        return name
    return contexts.inside(contexts.split(name)[0], config.alias)


def owner_of(request: Request) -> str | None:
    """Return whose settings a path names: a subject, a context, or None for all."""
    if "subject" not in request.path_params:
        return None
    name = contexts.plain(path_value(request, "subject"))
    return name or None


def subject_param(request: Request, name: str = "subject") -> str:
    """Return a subject that is a parameter, or nothing."""
    return contexts.plain(request.query_params.get(name, ""))


def number_of(request: Request) -> int:
    """Return the id in a path."""
    text = path_value(request, "id")
    if not text.isdecimal() or len(text) > DIGITS_MAX:
        raise RegistryError(404, 404, f"HTTP 404 Not Found: {text!r} is not a schema id")
    return int(text)


def page[T](request: Request, values: Sequence[T], *, most: int | None = None) -> Sequence[T]:
    """Return the part of a list that ``offset`` and ``limit`` ask for; no positive limit is none, or ``most``."""
    given = {name: request.query_params.get(name, default) for name, default in (("offset", "0"), ("limit", "-1"))}
    try:
        offset, limit = (int(value) for value in given.values())
    except ValueError:
        raise RegistryError(400, 400, f"Bad Request: offset and limit must be integers; got {given}") from None
    rest = values[max(offset, 0) :]
    if most is not None and not 0 < limit <= most:
        limit = most
    return rest if limit < 0 else rest[:limit]


def properties_of(request: Request) -> dict[str, str]:
    """Return the properties that repeated parameters ``key`` and ``value`` name."""
    names, values = (request.query_params.getlist(name) for name in ("key", "value"))
    if len(names) != len(values):
        raise RegistryError(
            400, 400, f"Bad Request: each key needs a value; got {len(names)} keys and {len(values)} values"
        )
    return dict(zip(names, values, strict=True))
