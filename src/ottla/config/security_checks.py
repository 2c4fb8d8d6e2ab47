"""The rules that keep a node from starting with less security than its configuration asks for."""

import re
from collections.abc import Collection
from typing import Final

from ottla.config.key import ConfigError
from ottla.config.listeners import parse_protocol_map
from ottla.config.roles import NodeRoles
from ottla.settings.references import references_in

_RESTRICTIONS: Final = (
    *("ssl.client.auth", "ssl.enabled.protocols", "ssl.cipher.suites", "ssl.principal.mapping.rules"),
    *("ssl.truststore.location", "ssl.truststore.certificates", "connections.max.reauth.ms"),
    *("authorizer.class.name", "ottla.services.authentication"),
)
"""The keys without which a listener works, but accepts more than it should."""
_CREDENTIAL_KEY: Final = r"(?!connect\.).*(\bssl\.|\bsasl\.|password|secret|credentials|\.auth\.)"
"""A Connect worker has config providers of its own."""


def refuse_misspelt_restriction(unknown_key: str, origin: str) -> None:
    """Raise ``ConfigError`` for an unknown key that resembles one of the restrictions, which must not be ignored."""
    from difflib import get_close_matches  # noqa: PLC0415 - only for a key that is unknown

    name = unknown_key.split(".", 3)[-1] if unknown_key.startswith("listener.name.") else unknown_key
    shortened = [key for key in _RESTRICTIONS if key.rpartition(".")[0] == name]
    for intended in get_close_matches(name, _RESTRICTIONS, n=1, cutoff=0.9) or shortened:
        suggestion = f"Did you mean {unknown_key.removesuffix(name)}{intended}?"
        raise ConfigError(unknown_key, f"Unknown configuration: {unknown_key}", origin=origin, suggestion=suggestion)


def check_security(config: NodeRoles, resolved: Collection[str]) -> None:
    """Check the settings of TLS and SASL, without opening a file. Raises ``ConfigError``."""
    _check_client_auth(config)
    _check_references(config, resolved)
    if config.is_secured:
        from ottla.config.authentication import read_authentication  # noqa: PLC0415 - only with TLS or SASL

        _check_controller_protocol(config)
        read_authentication(config)


def check_protocols_kept(before: NodeRoles, after: NodeRoles) -> None:
    """Raise ``ConfigError`` if a dynamic setting changes the protocol of a listener, which needs a restart."""
    for listener in (*before.listeners, *before.controller_listeners):
        if after.security_protocols.get(listener.name, listener.protocol) != listener.protocol:
            message = f"Security protocol cannot be updated for existing listener {listener.name}"
            raise ConfigError("listener.security.protocol.map", message)


def _check_references(config: NodeRoles, resolved: Collection[str]) -> None:
    """Refuse a reference to a config provider in a credential, where its text would be the secret.

    `ottla start` has resolved those of its own configuration. Others are never resolved: a client that may change
    settings could read the node's files and variables through them. A provider's own value may resemble a reference,
    so the ``resolved`` keys are exempt.
    """
    for key, value in config.properties.items():
        is_used = config.is_secured or key.startswith("ottla.")
        if is_used and key not in resolved and references_in(value) and re.match(_CREDENTIAL_KEY, key):
            raise ConfigError(
                key,
                f"{key} has a reference of the form ${{PROVIDER:...}}, but config providers apply only to the static "
                "configuration of `ottla start`",
                suggestion="Give the value itself",
            )


def _check_client_auth(config: NodeRoles) -> None:
    """Refuse a demand for client certificates that no listener can make."""
    with_tls = [listener.name.lower() for listener in config.listeners if listener.protocol.endswith("SSL")]
    without_tls = [listener.name.lower() for listener in config.listeners if not listener.protocol.endswith("SSL")]
    keys = [f"listener.name.{name}.ssl.client.auth" for name in without_tls]
    if config.is_broker and not with_tls:
        keys.append("ssl.client.auth")
    for key in keys:
        if config.properties.get(key, "none").strip() != "none":
            raise ConfigError(key, f"{key} asks for client certificates, but needs a listener with SSL or SASL_SSL")


def _check_controller_protocol(config: NodeRoles) -> None:
    """Require an explicit protocol for the controllers' listener, as Kafka does: an open one bypasses all logins."""
    key = "listener.security.protocol.map"
    named = parse_protocol_map(config.properties.get(key, "SSL:SSL,SASL_SSL:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"))
    for name in config.controller_listener_names if config.is_clustered else ():
        if name not in named:
            raise ConfigError(
                key,
                f"No security protocol defined for listener {name}",
                suggestion=f"With TLS or SASL on any listener, {key} must name the controllers' listener too",
            )
