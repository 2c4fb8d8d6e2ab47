"""Whether a value fits its column, and the type that the column needs if it does not.

A database rounds a number or a time, and cuts trailing spaces, without an error. Events do not tell the length of a
string or the precision of a decimal, so the values decide and not the schemas.
"""

import math
import re
import struct
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.evolution import common_type
from ottla.connect.connectors.databases.model import Column, Dialect
from ottla.connect.connectors.jdbc.sink.column_types import column_type
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import POSTGRES_LITERAL, VARIABLE_SCALE_DECIMAL, logical_type
from ottla.formats.types.model import INTEGER_BITS
from ottla.formats.values.decimals import abbreviated, decimal_text, is_exact_double, to_decimal

Check = Callable[[Any], None]
"""Takes a field's value other than null. Raises ``MisfitError``, or ``ValueError`` if no column would hold it."""

_COLUMN_BITS: Final[Mapping[str, int]] = {
    "tinyint": 8,
    **dict.fromkeys(("smallint", "int2"), 16),
    "mediumint": 24,
    **dict.fromkeys(("int", "int4"), 32),
    **dict.fromkeys(("bigint", "int8"), 64),
}
_NARROWER_TYPES: Final = {
    "int4": ("int2",),
    "int8": ("int2", "int4"),
    "numeric": ("int2", "int4", "int8"),
    "float8": ("float4",),
}
_MYSQL_LENGTHS: Final = (255, 512, 768, 2048)
"""768 characters are the most that an index takes."""
_MYSQL_DIGITS_MAX: Final = 65
_MYSQL_SCALE_MAX: Final = 30
_FRACTION: Final = re.compile(r":\d\d\.(\d*[1-9])")
_TIME_OF_DAY: Final = re.compile(r" [0:.]*[1-9][\d.]*(?::|$)")
_NOT_JUST_A_NUMBER: Final = re.compile(r"^[\s+.]|^-?0\d|[\s.]$|_")
"""Text that reads as a number, but that no source writes for one: a postal code, or a phone number."""
_UNIT_DIGITS: Final = {"ms": 3, "us": 6, "ns": 6}
_SINGLE_DIGITS_MAX: Final = 9
_SINGLE_DIGITS_SHOWN: Final = 6
"""MySQL returns no more digits of a FLOAT."""


class MisfitError(ValueError):
    """A row can be written once a column has another type, or without ``new_type`` once it is nullable."""

    def __init__(self, column: Column, reason: str, new_type: str | None = None, comment: str = "") -> None:
        super().__init__(reason)
        self.column = column
        self.new_type = new_type
        self.comment = comment
        """The column's new comment, if it needs one."""


class ColumnValueError(ValueError):
    """No type of a column's family holds a value."""

    def __init__(self, column: Column, reason: str) -> None:
        super().__init__(reason)
        self.column = column


class Fitting(Struct, frozen=True, kw_only=True):
    """Creates the check of one field against its column."""

    field: DataType
    column: Column
    dialect: Dialect
    is_key: bool
    is_exact: bool
    """Floating-point numbers and fractions of a second must not be rounded either."""

    def check(self, encode: Convert | None) -> Check | None:
        """Return the check, or None if the database either stores each value exactly or rejects it."""
        column = self.column
        if self.field.name == POSTGRES_LITERAL and self.dialect == "postgres":
            element = dict(self.field.parameters).get("type", "").removesuffix("[]")
            if column.type in _NARROWER_TYPES.get(element, ()):
                return self._require_own_type
            if column.type == element and column.precision is None and column.length is None:
                return None
        if column.is_array:
            return None if self.field.kind != "array" else self._array_check()
        if column.family in ("integer", "decimal", "float"):
            return self._number_check()
        if column.length is not None:
            return self._check_length
        if encode is not None and self._may_round_time():
            return lambda value: self._check_time(str(encode(value)))
        return None

    def _require_own_type(self, _: Any) -> None:
        """PostgreSQL does not even read the literal 1.0 as an integer."""
        raise self._misfit("the source's values", column_type(self.field, self.dialect, is_key=False))

    def _array_check(self) -> Check | None:
        item_column = replace(self.column, is_array=False)
        check_item = replace(self, field=self.field.item, column=item_column).check(None)
        if check_item is None:
            return None

        def check(items: Any) -> None:
            try:
                for item in items:
                    if item is not None:
                        check_item(item)
            except MisfitError as error:
                raise MisfitError(self.column, str(error), f"{error.new_type}[]") from None

        return check

    def _number_check(self) -> Check | None:
        field, column = self.field, self.column
        logical, read = logical_type(field) or (field, None)
        if logical.kind not in (*INTEGER_BITS, "decimal", "float32", "float64", "string", "any"):
            return None
        if self._holds_all(logical):
            return None
        is_variable = field.name == VARIABLE_SCALE_DECIMAL

        def check(value: Any) -> None:
            try:
                number = to_decimal(read(value) if is_variable and read else value)
            except ValueError:
                return  # Not a finite number, which is for the database to judge.
            # 1 and 01 are different keys, unless the source has a number that it sends as text.
            if self.is_key and isinstance(value, str) and value != decimal_text(number):
                raise ValueError(f"the column {column.name} would change the key {value!r}")
            if self.is_exact and isinstance(value, str) and _NOT_JUST_A_NUMBER.search(value):
                raise ValueError(f"the column {column.name} would change {value!r}")
            if not self._holds(number, is_float=isinstance(value, float)):
                raise self._misfit(abbreviated(number), self._number_type(number, logical))

        return check

    def _holds_all(self, logical: DataType) -> bool:
        column = self.column
        if column.family == "decimal" and self.dialect != "sqlite":
            held = DataType("decimal", precision=column.precision, scale=column.scale)
        elif column.family == "float":
            held = DataType("float32" if self._is_single() else "float64")
        elif logical.kind in INTEGER_BITS:
            limits = self._integer_range()
            return limits.start <= -(1 << INTEGER_BITS[logical.kind] - 1)
        else:
            return False
        return common_type(held, logical) is held

    def _holds(self, number: Decimal, *, is_float: bool) -> bool:
        column = self.column
        is_whole = number == number.to_integral_value()
        if self.dialect == "sqlite":
            # Whatever a numeric column's type is, it stores a 64-bit integer or a double.
            is_integer = is_whole and column.family != "float" and int(number) in self._integer_range()
            return is_integer or is_exact_double(number) or (column.family == "float" and not self.is_exact)
        if column.family == "integer":
            return is_whole and int(number) in self._integer_range()
        if column.family == "float":
            return not self.is_exact or (self._fits_single(number) if self._is_single() else is_exact_double(number))
        if column.precision is None or not number:
            return True
        scale = column.scale or 0
        may_round = not self.is_exact and (is_float or self.field.kind == "any")
        return number.adjusted() < column.precision - scale and (may_round or _scale_of(number) <= scale)

    def _fits_single(self, number: Decimal) -> bool:
        """Return True if a 32-bit float has this value or prints as it. A double or an integer needs both.

        As a real, the double 0.1 would become 0.10000000149 when the column is widened, and that would be read as 0.1.
        """
        double = float(number)
        try:
            (single,) = struct.unpack("<f", struct.pack("<f", double))
        except OverflowError:
            return False
        if not math.isfinite(single):
            return False
        if self.field.kind in ("float64", *INTEGER_BITS):
            return bool(single == double) and Decimal(f"{single:.{_SINGLE_DIGITS_SHOWN}g}") == number
        prints = (Decimal(f"{single:.{digits}g}") for digits in range(1, _SINGLE_DIGITS_MAX + 1))
        return single == double or number in prints

    def _integer_range(self) -> range:
        bits = 64 if self.dialect == "sqlite" else _COLUMN_BITS.get(self.column.type, 64)
        if "unsigned" in self.column.declaration:
            return range(1 << bits)
        return range(-(1 << bits - 1), 1 << bits - 1)

    def _is_single(self) -> bool:
        return self.dialect != "sqlite" and self.column.type in ("float4", "float")

    def _number_type(self, number: Decimal, logical: DataType) -> str | None:
        column, dialect = self.column, self.dialect
        if dialect == "sqlite":
            # As text, the stored key 1.5 would not match the 1.50 of later records.
            return None if self.is_key and logical.scale != 0 else "TEXT"
        is_small = column.family == "integer" and _COLUMN_BITS.get(column.type, 64) < 64
        if is_small and logical.kind in INTEGER_BITS:
            is_wider = INTEGER_BITS[logical.kind] > _COLUMN_BITS[column.type]
            return column_type(logical, dialect, is_key=False) if is_wider else "BIGINT"
        is_float = logical.kind in ("float32", "float64")
        if (is_float and is_small) or (self._is_single() and logical.kind != "decimal" and is_exact_double(number)):
            return column_type(DataType("float64"), dialect, is_key=False)
        if dialect == "postgres":
            return "NUMERIC"
        scale = max(_scale_of(number), column.scale or 0, min(logical.scale or 0, _MYSQL_SCALE_MAX))
        if column.family == "float":
            scale = max(scale, _MYSQL_SCALE_MAX)  # For the values that the column has.
        if scale > _MYSQL_SCALE_MAX or number.adjusted() >= _MYSQL_DIGITS_MAX - scale:
            return None
        return f"DECIMAL({_MYSQL_DIGITS_MAX}, {scale})"

    def _check_length(self, value: Any) -> None:
        column = self.column
        if not isinstance(value, str | bytes) or column.length is None:
            return
        is_padded = column.type in ("bpchar", "char")
        size = len(value)
        if isinstance(value, str) and is_padded:
            if self.is_key and value.endswith(" ") and size != column.length:
                raise ValueError(f"the column {column.name} would ignore the trailing spaces of the key {value!r}")
            size = len(value.rstrip(" "))
        elif isinstance(value, str) and column.type != "varchar":
            size = len(value.encode(errors="replace"))
        elif self.is_key and column.type == "binary" and size < column.length:
            raise ValueError(f"the column {column.name} would pad the key with zeros")
        if size > column.length:
            raise self._misfit(f"a value of length {size}", self._string_type(size))

    def _string_type(self, size: int) -> str:
        if self.dialect == "postgres":
            return "TEXT"
        is_text = self.column.family == "text"
        length = next((length for length in _MYSQL_LENGTHS if size <= length), None)
        if length is None or self.column.type.endswith(("text", "blob")):
            return "LONGTEXT" if is_text else "LONGBLOB"
        return f"VARCHAR({length})" if is_text else f"VARBINARY({length})"

    def _may_round_time(self) -> bool:
        column, logical = self.column, (logical_type(self.field) or (self.field,))[0]
        if not self.is_exact or self.dialect == "sqlite" or logical.kind == "date":
            return False
        if column.fraction_digits is None:
            return column.family == "date"
        return logical.kind not in ("time", "timestamp") or _UNIT_DIGITS[logical.unit] > column.fraction_digits

    def _check_time(self, text: str) -> None:
        column = self.column
        if column.family == "date":
            if _TIME_OF_DAY.search(text):
                raise self._misfit(text, column_type(DataType("timestamp"), self.dialect, is_key=False))
        elif (fraction := _FRACTION.search(text)) and len(fraction[1]) > (column.fraction_digits or 0):
            raise self._misfit(text, f"{column.type.upper()}(6)")

    def _misfit(self, shown: str, new_type: str | None) -> ValueError:
        reason = f"the column {self.column.name} cannot hold {shown} exactly"
        return ValueError(reason) if new_type is None else MisfitError(self.column, reason, new_type)


def _scale_of(number: Decimal) -> int:
    """Return the digits after the point without trailing zeros; a negative number for a multiple of ten."""
    _, digits, exponent = number.as_tuple()
    zeros = len(digits) - len(bytes(digits).rstrip(b"\0"))
    return -int(exponent) - zeros
