"""The connectors that come along, by the class names that Connect's configurations use."""

from collections.abc import Callable, Mapping
from importlib import import_module
from types import ModuleType
from typing import Any, Final, Literal

from msgspec import Struct

from ottla.connect.config.allowed_directories import UNRESTRICTED, AllowedDirectories
from ottla.connect.config.connector_settings import COMMON, SINK, SOURCE, Rule, common_problems, registry_settings
from ottla.connect.data import ConfigError


class Connector(Struct, frozen=True):
    """One kind of connector. Its module has ``SETTINGS``, ``check(config)``, ``files(config)`` and ``open_task``.

    ``open_task`` takes the configuration, for a source a function that finds stored offsets, and the allowed
    directories.
    """

    class_name: str
    kind: Literal["source", "sink"]
    module: str

    @property
    def short_name(self) -> str:
        """Return the name without its package, as configurations may have it."""
        return self.class_name.rpartition(".")[2].removesuffix("Connector")

    @property
    def settings(self) -> Mapping[str, Rule]:
        """Return the rules for all its settings."""
        own: Mapping[str, Rule] = self._module.SETTINGS
        return {**COMMON, **(SOURCE if self.kind == "source" else SINK), **own}

    @property
    def check(self) -> Callable[[Mapping[str, str]], list[ConfigError]]:
        """Return what is wrong with settings that depend on each other, or are missing."""
        function: Callable[[Mapping[str, str]], list[ConfigError]] = self._module.check
        return function

    def check_files(self, config: Mapping[str, str], allowed: AllowedDirectories) -> list[ConfigError]:
        """Return an error for each setting that names a file outside the allowed directories."""
        errors = []
        for key, path in self._module.files(config):
            try:
                allowed.resolve(path)
            except (PermissionError, ValueError) as error:
                errors.append(ConfigError(key, str(error)))
        return errors

    @property
    def open_task(self) -> Callable[..., Any]:
        function: Callable[..., Any] = self._module.open_task
        return function

    @property
    def _module(self) -> ModuleType:
        return import_module(self.module)


CONNECTORS: Final = (
    Connector(
        "org.apache.kafka.connect.file.FileStreamSourceConnector", "source", "ottla.connect.connectors.file_source"
    ),
    Connector("org.apache.kafka.connect.file.FileStreamSinkConnector", "sink", "ottla.connect.connectors.file_sink"),
    Connector("io.confluent.connect.jdbc.JdbcSourceConnector", "source", "ottla.connect.connectors.jdbc_source"),
)


def connector_named(name: str) -> Connector | None:
    """Return the connector of a class name, which may be given whole or by its end."""
    short = name.rpartition(".")[2].removesuffix("Connector")
    return next((one for one in CONNECTORS if short and one.short_name == short), None)


def connector_of(config: Mapping[str, str]) -> Connector:
    """Return the connector that ``connector.class`` names. Raises ``ConfigError``."""
    name = config.get("connector.class", "")
    found = connector_named(name)
    if found is None:
        known = ", ".join(one.short_name for one in CONNECTORS)
        raise ConfigError("connector.class", f"unknown connector class {name!r}; available: {known}")
    return found


def problems(config: Mapping[str, str], allowed: AllowedDirectories = UNRESTRICTED) -> list[ConfigError]:
    """Return what is wrong with a configuration, one error for each setting."""
    try:
        connector = connector_of(config)
    except ConfigError as error:
        return [error]
    errors = [*common_problems(config, connector.settings), *connector.check(config)]
    errors += connector.check_files(config, allowed)
    if connector.kind == "sink" and bool(config.get("topics")) == bool(config.get("topics.regex")):
        errors.append(ConfigError("topics", "set exactly one of topics and topics.regex"))
    for prefix in ("key.converter", "value.converter"):
        if config.get(prefix, "").endswith("AvroConverter"):
            try:
                registry_settings(config, prefix)
            except ConfigError as error:
                errors.append(error)
    return list({error.key: error for error in reversed(errors)}.values())[::-1]


def required(config: Mapping[str, str], *keys: str) -> list[ConfigError]:
    """Return an error for each key that is missing."""
    return [ConfigError(key, "this setting is missing") for key in keys if not config.get(key, "").strip()]


def names(value: str) -> list[str]:
    """Return the parts of a setting that is a list."""
    return [name.strip() for name in value.split(",") if name.strip()]
