"""JSON Schemas: parsed, checked against their own draft, and references within and between them."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import unquote, urldefrag, urljoin

from ottla.formats.json_text import load_json, without_comments

DRAFT: Final = re.compile(r"https?://json-schema\.org/(?:(draft-0[467])|(draft/2019-09|draft/2020-12))/schema#?")

USUAL_DRAFT: Final = "http://json-schema.org/draft-07/schema#"
"""The one of schemas that name none, as in Confluent's registry."""


class JsonSchemaError(ValueError):
    """A text that is no JSON Schema."""


def parse_json_schema(text: str, *, check: bool = True) -> Any:
    """Return the schema that ``text`` declares: an object or a boolean. Raises ``JsonSchemaError``.

    Without ``check`` it need not be valid by its draft, as for those that other registries have accepted.
    """
    try:
        schema = (load_json if check else json.loads)(text.removeprefix("\ufeff"))
    except (ValueError, RecursionError) as error:
        hint = '; a schema may have "$comment", but JSON has no comments' if without_comments(text) != text else ""
        raise JsonSchemaError(f"not JSON: {error}{hint}") from None
    if not isinstance(schema, dict | bool):
        raise JsonSchemaError("a JSON Schema is an object, true or false")
    if check:
        _check(schema)
    return schema


def with_draft(schema: Any) -> Any:
    """Return a schema with the exact name of its draft in ``$schema``. Raises ``JsonSchemaError``."""
    return {**schema, "$schema": _draft(schema.get("$schema", USUAL_DRAFT))} if isinstance(schema, dict) else schema


def _check(schema: Any) -> None:
    import jsonschema_rs  # noqa: PLC0415 - 17 MB, only registering a schema needs it

    schema = with_draft(schema)
    try:
        jsonschema_rs.meta.validate(schema)
    except jsonschema_rs.ValidationError as error:
        place = "/".join(map(str, error.instance_path))
        raise JsonSchemaError(f"/{place}: {error.message}") from None
    except (ValueError, jsonschema_rs.ReferencingError) as error:
        raise JsonSchemaError(str(error)) from None


def _draft(name: Any) -> str:
    """Return the exact name of a draft. Under any other one jsonschema_rs would look for it in the network."""
    found = DRAFT.fullmatch(name) if isinstance(name, str) else None
    if found is None:
        raise JsonSchemaError(f"$schema {name!r} is none of the drafts 4, 6, 7, 2019-09 and 2020-12 of json-schema.org")
    return f"http://json-schema.org/{found[1]}/schema#" if found[1] else f"https://json-schema.org/{found[2]}/schema"


def print_json_schema(schema: Any, *, sort_keys: bool = False) -> str:
    """Return the canonical text: the order of keys stays, white space goes."""
    return json.dumps(schema, ensure_ascii=False, separators=(",", ":"), sort_keys=sort_keys)


class JsonResolver:
    """Finds what a ``$ref`` points to, within one schema and in the schemas that it references by name.

    A reference within a referenced schema is relative to that schema.
    """

    def __init__(self, schema: Any, references: Mapping[str, Any] | None = None) -> None:
        self._documents: dict[str, Any] = dict(references or {})
        self._homes: dict[int, tuple[Any, str]] = {}
        """Of each schema with a ``$ref``, the document that it is in, and the address there that others are relative
        to. All documents are kept, so no other schema gets the same key."""
        self._root = schema
        for name, document in {"": schema, **self._documents}.items():
            self._collect(document, document, name)

    def resolve(self, schema: Any) -> Any:
        """Return what a schema stands for: itself, or the target of its reference. Raises ``JsonSchemaError``."""
        seen: list[int] = []
        while isinstance(schema, dict) and isinstance(schema.get("$ref"), str):
            if id(schema) in seen:
                raise JsonSchemaError(f"$ref {schema['$ref']!r} leads back to itself")
            seen.append(id(schema))
            schema = self._target(schema["$ref"], *self._homes.get(id(schema), (self._root, "")))
        return schema

    def _target(self, reference: str, home: Any, base: str) -> Any:
        name, fragment = urldefrag(reference)
        known = (one for one in (name, urljoin(base, name)) if one in self._documents)
        target = home if not name else self._documents.get(next(known, ""))
        if target is None:
            raise JsonSchemaError(f"$ref {reference!r} points to a schema that is not among the references")
        if fragment and not fragment.startswith("/"):
            target = self._documents.get(f"#{fragment}")
            if target is None:
                raise JsonSchemaError(f"there is no anchor {reference!r}")
            return target
        for part in fragment.split("/")[1:]:
            key = unquote(part).replace("~1", "/").replace("~0", "~")
            try:
                target = target[int(key)] if isinstance(target, list) else target[key]
            except (KeyError, IndexError, ValueError, TypeError):
                raise JsonSchemaError(f"$ref {reference!r} points to nothing") from None
        return target

    def _collect(self, schema: Any, home: Any, base: str) -> None:
        """Note every part of a schema that has an identifier of its own, and where each reference is."""
        if isinstance(schema, list):
            for one in schema:
                self._collect(one, home, base)
        elif isinstance(schema, dict):
            name = schema.get("$id", schema.get("id"))
            if isinstance(name, str):
                base = urljoin(base, name)
                self._documents.setdefault(name, schema)
                self._documents.setdefault(base, schema)
            if isinstance(anchor := schema.get("$anchor"), str):
                self._documents.setdefault(f"#{anchor}", schema)
            if "$ref" in schema:
                self._homes[id(schema)] = home, base
            for one in schema.values():
                self._collect(one, home, base)
