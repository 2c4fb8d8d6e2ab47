"""JSON Schemas: parsed, checked against their own draft, and references within and between them."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote, urldefrag, urljoin

from ottla.formats.json_text import load_json, without_comments

DRAFT: Final = re.compile(r"https?://json-schema\.org/(?:(draft-0[467])|(draft/2019-09|draft/2020-12))/schema#?")

USUAL_DRAFT: Final = "http://json-schema.org/draft-07/schema#"
"""The one of schemas that name none, as in Confluent's registry."""
DRAFT_NUMBERS: Final = {"draft-04": 4, "draft-06": 6, "draft-07": 7, "draft/2019-09": 2019, "draft/2020-12": 2020}
INTRODUCED_IN: Final[Mapping[str, int]] = {
    **dict.fromkeys(("const", "contains", "propertyNames"), 6),
    **dict.fromkeys(("if", "then", "else"), 7),
    **dict.fromkeys(("$defs", "$recursiveRef", "contentSchema", "dependentRequired", "dependentSchemas"), 2019),
    **dict.fromkeys(("maxContains", "minContains", "unevaluatedItems", "unevaluatedProperties"), 2019),
    **dict.fromkeys(("$dynamicRef", "prefixItems"), 2020),
}
"""Keywords that mean nothing before a certain draft."""
REFERENCE_KEYWORDS: Final = ("$ref", "$recursiveRef", "$dynamicRef")
DEPTH_MAX: Final = 255
"""The deepest nesting of JSON that the validator of values supports."""
URI_CHARACTERS_MAX: Final = 2_048
"""A longer ``$id`` is not an identifier: it would be copied into the address of everything within its schema."""
MESSAGE_CHARACTERS_MAX: Final = 500

_WITH_SCHEMA: Final = frozenset((
    "additionalItems", "additionalProperties", "contains", "contentSchema", "else", "if", "items", "not",
    "propertyNames", "then", "unevaluatedItems", "unevaluatedProperties",
))  # fmt: skip
_WITH_SCHEMA_LIST: Final = frozenset(("allOf", "anyOf", "items", "oneOf", "prefixItems"))
_WITH_SCHEMA_MAP: Final = frozenset(
    ("$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties")
)
_TYPE_COUNT: Final = 7


class JsonSchemaError(ValueError):
    """A text that is not a valid JSON Schema."""


def parse_json_schema(text: str, *, check: bool = True) -> Any:
    """Return the schema that ``text`` declares: an object or a boolean. Raises ``JsonSchemaError``.

    Without ``check`` it need not be valid by its draft, as for those that other registries have accepted.
    """
    try:
        schema = (load_json if check else json.loads)(text.removeprefix("\ufeff"))
    except (ValueError, RecursionError) as error:
        hint = '; a schema may have "$comment", but JSON has no comments' if without_comments(text) != text else ""
        raise JsonSchemaError(f"not valid JSON: {error}{hint}") from None
    if not isinstance(schema, dict | bool):
        raise JsonSchemaError("a JSON Schema is an object, true or false")
    if check:
        _check(schema)
    return schema


def with_draft(schema: Any) -> Any:
    """Return a schema with the exact name of its draft in ``$schema``. Raises ``JsonSchemaError``."""
    return {**schema, "$schema": _draft(schema.get("$schema", USUAL_DRAFT))} if isinstance(schema, dict) else schema


def draft_number(schema: Any) -> int | None:
    """Return the draft that a schema names: 4, 6, 7, 2019 or 2020. None if it names none of these."""
    name = schema.get("$schema") if isinstance(schema, dict) else None
    found = DRAFT.fullmatch(name) if isinstance(name, str) else None
    return None if found is None else DRAFT_NUMBERS[found[1] or found[2]]


def is_keyword(name: str, draft: int) -> bool:
    """Return True unless ``name`` is a keyword of other drafts only."""
    return INTRODUCED_IN.get(name, 0) <= draft and not (draft == 2020 and name in ("additionalItems", "$recursiveRef"))


def _check(root: Any) -> None:
    """Validate a schema against its metaschema, one subschema at a time.

    jsonschema_rs holds the GIL, and on a whole document it can take minutes: it reports each error again on every level
    above it. Short calls let other threads run, and locate the error exactly.
    """
    import jsonschema_rs  # noqa: PLC0415 - 11 MB, only registering a schema needs it

    if not isinstance(root, dict):
        return
    header = {"$schema": _draft(root.get("$schema", USUAL_DRAFT))}
    draft = draft_number(header)
    assert draft is not None
    waiting: list[tuple[tuple[str | int, ...], dict[str, Any]]] = [((), root)]
    while waiting:
        path, schema = waiting.pop()
        if len(path) > DEPTH_MAX:
            raise JsonSchemaError(f"nested deeper than {DEPTH_MAX} levels")
        subschemas: dict[tuple[str | int, ...], dict[str, Any]] = {}
        shallow = {
            keyword: _shallow(keyword, value, draft, subschemas) if is_keyword(keyword, draft) else value
            for keyword, value in schema.items()
        }
        try:
            jsonschema_rs.meta.validate(shallow | header)
        except jsonschema_rs.ValidationError as error:
            place = "/".join(map(str, (*path, *error.instance_path)))
            raise JsonSchemaError(f"/{place}: {error.message[:MESSAGE_CHARACTERS_MAX]}") from None
        except (ValueError, jsonschema_rs.ReferencingError) as error:  # an incomplete stub
            raise JsonSchemaError(str(error)) from None
        waiting += [((*path, *steps), inner) for steps, inner in reversed(subschemas.items()) if inner]


def _shallow(keyword: str, value: Any, draft: int, subschemas: dict[tuple[str | int, ...], dict[str, Any]]) -> Any:
    """Return a value that is as valid for a keyword as ``value``, with its subschemas moved to ``subschemas``.

    Lists end with their first invalid item. jsonschema_rs would report all of them, and it compares numbers beyond 64
    bits with each other in quadratic time.
    """

    def hollow(member: Any, *steps: str | int) -> Any:
        if isinstance(member, dict) and keyword != "dependentRequired":
            subschemas[keyword, *steps] = member
            return {}
        return _until_invalid(member, str) if isinstance(member, list) else member

    if isinstance(value, dict):
        if keyword in _WITH_SCHEMA_MAP or keyword == "dependentRequired":
            return {name: hollow(member, name) for name, member in value.items()}
        return hollow(value) if keyword in _WITH_SCHEMA else value
    if not isinstance(value, list):
        return value
    if keyword in _WITH_SCHEMA_LIST:
        members = _until_invalid(value, dict if draft == 4 else (dict, bool))
        return [hollow(member, index) for index, member in enumerate(members)]
    if keyword == "enum":
        return [print_json_schema(member, sort_keys=True) for member in value]
    if keyword == "type":
        return value[: _TYPE_COUNT + 1]
    return _until_invalid(value, str) if keyword == "required" else value


def _until_invalid(items: list[Any], kind: type | tuple[type, ...]) -> list[Any]:
    return next((items[: index + 1] for index, item in enumerate(items) if not isinstance(item, kind)), items)


def _draft(name: Any) -> str:
    """Return the exact name of a draft. Under any other one jsonschema_rs would look for it in the network."""
    found = DRAFT.fullmatch(name) if isinstance(name, str) else None
    if found is None:
        raise JsonSchemaError(
            f"$schema {name!r} is not one of the drafts 4, 6, 7, 2019-09 and 2020-12 of json-schema.org"
        )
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
        self._root_draft = draft_number(schema)
        self._drafts: dict[int, int | None] = {}
        """Of each schema whose draft is not that of the root."""
        self._ends: dict[int, Any] = {}
        """Of each schema with a ``$ref`` that was resolved, the end of its chain of references."""
        self._own_references = self._collect(schema, "")
        for name, document in (references or {}).items():
            self._collect(document, name)

    def check(self) -> None:
        """Raise ``JsonSchemaError`` unless every ``$ref`` of the root document leads to a schema."""
        for schema in self._own_references:
            self.resolve(schema)

    def resolve(self, schema: Any) -> Any:
        """Return what a schema stands for: itself, or the target of its reference. Raises ``JsonSchemaError``."""
        chain: dict[int, Any] = {}
        while isinstance(schema, dict) and isinstance(schema.get("$ref"), str):
            if id(schema) in chain:
                raise JsonSchemaError(f"$ref {schema['$ref']!r} is circular")
            chain[id(schema)] = schema
            schema = self._ends[id(schema)] if id(schema) in self._ends else self.target(schema)
        self._ends.update((key, schema) for key in chain if key in self._homes)
        return schema

    def target(self, schema: Mapping[str, Any], keyword: str = "$ref") -> Any:
        """Return the schema that one reference points to; a dynamic one is taken as static. Raises
        ``JsonSchemaError``."""
        try:
            return self._target(schema[keyword], *self._homes.get(id(schema), (self._root, "")))
        except JsonSchemaError:
            raise
        except ValueError as error:
            raise JsonSchemaError(f"{keyword} {schema[keyword]!r} is not a valid URI: {error}") from None

    def draft(self, schema: Any) -> int | None:
        """Return the draft that applies to a subschema, as ``draft_number`` does."""
        return self._drafts.get(id(schema), self._root_draft)

    def _target(self, reference: str, home: Any, base: str) -> Any:
        name, fragment = urldefrag(reference)
        known = (one for one in (name, urljoin(base, name)) if one in self._documents)
        target = home if not name else self._documents.get(next(known, ""))
        if target is None:
            raise JsonSchemaError(f"$ref {reference!r} points to a schema that is not among the references")
        if fragment and not fragment.startswith("/"):
            target = self._documents.get(f"#{fragment}")
            if target is None:
                raise JsonSchemaError(f"unknown anchor {reference!r}")
            return target
        for part in fragment.split("/")[1:]:
            key = unquote(part).replace("~1", "/").replace("~0", "~")
            try:
                target = target[int(key)] if isinstance(target, list) else target[key]
            except KeyError, IndexError, ValueError, TypeError:
                raise JsonSchemaError(f"$ref {reference!r} cannot be resolved") from None
        return target

    def _collect(self, document: Any, address: str) -> list[dict[str, Any]]:
        """Note the identifiers, anchors and drafts of a document's subschemas. Return those with a reference."""
        referring: list[dict[str, Any]] = []
        waiting = [(document, address[:URI_CHARACTERS_MAX], self._root_draft)]
        while waiting:
            schema, base, draft = waiting.pop()
            if isinstance(schema, dict):
                base, draft = self._identify(schema, base), draft_number(schema) or draft
                if draft != self._root_draft:
                    self._drafts[id(schema)] = draft
                if any(keyword in schema for keyword in REFERENCE_KEYWORDS):
                    self._homes[id(schema)] = document, base
                    referring.append(schema)
            members = list(schema.values()) if isinstance(schema, dict) else schema if isinstance(schema, list) else []
            waiting += [(member, base, draft) for member in reversed(members) if isinstance(member, dict | list)]
        return referring

    def _identify(self, schema: dict[str, Any], base: str) -> str:
        """Note the names under which a subschema can be referenced. Return the base URI within it."""
        name = schema.get("$id", schema.get("id"))
        if isinstance(name, str) and len(base) + len(name) <= URI_CHARACTERS_MAX:
            with suppress(ValueError):  # An "id" in an example or a default need not be a URI.
                base = urljoin(base, name)
                self._documents.setdefault(name, schema)
                self._documents.setdefault(base, schema)
        for keyword in ("$anchor", "$dynamicAnchor"):
            if isinstance(anchor := schema.get(keyword), str):
                self._documents.setdefault(f"#{anchor}", schema)
        return base
