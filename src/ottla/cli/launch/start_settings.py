"""The settings of `ottla start`, from its file, the environment and its options.

The command imports this module for its help, so the configuration modules are imported on first use.
"""

import os
import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

if TYPE_CHECKING:
    from ottla.cli.launch.environment import StartEnvironment
    from ottla.config.broker import BrokerConfig
    from ottla.config.sources import Settings

DEFAULT_HOST: Final = "127.0.0.1"
DEFAULT_PORT: Final = 9092
SECURE: Final = "--secure"
CONTAINER: Final = "--container"
SECURE_LISTENERS: Final = {"listeners": f"SASL_SSL://{DEFAULT_HOST}:{DEFAULT_PORT}"}
SECURED_MARK: Final = ".ottla_secure"
"""The file in each data directory that has been started with ``--secure``."""
_KEY: Final = re.compile(r"[a-z_]+|[\w-]+(\.[\w-]+)+")


def find_environment(*, use: bool | None, has_node_file: bool = False) -> "StartEnvironment | None":
    """Return the variables for the broker, or None. ``use`` is True for ``--env`` and False for ``--no-env``."""
    if use is False or not (has_node_file or any(name.startswith(("KAFKA_", "CLUSTER_ID")) for name in os.environ)):
        return None
    from ottla.cli.launch.environment import StartEnvironment

    return StartEnvironment(os.environ, is_requested=bool(use), has_node_file=has_node_file)


def read_settings(
    host: str | None,
    port: int | None,
    data: Path | None,
    config_file: Path | None,
    assignments: tuple[str, ...],
    *,
    secure: bool = False,
    environment: "StartEnvironment | None" = None,
    container: bool = False,
    brokers: int = 1,
) -> "Settings":
    """Combine the file, the environment, ``-c`` and the other options; later ones override earlier ones.

    Raises ``ConfigError``.
    """
    from ottla.config.addresses import place_listener
    from ottla.config.key import ConfigError
    from ottla.config.sources import COMMAND_LINE, HOST_OR_PORT

    settings = _given_settings(config_file, environment, assignments, data)
    own_host = DEFAULT_HOST
    if container:
        from ottla.cli.launch.container.defaults import ALL_INTERFACES
        from ottla.cli.launch.container.volumes import data_directory

        own_host = ALL_INTERFACES
        if not settings.values.keys() & {"log.dirs", "log.dir"}:
            settings.add({"log.dirs": str(data_directory(brokers))}, CONTAINER)
    if environment is not None:
        environment.derive_listeners(settings, own_host)
    if container and "listeners" not in settings.values and settings.values.get("process.roles") != "controller":
        host = host or own_host
    if secure:
        from ottla.config.local_security import refuse_reserved

        refuse_reserved(settings.values, "SASL_SSL", SECURE)
        settings.add(SECURE_LISTENERS, SECURE)
    if host is not None or port is not None:
        typed = settings.origins.get("advertised.listeners") == COMMAND_LINE
        try:
            placed = place_listener(settings.values, host, port, advertised_as_typed=typed)
        except ConfigError as error:
            error.origin = settings.origins[error.key]
            raise
        settings.add(placed, HOST_OR_PORT)
    if data is not None:
        settings.add({"log.dirs": str(data)}, "--data")
    if environment is not None and not secure:
        environment.add_jaas_file(settings)
    return settings


def _given_settings(
    config_file: Path | None, environment: "StartEnvironment | None", assignments: tuple[str, ...], data: Path | None
) -> "Settings":
    """Return the settings of the file, the environment and ``-c``, with the values of their config providers."""
    from ottla.config.sources import Settings, parse_assignments
    from ottla.settings.properties import decode_text
    from ottla.settings.references import uses_providers

    settings = Settings()
    if config_file is not None:
        settings.add_file(decode_text(config_file.read_bytes()), str(config_file))
        _drop_unknown(settings)
    if environment is not None:
        directory = {} if data is None else {"log.dirs": str(data)}
        environment.add_to(settings, parse_assignments(assignments) | directory)
    settings.add_assignments(assignments)
    if uses_providers(settings.values):
        from ottla.cli.launch.referenced_settings import resolve_references

        resolve_references(settings)
    return settings


def _drop_unknown(settings: "Settings") -> None:
    """Remove unknown keys with a warning, because a file may have been written for another broker."""
    from ottla.config.security_checks import refuse_misspelt_restriction
    from ottla.config.without_effect import explain_unknown
    from ottla.runtime.logging import get_logger

    for name, origin in tuple(settings.origins.items()):
        reason = explain_unknown(name)
        if reason is not None:
            refuse_misspelt_restriction(name, origin)
            settings.remove(name)
            shown = name
            if not _KEY.fullmatch(name):
                # It may be a line of a private key or of a JAAS entry.
                shown, reason = "(hidden)", "it is not a key: does the line before it lack a trailing backslash?"
            get_logger(__name__).warning("setting ignored", key=shown, source=origin, reason=reason)


def warn_without_effect(settings: "Settings") -> None:
    from ottla.config.without_effect import find_without_effect
    from ottla.runtime.logging import get_logger

    for name, reason in find_without_effect(settings.values):
        get_logger(__name__).warning("setting without effect", key=name, source=settings.origins[name], reason=reason)


def warn_of_registry_settings(config: "BrokerConfig") -> None:
    """Name an invalid setting of the registry's client. Confluent's files have them also if no topic is validated."""
    from ottla.config.definitions import REGISTRY_CLIENT_PREFIXES, SCHEMA_REGISTRY_URL

    prefixes = (SCHEMA_REGISTRY_URL, *REGISTRY_CLIENT_PREFIXES)
    given = {
        key.removeprefix("confluent."): text for key, text in config.properties.items() if key.startswith(prefixes)
    }
    if not given:
        return
    from ottla.formats.registry.config import registry_config
    from ottla.masking.messages import without_secrets
    from ottla.runtime.logging import get_logger

    try:
        # The registry of this command has no address yet.
        registry_config({"url": "http://localhost", **given})
    except ValueError as error:
        reason = without_secrets(f"confluent.{error}", given)
        get_logger(__name__).warning("schema validation cannot use its registry", reason=reason)


def check_stays_secured(config: "BrokerConfig") -> None:
    """Refuse to serve a directory of ``--secure`` on a plaintext listener or without ACLs."""
    protocols = {listener.protocol for listener in (*config.listeners, *config.controller_listeners)}
    if config.authorization is not None and "PLAINTEXT" not in protocols:
        return
    for directory in (*config.log_dirs, config.metadata_log_dir):
        if os.path.exists(mark := Path(directory, SECURED_MARK)):
            raise click.UsageError(
                f"{directory} was started with {SECURE}, and this start would serve its data to anyone. Add {SECURE}, "
                f"or configure an authorizer and no PLAINTEXT listener. To turn security off, delete {mark}"
            )
