"""Runs the rules of a registered schema, or refuses to use that schema.

Conditions are evaluated on the payload, after it is encoded or before it is decoded. So they see what every reader will
see, with defaults filled in, whether the writer had an object, a SQL row or a line of JSON. A schema without rules gets
its own function back, and costs nothing.
"""

from collections.abc import Callable
from typing import Any, Final

from ottla.formats.contracts.errors import UnsupportedRuleError
from ottla.formats.contracts.rules import Mode, Step, steps
from ottla.formats.registry_client import RegisteredSchema
from ottla.runtime.logging import get_logger

log = get_logger(__name__)
Check = Callable[[bytes], None]
type CompileReader[T] = Callable[[RegisteredSchema, tuple[int, ...]], Callable[[bytes], T]]

_CONDITION_TYPES: Final = ("CEL", "CEL_FIELD")
_ACTIONS: Final = ("ERROR", "NONE")
_REMEDIES: Final = {
    "WRITE": 'write with a client that runs the rule, or register a version in which it has "disabled": true',
    "READ": "read with a client that runs the rule, or see the records as they are stored with `ottla consume`",
}


class _MissingExtra(ValueError):
    """A reason that is its own remedy."""


def with_write_rules(
    encode: Callable[[Any], bytes], schema: RegisteredSchema, message: tuple[int, ...]
) -> Callable[[Any], bytes]:
    """Return an encoder of payloads that raises ``RuleViolationError``. Raises ``UnsupportedRuleError``."""
    checks = _checks(schema, message, "WRITE")
    if not checks:
        return encode

    def checked(value: Any) -> bytes:
        payload = encode(value)
        for check in checks:
            check(payload)
        return payload

    return checked


def with_read_rules[T](compile_reader: CompileReader[T]) -> CompileReader[T]:
    """Return the argument of ``SchemaReaders`` for a reader that processes records. Its reads raise
    ``RuleViolationError`` and ``UnsupportedRuleError``."""

    def compile_checked(schema: RegisteredSchema, message: tuple[int, ...]) -> Callable[[bytes], T]:
        checks = _checks(schema, message, "READ")
        read = compile_reader(schema, message)
        if not checks:
            return read

        def checked(payload: bytes) -> T:
            for check in checks:
                check(payload)
            return read(payload)

        return checked

    return compile_checked


def as_stored[T](compile_reader: CompileReader[T]) -> CompileReader[T]:
    """Return the argument of ``SchemaReaders`` for a tool that shows records. It runs no rule, and warns of those that
    would change a value."""

    def compile_unchecked(schema: RegisteredSchema, message: tuple[int, ...]) -> Callable[[bytes], T]:
        for step in steps(schema.rules, "READ"):
            if step.rule.kind == "TRANSFORM":
                _warn_of_skipped(schema, step)
        return compile_reader(schema, message)

    return compile_unchecked


def require_write_rules(schema: RegisteredSchema) -> None:
    """Raise ``UnsupportedRuleError`` if ``with_write_rules`` will."""
    _checks(schema, (0,), "WRITE")


def refuse_encryption(schema: RegisteredSchema) -> None:
    """Raise ``UnsupportedRuleError`` if writers of a schema have to encrypt."""
    for step in steps(schema.rules, "WRITE"):
        if step.is_encryption:
            raise _refusal(schema, step, f"{_obstacle(step)}; {_REMEDIES['WRITE']}")


def _checks(schema: RegisteredSchema, message: tuple[int, ...], mode: Mode) -> list[Check]:
    checks = []
    for step in steps(schema.rules, mode):
        try:
            checks.append(_compile(schema, message, step))
        except ValueError as error:
            # With NONE a contract admits readers that cannot decrypt a field. Nothing admits such a writer.
            if mode == "WRITE" or step.on_failure != "NONE" or step.is_encoding:
                reason = str(error) if isinstance(error, _MissingExtra) else f"{error}; {_REMEDIES[mode]}"
                raise _refusal(schema, step, reason) from None
            _warn_of_skipped(schema, step)
    return checks


def _compile(schema: RegisteredSchema, message: tuple[int, ...], step: Step) -> Check:
    """Raises ``ValueError`` with the reason why a rule cannot run."""
    if obstacle := _obstacle(step):
        raise ValueError(obstacle)
    try:
        from ottla.formats.contracts.conditions import Condition  # noqa: PLC0415 - an extra
    except ModuleNotFoundError as error:
        if not (error.name or "").startswith("cel_expr_python"):
            raise
        raise _MissingExtra("CEL needs the extra: pip install 'ottla[rules]'") from None
    return Condition(schema, message, step).check


def _obstacle(step: Step) -> str:
    """Return why a rule of this sort is not supported, or nothing."""
    if step.is_encryption:
        return "Ottla does not encrypt or decrypt"
    if step.type not in _CONDITION_TYPES:
        return f"Ottla runs only rules of the types {' and '.join(_CONDITION_TYPES)}"
    if step.rule.kind != "CONDITION":
        return f"its kind is {step.rule.kind}, and Ottla runs only the kind CONDITION"
    if step.is_encoding:
        return "Ottla runs only domainRules, not encodingRules"
    for action in (step.on_success, step.on_failure):
        if action not in _ACTIONS:
            return f"it has the action {action}, and Ottla has only {' and '.join(_ACTIONS)}"
    return ""


def _refusal(schema: RegisteredSchema, step: Step, reason: str) -> UnsupportedRuleError:
    return UnsupportedRuleError(f"cannot run rule {step.rule.name!r} ({step.type}) of schema {schema.label}: {reason}")


def _warn_of_skipped(schema: RegisteredSchema, step: Step) -> None:
    log.warning(
        "a rule is not run, so values are read as they are stored",
        schema=schema.label,
        rule=step.rule.name,
        type=step.type,
    )
