"""Settings from text: Java properties, TOML, ``key=value`` on a command line. Later sources override earlier ones.

The caller reads the files; this module parses their text.
"""

import codecs
from collections.abc import Iterable, Mapping
from typing import Any, Final

from ottla.config.key import ConfigError

COMMAND_LINE: Final = "command line"
"""The origin of ``key=value`` arguments."""

BYTE_ORDER_MARK: Final = "\ufeff"
"""Windows editors write it at the beginning of a file."""


class Settings:
    """Settings from several sources, added in order of rising precedence, each with its origin."""

    __slots__ = ("origins", "values")

    def __init__(self) -> None:
        self.values: dict[str, str] = {}
        self.origins: dict[str, str] = {}

    def add(self, values: Mapping[str, str], origin: str) -> None:
        """Add one source; its values replace those added before."""
        self.values.update(values)
        self.origins.update(dict.fromkeys(values, origin))

    def add_file(self, text: str, name: str) -> None:
        """Add a file's text: TOML if it is called ``*.toml``, else Java properties."""
        self.add(parse_toml(text, name) if name.lower().endswith(".toml") else parse_properties(text), name)

    def remove(self, name: str) -> None:
        """Remove a setting."""
        del self.values[name], self.origins[name]

    def add_assignments(self, assignments: Iterable[str]) -> None:
        """Add ``key=value`` arguments of a command line."""
        self.add(parse_assignments(assignments), COMMAND_LINE)


def decode_marked(data: bytes) -> str:
    """Decode a file as UTF-8, or as UTF-16 if its byte-order mark says so. Raises ``UnicodeDecodeError``."""
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if wide else "utf-8-sig")


def decode_text(data: bytes) -> str:
    """Decode a configuration file. A file that is not UTF-8 is read as Latin-1, like Java's property files."""
    try:
        return decode_marked(data)
    except UnicodeDecodeError:
        return data.decode("latin-1")


def parse_assignments(assignments: Iterable[str]) -> dict[str, str]:
    """Return ``["num.partitions=3"]`` as a mapping. Raises ``ConfigError`` for an argument without ``=`` or key."""
    values = {}
    for assignment in assignments:
        name, equals, value = assignment.partition("=")
        if not equals or not name.strip():
            raise ConfigError(assignment, f"{assignment!r} is not of the form key=value", origin=COMMAND_LINE)
        values[name.strip()] = value.strip()
    return values


def parse_toml(text: str, name: str = "TOML") -> dict[str, str]:
    """Parse TOML: keys of nested tables are joined with dots, arrays become lists. Raises ``ConfigError``."""
    import tomllib  # noqa: PLC0415 - a start without a file does not need it

    try:
        document = tomllib.loads(text.removeprefix(BYTE_ORDER_MARK))
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(name, f"not valid TOML: {error}", origin=name) from None
    values: dict[str, str] = {}
    _flatten(document, "", values, name)
    return values


def parse_properties(text: str) -> dict[str, str]:
    """Parse a Java properties file: comments, continued lines, escapes, ``=``, ``:`` or a space after the key."""
    values = {}
    for line in _logical_lines(text.removeprefix(BYTE_ORDER_MARK)):
        name, value = _split_property(line)
        values[_unescape(name)] = _unescape(value)
    return values


_BLANKS: Final = " \t\f"
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def _flatten(table: Mapping[str, Any], prefix: str, values: dict[str, str], name: str) -> None:
    for key, value in table.items():
        full = f"{prefix}{key}"
        match value:
            case dict():
                _flatten(value, f"{full}.", values, name)
            case list() if not any(isinstance(part, dict | list) for part in value):
                values[full] = ",".join(_scalar(part) for part in value)
            case bool() | int() | float() | str():
                values[full] = _scalar(value)
            case _:
                raise ConfigError(full, f"{full}: {value!r} is not a valid configuration value", origin=name)


def _scalar(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)


def _logical_lines(text: str) -> Iterable[str]:
    """Yield the lines without comments. An odd number of backslashes at the end of a line joins the next line to it."""
    continued = ""
    pending = False
    for raw in text.replace("\r\n", "\n").replace("\r", "\n").split("\n"):
        line = raw.lstrip(_BLANKS)
        if not pending and (not line or line[0] in "#!"):
            continue
        backslashes = len(line) - len(line.rstrip("\\"))
        pending = backslashes % 2 == 1
        continued += line[:-1] if pending else line
        if not pending:
            yield continued
            continued = ""
    if continued:
        yield continued


def _split_property(line: str) -> tuple[str, str]:
    position = 0
    while position < len(line) and line[position] not in f"=:{_BLANKS}":
        position += 2 if line[position] == "\\" else 1
    rest = line[position:].lstrip(_BLANKS)
    if rest[:1] in ("=", ":"):
        rest = rest[1:].lstrip(_BLANKS)
    return line[:position], rest


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    parts = []
    position = 0
    while position < len(text):
        character = text[position]
        position += 1
        if character != "\\" or position == len(text):
            parts.append(character)
            continue
        escaped = text[position]
        position += 1
        if escaped == "u":
            digits = text[position : position + 4]
            try:
                parts.append(chr(int(digits, 16)))
            except ValueError:
                raise ConfigError(text, f"malformed \\uXXXX escape in {text!r}") from None
            position += 4
        else:
            parts.append(_ESCAPES.get(escaped, escaped))
    return "".join(parts)
