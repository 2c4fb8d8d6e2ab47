"""What a client takes for keys and values: functions, or objects with both directions."""

from collections.abc import Callable
from typing import Any, Protocol


class Serde[MadeT = Any](Protocol):
    """Makes bytes of values, and values of bytes; null reaches neither. Those of ``ottla.formats`` are of this kind."""

    @property
    def serialize(self) -> Callable[[Any], bytes]: ...
    @property
    def deserialize(self) -> Callable[[bytes], MadeT]: ...


Serialize = Callable[[Any], bytes | None]
Deserialize = Callable[[bytes], Any]
Serializer = Serialize | Serde[Any]
type Deserializer[MadeT = Any] = Callable[[bytes], MadeT] | Serde[MadeT]
"""Makes an object from bytes. It is not called for null, which becomes ``None``."""


def serialize_function(given: Any) -> Any:
    """Return the function of a serde that makes bytes, which keeps ``None``; anything else as it is."""
    serialize = None if given is None or callable(given) else getattr(given, "serialize", None)
    if serialize is None:
        return given
    return lambda value: None if value is None else serialize(value)


def deserialize_function(given: Any) -> Any:
    """Return the function of a serde that reads bytes; anything else as it is."""
    return given if given is None or callable(given) else getattr(given, "deserialize", given)
