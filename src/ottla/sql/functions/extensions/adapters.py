"""Makes definitions of a user's functions and classes. A parameter with a default gives an overload without it."""

import inspect
import re
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, get_args, get_origin, get_type_hints

from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import DataType
from ottla.model.event_classes import unaliased
from ottla.sql.errors import SqlError
from ottla.sql.functions.definitions import Accumulator, AggregateFunction, Function, ScalarFunction, TableFunction
from ottla.sql.functions.extensions.annotations import Declared, declared

DEFINITIONS: Final = "__sql_functions__"
"""The attribute in which a decorated function or class has its definitions."""
CATEGORY: Final = "USER-DEFINED"
RESULTS_MAX: Final = 1_000_000
"""Of one call of a table function."""

Define = Callable[[Any, str], Iterator[Function]]


class _Signature:
    """The parameters that SQL passes to a function, after the first ``skipped``."""

    def __init__(self, function: Any, skipped: int = 0) -> None:
        if inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError("it must not be async")
        self._function_name = function.__name__
        self._hints = get_type_hints(function, include_extras=True)
        parameters = list(inspect.signature(function).parameters.values())[skipped:]
        if keyword := next((p for p in parameters if p.kind in (p.KEYWORD_ONLY, p.VAR_KEYWORD)), None):
            raise TypeError(f"SQL cannot pass the keyword parameter {keyword.name}")
        self._declared = [declared(self.annotation(parameter.name)) for parameter in parameters]
        self.parameters = tuple((p.name, meaning.type) for p, meaning in zip(parameters, self._declared, strict=True))
        self.variadic = next((index for index, p in enumerate(parameters) if p.kind == p.VAR_POSITIONAL), None)
        self._required = sum(p.default is p.empty and p.kind != p.VAR_POSITIONAL for p in parameters)

    def annotation(self, name: str) -> Any:
        if name not in self._hints:
            part = "result" if name == "return" else f"parameter {name}"
            raise TypeError(f"the {part} of {self._function_name} needs an annotation")
        return unaliased(self._hints[name])

    def overloads(self) -> Iterator[dict[str, Any]]:
        """Yield the fields ``parameters`` and ``variadic`` of each overload."""
        for count in range(self._required, len(self.parameters) + 1):
            if count != self.variadic:
                variadic = self.variadic if count == len(self.parameters) else None
                yield {"parameters": self.parameters[:count], "variadic": variadic}

    def converted(self, arguments: Sequence[Any]) -> list[Any] | None:
        """Return the arguments for Python, or None if one is NULL although its parameter does not allow that."""
        converted, last = [], len(self._declared) - 1
        for index, argument in enumerate(arguments):
            parameter = self._declared[min(index, last)]
            if argument is None and not parameter.allows_none:
                return None
            converted.append(parameter.to_python(argument))
        return converted


def definitions(target: Any, name: str | None, define: Define) -> list[Function]:
    """Return the overloads of a function or class. Raises ``TypeError``."""
    if not callable(target):
        raise TypeError(f"{target!r} is not a function or a class; pass a name as name=...")
    name = (name or target.__name__).upper()
    try:
        if not re.fullmatch(r"[A-Z_][A-Z0-9_]*", name):
            raise TypeError("a name consists of ASCII letters, digits and underscores")
        return list(define(target, name))
    except (TypeError, NameError, SqlError, RecursionError) as error:
        raise TypeError(f"cannot define the SQL function {name}: {error}") from None


def scalar_functions(function: Any, name: str, *, deterministic: bool) -> Iterator[Function]:
    signature = _Signature(function)
    result = declared(signature.annotation("return"))

    def compute(*arguments: Any) -> Any:
        converted = signature.converted(arguments)
        return None if converted is None else _call(name, function, converted, result.to_sql)

    for overload in signature.overloads():
        yield ScalarFunction(
            **_heading(function, name),
            **overload,
            returns=result.type,
            compute=compute,
            takes_nulls=True,
            deterministic=deterministic,
        )


def table_functions(function: Any, name: str) -> Iterator[Function]:
    signature = _Signature(function)
    if get_origin(annotation := signature.annotation("return")) not in (Iterator, Iterable, Generator, Sequence, list):
        raise TypeError("a table function returns Iterator[T], Iterable[T] or list[T]")
    result = declared(get_args(annotation)[0])

    def first_results(*arguments: Any) -> list[Any]:
        return list(islice(function(*arguments) or (), RESULTS_MAX + 1))

    def checked(results: list[Any]) -> list[Any]:
        if len(results) > RESULTS_MAX:
            raise ValueError(f"more than {RESULTS_MAX:,} rows")
        return list(map(result.to_sql, results))

    def compute(*arguments: Any) -> Any:
        converted = signature.converted(arguments)
        return () if converted is None else _call(name, first_results, converted, checked)

    for overload in signature.overloads():
        yield TableFunction(**_heading(function, name), **overload, returns=result.type, compute=compute)


def aggregate_functions(aggregate: Any, name: str) -> Iterator[Function]:
    if missing := [method for method in ("initial", "add", "merge") if not hasattr(aggregate, method)]:
        raise TypeError(f"an aggregate is a class with the methods initial, add and merge, but {missing[0]} is missing")
    row = _Signature(aggregate.add, skipped=2)
    literals = _Signature(aggregate.__init__ if inspect.isfunction(aggregate.__init__) else lambda _: None, skipped=1)
    if literals.variadic is not None or len(list(row.overloads())) > 1:
        raise TypeError("__init__ must not have *args, and add must not have defaults")
    state = declared(_Signature(aggregate.initial, skipped=1).annotation("return"))
    result = state
    if hasattr(aggregate, "result"):
        result = declared(_Signature(aggregate.result, skipped=2).annotation("return"))

    def accumulator(_types: Sequence[DataType], values: Sequence[Any]) -> Accumulator:
        if (converted := literals.converted(values)) is None:
            raise SqlError(f"the literal arguments of {name} cannot be NULL")
        try:
            return _accumulator(name, _call(name, aggregate, converted, lambda instance: instance), row, state, result)
        except ValueError as error:
            raise SqlError(str(error)) from None

    for overload in literals.overloads():
        yield AggregateFunction(
            **_heading(aggregate, name),
            parameters=row.parameters + overload["parameters"],
            variadic=row.variadic,
            constants=len(overload["parameters"]),
            returns=result.type,
            accumulator=accumulator,
        )


def _accumulator(name: str, instance: Any, row: _Signature, state: Declared, result: Declared) -> Accumulator:
    """The stored state is a list of the user's state, which may be None. It is never changed in place."""

    def call(method: str, states: Sequence[list[Any]], arguments: Sequence[Any] = (), returns: Declared = state) -> Any:
        converted = [*(state.to_python(stored[0]) for stored in states), *arguments]
        return _call(f"{name}.{method}", getattr(instance, method), converted, returns.to_sql)

    def update(method: str, stored: list[Any], *arguments: Any) -> list[Any]:
        converted = row.converted(arguments)
        return stored if converted is None else [call(method, [stored], converted)]

    initial = [call("initial", ())]
    return Accumulator(
        initial=lambda: initial,
        add=partial(update, "add"),
        merge=lambda earlier, later: [call("merge", [earlier, later])],
        subtract=partial(update, "subtract") if hasattr(instance, "subtract") else None,
        result=lambda stored: call("result", [stored], returns=result) if hasattr(instance, "result") else stored[0],
        may_fail=True,
        depends_on_order=True,
    )


def _heading(target: Any, name: str) -> dict[str, Any]:
    return {"name": name, "description": inspect.cleandoc(target.__doc__ or ""), "category": CATEGORY}


def _call(name: str, function: Callable[..., Any], arguments: Sequence[Any], to_sql: Convert) -> Any:
    """Return the checked result of a user's code. Raises ``ValueError``, which names the function."""
    try:
        result = function(*arguments)
    except (Exception, SystemExit) as error:
        raise ValueError(f"{name} raised {type(error).__name__}: {error}") from None
    try:
        return to_sql(result)
    except (ValueError, ArithmeticError) as error:
        raise ValueError(f"{name} returned an invalid result: {error}") from None
