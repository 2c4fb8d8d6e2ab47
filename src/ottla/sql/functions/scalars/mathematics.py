"""Mathematical functions. Where Python raises an exception, they return NaN or an infinity, as Java does."""

import math
import random
from collections.abc import Callable, Sequence
from decimal import Decimal
from fractions import Fraction
from functools import partial
from typing import Any, Final

from ottla.formats.types.model import INTEGER_BITS, DataType
from ottla.sql.functions.definitions import ANY_DECIMAL, ScalarFunction, T
from ottla.sql.functions.operators.arithmetic import OnOverflow, wrapped
from ottla.sql.functions.scalars.ordering import sort_key
from ottla.sql.functions.scalars.overloads import PRIMITIVE, overloads
from ottla.sql.types import BIGINT, DOUBLE, INTEGER, STRING

_EARTH_RADIUS: Final = {
    **dict.fromkeys(("km", "kilometer", "kilometers", "kilometre", "kilometres"), 6371),
    **dict.fromkeys(("mi", "mile", "miles"), 3959),
}


def _integer_abs(data_type: DataType) -> Callable[[int, OnOverflow], int]:
    bits = INTEGER_BITS[data_type.kind]
    return lambda number, on_overflow: wrapped(abs(number), bits, on_overflow)


def _sign(number: float) -> int:
    return (number > 0) - (number < 0)


def _total(function: Callable[[float], float], *, odd: bool = False) -> Callable[[float], float]:
    """Return a function that gives NaN outside its domain and an infinity on overflow, negative if it is ``odd``."""

    def compute(number: float) -> float:
        try:
            return function(number)
        except ValueError:
            return math.nan
        except OverflowError:
            return math.copysign(math.inf, number) if odd else math.inf

    return compute


def _ln(number: float) -> float:
    return math.log(number) if number > 0 else -math.inf if number == 0 else math.nan


def _log(base: float, number: float) -> float:
    return _ln(number) / _ln(base) if base > 0 and base != 1 else math.nan


def _cot(angle: float) -> float:
    return 1 / math.tan(angle) if angle else math.copysign(math.inf, angle)


def _cbrt(number: float) -> float:
    """The C library misses even the roots of perfect cubes, so one exact step of Newton's method follows."""
    if not number or not math.isfinite(number):
        return number
    root = Fraction(math.cbrt(number))
    return float((2 * root + Fraction(number) / root**2) / 3)


def _power(base: float, exponent: float) -> float:
    if abs(base) == 1 and not math.isfinite(exponent):
        return math.nan
    try:
        return math.pow(base, exponent)
    except ValueError, OverflowError:
        if base < 0 and exponent % 1:
            return math.nan
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


def _extreme(choose: Callable[..., Any], types: Sequence[DataType]) -> Callable[..., Any]:
    key = sort_key(types[0])
    return lambda *values: choose((value for value in values if value is not None), key=key, default=None)


def _geo_distance(
    lat1: float | None, lon1: float | None, lat2: float | None, lon2: float | None, unit: str | None = None
) -> float | None:
    if lat1 is None or lon1 is None or lat2 is None or lon2 is None:
        return None
    if abs(lat1) > 90 or abs(lat2) > 90:
        raise ValueError("a latitude must be from -90 to 90")
    if abs(lon1) > 180 or abs(lon2) > 180:
        raise ValueError("a longitude must be from -180 to 180")
    if (radius := _EARTH_RADIUS.get((unit or "km").lower())) is None:
        raise ValueError("the unit of GEO_DISTANCE must be 'KM' or 'MILES'")
    east_west = _haversine(lon2 - lon1) * math.cos(math.radians(lat1)) * math.cos(math.radians(lat2))
    return 2 * math.asin(min(math.sqrt(_haversine(lat2 - lat1) + east_west), 1.0)) * radius


def _haversine(degrees: float) -> float:
    return math.sin(math.radians(degrees) / 2) ** 2


_define: Final = partial(overloads, category="MATHEMATICAL")
_ABS: Final = "Returns the absolute value. That of the least INTEGER and of the least BIGINT overflows."
_OF_ONE_DOUBLE: Final[Sequence[tuple[str, Callable[[float], float], str]]] = (
    ("ACOS", _total(math.acos), "Returns the arc cosine in radians, or NaN outside -1 to 1."),
    ("ASIN", _total(math.asin), "Returns the arc sine in radians, or NaN outside -1 to 1."),
    ("ATAN", math.atan, "Returns the arc tangent in radians."),
    ("CBRT", _cbrt, "Returns the cube root."),
    ("COS", _total(math.cos), "Returns the cosine of an angle in radians."),
    ("COSH", _total(math.cosh), "Returns the hyperbolic cosine."),
    ("COT", _total(_cot), "Returns the cotangent of an angle in radians."),
    ("DEGREES", math.degrees, "Converts radians to degrees."),
    ("EXP", _total(math.exp), "Returns e to the power of the number."),
    ("LN", _ln, "Returns the natural logarithm: -Infinity for 0, and NaN for a negative number."),
    ("LOG", _ln, "Returns the natural logarithm, like LN."),
    ("RADIANS", math.radians, "Converts degrees to radians."),
    ("SIN", _total(math.sin), "Returns the sine of an angle in radians."),
    ("SINH", _total(math.sinh, odd=True), "Returns the hyperbolic sine."),
    ("SQRT", _total(math.sqrt), "Returns the square root, or NaN for a negative number."),
    ("TAN", _total(math.tan), "Returns the tangent of an angle in radians."),
    ("TANH", math.tanh, "Returns the hyperbolic tangent."),
)

FUNCTIONS: Final[list[ScalarFunction]] = [
    *_define("ABS", {"number": INTEGER}, INTEGER, _integer_abs(INTEGER), _ABS, may_overflow=True),
    *_define("ABS", {"number": BIGINT}, BIGINT, _integer_abs(BIGINT), _ABS, may_overflow=True),
    *_define("ABS", {"number": ANY_DECIMAL}, ANY_DECIMAL, Decimal.copy_abs, _ABS),
    *_define("ABS", {"number": DOUBLE}, DOUBLE, abs, _ABS),
    *_define(
        "SIGN",
        {"number": T},
        INTEGER,
        _sign,
        "Returns -1 for a negative number, 1 for a positive one, and otherwise 0.",
        over=(INTEGER, BIGINT, DOUBLE),
    ),
    *(
        function
        for name, compute, description in _OF_ONE_DOUBLE
        for function in _define(name, {"number": DOUBLE}, DOUBLE, compute, description)
    ),
    *_define(
        "ATAN2", {"y": DOUBLE, "x": DOUBLE}, DOUBLE, math.atan2, "Returns the angle of the point (x, y) in radians."
    ),
    *_define(
        "LOG",
        {"base": DOUBLE, "number": DOUBLE},
        DOUBLE,
        _log,
        "Returns the logarithm to a base, or NaN if the base is 1 or is not positive.",
    ),
    *_define("POWER", {"base": DOUBLE, "exponent": DOUBLE}, DOUBLE, _power, "Raises the base to the exponent."),
    *_define("PI", {}, DOUBLE, lambda: math.pi, "Returns the DOUBLE nearest to π."),
    *_define(
        "RANDOM", {}, DOUBLE, random.random, "Returns a random number from 0 to less than 1.", deterministic=False
    ),
    *(
        function
        for name, choose in (("GREATEST", max), ("LEAST", min))
        for function in _define(
            name,
            {"value": PRIMITIVE, "others": PRIMITIVE},
            PRIMITIVE,
            choose,
            f"Returns the {name.lower()} of the arguments that are not NULL.",
            variadic=1,
            takes_nulls=True,
            specialize=partial(_extreme, choose),
        )
    ),
    *overloads(
        "GEO_DISTANCE",
        {"lat1": DOUBLE, "lon1": DOUBLE, "lat2": DOUBLE, "lon2": DOUBLE, "unit": STRING},
        DOUBLE,
        _geo_distance,
        "Returns the great-circle distance between two points given in degrees, in `'KM'` (the default) or `'MILES'`.",
        category="OTHER",
        optional=1,
        takes_nulls=True,
    ),
]
