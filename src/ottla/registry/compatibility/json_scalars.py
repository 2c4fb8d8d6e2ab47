"""The JSON Schema keywords that have no subschemas: types, enumerations, bounds, counts and patterns.

The old schema is given as several objects of keywords that all apply, so a limit holds if any of them implies it.
"""

import reprlib
from collections.abc import Hashable, Iterator, Mapping, Sequence
from fractions import Fraction
from itertools import islice
from typing import Any, Final

Keywords = Mapping[str, Any]

ALL_TYPES: Final = frozenset(("null", "boolean", "object", "array", "number", "string", "integer"))
COUNTS: Final = {
    "string": ("maxLength", "minLength"),
    "array": ("maxItems", "minItems"),
    "object": ("maxProperties", "minProperties"),
}
"""The upper and the lower limit that apply to a type."""
VALUES_SHOWN_MAX: Final = 10


def types_of(schema: Keywords) -> frozenset[str]:
    """Return the types that ``type`` allows. In the result ``number`` stands only for the non-integers."""
    named = schema.get("type")
    if named is None:
        return ALL_TYPES
    types = frozenset(name for name in ALL_TYPES if name in ([named] if isinstance(named, str) else named))
    return types | {"integer"} if "number" in types else types


def type_of(value: Any) -> str:
    """Return the type of a value, as ``types_of`` names it."""
    if value is None:
        return "null"
    if isinstance(value, float):
        return "integer" if value.is_integer() else "number"
    kinds = ((bool, "boolean"), (int, "integer"), (str, "string"), (list, "array"))
    return next((name for kind, name in kinds if isinstance(value, kind)), "object")


def values_of(schema: Keywords) -> dict[Hashable, Any] | None:
    """Return the values that ``enum`` and ``const`` allow, by ``value_key``; None if there is neither."""
    listed = {value_key(value): value for value in schema["enum"]} if "enum" in schema else None
    if "const" not in schema:
        return listed
    key = value_key(schema["const"])
    return {key: schema["const"]} if listed is None or key in listed else {}


def value_key(value: Any) -> Hashable:
    """Return a key that is equal for equal JSON values: 1 equals 1.0, but not true."""
    if isinstance(value, list):
        return tuple(map(value_key, value))
    if isinstance(value, dict):
        return frozenset((name, value_key(member)) for name, member in value.items())
    # As text, since integers can be chosen so that all their hashes collide.
    return repr(int(value) if isinstance(value, float) and value.is_integer() else value)


def lost_values(
    keyword: str, new: Mapping[Hashable, Any], old: Mapping[Hashable, Any] | None, path: str
) -> Iterator[str]:
    """Yield why an ``enum`` or a ``const`` rejects old values. ``old`` is None if they were not enumerated."""
    if old is None:
        yield f"{path}/{keyword}: only {_list(new)} is accepted now; before it was any value of the type"
    elif lost := {key: value for key, value in old.items() if key not in new}:
        yield f"{path}/{keyword}: {_list(lost)} is no longer accepted; keep it in the list"


def stricter_limits(new: Keywords, old: Sequence[Keywords], types: frozenset[str], path: str) -> Iterator[str]:
    """Yield the limits of ``new`` that reject old values of the given types."""
    for kind, (upper, lower) in COUNTS.items():
        if kind in types:
            if upper in new and not any(part[upper] <= new[upper] for part in old if upper in part):
                yield _stricter(new, old, upper, path)
            if new.get(lower, 0) > max((part.get(lower, 0) for part in old), default=0):
                yield _stricter(new, old, lower, path)
    if types & {"number", "integer"}:
        yield from _stricter_numbers(new, old, path, integers_only="number" not in types)
    if "string" in types and "pattern" in new and not any(part.get("pattern") == new["pattern"] for part in old):
        yield _stricter(new, old, "pattern", path)


def _stricter_numbers(new: Keywords, old: Sequence[Keywords], path: str, *, integers_only: bool) -> Iterator[str]:
    for names, sign in ((("maximum", "exclusiveMaximum"), 1), (("minimum", "exclusiveMinimum"), -1)):
        bounds = _bounds(new, names, sign)
        if bounds and not any(bound <= min(bounds) for part in old for bound in _bounds(part, names, sign)):
            yield _stricter(new, old, names[1] if names[1] in new else names[0], path)
    if "multipleOf" in new:
        steps = [part["multipleOf"] for part in old if "multipleOf" in part] + ([1] if integers_only else [])
        if not any(_divides(new["multipleOf"], step) for step in steps):
            yield _stricter(new, old, "multipleOf", path)


def _bounds(schema: Keywords, names: tuple[str, str], sign: int) -> list[tuple[float, bool]]:
    """Return the upper bounds, each with whether it is inclusive; of lower bounds the negatives."""
    inclusive, exclusive = schema.get(names[0]), schema.get(names[1])
    if isinstance(exclusive, bool):  # Draft 4
        return [] if inclusive is None else [(sign * inclusive, not exclusive)]
    return [
        (sign * bound, included) for bound, included in ((inclusive, True), (exclusive, False)) if bound is not None
    ]


def _divides(step: float, multiple: float) -> bool:
    try:
        return Fraction(str(multiple)) % Fraction(str(step)) == 0
    except ValueError, ZeroDivisionError:  # An imported schema may have 0 or NaN.
        return step == multiple


def _stricter(new: Keywords, old: Sequence[Keywords], name: str, path: str) -> str:
    known = [part[name] for part in old if name in part]
    before = f"before it was {known[-1]!r}; keep the old one" if known else "before there was none; remove it"
    return f"{path}/{name}: {new[name]!r} rejects values that were accepted, {before}, or a wider one"


def _list(values: Mapping[Hashable, Any]) -> str:
    shown = ", ".join(map(reprlib.repr, islice(values.values(), VALUES_SHOWN_MAX)))
    return shown + (" ..." if len(values) > VALUES_SHOWN_MAX else "")
