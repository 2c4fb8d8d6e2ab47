"""What a client takes for keys and values: functions, or objects with both directions."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    # Defaults of type parameters: `typing` has them from Python 3.13 on, and only type checkers need them.
    from typing_extensions import TypeVar

    KeyT = TypeVar("KeyT", default=bytes)
    ValueT = TypeVar("ValueT", default=bytes)
    EventT = TypeVar("EventT", default=Any)
    MadeT = TypeVar("MadeT", default=Any)
    MadeT_co = TypeVar("MadeT_co", default=Any, covariant=True)
else:
    from typing import TypeVar

    KeyT, ValueT, MadeT = TypeVar("KeyT"), TypeVar("ValueT"), TypeVar("MadeT")
    EventT = TypeVar("EventT")
    MadeT_co = TypeVar("MadeT_co", covariant=True)


class Serde(Protocol[MadeT_co]):
    """Makes bytes of values, and values of bytes; null reaches neither. Those of ``ottla.formats`` are of this kind."""

    @property
    def serialize(self) -> Callable[[Any], bytes]: ...
    @property
    def deserialize(self) -> Callable[[bytes], MadeT_co]: ...


Serialize = Callable[[Any], bytes | None]
Deserialize = Callable[[bytes], Any]
Serializer = Serialize | Serde[Any]
Deserializer = Callable[[bytes], MadeT] | Serde[MadeT]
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
