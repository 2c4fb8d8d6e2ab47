"""Finding plugins by the class name in a configuration: built-in ones, and those of installed packages.

A package declares a plugin as an entry point whose name is the class name. Nothing is imported until it is used.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from importlib import import_module
from typing import Any, Final

from msgspec import Struct

from ottla import __version__
from ottla.services.served_versions import APACHE_KAFKA, DEBEZIUM, served_version
from ottla.settings.setting import Setting

_ORIGINALS: Final = {"org.apache.kafka.": APACHE_KAFKA, "io.debezium.": DEBEZIUM}
"""The release that the built-in plugins of a Java package follow. The others follow no particular one."""


class Plugin[T](Struct, frozen=True):
    """A class that configurations can name."""

    class_name: str
    target: str
    """Where it is, as ``package.module:Class``."""
    version: str = __version__

    @property
    def simple_name(self) -> str:
        """The name without its Java package."""
        return self.class_name.rpartition(".")[2]

    def load(self) -> type[T]:
        """Import the class. Raises ``ValueError`` if that fails."""
        module, _, path = self.target.partition(":")
        try:
            found: Any = import_module(module)
            for name in path.split("."):
                found = getattr(found, name)
        except Exception as error:
            raise ValueError(f"{self.class_name} cannot be loaded: {type(error).__name__}: {error}") from error
        loaded: type[T] = found
        return loaded


class Plugins[T]:
    """All plugins of one kind."""

    def __init__(self, kind: str, builtin: Mapping[str, str], aliases: Mapping[str, str] | None = None) -> None:
        """``builtin`` maps class names to targets, and ``aliases`` maps further full names to class names.

        The entry point group is ``ottla.connect.KINDs``, such as ``ottla.connect.connectors``.
        """
        self.kind = kind
        self.builtin: list[Plugin[T]] = [Plugin(name, target, _version_of(name)) for name, target in builtin.items()]
        self._aliases = aliases or {}

    def __iter__(self) -> Iterator[Plugin[T]]:
        return iter([*self.builtin, *self._installed])

    def find(self, name: str) -> Plugin[T] | None:
        """Return the plugin with this full name or, for a name without a package, the first with that simple name.

        A connector's simple name may lack the suffix `Connector`, as in Kafka Connect.
        """
        name = self._aliases.get(name.strip(), name.strip())
        return self._among(self.builtin, name) or self._among(self._installed, name)

    def get(self, name: str) -> Plugin[T]:
        """Like ``find``, but raise ``ValueError`` with the alternatives."""
        if (plugin := self.find(name)) is not None:
            return plugin
        if (namesake := self.find(name.rpartition(".")[2])) is not None:
            advice = f"if it is compatible with {namesake.class_name}, use that name"
        else:
            advice = "available: " + ", ".join(dict.fromkeys(plugin.simple_name.partition("$")[0] for plugin in self))
        raise ValueError(f"unknown {self.kind.replace('_', ' ')} class {name!r}; {advice}")

    def settings_of(self, name: str) -> list[Setting]:
        """Return the settings of a plugin; none if it is unknown or cannot be loaded."""
        try:
            loaded: Any = self.get(name).load()
        except ValueError:
            return []
        return list(loaded.settings)

    def _among(self, plugins: list[Plugin[T]], name: str) -> Plugin[T] | None:
        names = (name, name + self.kind.title())
        return next((plugin for plugin in plugins if plugin.class_name == name or plugin.simple_name in names), None)

    @cached_property
    def _installed(self) -> list[Plugin[T]]:
        from importlib.metadata import entry_points  # noqa: PLC0415 - slow, and most configurations do not need it

        found = entry_points(group=f"ottla.connect.{self.kind}s")
        return [Plugin(entry.name, entry.value, entry.dist.version if entry.dist else "") for entry in found]


def _version_of(builtin_class: str) -> str:
    for package, original in _ORIGINALS.items():
        if builtin_class.startswith(package):
            return served_version(original)
    return __version__
