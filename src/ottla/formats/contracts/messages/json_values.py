"""JSON payloads for CEL. The fields are the properties that the schema declares, named as in ``$.address.city``."""

import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec

from ottla.formats.contracts.messages.model import Field, map_key, new_pool, scalar
from ottla.formats.contracts.selection import inline_tags
from ottla.formats.json_schema import JsonResolver, parse_json_schema
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.values.json_validation import JsonMismatchError, json_validator

_TYPE_NAMES: Final[Mapping[type, str]] = {str: "STRING", bool: "BOOLEAN", int: "INT", float: "DOUBLE"}
_INTEGERS: Final = range(-(2**63), 2**64)
_ROOT_KEYWORDS: Final = ("$schema", "$defs", "definitions")


class JsonMessages:
    """A ``Messages``."""

    def __init__(self, schema: RegisteredSchema) -> None:
        self.pool = new_pool({})
        self._references = schema.references
        self._root = parse_json_schema(schema.text, check=False)
        documents = {name: parse_json_schema(text, check=False) for name, text in schema.references.items()}
        self._resolver = JsonResolver(self._root, documents)
        self._validators: dict[int, Callable[[Any], None] | None] = {}
        """By the identity of a branch."""

    def read(self, payload: bytes, fields: list[Field] | None) -> Any:
        document = msgspec.json.decode(payload)
        message = _for_cel(document)
        if fields is not None:
            fields.extend(self._fields(self._root, document, message, None))
        return message

    def _fields(self, declared: Any, raw: Any, value: Any, field: Field | None) -> Iterator[Field]:
        """``raw`` is a part of the document, and ``value`` the same part of the message."""
        schemas = [] if raw is None else list(self._applicable(declared, raw))
        if isinstance(raw, dict):
            for schema in schemas:
                yield from self._properties(schema, raw, value, "$" if field is None else field.full_name)
        elif isinstance(raw, list):
            for schema in schemas:
                for raw_item, item in zip(raw, value, strict=True):
                    yield from self._fields(schema.get("items"), raw_item, item, field)
        elif field is not None and schemas and not any("enum" in schema or "const" in schema for schema in schemas):
            is_number = type(raw) is int and any(schema.get("type") == "number" for schema in schemas)
            yield field._replace(type_name="DOUBLE" if is_number else _TYPE_NAMES[type(raw)], value=value)

    def _properties(self, schema: Mapping[str, Any], raw: Any, record: Any, path: str) -> Iterator[Field]:
        for name, declared in schema.get("properties", {}).items():
            if name in raw and isinstance(declared, dict):
                field = Field(record, name, f"{path}.{name}", inline_tags(declared.get("confluent:tags")))
                yield from self._fields(declared, raw[name], record[name], field)

    def _applicable(self, declared: Any, raw: Any) -> Iterator[Mapping[str, Any]]:
        """Yield a schema, and the schemas in it that describe the same value."""
        if not isinstance(declared, dict):
            return
        yield declared
        if "$ref" in declared:
            yield from self._applicable(self._resolver.target(declared), raw)
        for branch in declared.get("allOf", ()):
            yield from self._applicable(branch, raw)
        for branch in (*declared.get("oneOf", ()), *declared.get("anyOf", ())):
            if self._may_match(self._resolver.resolve(branch), raw):
                yield from self._applicable(branch, raw)

    def _may_match(self, branch: Any, raw: Any) -> bool:
        if id(branch) not in self._validators:
            self._validators[id(branch)] = self._validator(branch)
        validate = self._validators[id(branch)]
        try:
            if validate is not None:
                validate(raw)
        except JsonMismatchError:
            return False
        return True

    def _validator(self, branch: Any) -> Callable[[Any], None] | None:
        """Return None for a branch that cannot be validated outside of its document. Its fields are always checked."""
        shared = {keyword: self._root[keyword] for keyword in _ROOT_KEYWORDS if keyword in self._root}
        try:
            return json_validator(json.dumps(shared | {"allOf": [branch]}), self._references)
        except ValueError, TypeError:
            return None


def _for_cel(value: Any) -> Any:
    if isinstance(value, dict):
        return {map_key(name): _for_cel(item) for name, item in value.items()}
    if isinstance(value, list):
        return list(map(_for_cel, value))
    if isinstance(value, int) and value not in _INTEGERS:
        return float(str(value))  # Beyond the range of a double this is infinite, where float(value) raises.
    return scalar(value)
