"""An application's state type and fold function, and the form of a state in a snapshot.

A state that was read from a snapshot must fold as the original would. An equal copy is not enough: a ``defaultdict``
equals the ``dict`` that it is read as, and a list that two fields share equals its two copies.
"""

import inspect
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime, time
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import Any, Final
from uuid import UUID

from msgspec import Struct

from ottla.client._errors import ConfigError
from ottla.client._history.code_digest import CodeDigest, code_digest
from ottla.model.event_classes import members_of, unaliased
from ottla.model.models import is_model, json_decoder_of, json_encode

_IMMUTABLE: Final = (str, int, bytes, NoneType, Enum, UUID)
_COMPARED_AS_TEXT: Final = (float, Decimal, datetime, time)
"""Equal values of these types may differ: in the sign of zero, in trailing zeros, or in the time zone."""


class StateFold:
    """``inputs`` are the other things on which a state depends, such as the classes of the events."""

    def __init__(self, state: Any, fold: Callable[[Any, Any], Any] | None, *, inputs: tuple[Any, ...]) -> None:
        if state is None or fold is None:
            raise ConfigError("state= and fold= must be passed together")
        if inspect.iscoroutinefunction(fold):
            raise ConfigError("fold: expected a plain function, not a coroutine function")
        self._kind = unaliased(state)
        self._fold = fold
        self._allows_none = NoneType in members_of(state)
        try:
            self.deserialize = json_decoder_of(state)
            first = self.initial()
        except (TypeError, ValueError) as error:
            raise ConfigError(
                f"state: expected a type that JSON can hold, with defaults for all fields or with `| None`: {error}"
            ) from error
        self._code = (state, fold, first, *inputs)
        self._digest: CodeDigest | None = None

    @property
    def digest(self) -> bytes:
        """Taken at its first use, and again if that was before the rest of the fold's modules had run.

        Otherwise it stays, since the fold may fill a cache that it names.
        """
        while self._digest is None or self._digest.is_outdated():  # A lazy import during the walk defines names too.
            self._digest = code_digest(self._code)
        return self._digest.value

    def has_digest(self, digest: bytes) -> bool:
        """Return True if a value of ``digest`` still holds, without taking a new one."""
        return self._digest is not None and self._digest.value == digest and not self._digest.is_outdated()

    def initial(self) -> Any:
        """Return the state of a key without events."""
        return None if self._allows_none else self._kind()

    def apply(self, state: Any, events: Iterable[Any]) -> Any:
        """Return the state after events. Raises what the fold raises."""
        for event in events:
            state = self._fold(state, event)
            if state is None and not self._allows_none:
                raise TypeError(f"the fold returned None for a {type(event).__name__}: it must return the state")
        return state

    def serialize(self, state: Any) -> bytes:
        """Return a state as JSON. Raises ``ValueError`` unless it is read back exactly."""
        try:
            data = json_encode(state)
            difference = next(_differences(state, self.deserialize(data), "$", set()), None)
        except Exception as error:
            raise ValueError(str(error)) from error
        if difference is not None:
            raise ValueError(difference)
        return data


def _differences(value: Any, copy: Any, path: str, seen: set[int]) -> Iterator[str]:
    kind = type(value)
    if kind is not type(copy):
        yield f"{path} would be read as {type(copy).__name__}, not as {kind.__name__}"
        return
    parts = _parts(value)
    if parts is None:
        is_same = repr(value) == repr(copy) if isinstance(value, _COMPARED_AS_TEXT) else value == copy
        if not is_same:
            yield f"{path} would be read as another {kind.__name__}"
        return
    if not _is_frozen(value):
        if id(value) in seen:
            yield f"{path} is the same object as another part, and would be read as a copy"
        seen.add(id(value))
    copied = _parts(copy) or {}
    if parts.keys() != copied.keys():
        yield f"{path} would be read with other items or attributes"
        return
    for step, part in parts.items():
        yield from _differences(part, copied[step], path + step, seen)


def _parts(value: Any) -> dict[str, Any] | None:
    """Return the parts of a value by their step in a path; None if it is compared as a whole."""
    if isinstance(value, _IMMUTABLE):
        return None
    if isinstance(value, dict):
        keys = {f".keys[{index}]": key for index, key in enumerate(value)}
        return keys | {f".values[{index}]": item for index, item in enumerate(value.values())}
    if isinstance(value, list | tuple | set | frozenset | bytearray):
        items = sorted(value, key=repr) if isinstance(value, set | frozenset) else value
        return {f"[{index}]": item for index, item in enumerate(items)}
    kind = type(value)
    names = list(getattr(value, "__dict__", ()))
    if is_model(kind):
        names += ["__pydantic_extra__", "__pydantic_private__"]
    else:
        names += [name for base in kind.__mro__ for name in vars(base).get("__slots__", ()) if name[:2] != "__"]
    return {f".{name}": getattr(value, name, None) for name in names} or None


def _is_frozen(value: Any) -> bool:
    if isinstance(value, Struct):
        return value.__struct_config__.frozen
    if is_model(type(value)):
        return bool(value.model_config.get("frozen"))
    parameters = getattr(value, "__dataclass_params__", None)
    return isinstance(value, tuple | frozenset) or (parameters is not None and parameters.frozen)
