"""Config providers (KIP-297, KIP-421): ``${provider:path:key}`` stands for a value in a file or a variable.

Invariants: only the operator's own settings enable a provider, never a request. A reference that cannot be resolved is
an error, so its text never becomes a password. A value that a provider has returned is not searched for references.
"""

import os
import re
from abc import abstractmethod
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final, Protocol

from ottla.settings.definition import Definition, Values
from ottla.settings.errors import SettingError
from ottla.settings.properties import decode_text, parse_properties
from ottla.settings.references import PROVIDERS, replace_references
from ottla.settings.setting import Setting, Type
from ottla.settings.values import check_pattern, parse_list

FILE_BYTES_MAX: Final = 1 << 20
ENTRY_POINTS: Final = "ottla.connect.config_providers"
"""The group in which installed packages declare providers, each under its class name."""
_KAFKA_PACKAGE: Final = "org.apache.kafka.common.config.provider."
_ALLOWED_PATHS: Final = Setting("allowed.paths", Type.LIST, "The files and directories that it may read.", ())
_ALLOWLIST_PATTERN: Final = Setting(
    "allowlist.pattern", Type.STRING, "The variables that it may read.", ".*", validator=check_pattern
)


class ConfigProvider(Protocol):
    """Supplies the values of ``${provider:path:key}`` references in configurations."""

    settings: ClassVar[Definition] = Definition()

    def __init__(self, config: Values) -> None: ...

    @abstractmethod
    def get(self, path: str, keys: Collection[str]) -> Mapping[str, str]:
        """Return the values of those keys that exist. Raises ``OSError`` or ``ValueError``."""


class FileConfigProvider(ConfigProvider):
    """The keys of a properties file."""

    settings: ClassVar[Definition] = Definition(_ALLOWED_PATHS)

    def __init__(self, config: Values) -> None:
        self._allowed = config[_ALLOWED_PATHS.name]

    def get(self, path: str, keys: Collection[str]) -> Mapping[str, str]:
        text = decode_text(_read(Path(path), self._allowed))
        try:
            properties = parse_properties(text)
        except SettingError as error:
            # Without the key of that line, which may be a part of a secret.
            raise ValueError(error.reason) from None
        return {key: properties[key] for key in keys if key in properties}


class DirectoryConfigProvider(ConfigProvider):
    """The files of a directory, as Kubernetes mounts a secret."""

    settings: ClassVar[Definition] = Definition(_ALLOWED_PATHS)

    def __init__(self, config: Values) -> None:
        self._allowed = config[_ALLOWED_PATHS.name]

    def get(self, path: str, keys: Collection[str]) -> Mapping[str, str]:
        try:
            return {key: _read(Path(path, key), self._allowed).decode() for key in keys if Path(key).name == key}
        except UnicodeDecodeError:
            raise ValueError("the file is not UTF-8 text") from None


class EnvVarConfigProvider(ConfigProvider):
    """The environment variables of the process."""

    settings: ClassVar[Definition] = Definition(_ALLOWLIST_PATTERN)

    def __init__(self, config: Values) -> None:
        self._allowed = re.compile(config[_ALLOWLIST_PATTERN.name])

    def get(self, path: str, keys: Collection[str]) -> Mapping[str, str]:
        if path:
            raise ValueError("an environment variable has no path")
        if not all(map(self._allowed.fullmatch, keys)):
            raise PermissionError("the variable does not match the provider's allowlist.pattern")
        return {key: os.environ[key] for key in keys if key in os.environ}


_BUILT_IN: Final[tuple[type[ConfigProvider], ...]] = (FileConfigProvider, DirectoryConfigProvider, EnvVarConfigProvider)


class ConfigProviders:
    """The providers that ``config.providers`` names."""

    def __init__(self, settings: Mapping[str, str], default_paths: Sequence[Path] = ()) -> None:
        """``default_paths`` are the ``allowed.paths`` of a provider that has none. Raises ``SettingError``."""
        self.unset_allowlists: dict[str, str] = {}
        """The key of the missing allowlist, by the name of each provider that can read anything."""
        names = parse_list(settings.get(PROVIDERS, ""))
        self._providers = {name: self._construct(name, settings, default_paths) for name in names}

    def resolve(self, config: Mapping[str, str]) -> tuple[dict[str, str], set[str], list[SettingError]]:
        """Return a configuration with the references replaced, the values that replaced them, and the errors."""
        resolved, secrets, errors = dict(config), set(), []

        def replace(reference: re.Match[str]) -> str:
            value = self._value(reference)
            secrets.add(value)
            return value

        for key, text in config.items():
            try:
                resolved[key] = replace_references(text, replace)
            except ValueError as error:
                errors.append(SettingError(key, str(error)))
        return resolved, secrets, errors

    def resolved(self, config: Mapping[str, str]) -> dict[str, str]:
        """Return a configuration with the references replaced. Raises ``SettingError`` for the first that cannot be."""
        resolved, _, errors = self.resolve(config)
        if errors:
            raise errors[0]
        return resolved

    def _value(self, reference: re.Match[str]) -> str:
        name, key = reference["provider"], reference["key"]
        if name not in self._providers:
            raise ValueError(self._explain_missing(name))
        try:
            value = self._providers[name].get(reference["path"] or "", [key]).get(key)
        except (OSError, ValueError) as error:
            raise ValueError(f"{reference[0]} cannot be read: {error}") from None
        if value is None:
            raise ValueError(f"{reference[0]} cannot be read: there is no {key!r}")
        return value

    def _explain_missing(self, name: str) -> str:
        return f"there is no config provider {name!r}: add it to {PROVIDERS}, and set {PROVIDERS}.{name}.class"

    def _construct(self, name: str, settings: Mapping[str, str], default_paths: Sequence[Path]) -> ConfigProvider:
        prefix, class_key = f"{PROVIDERS}.{name}.param.", f"{PROVIDERS}.{name}.class"
        given = {key.removeprefix(prefix): value for key, value in settings.items() if key.startswith(prefix)}
        try:
            provider_class = _load(settings.get(class_key, "").strip())
            if default_paths and provider_class.settings.find(_ALLOWED_PATHS.name):
                given.setdefault(_ALLOWED_PATHS.name, ",".join(map(str, default_paths)))
            values = provider_class.settings.parse(given)
            provider = provider_class(values)
        except SettingError as error:
            raise SettingError(prefix + error.key, error.reason) from None
        except ValueError as error:
            raise SettingError(class_key, str(error)) from None
        for allowlist in (_ALLOWED_PATHS.name, _ALLOWLIST_PATTERN.name):
            if provider_class.settings.find(allowlist) and allowlist not in values:
                self.unset_allowlists[name] = prefix + allowlist
        return provider


def stray_keys(settings: Mapping[str, str]) -> list[str]:
    """Return the keys ``config.providers.*`` that belong to none of the providers in ``config.providers``."""
    names = parse_list(settings.get(PROVIDERS, ""))
    classes = {f"{PROVIDERS}.{name}.class" for name in names}
    parameters = tuple(f"{PROVIDERS}.{name}.param." for name in names)
    others = (key for key in settings if key not in classes and not key.startswith(parameters))
    return [key for key in others if key.startswith(PROVIDERS) and key != PROVIDERS]


def _load(class_name: str) -> type[ConfigProvider]:
    """Return a built-in or an installed provider by its name, with or without the package. Raises ``ValueError``."""
    for provider in _BUILT_IN:
        if class_name.removeprefix(_KAFKA_PACKAGE) == provider.__name__:
            return provider
    from importlib.metadata import entry_points  # noqa: PLC0415 - slow, and most configurations do not need it

    installed = entry_points(group=ENTRY_POINTS)
    for entry in installed:
        if class_name in (entry.name, entry.name.rpartition(".")[2]):
            try:
                loaded: type[ConfigProvider] = entry.load()
            except Exception as error:
                raise ValueError(f"{entry.name} cannot be loaded: {type(error).__name__}: {error}") from error
            return loaded
    available = ", ".join((*(provider.__name__ for provider in _BUILT_IN), *sorted(installed.names)))
    advice = "; mount the secret, and read it with DirectoryConfigProvider" if "Kubernetes" in class_name else ""
    raise ValueError(f"unknown config provider class {class_name!r}; available: {available}{advice}")


def _read(path: Path, allowed: Collection[str]) -> bytes:
    resolved = Path(os.path.realpath(path))
    if allowed and not any(resolved.is_relative_to(os.path.realpath(root)) for root in allowed):
        raise PermissionError("the file is outside the provider's allowed.paths")
    if not resolved.is_file():
        raise FileNotFoundError("there is no such regular file")
    if resolved.stat().st_size > FILE_BYTES_MAX:
        raise ValueError(f"the file is larger than {FILE_BYTES_MAX} bytes")
    return resolved.read_bytes()
