"""A key keeps its value in another notation, or is refused. Covers: connect/connectors/changes/rebuilding/notations."""

from decimal import Context, Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.connect.api import DataType
from ottla.connect.connectors.changes.families import type_of
from ottla.connect.connectors.changes.rebuilding.notations import key_converter, key_writer, stored_key_converter

EXACT = Context(prec=100)
VARIABLE = DataType("struct", name="io.debezium.data.VariableScaleDecimal")
NUMBERS = [DataType("int64"), VARIABLE, *(DataType("decimal", scale=scale) for scale in (-1, 0, 2, 5))]
MILLISECONDS = DataType("int64", name="io.debezium.time.Timestamp")
MICROSECONDS = DataType("int64", name="io.debezium.time.MicroTimestamp")


def written(number: Decimal, notation: DataType) -> Any:
    """Return a number as a source emits it, or None if the notation cannot hold it."""
    if notation is VARIABLE:
        digits, _, fraction = f"{number:f}".partition(".")
        fraction = fraction.rstrip("0")
        unscaled = int(digits + fraction)
        size = next(size for size in range(1, 99) if -(128 * 256 ** (size - 1)) <= unscaled < 128 * 256 ** (size - 1))
        return {"scale": len(fraction), "value": unscaled.to_bytes(size, signed=True)}
    rounded = EXACT.add(EXACT.quantize(number, Decimal(1).scaleb(-(notation.scale or 0))), Decimal("0e9"))
    if rounded != number:
        return None
    return rounded if notation.kind == "decimal" else int(rounded)


@given(st.integers(-(10**30), 10**30), st.integers(-2, 6), st.permutations(NUMBERS))
def test_a_number_is_written_as_the_source_would(unscaled: int, scale: int, notations: list[DataType]) -> None:
    number = Decimal(unscaled).scaleb(-scale, EXACT)
    old = next(notation for notation in notations if written(number, notation) is not None)
    for new in notations:
        convert = key_converter(old, new)
        value, expected = written(number, old), written(number, new)
        if convert is None:
            assert new is old
        elif expected is None:
            with pytest.raises(ValueError, match="rounded"):
                convert(value)
        else:
            assert repr(convert(value)) == repr(expected)
            assert key_writer(old)(value) == key_writer(new)(expected)


def test_times_change_their_unit_and_never_become_numbers() -> None:
    convert = key_converter(MILLISECONDS, MICROSECONDS)
    assert convert is not None
    assert (convert(-7), convert(None)) == (-7000, None)
    assert key_writer(MILLISECONDS)(7) == key_writer(MICROSECONDS)(7000) != key_writer(MICROSECONDS)(7)
    assert key_converter(MILLISECONDS, DataType("int64")) is None


@pytest.mark.parametrize(
    ("old", "new"),
    [
        *((DataType("decimal", scale=7), new) for new in NUMBERS),
        (MILLISECONDS, MICROSECONDS),
        (MICROSECONDS, MILLISECONDS),
        (MICROSECONDS, DataType("int64", name="io.debezium.time.NanoTimestamp")),
        (DataType("int64", name="io.debezium.time.MicroTime"), DataType("int32", name="io.debezium.time.Time")),
    ],
)
def test_the_stored_name_of_a_type_gives_its_notation(old: DataType, new: DataType) -> None:
    by_name, by_type = stored_key_converter(old, type_of(new, is_key=True)), key_converter(old, new)
    assert by_name is not None
    assert by_type is not None
    assert repr(by_name(7000)) == repr(by_type(7000))
    assert stored_key_converter(old, "text") is None


def test_an_absurd_scale_is_refused_before_it_is_computed() -> None:
    key = {"scale": 2**31 - 1, "value": b"\1"}
    convert = key_converter(VARIABLE, DataType("int64"))
    assert convert is not None
    with pytest.raises(ValueError, match="supported scales"):
        convert(key)
    assert key_writer(VARIABLE)(key) == repr(key)
