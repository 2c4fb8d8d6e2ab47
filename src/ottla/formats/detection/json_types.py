"""The rules by which a field of JSON without a schema gets its type. SQL and analytics build their own types from them.

A field has the kind of all its values. If they differ, it is JSON in analytics, and in SQL, which lacks that, a STRING.
"""

from collections import Counter
from collections.abc import Iterable
from decimal import Decimal
from typing import Any, Final, Literal

JsonKind = Literal["null", "boolean", "number", "string", "array", "object", "any"]
"""``any`` is a mixture of the others."""
_KINDS: Final[dict[type, JsonKind]] = {
    bool: "boolean",
    int: "number",
    Decimal: "number",
    float: "number",  # NaN and infinity.
    str: "string",
    list: "array",
    dict: "object",
}
_STRAY_COUNT: Final = 10
_STRAY_SHARE: Final = 0.1


def kind_of(values: Iterable[Any]) -> JsonKind:
    """Return the kind of a field that has these values."""
    kinds = {_KINDS.get(cls, "any") for cls in {type(value) for value in values if value is not None}}
    if len(kinds) > 1:
        return "any"
    return kinds.pop() if kinds else "null"


def usual_kind(values: Iterable[Any]) -> JsonKind:
    """Like ``kind_of``, but ignore other kinds than the most frequent, if they are under ten values or a tenth."""
    kinds = Counter(_KINDS.get(type(value), "any") for value in values if value is not None)
    if not kinds:
        return "null"
    [(kind, count)] = kinds.most_common(1)
    return kind if kinds.total() - count < max(_STRAY_COUNT, _STRAY_SHARE * kinds.total()) else "any"
