"""Converts the cells of DataFrames to parameters. DuckDB refuses NumPy's numbers, and binds some times as integers."""

import sys
from typing import Any, Final

from ottla.analytics.errors import AnalyticsError

_TIME_KINDS: Final = "Mm"
"""NumPy's codes of ``datetime64`` and ``timedelta64``."""


def python_value(value: object) -> object:
    """Return a parameter with Python's types in place of NumPy's. Raises ``AnalyticsError`` if it would change."""
    numpy = sys.modules.get("numpy")
    if numpy is None:
        return value
    if isinstance(value, list):
        return [python_value(item) for item in value]
    if isinstance(value, tuple):
        return tuple(python_value(item) for item in value)
    if isinstance(value, dict):
        return {python_value(key): python_value(item) for key, item in value.items()}
    if isinstance(value, numpy.ndarray | numpy.generic):
        return _from_numpy(value)
    pandas = sys.modules.get("pandas")
    if pandas is not None and isinstance(value, pandas.Timestamp | pandas.Timedelta):
        _python_times(value.to_numpy())  # DuckDB keeps the time zone, but would drop nanoseconds.
    return value


def _from_numpy(value: Any) -> object:
    """Convert a scalar or an array. Times can also be fields of records, or objects if they have a time zone."""
    if value.dtype.kind in _TIME_KINDS:
        return _python_times(value)
    if value.dtype.names is None:
        return python_value(value.tolist()) if value.dtype.hasobject else value.tolist()
    if value.ndim > 0:
        return [_from_numpy(record) for record in value]
    return tuple(python_value(value[name]) for name in value.dtype.names)


def _python_times(times: Any) -> object:
    """Convert one of NumPy's times or an array of them. NumPy gives an integer if Python has no equal value."""
    if times.ndim > 0:
        return [_python_times(time) for time in times]
    converted = times.tolist()  # Unlike `item`, this gives None for a masked value.
    if isinstance(converted, int) and times.dtype.name.endswith("[ns]") and converted % 1000 == 0:
        converted = times.astype(f"{times.dtype.kind}8[us]").item()
    if isinstance(converted, int):
        raise AnalyticsError(
            f"Python's datetime and timedelta cannot hold the parameter {times}; "
            "round it to microseconds, or pass it as text and cast it to the column's type"
        )
    return converted
