"""What a function is: one definition for each overload. Values are those of ``sql/types``."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from msgspec import Struct

from ottla.formats.types.model import DataType, Kind


class TypeVariable(Struct, frozen=True):
    """Any type, or any of some kinds. Within a signature, equal names are equal types."""

    name: str
    kinds: tuple[Kind, ...] = ()


class ArrayOf(Struct, frozen=True):
    item: "Pattern"


class MapOf(Struct, frozen=True):
    key: "Pattern"
    value: "Pattern"


class LambdaOf(Struct, frozen=True):
    """A lambda. The function gets it as a Python callable."""

    parameters: tuple["Pattern", ...]
    returns: "Pattern"


class IntervalUnit(Struct, frozen=True):
    """A bare word such as ``DAYS``. The function gets its length in milliseconds."""


Pattern = DataType | TypeVariable | ArrayOf | MapOf | LambdaOf | IntervalUnit
T: Final = TypeVariable("T")
U: Final = TypeVariable("U")
ANY: Final = TypeVariable("ANY")
"""Any type, independently for each argument."""
ANY_DECIMAL: Final = TypeVariable("DECIMAL", ("decimal",))


class Function(Struct, frozen=True, kw_only=True):
    """One overload. Of several that fit, the one that needs the fewest implicit casts wins, then the first."""

    name: str
    description: str
    category: str
    parameters: tuple[tuple[str, Pattern], ...]
    """The name and type of each."""
    variadic: int | None = None
    """The index of the parameter that takes any number of arguments."""
    returns: Pattern | Callable[[Sequence[DataType]], DataType]
    """A function gets the types of the arguments, and may raise ``SqlError``."""


class ScalarFunction(Function, frozen=True, kw_only=True):
    """Its result must be a value of its type. An exception makes the enclosing expression NULL for that row."""

    compute: Callable[..., Any]
    specialize: Callable[[Sequence[DataType]], Callable[..., Any]] | None = None
    """If the computation depends on the types of the arguments: returns it for them, in place of ``compute``."""
    takes_nulls: bool = False
    """Otherwise the result is NULL, without a call, if any argument is."""
    cost: Callable[..., int] | None = None
    """Returns the work for these arguments (``functions/budget``), if it or the result can far exceed them."""
    deterministic: bool = True
    may_overflow: bool = False
    """Whether the computation takes an ``OnOverflow`` after its arguments."""


class Leading(Struct, frozen=True, kw_only=True):
    """The rows with the ``count`` least or greatest values of the first argument."""

    count: int
    descending: bool


class Limit(Struct, frozen=True, kw_only=True):
    """The size from which the result of an aggregate is no longer exact or complete."""

    is_reached: Callable[[Any], bool]
    """Takes a state."""
    consequence: str
    """The warning, after the function's name."""


class Accumulator(Struct, frozen=True, kw_only=True):
    """The computation of an aggregate.

    A state consists of values of SQL's types, and is stored: its shape is a storage format, and a tuple comes back as a
    list. Each function may change its first argument in place, and returns the next state.
    """

    initial: Callable[[], Any]
    add: Callable[..., Any]
    """Takes the state and the arguments of one row, NULLs too."""
    merge: Callable[[Any, Any], Any]
    """Takes the state of earlier rows and that of later ones."""
    subtract: Callable[..., Any] | None = None
    """Undoes ``add``. A function that aggregates a table needs either this or ``leading``."""
    leading: Leading | None = None
    """The only rows that the result depends on. If one is removed, the state is computed again from the next ones."""
    result: Callable[[Any], Any] | None = None
    """Returns a value that shares nothing mutable with the state. None: the state is the result."""
    may_fail: bool = False
    """Whether the functions may raise an exception (``aggregates/failures``). If so, no state is None."""
    may_overflow: bool = False
    """Whether ``result`` takes an optional ``OnOverflow`` after the state."""
    depends_on_order: bool = False
    """Whether another order of the same rows can give another result. Rows then reach it in the order of time."""
    by_time: "Accumulator | None" = None
    """The same computation for rows in any order. Its ``add`` takes a row's timestamp before the arguments."""
    limit: Limit | None = None


class AggregateFunction(Function, frozen=True, kw_only=True):
    constants: int = 0
    """How many of the last parameters must be literals."""
    accumulator: Callable[[Sequence[DataType], Sequence[Any]], Accumulator]
    """Takes the types of the other arguments and the values of the literals. May raise ``SqlError``."""


class TableFunction(Function, frozen=True, kw_only=True):
    """``returns`` is the type of each result."""

    compute: Callable[..., Sequence[Any]]
    """Gets NULLs too."""
