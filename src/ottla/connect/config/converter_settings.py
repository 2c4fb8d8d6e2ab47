"""How a worker or a connector chooses its converters."""

from collections.abc import Iterator, Mapping
from typing import Final

from ottla.connect.api.connector_settings import CONVERTER_PREFIXES, DEFAULT_CONVERTERS, LOGIN_PREFIX
from ottla.connect.converters import CONVERTERS
from ottla.connect.converters.construction import ConverterConfig
from ottla.formats.registry.config import registry_config
from ottla.model.hosts import canonical_url
from ottla.settings.errors import ConfigError, SettingError
from ottla.settings.setting import Setting, prefixed
from ottla.settings.values import parse_list

CONVERTER_REGISTRY: Final = "ottla.converter.registry."


def registry_defaults(settings: Mapping[str, str]) -> Mapping[str, str]:
    """Return the worker's settings below ``CONVERTER_REGISTRY``. Raises ``SettingError`` if they are invalid."""
    if settings:
        try:
            registry_config(settings)
        except ConfigError as error:
            raise SettingError(f"{CONVERTER_REGISTRY}*", str(error)) from None
    return settings


def with_registry_url(config: Mapping[str, str], url: str | None) -> dict[str, str]:
    """Return a connector's configuration with ``url`` for each of Confluent's converters that names no registry."""
    added = {}
    for name in CONVERTER_PREFIXES:
        plugin = CONVERTERS.find(config[name]) if url and config.get(name) else None
        is_confluent = plugin is not None and plugin.class_name.startswith("io.confluent.")
        if url and is_confluent and f"{name}.url" not in config:
            added[f"{name}.schema.registry.url"] = url
    return added | dict(config)


def with_registry_defaults(config: dict[str, str], registry: Mapping[str, str]) -> dict[str, str]:
    """Return a connector's configuration with the settings of ``registry`` for each converter that uses only it.

    A converter with TLS settings of its own gets none, and likewise for credentials.
    """
    known = set(map(canonical_url, parse_list(registry.get("url", ""))))
    added: dict[str, str] = {}
    for prefix in (f"{name}." for name in CONVERTER_PREFIXES):
        own = {key.removeprefix(prefix): value for key, value in config.items() if key.startswith(prefix)}
        urls = set(map(canonical_url, parse_list(own.get("schema.registry.url", ""))))
        if urls and urls <= known:
            taken = [kind for kind in ("ssl.", "auth.") if any(kind in key for key in own)]
            added |= {
                f"{prefix}schema.registry.{key}": value
                for key, value in registry.items()
                if key not in own and not any(kind in key for kind in taken)
            }
    return added | config


def with_own_login(registry: Mapping[str, str], config: Mapping[str, str]) -> Mapping[str, str]:
    """Return the settings of the worker's registry with a connector's own password, if it has one."""
    user, password = (config.get(f"{LOGIN_PREFIX}sasl.{name}") for name in ("username", "password"))
    if not user or not password:
        return registry
    anonymous = {key: value for key, value in registry.items() if "auth." not in key}
    return anonymous | {"basic.auth.user.info": f"{user}:{password}"}


def chosen_converter_settings(config: Mapping[str, str]) -> Iterator[Setting]:
    """Yield the settings of the converters that a configuration names, under their full names."""
    for part in DEFAULT_CONVERTERS:
        if name := config.get(f"{part}.converter"):
            yield from prefixed(f"{part}.converter.", f"{part.title()} converter", *CONVERTERS.settings_of(name))


def converter_configs(config: Mapping[str, str], *, stored: bool = False) -> dict[str, ConverterConfig]:
    """Return the converters for ``key``, ``value`` and ``header``."""
    return {
        part: ConverterConfig(
            {**config, f"{part}.converter": config.get(f"{part}.converter") or default},
            f"{part}.converter",
            is_key=part == "key",
            stored=stored,
        )
        for part, default in DEFAULT_CONVERTERS.items()
    }
