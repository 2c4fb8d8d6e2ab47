"""User-defined functions for SQL, in Python. Their SQL types follow from their annotations.

A server loads them from the directory ``ksql.extension.dir`` and from the entry-point group ``ottla.sql.functions``.
A decorator returns its function or class unchanged, and raises ``TypeError`` if SQL cannot call it.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, overload

from ottla.sql.functions.extensions import adapters

__all__ = ["udaf", "udf", "udtf"]


def _decorating(target: Any, name: str | None, define: adapters.Define) -> Any:
    def decorate(target: Any) -> Any:
        setattr(target, adapters.DEFINITIONS, adapters.definitions(target, name, define))
        return target

    return decorate if target is None else decorate(target)


@overload
def udf[Decorated: Callable[..., Any]](function: Decorated, /) -> Decorated: ...
@overload
def udf[Decorated: Callable[..., Any]](
    *, name: str | None = None, deterministic: bool = True
) -> Callable[[Decorated], Decorated]: ...
def udf(function: Any = None, /, *, name: str | None = None, deterministic: bool = True) -> Any:
    """Define a scalar function. With NULL for a parameter that does not allow None, it is NULL without a call.

    Pass ``deterministic=False`` if equal arguments can give different results.
    """
    return _decorating(function, name, partial(adapters.scalar_functions, deterministic=deterministic))


@overload
def udtf[Decorated: Callable[..., Any]](function: Decorated, /) -> Decorated: ...
@overload
def udtf[Decorated: Callable[..., Any]](*, name: str | None = None) -> Callable[[Decorated], Decorated]: ...
def udtf(function: Any = None, /, *, name: str | None = None) -> Any:
    """Define a table function, which returns an ``Iterator``, ``Iterable`` or ``list`` with a value for each row."""
    return _decorating(function, name, adapters.table_functions)


@overload
def udaf[Decorated: Callable[..., Any]](aggregate: Decorated, /) -> Decorated: ...
@overload
def udaf[Decorated: Callable[..., Any]](*, name: str | None = None) -> Callable[[Decorated], Decorated]: ...
def udaf(aggregate: Any = None, /, *, name: str | None = None) -> Any:
    """Define an aggregate function by a class. The parameters of ``__init__`` are literals at the end of a call.

    | method | returns |
    |---|---|
    | ``initial()`` | the state of an empty group; its annotation is the type of every state |
    | ``add(state, *arguments)`` | the state with one more row |
    | ``merge(earlier, later)`` | the state of the rows of both |
    | ``subtract(state, *arguments)``, optional | the state without a row; needed to aggregate a table |
    | ``result(state)``, optional | the value of the aggregate, which is otherwise the state |
    """
    return _decorating(aggregate, name, adapters.aggregate_functions)
