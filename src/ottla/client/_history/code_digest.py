"""A digest of an application's functions and classes, and of everything that they name.

It changes with their code, their fields, and the helpers, constants and closures that they use, but not with comments,
line numbers, file names or the process. So a snapshot is not trusted after a deployment that has changed its fold.
The code of the standard library and of the libraries that define classes counts only by name. In doubt the digest
changes, which costs one replay.
"""

import dataclasses
import dis
import pickle
import re
import sys
import types
from annotationlib import Format, get_annotations
from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from functools import cached_property, partial, singledispatchmethod
from pathlib import PurePath
from types import (
    BuiltinMethodType,
    CellType,
    CodeType,
    FunctionType,
    MethodType,
    MethodWrapperType,
    ModuleType,
    SimpleNamespace,
)
from typing import Any, Final, ForwardRef, TypeAliasType, get_args, get_origin, get_type_hints
from uuid import uuid4

from msgspec import Struct

from ottla.client._history.version import digest_of
from ottla.model.event_classes import upgrades_of
from ottla.model.models import is_model

_LIBRARIES: Final = frozenset({"ottla", "msgspec", "pydantic", "pydantic_core", "attr", "attrs", "typing_extensions"})
_VALUE_MODULES: Final = frozenset({"_struct", "builtins", "datetime", "decimal", "fractions", "re", "uuid", "zoneinfo"})
"""The ``repr`` of their objects is the value."""
_PROCESS_PACKAGES: Final = frozenset(
    {"asyncio", "concurrent", "logging", "multiprocessing", "queue", "random", "threading"}
)
"""Their objects differ between processes."""
_LAZY_IMPORT: Final[Any] = getattr(types, "LazyImportType", ())  # Since Python 3.15.
_GENERATED: Final = (
    r"_abc_|__annotat|__pydantic_|__msgspec_|__class_vars__|__signature__|__private_attributes__|__slotnames__"
)
_NOT_BEHAVIOUR: Final = frozenset({"__doc__", "__module__", "__firstlineno__", "__dict__", "__weakref__"})
_GLOBAL_LOADS: Final = frozenset({"LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS"})
PARTS_MAX: Final = 200_000
"""Of the values that have parts. A fold may name a registry or a cache that leads to the whole program."""


class _Undefined(Struct, frozen=True):
    """Variables that the code names, but that have no value yet: their module or function may still be running."""

    names: list[str]
    is_any_defined: Callable[[], bool]


class CodeDigest(Struct, frozen=True):
    value: bytes
    undefined: list[_Undefined] = []

    def is_outdated(self) -> bool:
        """Return True if a variable that the code names has been defined since the digest was taken."""
        return any(variables.is_any_defined() for variables in self.undefined)


def code_digest(root: Any) -> CodeDigest:
    """Return the digest of a value and of all that it refers to; a random one if that is too much."""
    texts: list[bytes] = []
    numbers: dict[int, int] = {}
    alive = []  # So that no id is used twice.
    undefined = []
    stack = [root]
    opened = 0
    while stack:
        if opened > PARTS_MAX:
            return CodeDigest(uuid4().hex.encode())  # A digest of the beginning would miss changes in the rest.
        value = stack.pop()
        if type(value) is _Undefined:
            undefined.append(value)
        if _may_refer_to_itself(type(value)):
            if id(value) in numbers:
                texts.append(b"@%d" % numbers[id(value)])
                continue
            numbers[id(value)] = len(numbers)
            alive.append(value)
        try:
            text, parts = _describe(value)
        except Exception:  # a proxy, such as a web framework's request, raises at any attribute
            text = type(value).__name__
            parts = []
        texts.append(f"{text}/{len(parts)}".encode(errors="backslashreplace"))
        if parts:
            opened += 1
            stack += reversed(parts)
    return CodeDigest(digest_of(texts).encode(), undefined)


def _may_refer_to_itself(kind: type) -> bool:
    """Return False for immutable values of libraries, of which equal ones are one object only by chance."""
    return (
        issubclass(kind, type | FunctionType | TypeAliasType | list | dict)
        or not _is_library(kind.__module__)
        or kind is SimpleNamespace
    )


def _describe(value: Any) -> tuple[str, list[Any]]:
    """Return the text of a value without its parts, and the parts."""
    kind = type(value)
    if kind is _Undefined:
        return f"undefined {value.names}", []
    if isinstance(value, CodeType):
        return f"{value.co_code.hex()} {value.co_exceptiontable.hex()} {value.co_names}", list(value.co_consts)
    if isinstance(value, FunctionType):
        return value.__name__, list(_function_parts(value))
    if (origin := get_origin(value)) is not None:
        return "generic", [origin, *get_args(value)]
    if isinstance(value, type):
        return value.__name__, [] if _is_library(value.__module__) else list(_class_parts(value))
    items = _items(value)
    if items is not None and _is_library(kind.__module__):
        return kind.__name__, items
    if (wrapped := _wrapped(value)) is not None:
        return kind.__name__, wrapped
    text, parts = _describe_object(value)
    return text, [*parts, *(items or ())]


def _items(value: Any) -> list[Any] | None:
    """Return the content of a container, or of a subclass of a number or a text; None for any other value."""
    kind = type(value)
    is_library = _is_library(kind.__module__)
    if isinstance(value, defaultdict):
        return [value.default_factory, dict(value)]
    if isinstance(value, deque):
        return [value.maxlen, *value]
    # An application's own mapping may read a database. Its attributes describe it.
    if isinstance(value, Mapping if is_library else dict):
        return [part for item in list(value.items()) for part in item]
    if isinstance(value, set | frozenset):
        return sorted(value, key=_plain_repr)
    if isinstance(value, list | tuple):
        return list(value)
    if not is_library and isinstance(value, int | float | str | bytes):
        builtin: Any = next(base for base in kind.__mro__ if base.__module__ == "builtins")
        return [builtin.__repr__(value)]
    return None


def _describe_object(value: Any) -> tuple[str, list[Any]]:
    kind = type(value)
    if isinstance(value, Enum):
        return value.name, [kind, value.value]
    if isinstance(value, ModuleType):
        return value.__name__, []
    if isinstance(value, ForwardRef):
        return value.__forward_arg__, []
    if kind.__module__ in _VALUE_MODULES:
        return _plain_repr(value), []
    if isinstance(value, Struct):
        return "object", [kind, *(getattr(value, name, None) for name in value.__struct_fields__)]
    if dataclasses.is_dataclass(value):
        return "object", [kind, *(getattr(value, field.name, None) for field in dataclasses.fields(value))]
    if isinstance(value, PurePath):
        return str(value), []
    if _is_library(kind.__module__) and kind is not SimpleNamespace:
        return kind.__name__, _library_object_parts(value)
    slots = [name for base in kind.__mro__ for name in vars(base).get("__slots__", ()) if name[:2] != "__"]
    return "object", [kind, getattr(value, "__dict__", None), *(getattr(value, name, None) for name in slots)]


def _library_object_parts(value: Any) -> list[Any]:
    """Return what ``pickle`` would rebuild an object from, such as the field name of an ``attrgetter``.

    Return nothing for an object that belongs to its process, such as a logger, a lock or a registry's client.
    """
    package = type(value).__module__.partition(".")[0]
    if package in _LIBRARIES or package in _PROCESS_PACKAGES:
        return []
    try:
        reduced = value.__reduce_ex__(pickle.DEFAULT_PROTOCOL)
    except TypeError:
        return []
    # A global object is reduced to its name. After the state come iterators over the items.
    return [reduced] if isinstance(reduced, str) else list(reduced[:3])


def _wrapped(value: Any) -> list[Any] | None:
    """Return the functions and arguments inside a wrapper of the standard library's; None for any other value."""
    if isinstance(value, MethodType):
        return [value.__func__, value.__self__]
    if isinstance(value, BuiltinMethodType | MethodWrapperType):
        return [value.__name__, value.__self__]
    if isinstance(value, partial):
        return [value.func, value.args, value.keywords]
    if isinstance(value, property):
        return [value.fget, value.fset]
    if isinstance(value, cached_property):
        return [value.func]
    if isinstance(value, singledispatchmethod):
        return [value.dispatcher]
    if not _is_library(type(value).__module__) or isinstance(value, ModuleType):
        return None
    # Static and class methods, cached functions, and aliases from a `type` statement.
    return [getattr(value, name) for name in ("__wrapped__", "__value__") if hasattr(value, name)] or None


def _function_parts(function: FunctionType) -> Iterator[Any]:
    yield from (vars(function).get(name) for name in ("__wrapped__", "registry"))  # The latter of singledispatch.
    if _is_library(function.__globals__.get("__name__")):
        return
    yield from (function.__code__, function.__defaults__, function.__kwdefaults__)
    blocks = list(_blocks(function.__code__))
    names = list(dict.fromkeys(name for block in blocks for name in block.co_names))
    loaded = {step.argval for block in blocks for step in dis.get_instructions(block) if step.opname in _GLOBAL_LOADS}
    used = list(_named_values(function.__globals__, [name for name in names if name in loaded]))
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        used.append(cell.cell_contents if _is_assigned(cell) else _Undefined([name], partial(_is_assigned, cell)))
    yield from _with_module_attributes(used, names)


def _with_module_attributes(used: list[Any], names: list[str]) -> Iterator[Any]:
    modules = set()
    for value in used:  # It grows by the attributes of modules, as in `rules.fees.monthly`.
        if isinstance(value, ModuleType) and not _is_library(value.__name__) and value not in modules:
            modules.add(value)
            used.extend(_module_attributes(value, names))
        yield value


def _is_assigned(cell: CellType) -> bool:
    try:
        _ = cell.cell_contents
    except ValueError:
        return False
    return True


def _module_attributes(module: ModuleType, names: list[str]) -> Iterator[Any]:
    # After `lazy import rules.fees`, the package has no such attribute until its first use.
    lazy = [name for name in names if f"{module.__name__}.{name}" in getattr(sys, "lazy_modules", ())]
    for name in lazy:
        value = _imported(partial(getattr, module, name))
        if name not in vars(module):
            yield value
    if "__getattr__" in vars(module) and not getattr(module.__spec__, "_initializing", False):
        names = [name for name in names if name in vars(module)]  # The fold's first run would define the others.
    yield from _named_values(vars(module), names)


def _named_values(namespace: dict[str, Any], names: list[str]) -> Iterator[Any]:
    if missing := [name for name in names if name not in namespace]:
        yield _Undefined(missing, lambda: not namespace.keys().isdisjoint(missing))
    for name in names:
        if name in namespace:
            value = namespace[name]
            yield _imported(value.resolve) if isinstance(value, _LAZY_IMPORT) else value


def _imported(resolve: Callable[[], Any]) -> Any:
    try:
        return resolve()
    except ModuleNotFoundError as error:
        return error.name  # An optional package, which the fold cannot use either.
    except Exception:
        return uuid4()  # The import may succeed later, with code that is not known yet.


def _blocks(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of a function, and that of the functions and classes inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _blocks(constant)


def _class_parts(kind: Any) -> Iterator[Any]:
    yield kind.__bases__
    try:
        yield get_type_hints(kind, include_extras=True)
    except Exception:
        for base in kind.__mro__:
            if not _is_library(base.__module__):
                yield from _unresolved_annotations(base)
    yield upgrades_of(kind)
    if is_model(kind):
        for name, field in kind.model_fields.items():
            yield name, field.annotation, field.default, field.default_factory, field.alias, field.metadata
    elif issubclass(kind, Struct):
        yield kind.__struct_encode_fields__, kind.__struct_config__.tag
        yield [getattr(default, "factory", default) for default in kind.__struct_defaults__]
    elif dataclasses.is_dataclass(kind):
        yield [(field.name, field.default, field.default_factory) for field in dataclasses.fields(kind)]
    for name, member in list(vars(kind).items()):
        is_cache = issubclass(kind, Enum) and name == "_value2member_map_"
        if name not in _NOT_BEHAVIOUR and not is_cache and not re.match(_GENERATED, name):
            yield name, member


def _unresolved_annotations(kind: type) -> Iterator[Any]:
    """Yield the types that exist, the text of all annotations, and what their names mean in the class's module."""
    texts = get_annotations(kind, format=Format.STRING)
    yield get_annotations(kind, format=Format.FORWARDREF), texts
    if (module := sys.modules.get(kind.__module__)) is not None:
        without_literals = re.sub(r"(?<=\bLiteral\[)('[^']*',? ?)+", "", " ".join(texts.values()))
        names = re.findall(r"[^\W\d]\w*", without_literals)
        yield from _with_module_attributes(list(_named_values(vars(module), names)), names)


def _is_library(module: str | None) -> bool:
    package = (module or "").partition(".")[0]
    return package in _LIBRARIES or (package in sys.stdlib_module_names and package != "__main__")


def _plain_repr(value: Any) -> str:
    return re.sub(r" at 0x[0-9a-fA-F]+", "", repr(value)) if not isinstance(value, str | bytes) else repr(value)
