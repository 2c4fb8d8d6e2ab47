"""Record the public interface of a release, and check that today's code still offers it.

    python tools/public_api.py          # print the incompatible changes
    python tools/public_api.py --pin    # add the interface of the importable `ottla` to the pinned file

Each line of the pinned file has a kind, a name and, after a colon, the details that callers depend on:

    name        an object that can be imported
    def, async  a function, method or constructor, and its parameters; `=` marks an optional one
    attributes  the fields, properties and constants of a class
    fields      the fields of a value type that is not exported, but appears in a public signature
    bases       the base classes of an exception
    command     a command and its positional arguments, written like parameters
    options     the options of a command; `=` marks one that takes a value, `!` a required one
    route       a service, an HTTP method and a path

Additions are compatible. `--pin` refuses a release that is incompatible with the earlier ones.
"""

from __future__ import annotations

import argparse
import ast
import dis
import enum
import inspect
import pkgutil
import re
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple, get_args, is_typeddict
from unittest import mock

import click
from starlette.routing import Route, Router, WebSocketRoute

PINNED = Path(__file__).resolve().parent.parent / "tests" / "data" / "releases" / "public_api.txt"
HEADER = "# The public interface of all releases. Written by `tools/public_api.py --pin`, which explains the format.\n"

MODULES = (
    "ottla.analytics",
    "ottla.analytics.postgres",
    "ottla.client",
    "ottla.client.sync",
    "ottla.client.telemetry",
    "ottla.client.worker_group",
    "ottla.connect.api",
    "ottla.connect.testing",
    "ottla.formats",
    "ottla.sql.udf",
    "ottla.streams",
    "ottla.testing",
)
OTHER_NAMES = (
    # Entry points.
    "ottla.cli.main.main",
    "ottla.testing.plugin.kafka",
    "ottla.testing.plugin.kafka_cluster",
    "ottla.testing.plugin.secure_kafka",
    # Exceptions that the documentation names.
    "ottla.formats.avro_schema.AvroError",
    "ottla.formats.json_schema.JsonSchemaError",
    "ottla.formats.proto.schema.ProtoError",
)
SERVICES = {
    "connect": "ottla.connect.service.Connect",
    "console": "ottla.console.service.Console",
    "registry": "ottla.registry.service.Registry",
    "rest": "ottla.rest_proxy.service.RestProxy",
    "sql": "ottla.sql.service.Sql",
}
PROTOCOL_METHODS = frozenset(
    f"__{name}__"
    for name in (
        "aenter",
        "aexit",
        "aiter",
        "anext",
        "await",
        "call",
        "enter",
        "exit",
        "getitem",
        "iter",
        "len",
        "next",
    )
)


class Entry(NamedTuple):
    """One element of the interface."""

    kind: str
    name: str


Interface = dict[Entry, tuple[str, ...]]
Entries = Iterator[tuple[Entry, tuple[str, ...]]]


def current_interface() -> Interface:
    """Return the interface of the `ottla` that this process imports."""
    root = import_module("ottla.cli.main").root
    return dict([*_python_entries(), *_command_entries("ottla", root), *_route_entries()])


def incompatibilities(pinned: Interface, current: Interface) -> list[str]:
    """Return a message for each change that breaks a program written against `pinned`."""
    return [
        f"{entry.kind} {entry.name}: {problem}"
        for entry, details in pinned.items()
        for problem in _problems(entry, details, current)
    ]


def parse(text: str) -> Interface:
    """Return the interface in the text of a pinned file."""
    interface = {}
    for line in text.splitlines():
        if line and not line.startswith("#"):
            head, _, details = line.partition(": ")
            interface[Entry(*head.split(maxsplit=1))] = tuple(details.split())
    return interface


def render(interface: Interface) -> str:
    """Return the text of a pinned file."""
    entries = sorted(interface, key=lambda entry: (entry.kind == "route", entry.name, entry.kind))
    lines = (f"{entry.kind:<10} {entry.name}: {' '.join(interface[entry])}".removesuffix(": ") for entry in entries)
    return HEADER + "".join(f"{line}\n" for line in lines)


# Comparison


def _problems(entry: Entry, old: tuple[str, ...], current: Interface) -> Iterator[str]:
    if entry.kind in ("name", "fields"):
        # Found by import, not in `current`: a class that has moved is listed there under its new path.
        if (value := _resolve(entry.name)) is None:
            yield "cannot be imported"
        else:
            yield from (f"{field} was removed" for field in old if field not in _fields(value))
    elif entry not in current:
        yield "was removed"
    elif entry.kind in ("def", "async", "command"):
        yield from _parameter_problems(old, current[entry])
    else:
        new = current[entry]
        yield from (f"{word} was removed" for word in old if word not in new and word.rstrip("!") not in new)
        yield from (f"{word} is newly required" for word in new if word.endswith("!") and word not in old)


def _parameter_problems(old: tuple[str, ...], new: tuple[str, ...]) -> Iterator[str]:
    old_names, new_names = ([word.rstrip("=") for word in words if word != "*"] for words in (old, new))
    yield from (f"{name} was removed" for name in old_names if name not in new_names)
    yield from (f"{word} is newly required" for word in new if word.isidentifier() and word not in old)
    old_order, new_order = _positional(old), _positional(new)
    takes_rest = any(re.fullmatch(r"\*\w+", word) for word in old)
    if old_order != (new_order if takes_rest else new_order[: len(old_order)]):
        yield f"the positional parameters were ({', '.join(old_order)}) and are ({', '.join(new_order)})"


def _positional(words: tuple[str, ...]) -> list[str]:
    end = next((index for index, word in enumerate(words) if word.startswith("*")), len(words))
    return [word.rstrip("=") for word in words[:end]]


# Python


def _python_entries() -> Entries:
    exports = {
        f"{module.__name__}.{name}": getattr(module, name)
        for module in filter(None, map(_resolve, MODULES))
        for name in exported_names(module)
    }
    annotated: list[Any] = []
    for name, value in exports.items():
        if inspect.isclass(value):
            yield from _class_entries(name, value)
            annotated += [*_own_classes(value), *_members(value).values()]
        elif inspect.isfunction(value):
            yield _function_entry(name, value)
            annotated.append(value)
        else:
            yield Entry("name", name), ()
    for used in _annotation_classes(annotated):
        path = f"{used.__module__}.{used.__qualname__}"
        if used not in exports.values() and "._" not in path:
            yield Entry("fields" if _fields(used) else "name", path), _fields(used)
    yield from ((Entry("name", name), ()) for name in OTHER_NAMES if _resolve(name) is not None)


def _resolve(name: str) -> Any:
    """Return the module or object of a dotted name, or None if this version does not have it."""
    try:
        return pkgutil.resolve_name(name)
    except ImportError, AttributeError:
        return None


def exported_names(module: ModuleType) -> Iterable[str]:
    """Return the names in `__all__`, or else those that the module defines without an underscore."""
    defined = (name for name, value in vars(module).items() if getattr(value, "__module__", None) == module.__name__)
    return getattr(module, "__all__", [name for name in defined if not name.startswith("_")])


def _class_entries(name: str, cls: type) -> Entries:
    members = _members(cls)
    methods = {key: member for key, member in members.items() if key != "__init__" and inspect.isfunction(member)}
    if _has_own_constructor(cls):
        yield Entry("def", name), _parameters(inspect.signature(cls).parameters.values())
    else:
        yield Entry("name", name), ()
    if attributes := _attributes(cls) - methods.keys():
        yield Entry("attributes", name), tuple(sorted(attributes))
    if issubclass(cls, Exception):
        yield Entry("bases", name), tuple(base.__name__ for base in cls.__mro__[1:-2] if base.__name__[0] != "_")
    for key, method in methods.items():
        is_static = isinstance(inspect.getattr_static(cls, key), staticmethod)
        yield _function_entry(f"{name}.{key}", method, bound=not is_static)


def _has_own_constructor(cls: type) -> bool:
    if issubclass(cls, enum.Enum) or getattr(cls, "_is_protocol", False):
        return False
    return "__init__" in _members(cls) or hasattr(cls, "__match_args__")


def _own_classes(cls: type) -> list[type]:
    """Return the class and its bases that Ottla defines, the most basic one first."""
    return [base for base in reversed(cls.__mro__) if base.__module__.startswith("ottla.")]


def _members(cls: type) -> dict[str, Any]:
    """Return the public members of a class, with class and static methods as plain functions."""
    return {
        name: getattr(member, "__func__", member)
        for base in _own_classes(cls)
        for name, member in vars(base).items()
        if not name.startswith("_") or name in PROTOCOL_METHODS or name == "__init__"
    }


def _attributes(cls: type) -> set[str]:
    names = set(_members(cls))
    for base in _own_classes(cls):
        names |= inspect.get_annotations(base).keys()
        constructor = vars(base).get("__init__")
        if inspect.isfunction(constructor):
            names |= {step.argval for step in dis.get_instructions(constructor) if step.opname == "STORE_ATTR"}
    return {name for name in names if not name.startswith("_")}


def _fields(cls: type) -> tuple[str, ...]:
    is_value_type = is_typeddict(cls) or hasattr(cls, "__match_args__")
    return tuple(name for name in inspect.get_annotations(cls) if not name.startswith("_")) if is_value_type else ()


def _function_entry(name: str, function: Any, *, bound: bool = False) -> tuple[Entry, tuple[str, ...]]:
    parameters = list(inspect.signature(function).parameters.values())[bound:]
    kind = "async" if inspect.iscoroutinefunction(function) else "def"
    # Python itself calls the methods of a protocol, so their parameter names are not part of the interface.
    is_protocol = name.rpartition(".")[2] in PROTOCOL_METHODS - {"__call__"}
    return Entry(kind, name), () if is_protocol else _parameters(parameters)


def _parameters(parameters: Iterable[inspect.Parameter]) -> tuple[str, ...]:
    words: list[str] = []
    for parameter in parameters:
        if parameter.kind is parameter.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        if parameter.kind is parameter.VAR_POSITIONAL:
            words.append("*args")
        elif parameter.kind is parameter.VAR_KEYWORD:
            words.append("**kwargs")
        else:
            words.append(parameter.name + ("" if parameter.default is parameter.empty else "="))
    return tuple(words)


def _annotation_classes(owners: Iterable[Any]) -> Iterator[type]:
    """Yield Ottla's classes in the public annotations of functions, properties and classes."""
    for member in owners:
        owner = member.fget if isinstance(member, property) else member
        if inspect.isfunction(owner) or inspect.isclass(owner):
            for name, annotation in inspect.get_annotations(owner).items():
                if not name.startswith("_"):
                    yield from _classes_in(annotation, sys.modules[owner.__module__])


def _classes_in(annotation: Any, module: ModuleType) -> Iterator[type]:
    annotation = getattr(annotation, "__forward_arg__", annotation)
    if isinstance(annotation, str):
        parts = [_look_up(name, module) for name in re.findall(r"\b[A-Z]\w+", annotation)]
        parts = [part for part in parts if not isinstance(part, str)]
    elif isinstance(annotation, list):
        parts = annotation
    else:
        parts = list(get_args(annotation))
        cls = getattr(annotation, "__origin__", annotation)
        if inspect.isclass(cls) and cls.__module__.startswith("ottla."):
            yield cls
    for part in parts:
        yield from _classes_in(part, module)


def _look_up(name: str, module: ModuleType) -> Any:
    """Return what a name in a quoted annotation refers to, also if it is imported only for type checkers."""
    if name in vars(module):
        return vars(module)[name]
    return _resolve(_imports(module)[name]) if name in _imports(module) else None


@cache
def _imports(module: ModuleType) -> dict[str, str]:
    statements = [node for node in ast.walk(ast.parse(inspect.getsource(module))) if isinstance(node, ast.ImportFrom)]
    return {alias.asname or alias.name: f"{node.module}.{alias.name}" for node in statements for alias in node.names}


# The command line and HTTP


def _command_entries(path: str, command: click.Command, parent: click.Context | None = None) -> Entries:
    context = click.Context(command, parent, **command.context_settings)
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    options = [parameter for parameter in command.get_params(context) if isinstance(parameter, click.Option)]
    # Callers pass arguments by position only, so their names may change.
    words = [f"arg{number}{'' if argument.required else '='}" for number, argument in enumerate(arguments, start=1)]
    if any(argument.nargs < 0 for argument in arguments):
        words.append("*args")
    yield Entry("command", path), tuple(words)
    yield Entry("options", path), tuple(word for option in options for word in _option_words(option))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            assert subcommand is not None
            yield from _command_entries(f"{path} {name}", subcommand, context)


def _option_words(option: click.Option) -> list[str]:
    suffix = ("" if option.is_flag or option.count else "=") + ("!" if option.required else "")
    return [spelling + suffix for spelling in (*option.opts, *option.secondary_opts)]


def _route_entries() -> Entries:
    for service, path in SERVICES.items():
        if (service_class := _resolve(path)) is None:
            continue
        # Middleware hides a service's router, so watch it being built. The service is not started and connects nowhere.
        with mock.patch.object(Router, "__init__", autospec=True, side_effect=Router.__init__) as constructor:
            service_class({"bootstrap.servers": "127.0.0.1:1"})
        for route in (route for call in constructor.call_args_list for route in call.args[0].routes):
            assert isinstance(route, Route | WebSocketRoute)
            for method in (route.methods or set()) - {"HEAD"} if isinstance(route, Route) else {"GET"}:
                yield Entry("route", f"{service} {re.sub(r'{.*?}', '{}', route.path)} {method}"), ()


def main() -> int:
    """Print the incompatible changes and exit with 1, or pin the interface if that was requested."""
    parser = argparse.ArgumentParser(description="Check the public interface against that of earlier releases.")
    parser.add_argument("--pin", action="store_true", help="add the interface of the importable ottla to the file")
    options = parser.parse_args()
    pinned, current = parse(PINNED.read_text()), current_interface()
    if problems := incompatibilities(pinned, current):
        print("\n".join(problems))
        return 1
    if options.pin:
        PINNED.write_text(render(pinned | current))
    return 0


if __name__ == "__main__":
    sys.exit(main())
