"""Conditions in CEL, as Confluent's executors ``CEL`` and ``CEL_FIELD`` evaluate them. Needs the extra ``rules``."""
# ruff: noqa: PLC0415

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache, partial
from time import time_ns
from typing import Any, Final

from cel_expr_python import cel
from cel_expr_python.ext import ext_math, ext_strings

from ottla.formats.contracts.errors import RuleViolationError
from ottla.formats.contracts.functions import functions
from ottla.formats.contracts.messages.model import Field, Messages, scalar, timestamp
from ottla.formats.contracts.rules import Step
from ottla.formats.contracts.selection import metadata_tags
from ottla.formats.registry_client import RegisteredSchema

_VARIABLES: Final = {"message": cel.Type.DYN, "now": cel.Type.TIMESTAMP}
_FIELD_VARIABLES: Final = {
    "value": cel.Type.DYN,
    "name": cel.Type.STRING,
    "fullName": cel.Type.STRING,
    "typeName": cel.Type.STRING,
    "tags": cel.Type.List(cel.Type.STRING),
}
_DECIMAL_CALL: Final = re.compile(r"\bdecimal(s\.\w+)?\s*\(")
_FIELD_NAMES_MAX: Final = 10_000


class _EvaluationError(Exception):
    """An expression has no result for a value, as if it selects a field of null."""


class Condition:
    """One rule of a schema. Raises ``ValueError`` if it cannot be compiled. Safe to share between threads."""

    def __init__(self, schema: RegisteredSchema, message: tuple[int, ...], step: Step) -> None:
        text = step.rule.expr or ""
        self._step = step
        self._label = f"rule {step.rule.name!r} of schema {schema.label}"
        self._messages = _messages(schema, message, exact_decimals=bool(_DECIMAL_CALL.search(text)))
        self._uses_now = "now" in text
        self._is_for_fields = step.type == "CEL_FIELD"
        self._wanted_tags = frozenset(step.rule.tags or ())
        self._metadata_tags = lru_cache(_FIELD_NAMES_MAX)(partial(metadata_tags, schema))
        environment = cel.NewEnv(
            descriptor_pool=self._messages.pool,
            variables=_VARIABLES | _FIELD_VARIABLES if self._is_for_fields else _VARIABLES,
            extensions=[ext_strings.ExtStrings(), ext_math.ExtMath()],
            functions=functions(self._messages.pool),
        )
        # As in Confluent's executors, the first semicolon ends the guard, even within a string.
        guard, expression = text.split(";", 1) if ";" in text else ("", text)
        self._guard = _compile(environment, guard) if guard.strip() else None
        self._expression = _compile(environment, expression)

    def check(self, payload: bytes) -> None:
        """Raise ``RuleViolationError`` if the action for the result is ERROR, and ``ValueError`` for invalid bytes."""
        failure = self._failure(payload)
        rule = self._step.rule
        if failure is None and self._step.on_success == "ERROR":
            raise RuleViolationError(f"{self._label} rejects values that meet {rule.expr}", rule.name or "")
        if failure is not None and self._step.on_failure == "ERROR":
            raise RuleViolationError(failure, rule.name or "")

    def _failure(self, payload: bytes) -> str | None:
        for place, variables in self._bindings(payload):
            if self._uses_now:
                variables["now"] = timestamp(time_ns())
            try:
                applies = self._guard is None or _is_true(self._guard, variables)
                if applies and not _is_true(self._expression, variables):
                    return f"{place} violates {self._label}: {self._step.rule.expr}"
            except _EvaluationError as error:
                return f"{place} violates {self._label}: {self._step.rule.expr} cannot be evaluated: {error}"
        return None

    def _bindings(self, payload: bytes) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield the variables of each evaluation, and what it is about."""
        fields: list[Field] | None = [] if self._is_for_fields else None
        try:
            message = self._messages.read(payload, fields)
        except EOFError, IndexError, RecursionError:
            raise ValueError(f"{self._label} cannot be checked: the bytes do not match the schema") from None
        if fields is None:
            yield "the record", {"message": message}
            return
        for field in fields:
            tags = {*field.tags, *self._metadata_tags(field.full_name)}
            if self._wanted_tags and self._wanted_tags.isdisjoint(tags):
                continue
            variables = {
                "message": field.message,
                "value": field.value,
                "name": scalar(field.name),
                "fullName": scalar(field.full_name),
                "typeName": field.type_name,
                "tags": sorted(tags),
            }
            yield f"field {field.full_name}", variables


def _messages(schema: RegisteredSchema, message: tuple[int, ...], *, exact_decimals: bool) -> Messages:
    # Each format is loaded only where it is used.
    if schema.type == "AVRO":
        from ottla.formats.contracts.messages.avro import AvroMessages

        return AvroMessages(schema, exact_decimals=exact_decimals)
    if schema.type == "PROTOBUF":
        from ottla.formats.contracts.messages.protobuf import ProtobufMessages

        return ProtobufMessages(schema, message)
    from ottla.formats.contracts.messages.json_values import JsonMessages

    return JsonMessages(schema)


def _compile(environment: cel.Env, text: str) -> cel.Expression:
    try:
        expression = environment.compile(text)
    except RuntimeError as error:
        reason = str(error).partition("\n")[0].removeprefix("INVALID_ARGUMENT: ").removeprefix("ERROR: <input>:")
        raise ValueError(f"{text.strip()!r} does not compile: {reason}") from None
    if expression.return_type() not in (cel.Type.BOOL, cel.Type.DYN):
        raise ValueError(f"{text.strip()!r} is not a boolean expression")
    return expression


def _is_true(expression: cel.Expression, variables: Mapping[str, Any]) -> bool:
    result = expression.eval(data=variables)
    value = result.value()
    if isinstance(value, bool):
        return value
    if result.type() == cel.Type.ERROR:
        raise _EvaluationError(str(value).partition(": ")[2])
    raise _EvaluationError("the result is not a boolean")
