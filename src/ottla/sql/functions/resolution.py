"""Chooses the overload of a function for the arguments of a call.

An implicit cast widens a number, a date or the contents of a container, or reads a string literal as a date or a time.
NULL fits any parameter. The arguments that share a type variable widen to their common type, and a lambda gets its
parameters' types from the other arguments. Resolving a call again, with its casts, gives the same overload.
"""

from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.types.model import INTEGER_BITS, DataType
from ottla.sql.errors import SqlError
from ottla.sql.functions.coercion import TIMES, converted, is_string_literal, widened
from ottla.sql.functions.definitions import (
    AggregateFunction,
    ArrayOf,
    Function,
    IntervalUnit,
    LambdaOf,
    MapOf,
    Pattern,
    ScalarFunction,
    TypeVariable,
)
from ottla.sql.functions.operators.arithmetic import precision_and_scale
from ottla.sql.plan import ir
from ottla.sql.types import BIGINT, NULL, STRING, array_type, decimal_type, map_type

INTERVAL_UNIT: Final = replace(BIGINT, name="interval unit")
"""The type of a word such as ``DAYS``, whose value is its length in milliseconds."""


class UntypedLambda(Struct, frozen=True):
    """A lambda whose body can be analyzed once the types of its parameters are known."""

    arity: int
    typed: Callable[[tuple[DataType, ...]], ir.Lambda]


Argument = ir.Expression | UntypedLambda
_Bindings = dict[str, DataType]


class Resolved(Struct, frozen=True):
    """An overload, the arguments with their implicit casts, and the types of its type variables."""

    function: Function
    arguments: tuple[ir.Expression, ...]
    bindings: _Bindings
    casts: int


class _Mismatch(Exception):
    """The arguments do not fit an overload. The message, if any, says more than the signature does."""


def call_of(overloads: Sequence[Function], arguments: Sequence[Argument]) -> ir.Expression:
    """Return the call of the best overload. Raises ``SqlError``, also for whatever the function itself rejects."""
    resolved = resolve(overloads, arguments)
    function, typed = resolved.function, resolved.arguments
    types, returns = [argument.type for argument in typed], function.returns
    data_type = returns(types) if callable(returns) else _instantiated(returns, resolved.bindings)
    if isinstance(function, ScalarFunction):
        if function.specialize is not None:
            function.specialize(types)
        return ir.Call(data_type, function.name, typed)
    if isinstance(function, AggregateFunction):
        end = len(typed) - function.constants
        constants = tuple(argument for argument in typed[end:] if isinstance(argument, ir.Constant))
        function.accumulator(types[:end], [constant.value for constant in constants])
        return ir.AggregateCall(data_type, function.name, typed[:end], constants)
    return ir.TableCall(data_type, function.name, typed)


def resolve(overloads: Sequence[Function], arguments: Sequence[Argument]) -> Resolved:
    """Return the first overload with the fewest implicit casts. Raises ``SqlError`` if none fits."""
    best, reason = None, ""
    for function in overloads:
        try:
            fit = _fit(function, arguments)
        except _Mismatch as mismatch:
            reason = reason or str(mismatch)
            continue
        if not fit.casts:
            return fit
        if best is None or fit.casts < best.casts:
            best = fit
    if best is None:
        given = ", ".join(map(_argument_text, arguments))
        signatures = ", ".join(map(signature, overloads))
        raise SqlError(f"{overloads[0].name} does not accept ({given}){reason}; it accepts {signatures}")
    return best


def signature(function: Function) -> str:
    """Return an overload as in ``CONCAT(values STRING...)``."""
    parameters = (
        f"{name} {pattern_text(pattern)}{'...' * (index == function.variadic)}"
        for index, (name, pattern) in enumerate(function.parameters)
    )
    return f"{function.name}({', '.join(parameters)})"


def pattern_text(pattern: Pattern) -> str:
    """Return the type of a parameter or a result in SQL's notation."""
    match pattern:
        case TypeVariable():
            return pattern.name
        case ArrayOf():
            return f"ARRAY<{pattern_text(pattern.item)}>"
        case MapOf():
            return f"MAP<{pattern_text(pattern.key)}, {pattern_text(pattern.value)}>"
        case LambdaOf():
            return f"({', '.join(map(pattern_text, pattern.parameters))}) => {pattern_text(pattern.returns)}"
        case IntervalUnit():
            return "INTERVAL UNIT"
    return str(pattern)


def _argument_text(argument: Argument) -> str:
    if isinstance(argument, UntypedLambda):
        return f"a lambda with {argument.arity} parameter{'s' * (argument.arity != 1)}"
    return "INTERVAL UNIT" if argument.type == INTERVAL_UNIT else str(argument.type)


def _fit(function: Function, arguments: Sequence[Argument]) -> Resolved:
    pairs = list(zip(_patterns(function, len(arguments)), arguments, strict=True))
    bindings = _bindings_of(pairs)
    typed: list[ir.Expression] = []
    casts = 0
    for pattern, argument in pairs:
        if isinstance(argument, UntypedLambda | ir.Lambda):
            assert isinstance(pattern, LambdaOf)
            typed.append(_fit_lambda(pattern, argument, bindings))
        else:
            wanted = _instantiated(pattern, bindings)
            try:
                typed.append(converted(argument, wanted))
            except SqlError as error:  # A later overload may take the literal as a string.
                raise _Mismatch(f": {error}") from None
            casts += argument.type.kind != "null" and _kinds(argument.type) != _kinds(wanted)
    if isinstance(function, AggregateFunction):
        for index in range(-function.constants, 0):
            if not isinstance(typed[index], ir.Constant):
                raise _Mismatch(f": {function.parameters[index][0]} must be a literal")
    return Resolved(function, tuple(typed), bindings, casts)


def _bindings_of(pairs: Sequence[tuple[Pattern, Argument]]) -> _Bindings:
    """Return the types of the type variables. String literals come last: the others decide if they stand for times."""
    bindings: _Bindings = {}
    for_literals = []
    for pattern, argument in pairs:
        if isinstance(pattern, LambdaOf) != isinstance(argument, UntypedLambda | ir.Lambda):
            raise _Mismatch
        if isinstance(argument, UntypedLambda | ir.Lambda):
            continue
        if is_string_literal(argument):
            for_literals.append(pattern)
        else:
            _bind(pattern, argument.type, bindings)
    for pattern in for_literals:
        if _instantiated(pattern, bindings).kind not in TIMES:
            _bind(pattern, STRING, bindings)
    return bindings


def _patterns(function: Function, count: int) -> list[Pattern]:
    """Return the type of the parameter for each of so many arguments."""
    patterns = [pattern for _, pattern in function.parameters]
    if (index := function.variadic) is not None:
        patterns[index : index + 1] = [patterns[index]] * (count - len(patterns) + 1)
    if len(patterns) != count:
        raise _Mismatch
    return [
        replace(pattern, name=f"{position}") if isinstance(pattern, TypeVariable) and pattern.name == "ANY" else pattern
        for position, pattern in enumerate(patterns)
    ]


def _fit_lambda(pattern: LambdaOf, argument: UntypedLambda | ir.Lambda, bindings: _Bindings) -> ir.Lambda:
    if (argument.arity if isinstance(argument, UntypedLambda) else len(argument.parameters)) != len(pattern.parameters):
        raise _Mismatch
    if isinstance(argument, UntypedLambda):
        argument = argument.typed(tuple(_instantiated(parameter, bindings) for parameter in pattern.parameters))
    if isinstance(pattern.returns, TypeVariable) and pattern.returns.name not in bindings:
        if argument.type.kind == "null":
            raise _Mismatch(": the result of the lambda needs a type, as in CAST(NULL AS INT)")
        _bind(pattern.returns, argument.type, bindings)
    wanted = _instantiated(pattern.returns, bindings)
    # The sum of a DECIMAL state and an element has one more digit than the state.
    if _kinds(argument.type) != _kinds(wanted) and _common(wanted, argument.type) != wanted:
        raise _Mismatch(f": the lambda returns {argument.type}, not {wanted}")
    return ir.Lambda(wanted, argument.parameters, (converted(argument.arguments[0], wanted),))


def _bind(pattern: Pattern, actual: DataType, bindings: _Bindings) -> None:
    """Widen the type variables of a pattern so that it holds a type."""
    if isinstance(pattern, IntervalUnit) != (actual == INTERVAL_UNIT):
        raise _Mismatch
    if actual.kind == "null":
        return
    match pattern:
        case TypeVariable(name=name, kinds=kinds):
            if kinds and actual.kind not in kinds:
                if actual.kind not in INTEGER_BITS or "decimal" not in kinds:
                    raise _Mismatch
                actual = decimal_type(*precision_and_scale(actual))
            if (common := _common(bindings.get(name, NULL), actual)) is None:
                raise _Mismatch
            bindings[name] = common
        case ArrayOf() if actual.kind == "array":
            _bind(pattern.item, actual.item, bindings)
        case MapOf() if actual.kind == "map":
            _bind(pattern.key, actual.key, bindings)
            _bind(pattern.value, actual.item, bindings)
        case IntervalUnit():
            pass
        case _:
            if not isinstance(pattern, DataType) or _common(pattern, actual) != pattern:
                raise _Mismatch


def _common(first: DataType, second: DataType) -> DataType | None:
    try:
        return widened([first, second])
    except SqlError:
        return None


def _kinds(data_type: DataType) -> list[str]:
    return [part.kind for part in data_type.walk()]


def _instantiated(pattern: Pattern, bindings: _Bindings) -> DataType:
    match pattern:
        case TypeVariable():
            return bindings.get(pattern.name, NULL)
        case ArrayOf():
            return array_type(_instantiated(pattern.item, bindings))
        case MapOf():
            return map_type(_instantiated(pattern.key, bindings), _instantiated(pattern.value, bindings))
        case DataType():
            return pattern
    return INTERVAL_UNIT
