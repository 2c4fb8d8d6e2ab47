"""No setting is silently ignored: the code of a built-in plugin uses each one that it declares as active.

The check is static. It finds a setting that was declared and forgotten, not one that is read and misapplied.
"""

import ast
import re
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pytest

import ottla
from ottla.connect.connectors import CONNECTORS
from ottla.connect.converters import CONVERTERS
from ottla.connect.plugins import Plugin
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.settings.setting import Support

SOURCES = Path(ottla.__file__).parents[1]
READERS = (
    "ottla.connect.connectors.",
    "ottla.connect.converters.",
    "ottla.connect.transforms.",
    "ottla.formats.registry.",
)
COMPOSED = re.compile(
    r"((source|target)\.)?(consumer|producer|admin)\.\*|column\.(mask|truncate)\..+\*|delegate\.converter\.type\.\*"
    r"|replace\.null\.with\.default|iceberg\.(catalog\..+|table\.\*)"
)
"""Names that their readers take from variables."""
MIRRORS = {f"ottla.connect.connectors.mirror.{name}" for name in ("source", "checkpoints", "heartbeats")}
"""Each accepts the settings of the others."""
VALIDATED = ("binlog.buffer.size", "boolean.type", "gcs.credentials.provider.class")
"""All their valid values mean the same, as for a setting with one choice."""


class Scan(NamedTuple):
    imports: set[str]
    strings: set[str]
    """As patterns, except those in declarations."""
    keys: set[tuple[str, str]]
    """The variable and the name of each setting that is declared as a key."""
    used: set[str]
    """The variables and attributes that are read."""


@cache
def scan(module: str) -> Scan:
    path = SOURCES.joinpath(*module.split(".")).with_suffix(".py")
    nodes = list(ast.walk(ast.parse(path.read_text()))) if path.exists() else []
    statements = [node for node in nodes if isinstance(node, ast.ImportFrom)]
    imports = {str(node.module) for node in statements}
    imports |= {f"{node.module}.{name.name}" for node in statements for name in node.names}
    named = {node.value: node.target.id for node in nodes if isinstance(node, ast.NamedExpr)}
    constants = [node for node in nodes if isinstance(node, ast.AnnAssign) and is_declaration(node.value)]
    named |= {node.value: ast.unparse(node.target) for node in constants}
    # A function that declares settings for a prefix returns them to their reader.
    returned = {part for node in nodes if isinstance(node, ast.FunctionDef) for part in ast.walk(node)}
    calls = [node for node in nodes if isinstance(node, ast.Call) and node.args and node not in returned]
    declarations = [call for call in calls if call in named or is_declaration(call)]
    declared = {part for call in declarations for part in ast.walk(call)}
    loads = [node for node in nodes if isinstance(getattr(node, "ctx", None), ast.Load)]
    return Scan(
        imports={name for name in imports if name.startswith(READERS)},
        strings={pattern for node in nodes if node not in declared and (pattern := pattern_of(node))},
        keys={(named[call], name) for call in declarations if call in named and (name := pattern_of(call.args[0]))},
        used={getattr(node, "id", None) or getattr(node, "attr", "") for node in loads},
    )


def is_declaration(node: ast.AST | None) -> bool:
    return isinstance(node, ast.Call) and ast.unparse(node.func).partition("[")[0] in ("Setting", "family")


def pattern_of(node: ast.AST) -> str | None:
    """A string stands for itself; an f-string that has a word stands for any of its values."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return re.escape(node.value)
    if isinstance(node, ast.JoinedStr):
        pattern = "".join(pattern_of(part) or ".+" for part in node.values)
        return pattern if re.search("[a-z]{3}", pattern) else None
    return None


def names_read(module: str) -> set[str]:
    modules = [module]
    for current in modules:
        modules += (scan(current).imports | (MIRRORS if current in MIRRORS else set())).difference(modules)
    scans = [scan(current) for current in modules]
    used = {variable for found in scans for variable in found.used}
    keys = {name for found in scans for variable, name in found.keys if variable in used}
    return keys.union(*(found.strings for found in scans))


@pytest.mark.parametrize(
    "plugin",
    [plugin for plugins in (CONNECTORS, CONVERTERS, TRANSFORMS, PREDICATES) for plugin in plugins.builtin],
    ids=lambda plugin: plugin.class_name,
)
def test_every_active_setting_is_read(plugin: Plugin[Any]) -> None:
    patterns = names_read(plugin.target.partition(":")[0])
    templates = re.compile("|".join(pattern for pattern in patterns if ".+" in pattern) or "$^")
    unread = [
        setting.name
        for setting in plugin.load().settings
        if setting.support is Support.ACTIVE
        and len(setting.choices) != 1
        and setting.name not in VALIDATED
        and re.escape(setting.name) not in patterns
        and not (templates.fullmatch(setting.name) or COMPOSED.fullmatch(setting.name))
    ]
    assert unread == []
