"""Transforms and predicates that a configuration names as ``package.module:function``.

Importing a module runs it, so a configuration must not be able to import any module that it likes. The source is
searched for the decorator first, without importing the module or its packages.
"""

import ast
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from ottla.connect.plugins import Plugin, Plugins

_API: Final = "ottla.connect.api"
_SCRIPTING: Final = ("io.debezium.transforms.Filter", "io.debezium.transforms.ContentBasedRouter")


class PluginsAndFunctions[T](Plugins[T]):
    """Also finds the functions that have the decorator of ``ottla.connect.api`` which is named like the kind."""

    def get(self, name: str) -> Plugin[T]:
        name = name.strip()
        if name in _SCRIPTING:
            raise ValueError(f"{name} runs scripts, which is not supported: write the {self.kind} as a Python function")
        module, colon, function = name.partition(":")
        if not colon:
            return super().get(name)
        if not _is_marked(module, function, f"{_API}.{self.kind}"):
            raise ValueError(
                f"{name!r} is not a function with the decorator @{_API}.{self.kind} at the top level of a module "
                "that the worker can import"
            )
        return Plugin(name, f"{name}.{self.kind}_class", version="")


def _is_marked(module: str, function: str, decorator: str) -> bool:
    spec = _spec_of(module)
    if spec is None or spec.origin is None or not spec.origin.endswith(".py"):
        return False
    try:
        statements = ast.parse(Path(spec.origin).read_bytes()).body
    except (OSError, SyntaxError) as error:
        raise ValueError(f"the module {module} cannot be read: {error}") from None
    imported = _imported_names(statements)
    definitions = (node for node in statements if isinstance(node, ast.FunctionDef) and node.name == function)
    used = (ast.unparse(node).partition(".") for definition in definitions for node in definition.decorator_list)
    return any(imported.get(first, first) + dot + rest == decorator for first, dot, rest in used)


def _spec_of(module: str) -> ModuleSpec | None:
    top, *names = module.split(".")
    if not all(name.isidentifier() for name in (top, *names)) or top == "__main__":
        return None
    spec = find_spec(top)
    for name in names:
        if spec is None or spec.submodule_search_locations is None:
            return None
        # With its full name, the search for a namespace package would look for the parent among the imported modules.
        spec = PathFinder.find_spec(name, list(spec.submodule_search_locations))
    return spec


def _imported_names(statements: list[ast.stmt]) -> dict[str, str]:
    names: dict[str, str] = {}
    for node in statements:
        if isinstance(node, ast.ImportFrom):
            names |= {alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names}
        elif isinstance(node, ast.Import):
            names |= {alias.asname: alias.name for alias in node.names if alias.asname}
    return names
