"""Settings from text: Java properties, TOML, ``key=value`` on a command line. Later sources override earlier ones.

The caller reads the files; this module parses their text.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ottla.config.key import ConfigError
from ottla.settings.errors import SettingError
from ottla.settings.properties import BYTE_ORDER_MARK, parse_properties, without_value

COMMAND_LINE: Final = "command line"
"""The origin of ``key=value`` arguments."""
HOST_OR_PORT: Final = "--host or --port"
"""The origin of the listeners that these options have changed."""


class Settings:
    """Settings from several sources, added in order of rising precedence, each with its origin."""

    __slots__ = ("origins", "resolved", "values")

    def __init__(self) -> None:
        self.values: dict[str, str] = {}
        self.origins: dict[str, str] = {}
        self.resolved: set[str] = set()
        """The keys whose references to config providers have been replaced."""

    def add(self, values: Mapping[str, str], origin: str) -> None:
        """Add one source; its values replace those added before."""
        self.values.update(values)
        self.origins.update(dict.fromkeys(values, origin))

    def add_file(self, text: str, name: str) -> None:
        """Add a file's text: TOML if it is called ``*.toml``, else Java properties. Raises ``ConfigError``."""
        try:
            self.add(parse_toml(text, name) if name.lower().endswith(".toml") else parse_properties(text), name)
        except SettingError as error:
            raise ConfigError(error.key, str(error), origin=name) from None

    def remove(self, name: str) -> None:
        """Remove a setting."""
        del self.values[name], self.origins[name]

    def add_assignments(self, assignments: Iterable[str]) -> None:
        """Add ``key=value`` arguments of a command line."""
        self.add(parse_assignments(assignments), COMMAND_LINE)


def parse_assignments(assignments: Iterable[str]) -> dict[str, str]:
    """Return ``["num.partitions=3"]`` as a mapping. Raises ``ConfigError`` for an argument without ``=`` or key."""
    values = {}
    for assignment in assignments:
        name, equals, value = assignment.partition("=")
        if not equals or not name.strip():
            shown = without_value(assignment)
            raise ConfigError(shown, f"{shown!r} is not of the form key=value", origin=COMMAND_LINE)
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
