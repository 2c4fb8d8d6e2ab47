"""Decorators that let a connector's configuration name a function, as ``package.module:function``.

A configuration arrives over REST, so it can call only functions that their author has marked.
"""

from collections.abc import Callable
from typing import Any

from ottla.connect.api.records import SinkRecord, SourceRecord
from ottla.connect.api.stages import Predicate, Transform


def transform[Function: Callable[[Any], Any]](function: Function) -> Function:
    """Mark a function that returns the record or a changed copy, or None to drop it."""

    class FunctionTransform(Transform):
        def __call__(self, record: Any) -> Any:
            result = function(record)
            if result is not None and type(result) is not type(record):
                expected = f"a {type(record).__name__} or None"
                raise TypeError(f"{function.__name__} must return {expected}, not {type(result).__name__}")
            return result

    vars(function)["transform_class"] = FunctionTransform
    return function


def predicate[Function: Callable[[Any], Any]](function: Function) -> Function:
    """Mark a function that returns whether a transform applies to a record."""

    class FunctionPredicate(Predicate):
        def __call__(self, record: SourceRecord | SinkRecord) -> bool:
            return bool(function(record))

    vars(function)["predicate_class"] = FunctionPredicate
    return function
