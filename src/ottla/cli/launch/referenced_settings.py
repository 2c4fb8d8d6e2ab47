"""The settings of a node that its configuration only refers to: values of config providers, and a JAAS file.

Both are read once, at the start. Settings that are changed while the node runs can refer to neither.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from ottla.config.addresses import read_listeners
from ottla.config.definitions import CONNECT_PREFIX
from ottla.config.key import ConfigError
from ottla.config.listeners import SECURITY_PROTOCOLS, parse_protocol_map
from ottla.config.sources import Settings
from ottla.runtime.logging import get_logger
from ottla.security.sasl.jaas import LOGIN_MODULES, LoginModule, format_jaas, parse_jaas
from ottla.settings.errors import SettingError
from ottla.settings.references import PROVIDERS

log = get_logger(__name__)

SERVER_SECTION: Final = "KafkaServer"
_JAAS: Final = "sasl.jaas.config"


def resolve_references(settings: Settings) -> None:
    """Replace the references to config providers. Raises ``ConfigError``.

    A Connect worker with providers of its own resolves its settings with those. The node's providers are never passed
    to the worker, because the authors of connectors could read the node's secrets through them.
    """
    from ottla.runtime.config_sources.providers import ConfigProviders, stray_keys

    for key in stray_keys(settings.values):
        log.warning("setting without effect", key=key, reason=f"it belongs to no provider in {PROVIDERS}")
    has_own_providers = CONNECT_PREFIX + PROVIDERS in settings.values
    of_worker = [key for key in settings.values if has_own_providers and key.startswith(CONNECT_PREFIX)]
    of_node = {key: value for key, value in settings.values.items() if key not in of_worker}
    try:
        settings.values.update(ConfigProviders(of_node).resolved(of_node))
    except SettingError as error:
        raise ConfigError(error.key, str(error), origin=settings.origins.get(error.key, "")) from None
    settings.resolved.update(key for key, value in of_node.items() if settings.values[key] != value)


def sasl_listeners(values: Mapping[str, str]) -> list[str]:
    """Return the listeners with SASL that a node serves or connects to, in lower case. Raises ``ConfigError``."""
    protocols = {name: name for name in SECURITY_PROTOCOLS}
    protocols |= parse_protocol_map(values.get("listener.security.protocol.map", ""))
    names = [listener.name for listener in read_listeners(values, "listeners")]
    names += values.get("controller.listener.names", "CONTROLLER").upper().replace(" ", "").split(",")
    return [name.lower() for name in dict.fromkeys(names) if protocols.get(name, "").startswith("SASL")]


def jaas_settings(sections: Mapping[str, Sequence[LoginModule]], values: Mapping[str, str]) -> dict[str, str]:
    """Return the entries of a JAAS file as ``listener.name.LISTENER.MECHANISM.sasl.jaas.config``, where ``values`` has
    none.

    As in Kafka, a listener has the section ``LISTENER.KafkaServer`` or, only if there is none, ``KafkaServer``.
    """
    settings = {}
    for listener in sasl_listeners(values):
        modules = sections.get(f"{listener}.{SERVER_SECTION}") or sections.get(SERVER_SECTION, ())
        for mechanism, module_name in LOGIN_MODULES.items():
            key = f"listener.name.{listener}.{mechanism.lower()}.{_JAAS}"
            entry = _merged(module_name, modules)
            if entry is None or key in values:
                continue
            shared = next((name for name in (f"listener.name.{listener}.{_JAAS}", _JAAS) if name in values), None)
            if shared is not None and _configures(values[shared], module_name):
                log.warning(
                    "JAAS entry without effect",
                    listener=listener,
                    mechanism=mechanism,
                    reason=f"{shared} overrides it; remove that setting to use the file, as Apache Kafka does",
                )
            else:
                settings[key] = format_jaas(entry)
    return settings


def _merged(name: str, modules: Iterable[LoginModule]) -> LoginModule | None:
    """Return the entries of one login module as one. As in Kafka, the first that has an option decides."""
    entries = [module for module in modules if module.name == name]
    if not entries:
        return None
    return LoginModule(name, {key: value for entry in reversed(entries) for key, value in entry.options.items()})


def _configures(text: str, module_name: str) -> bool:
    """Return True if a setting without a mechanism's prefix is a server's entry for a module.

    Kafka ignores such a setting, so files often have a client's entry there, which lacks the users of PLAIN.
    """
    try:
        entry = _merged(module_name, parse_jaas(text))
    except ValueError:
        return False
    if entry is None:
        return False
    return module_name != LOGIN_MODULES["PLAIN"] or any(option.startswith("user_") for option in entry.options)
