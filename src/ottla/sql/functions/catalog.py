"""All functions by name. Their modules are imported at the first look-up."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from importlib import import_module
from typing import Any, Final

from ottla.sql.errors import SqlError, suggestion
from ottla.sql.functions.aggregates.exact_sums import exact_accumulator
from ottla.sql.functions.aggregates.failures import guarded
from ottla.sql.functions.definitions import Accumulator, AggregateFunction, Function, ScalarFunction, TableFunction
from ottla.sql.functions.resolution import resolve
from ottla.sql.plan import ir

FAMILIES: Final = (
    "aggregates.by_offset",
    "aggregates.collecting",
    "aggregates.count_distinct",
    "aggregates.extremes",
    "aggregates.statistics",
    "aggregates.sums",
    "scalars.dates_and_times",
    "table_functions",
    "conditional",
    "lambdas",
    "scalars.arrays",
    "scalars.encodings",
    "scalars.json_documents",
    "scalars.maps",
    "scalars.masks",
    "scalars.mathematics",
    "scalars.regular_expressions",
    "scalars.rounding",
    "scalars.strings",
    "scalars.urls",
)
"""The modules of this package that have a list ``FUNCTIONS``."""
_OF_OTHER_DIALECTS: Final = {
    "UPPER": "UCASE",
    "LOWER": "LCASE",
    "LENGTH": "LEN",
    "NVL": "IFNULL",
    "ARRAY_AGG": "COLLECT_LIST",
    "NOW": "FROM_UNIXTIME(UNIX_TIMESTAMP())",
}
_extensions: list[Function] = []


def all_functions() -> list[Function]:
    """Return all overloads, ordered by name."""
    return [function for _, overloads in sorted(_by_name().items()) for function in overloads]


def functions_named(name: str) -> Sequence[Function]:
    """Return the overloads of a function, or none."""
    return _by_name().get(name.upper(), ())


def overloads_of(name: str) -> Sequence[Function]:
    """Return the overloads of a function. Raises ``SqlError`` if it is unknown."""
    if overloads := functions_named(name):
        return overloads
    if name.upper() in _OF_OTHER_DIALECTS:
        raise SqlError(f"unknown function {name!r}; use {_OF_OTHER_DIALECTS[name.upper()]}")
    raise SqlError(f"unknown function {name!r}{suggestion(name, _by_name(), 0) or '; SHOW FUNCTIONS lists them'}")


def scalar_function_of(call: ir.Call) -> ScalarFunction:
    function = resolve(overloads_of(call.function), call.arguments).function
    assert isinstance(function, ScalarFunction)
    return function


def accumulator_of(call: ir.AggregateCall, on_error: Callable[[str], None] | None = None) -> Accumulator:
    """Return the computation of a call. With ``on_error`` it reports its failures instead of raising them."""
    if call.exact:
        return exact_accumulator(call)
    function = resolve(overloads_of(call.function), (*call.arguments, *call.constants)).function
    assert isinstance(function, AggregateFunction)
    types = [argument.type for argument in call.arguments]
    accumulator = function.accumulator(types, [constant.value for constant in call.constants])
    return guarded(accumulator, on_error) if on_error and accumulator.may_fail else accumulator


def table_function_of(call: ir.TableCall) -> Callable[..., Sequence[Any]]:
    function = resolve(overloads_of(call.function), call.arguments).function
    assert isinstance(function, TableFunction)
    return function.compute


def is_built_in(name: str) -> bool:
    return any(function.name == name for function in _built_in())


def set_extensions(functions: Sequence[Function]) -> None:
    """Replace the user-defined functions of this process."""
    _extensions[:] = functions
    _by_name.cache_clear()


@cache
def _by_name() -> Mapping[str, Sequence[Function]]:
    functions: dict[str, list[Function]] = {}
    for function in (*_built_in(), *_extensions):
        functions.setdefault(function.name, []).append(function)
    return functions


def _built_in() -> Iterable[Function]:
    return (function for family in FAMILIES for function in import_module(f"{__package__}.{family}").FUNCTIONS)
