"""TOML and YAML as one tree, whose values know their place and are converted to the type that the reader expects.

YAML's scalars stay text until then. So ``no``, ``1e3`` and ``0123`` mean what they say, unlike in YAML 1.1.
"""

import json
import re
import tomllib
from collections.abc import Collection, Iterator
from difflib import get_close_matches
from typing import Any, Final, NoReturn

from msgspec import Struct

DEPTH_MAX: Final = 30
_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_NULLS: Final = ("", "~", "null", "Null", "NULL")
_YAML_TAGS: Final = tuple(f"tag:yaml.org,2002:{name}" for name in ("str", "seq", "map"))


class ManifestError(ValueError):
    """A manifest cannot be read. The message has the place and the cause."""


class Value(Struct, frozen=True):
    """A part of a document. A scalar is text, whatever it looks like, and an empty value of YAML is None."""

    content: "dict[str, Value] | list[Value] | str | None"
    file: str
    path: str = ""
    line: int | None = None

    @property
    def place(self) -> str:
        return self.file + (f", line {self.line}" if self.line else "") + (f": {self.path}" if self.path else "")

    def fail(self, reason: object) -> NoReturn:
        raise ManifestError(f"{self.place}: {reason}")

    def table(self, keys: Collection[str] | None = None) -> "dict[str, Value]":
        """Return a table, which may have only ``keys``."""
        if self.content is None:
            return {}
        if not isinstance(self.content, dict):
            self.fail(f"expected a table of keys and values, not {self._kind()}")
        for key, value in self.content.items():
            if keys is not None and key not in keys:
                near = get_close_matches(key, keys, n=1)
                hint = f"did you mean {near[0]}?" if near else f"the keys are {', '.join(keys)}"
                if isinstance(value.content, dict) and not near and self.path and self.line is None:
                    hint += ". A name with a dot needs quotes"
                value.fail(f"unknown key; {hint}")
        return self.content

    def items(self) -> "list[Value]":
        """Return a list. A single value counts as a list of one."""
        if self.content is None:
            return []
        return self.content if isinstance(self.content, list) else [self]

    def text(self) -> str:
        if not isinstance(self.content, str):
            self.fail(f"expected text, not {self._kind()}")
        return self.content

    def texts(self) -> list[str]:
        return [item.text() for item in self.items()]

    def count(self, maximum: int) -> int:
        text = self.content
        if not isinstance(text, str) or not re.fullmatch(r"[1-9][0-9]{0,9}", text) or int(text) > maximum:
            given = repr(text) if isinstance(text, str) else self._kind()
            self.fail(f"expected a whole number from 1 to {maximum}, not {given}")
        return int(text)

    def settings(self) -> "dict[str, Value]":
        """Return a table of scalars. The keys of nested tables are joined by dots, and lists by commas."""
        flat: dict[str, Value] = {}
        for key, value in self._leaves(""):
            if key in flat:
                value.fail("this setting is given twice")
            if value.content is None:
                value.fail('the value is missing; write "" for an empty one, or "null" for that word')
            flat[key] = Value(",".join(value.texts()), value.file, value.path, value.line)
        return flat

    def _leaves(self, prefix: str) -> "Iterator[tuple[str, Value]]":
        for key, value in self.table().items():
            if not isinstance(value.content, dict):
                yield prefix + key, value
            elif not value.content or any(inner.content is None for inner in value.content.values()):
                value.fail("expected a value, not a table; put text with braces in quotes")
            else:
                yield from value._leaves(f"{prefix}{key}.")  # noqa: SLF001 - of the same class

    def _kind(self) -> str:
        kinds: dict[type, str] = {dict: "a table", list: "a list", str: "a single value"}
        return kinds.get(type(self.content), "an empty value")


def parse_toml(text: str, file: str) -> Value:
    try:
        # A float keeps its spelling: 1.10 may be a version.
        return _from_toml(tomllib.loads(text, parse_float=lambda digits: digits.replace("_", "")), file, "")
    except tomllib.TOMLDecodeError as error:
        raise ManifestError(f"{file}: not valid TOML: {error}") from None


def parse_yaml(text: str, file: str) -> Value:
    try:
        import yaml
    except ImportError:
        raise ManifestError(f"{file}: YAML needs an extra: pip install 'ottla[yaml]'; TOML needs none") from None
    try:
        root = yaml.compose(text, Loader=yaml.BaseLoader)
    except yaml.MarkedYAMLError as error:
        # Not the whole message, which quotes the line and so perhaps a secret.
        reason = ", ".join(filter(None, (error.context, error.problem)))
        raise ManifestError(f"{file}, line {error.problem_mark.line + 1}: not valid YAML: {reason}") from None
    except yaml.YAMLError as error:
        raise ManifestError(f"{file}: not valid YAML: {' '.join(str(error).split())}") from None
    return Value(None, file) if root is None else _from_yaml(root, file, "", depth=0)


def toml_key(key: str) -> str:
    return key if _BARE_KEY.fullmatch(key) else toml_string(key)


def toml_string(text: str) -> str:
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def _from_toml(content: Any, file: str, path: str) -> Value:
    match content:
        case dict():
            return Value({key: _from_toml(item, file, _below(path, key)) for key, item in content.items()}, file, path)
        case list():
            return Value([_from_toml(item, file, f"{path}[{n}]") for n, item in enumerate(content, 1)], file, path)
        case bool():
            return Value(str(content).lower(), file, path)
        case str() | int():
            return Value(str(content), file, path)
        case _:
            raise ManifestError(f"{file}: {path}: put a date or a time in quotes")


def _from_yaml(node: Any, file: str, path: str, depth: int) -> Value:
    line = node.start_mark.line + 1
    here = Value(None, file, path, line)
    if depth > DEPTH_MAX:
        Value(None, file, "", line).fail("the document is nested too deeply, or an alias refers to itself")
    if node.tag not in _YAML_TAGS:
        here.fail("tags are not supported; put text that begins with ! in quotes")
    if node.id == "scalar":
        return here if node.style is None and node.value in _NULLS else Value(node.value, file, path, line)
    if node.id == "sequence":
        items = [_from_yaml(item, file, f"{path}[{n}]", depth + 1) for n, item in enumerate(node.value, 1)]
        return Value(items, file, path, line)
    merged: dict[str, Value] = {}
    own: dict[str, Value] = {}
    for key, item in node.value:
        at_key = Value(None, file, path, key.start_mark.line + 1)
        if key.id != "scalar":
            at_key.fail("a key must be text; put text with braces in quotes")
        if key.value == "<<" and key.style is None:
            for other in _from_yaml(item, file, path, depth + 1).items():
                merged = other.table() | merged
        elif key.value in own:
            at_key.fail(f"{key.value} is given twice; also in line {own[key.value].line}")
        else:
            value = _from_yaml(item, file, _below(path, key.value), depth + 1)
            own[key.value] = Value(value.content, file, value.path, at_key.line)
    return Value(merged | own, file, path, line)


def _below(path: str, key: str) -> str:
    return f"{path}.{toml_key(key)}" if path else toml_key(key)
