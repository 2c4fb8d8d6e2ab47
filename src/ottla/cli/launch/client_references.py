"""The settings of a command or a standalone service that its configuration only refers to: values of config providers,
and the section ``KafkaClient`` of a JAAS file.

They are resolved here and not in the client, whose settings may come from a request to a service.
"""

import os
from collections.abc import Mapping
from typing import Final

from ottla.cli.output.printing import say
from ottla.settings.references import PROVIDERS, uses_providers

CLIENT_SECTION: Final = "KafkaClient"
_OWN_JAVA_OPTIONS: Final = {"registry": "SCHEMA_REGISTRY_OPTS", "sql": "KSQL_OPTS"}
"""The variables that the start scripts of Java's services read besides ``KAFKA_OPTS``."""


def resolve_client_settings(config: Mapping[str, str], service: str = "") -> dict[str, str]:
    """Return the settings with all values in place. Raises ``ValueError``.

    Only a Connect worker keeps the settings of the providers, for its connectors.
    """
    from ottla.client._internal import names_user

    resolved = _with_provided_values(config, service) if uses_providers(config) else dict(config)
    return resolved if names_user(resolved) else resolved | login_from_jaas_file(resolved, service, is_required=True)


def _with_provided_values(config: Mapping[str, str], service: str) -> dict[str, str]:
    if service == "connect":
        from ottla.connect.config.providers import resolve_worker_settings

        return resolve_worker_settings(config)
    from ottla.runtime.config_sources.providers import ConfigProviders, stray_keys

    for key in stray_keys(config):
        say(f"warning: {key} has no effect: it belongs to no provider in {PROVIDERS}")
    others = {key: value for key, value in config.items() if not key.startswith(PROVIDERS)}
    return ConfigProviders(config).resolved(others)


def login_from_jaas_file(config: Mapping[str, str], service: str, *, is_required: bool) -> dict[str, str]:
    """Return ``sasl.jaas.config`` for a client that uses SASL. Raises ``ValueError``.

    Without ``is_required`` the client has another login, so only an entry for its mechanism counts.
    """
    variables = [name for name in (_OWN_JAVA_OPTIONS.get(service), "KAFKA_OPTS") if name and name in os.environ]
    # A schema registry has the settings of its Kafka clients with or without a prefix.
    client = {**config, **{key.removeprefix("kafkastore."): config[key] for key in config if "kafkastore." in key}}
    protocol = client.get("security.protocol", client.get("bootstrap.servers", ""))
    if not variables or not protocol.strip().upper().startswith("SASL_"):
        return {}
    from ottla.runtime.config_sources.jaas_file import LOGIN_CONFIG, read_jaas_file, system_properties
    from ottla.security.sasl.jaas import LOGIN_MODULES, format_jaas

    variable = next((name for name in variables if LOGIN_CONFIG in os.environ[name]), variables[0])
    properties = system_properties(os.environ[variable])
    if LOGIN_CONFIG not in properties:
        return {}
    try:
        modules = read_jaas_file(properties).get(CLIENT_SECTION)
    except ValueError as error:
        if is_required:
            raise ValueError(f"{variable}: {error}") from None
        say(f"warning: {variable} has no effect: {error}")
        return {}
    wanted = LOGIN_MODULES.get(client.get("sasl.mechanism", "").strip().upper())
    if not is_required and all(module.name != wanted for module in modules or ()):
        if modules:
            say(f"warning: {variable} has no effect: {CLIENT_SECTION} has no entry for the current profile's mechanism")
        return {}
    if not modules:
        raise ValueError(
            f"{variable}: {properties[LOGIN_CONFIG]} has no section {CLIENT_SECTION}, and sasl.jaas.config is not set"
        )
    entry = next((module for module in modules if module.name == wanted), modules[0])
    return {"sasl.jaas.config": format_jaas(entry)}
