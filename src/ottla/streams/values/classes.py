"""Takes objects of an application's data classes apart, and rebuilds them without running their code.

A validator or a ``__post_init__`` has run when the object was made. Running it again could change the object.

Stored bytes name a class, but cannot import a module or call a function: only data classes that the process has
already defined are found.
"""

import dataclasses
import sys
from collections.abc import Callable, Iterator
from enum import Enum
from functools import cache, cached_property
from typing import Any, Final

import msgspec

from ottla.model.models import is_model
from ottla.streams.errors import StateError

State = dict[str, Any]
"""The attributes of an object, by name."""
Default = Callable[[], Any] | None
"""Returns the default of a field; None if the field is required."""

_MODEL_STATE: Final = ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")
_CLASSES: Final[dict[str, type]] = {}
"""The classes whose names were written or read by this process."""


def has_fields(kind: type) -> bool:
    """Return True for a dataclass, a ``msgspec.Struct``, a class of attrs and a pydantic model."""
    if dataclasses.is_dataclass(kind) or issubclass(kind, msgspec.Struct):
        return True
    return hasattr(kind, "__attrs_attrs__") or is_model(kind)


def is_named_tuple(kind: type) -> bool:
    return issubclass(kind, tuple) and hasattr(kind, "_fields")


def is_secret(kind: type) -> bool:
    """Return True for pydantic's ``SecretStr`` and its relatives."""
    return hasattr(kind, "get_secret_value") and any(base.__module__ == "pydantic.types" for base in kind.__mro__)


def name_of(kind: type) -> str:
    """Return the name by which ``class_named`` finds a class."""
    name = f"{kind.__module__}:{kind.__qualname__}"
    _CLASSES[name] = kind
    return name


def class_named(name: str) -> Any:
    """Return the data class, enum or secret with a name. Raises ``StateError``."""
    if name not in _CLASSES:
        _CLASSES[name] = _find_class(name)
    return _CLASSES[name]


def state_of(value: Any) -> State:
    """Return the attributes of an object whose class ``has_fields``."""
    kind: type = type(value)
    layout = _layout_of(kind)
    state = dict(getattr(value, "__dict__", ()))
    for name in layout.cached:
        state.pop(name, None)
    for name in layout.attributes:
        if name not in state and hasattr(value, name):
            state[name] = getattr(value, name)
    return state


def rebuild(kind: type, state: State) -> Any:
    """Return the object with these attributes. A field that was added to the class since gets its default.

    Raises ``ValueError`` if such a field has none.
    """
    layout = _layout_of(kind)
    for name, default in layout.defaults.items():
        if name not in state:
            if default is None:
                raise ValueError(f"the stored {kind.__name__} lacks the field {name!r}, which has no default")
            state[name] = default()
    value = _new_object(kind, state)
    if layout.is_model:
        model_state: State = {name: state[name] for name in _MODEL_STATE if name in state}
        model_state["__dict__"] = {name: state[name] for name in layout.defaults}
        value.__setstate__(model_state)
        return value
    set_attribute = msgspec.structs.force_setattr if isinstance(value, msgspec.Struct) else object.__setattr__
    for name, item in state.items():
        if name in layout.defaults:
            set_attribute(value, name, item)
        elif hasattr(value, "__dict__"):
            value.__dict__[name] = item
    return value


def _new_object(kind: type, state: State) -> Any:
    if not issubclass(kind, msgspec.Struct):
        return object.__new__(kind)
    # A Struct can only be made by its constructor, so that of a subclass without ``__post_init__`` is called.
    fields = {name: state[name] for name in kind.__struct_fields__}
    if not hasattr(kind, "__post_init__"):
        return kind(**fields)
    value = _without_post_init(kind)(**fields)
    vars(object)["__class__"].__set__(value, kind)  # A frozen one rejects an assignment.
    return value


@cache
def _without_post_init(kind: type) -> Any:
    metaclass: Any = type(kind)
    return metaclass(f"{kind.__name__}Copy", (kind,), {"__post_init__": lambda _: None})


class _Layout(msgspec.Struct, frozen=True, kw_only=True):
    defaults: dict[str, Default]
    """Has an entry for each field."""
    attributes: tuple[str, ...]
    """The fields, and what else may be kept outside of ``__dict__``."""
    cached: tuple[str, ...]
    """The cached properties, which are computed again."""
    is_model: bool


@cache
def _layout_of(kind: type) -> _Layout:
    defaults = dict(_defaults_of(kind))
    members = [member for base in kind.__mro__ for member in vars(base).items()]
    return _Layout(
        defaults=defaults,
        attributes=(*defaults, *_MODEL_STATE) if is_model(kind) else tuple(defaults),
        cached=tuple(name for name, member in members if isinstance(member, cached_property)),
        is_model=is_model(kind),
    )


def _defaults_of(kind: Any) -> Iterator[tuple[str, Default]]:
    if is_model(kind):
        for name, info in kind.model_fields.items():
            yield name, None if info.is_required() else _model_default(info)
    elif dataclasses.is_dataclass(kind):
        for field in dataclasses.fields(kind):
            yield field.name, _default(field.default, field.default_factory, dataclasses.MISSING)
    elif issubclass(kind, msgspec.Struct):
        # ``msgspec.structs.fields`` would evaluate the annotations, which may name local classes.
        defaults = dict(zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__), strict=False))
        for name in kind.__struct_fields__:
            yield name, _default_or_factory(defaults.get(name, msgspec.NODEFAULT), msgspec.NODEFAULT)
    else:
        for attribute in kind.__attrs_attrs__:
            yield attribute.name, _default_or_factory(attribute.default, sys.modules["attr"].NOTHING)


def _model_default(info: Any) -> Default:
    return lambda: info.get_default(call_default_factory=True)


def _default_or_factory(default: Any, missing: object) -> Default:
    """msgspec and attrs wrap a default's factory in an object."""
    return _default(default, getattr(default, "factory", missing), missing)


def _default(value: Any, factory: Any, missing: object) -> Default:
    if factory is not missing:
        return factory  # type: ignore[no-any-return]
    return None if value is missing else lambda: value


def _find_class(name: str) -> type:
    module, _, qualified_name = name.partition(":")
    found: Any = sys.modules.get(module)
    for part in qualified_name.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    if isinstance(found, type) and _may_be_named(found):
        return found
    # The class is local to a function, or has moved. A script is also ``__main__`` or not, as it is started.
    candidates = [kind for kind in _all_classes() if kind.__qualname__ == qualified_name and _may_be_named(kind)]
    candidates = [kind for kind in candidates if kind.__module__ == module] or candidates
    if len(candidates) == 1:
        return candidates[0]
    problem = "defines several classes" if candidates else "has not defined a data class"
    raise StateError(
        f"a stored value is a {module}.{qualified_name}, but the application {problem} of that name. Import it "
        f"before the application runs, without `lazy`; if it was renamed, keep `{qualified_name} = NewName` in {module}"
    )


def _may_be_named(kind: type) -> bool:
    return has_fields(kind) or issubclass(kind, Enum) or is_named_tuple(kind) or is_secret(kind)


def _all_classes() -> list[type]:
    found: dict[int, type] = {}  # By identity: a metaclass may refuse to hash its classes, or warn of a comparison.
    pending: list[type] = [object]
    while pending:
        kind = pending.pop()
        if id(kind) not in found:
            found[id(kind)] = kind
            pending += type.__subclasses__(kind)
    return list(found.values())
