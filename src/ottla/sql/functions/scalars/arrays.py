"""Functions on arrays. Elements are equal as Java's objects are: NULL equals NULL, and NaN equals NaN."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from ottla.formats.types.model import DataType
from ottla.sql.functions.budget import ELEMENT_COST, weight
from ottla.sql.functions.definitions import ArrayOf, ScalarFunction, T
from ottla.sql.functions.equality import identity
from ottla.sql.functions.java_text import text_of
from ottla.sql.functions.scalars.ordering import sort_key
from ottla.sql.functions.scalars.overloads import PRIMITIVE, overloads
from ottla.sql.types import BIGINT, BOOLEAN, INTEGER, NULL, STRING

Array = list[Any]

_IS_DESCENDING: Final = {"ASC": False, "ASCENDING": False, "DESC": True, "DESCENDING": True}


def _concat(left: Array | None, right: Array | None) -> Array | None:
    return right if left is None else left if right is None else left + right


def _contains(array: Array | None, element: Any) -> bool:
    return array is not None and identity(element) in map(identity, array)


def _distinct(array: Array) -> Array:
    return list({identity(element): element for element in array}.values())


def _filtered(left: Array, right: Array, *, shared: bool) -> Array:
    others = set(map(identity, right))
    return _distinct([element for element in left if (identity(element) in others) == shared])


def _remove(array: Array | None, element: Any) -> Array | None:
    removed = identity(element)
    return array and [candidate for candidate in array if identity(candidate) != removed]


def _join(array: Array | None, delimiter: str | None = ",", *, element_type: DataType = STRING) -> str | None:
    if array is None:
        return None
    text = text_of(element_type)
    return (delimiter or "").join(["null" if element is None else text(element) for element in array])


def _join_cost(array: Array | None, delimiter: str | None = ",") -> int:
    return weight(array) + len(array or ()) * len(delimiter or "")


def _extreme(choose: Callable[..., Any], array: Array, *, element_type: DataType = NULL) -> Any:
    return choose((element for element in array if element is not None), key=sort_key(element_type), default=None)


def _sort(array: Array, direction: str = "ASC", *, element_type: DataType = NULL) -> Array | None:
    if (descending := _IS_DESCENDING.get(direction.upper())) is None:
        return None
    present = sorted((item for item in array if item is not None), key=sort_key(element_type), reverse=descending)
    return present + [None] * (len(array) - len(present))


def _series(start: int, end: int, step: int | None = None) -> range:
    if step is None:
        step = 1 if start <= end else -1
    if not step or (end - start) * step < 0:
        raise ValueError(f"a step of {step} does not lead from {start} to {end}")
    return range(start, end + (1 if step > 0 else -1), step)


def _series_cost(start: int, end: int, step: int = 1) -> int:
    return abs((end - start) // (step or 1)) * ELEMENT_COST


def _slice(array: Array | None, first: int | None, last: int | None) -> Array | None:
    if array is None:
        return None
    start, end = 0 if first is None else first - 1, len(array) if last is None else last
    return array[start:end] if 0 <= start <= end <= len(array) else None


_define: Final = partial(overloads, category="ARRAY")
_ARRAY: Final = ArrayOf(T)
_TWO_ARRAYS: Final = {"left": _ARRAY, "right": _ARRAY}


def _by_element_type(compute: Callable[..., Any]) -> dict[str, Any]:
    def specialize(types: Sequence[DataType]) -> Callable[..., Any]:
        return partial(compute, element_type=types[0].items or NULL)

    return {"compute": compute, "specialize": specialize}


FUNCTIONS: Final[list[ScalarFunction]] = [
    *_define(
        "ARRAY_CONCAT",
        _TWO_ARRAYS,
        _ARRAY,
        _concat,
        "Concatenates two arrays. If one is NULL, the result is the other.",
        takes_nulls=True,
    ),
    *_define(
        "ARRAY_CONTAINS",
        {"array": _ARRAY, "element": T},
        BOOLEAN,
        _contains,
        "Returns whether the array has the element, which may be NULL. A NULL array gives false.",
        takes_nulls=True,
    ),
    *_define("ARRAY_DISTINCT", {"array": _ARRAY}, _ARRAY, _distinct, "Keeps the first occurrence of each element."),
    *_define(
        "ARRAY_EXCEPT",
        _TWO_ARRAYS,
        _ARRAY,
        partial(_filtered, shared=False),
        "Returns the distinct elements of `left` that are not in `right`.",
    ),
    *_define(
        "ARRAY_INTERSECT",
        _TWO_ARRAYS,
        _ARRAY,
        partial(_filtered, shared=True),
        "Returns the distinct elements of `left` that are also in `right`.",
    ),
    *_define(
        "ARRAY_JOIN",
        {"array": ArrayOf(PRIMITIVE), "delimiter": STRING},
        STRING,
        description="Joins the elements as text, by default with commas. A NULL element is written as `null`, and a "
        "NULL delimiter is empty.",
        optional=1,
        takes_nulls=True,
        cost=_join_cost,
        **_by_element_type(_join),
    ),
    *_define("ARRAY_LENGTH", {"array": _ARRAY}, INTEGER, len, "Returns the number of elements.", cost=lambda _: 1),
    *(
        function
        for name, choose, extreme in (("ARRAY_MAX", max, "greatest"), ("ARRAY_MIN", min, "least"))
        for function in _define(
            name,
            {"array": ArrayOf(PRIMITIVE)},
            PRIMITIVE,
            description=f"Returns the {extreme} of the elements that are not NULL.",
            **_by_element_type(partial(_extreme, choose)),
        )
    ),
    *_define(
        "ARRAY_REMOVE",
        {"array": _ARRAY, "element": T},
        _ARRAY,
        _remove,
        "Removes every occurrence of the element, which may be NULL.",
        takes_nulls=True,
    ),
    *_define(
        "ARRAY_SORT",
        {"array": ArrayOf(PRIMITIVE), "direction": STRING},
        ArrayOf(PRIMITIVE),
        description="Sorts in `'ASC'` (the default) or `'DESC'` order, with NULLs last. Other directions give NULL.",
        optional=1,
        **_by_element_type(_sort),
    ),
    *_define(
        "ARRAY_UNION",
        _TWO_ARRAYS,
        _ARRAY,
        lambda left, right: _distinct(left + right),
        "Returns the distinct elements of both arrays, in the order of their first occurrence.",
    ),
    *_define(
        "GENERATE_SERIES",
        {"start": T, "end": T, "step": INTEGER},
        _ARRAY,
        lambda *bounds: list(_series(*bounds)),
        "Returns the numbers from `start` to `end`, inclusive. The default step is 1, or -1 if `end` is less.",
        over=(INTEGER, BIGINT),
        optional=1,
        cost=_series_cost,
    ),
    *_define(
        "SLICE",
        {"array": _ARRAY, "first": INTEGER, "last": INTEGER},
        _ARRAY,
        _slice,
        "Returns the elements from `first` to `last`, inclusive and counted from 1. A NULL position is that end of the "
        "array, and a position outside the array gives NULL.",
        takes_nulls=True,
    ),
]
