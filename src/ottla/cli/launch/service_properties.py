"""The properties files of Java's services: `connect-distributed.properties`, `schema-registry.properties`."""

from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from ottla.cli.launch.services_process import DEFAULT_HOST, SERVICES

HTTPS_PREFIX: Final = "listeners.https."
_CLIENT_AUTH: Final = {"true": "required", "false": "none"}


def listener_of(name: str, listeners: str) -> tuple[str, int]:
    """Return the address that a service's `listeners` names. Raises ``ValueError``."""
    if not listeners:
        return DEFAULT_HOST, SERVICES[name].port
    parts = urlsplit(listeners.strip())
    if parts.scheme.lower() not in ("http", "https") or "," in listeners or parts.port is None:
        raise ValueError(
            f"listeners={listeners}: expected a single listener of the form http://HOST:PORT or https://HOST:PORT"
        )
    return parts.hostname or "0.0.0.0", parts.port  # noqa: S104 - as in Java's file, where an empty host is everywhere


def with_https_settings(config: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with those of an HTTPS listener under Ottla's names. Raises ``ValueError``.

    As in Kafka Connect, the listener has ``listeners.https.ssl.*`` or, if there is none, shares ``ssl.*`` with the
    Kafka clients. Confluent's ``ssl.client.authentication`` is ``ssl.client.auth``.
    """
    from ottla.services.security.settings import NAMESPACE, SERVER_KEYS, TLS_KEYS, TLS_PREFIX

    listener = config.get("listeners", "").strip().lower()
    if "@" in listener or "?" in listener:  # They may introduce a secret, which later messages would quote.
        raise ValueError("listeners: expected http://HOST:PORT or https://HOST:PORT, without a user or parameters")
    if not listener.startswith("https:"):
        if listener and (key := next((key for key in config if key.startswith(TLS_PREFIX)), None)):
            raise ValueError(f"{key} has no effect with listeners={listener}")
        return dict(config)
    settings = {key.replace("ssl.client.authentication", "ssl.client.auth"): value for key, value in config.items()}
    https = {
        key.removeprefix(HTTPS_PREFIX): settings.pop(key) for key in tuple(settings) if key.startswith(HTTPS_PREFIX)
    }
    if not https and not any(key.startswith(TLS_PREFIX) for key in settings):
        shared = {key: value for key, value in settings.items() if key in TLS_KEYS}
        kept = shared.keys() - SERVER_KEYS if _clients_share_stores(settings) else ()
        https, settings = shared, {key: value for key, value in settings.items() if key in kept or key not in shared}
        if not https:
            raise ValueError(f"listeners={listener} needs a certificate: set ssl.keystore.location")
    if other := next((key for key in https if key not in TLS_KEYS), None):
        raise ValueError(f"{HTTPS_PREFIX}{other}: unknown setting of an HTTPS listener")
    if "ssl.client.auth" in https:
        https["ssl.client.auth"] = _CLIENT_AUTH.get(https["ssl.client.auth"].strip().lower(), https["ssl.client.auth"])
    return {NAMESPACE + key: value for key, value in https.items()} | settings


def check_security_spelling(config: Mapping[str, str]) -> None:
    """Raise ``ValueError`` for a setting that is meant to restrict access but would not, with the one that does.

    ``config`` is the result of ``with_https_settings``.
    """
    from difflib import get_close_matches

    from ottla.services.security.settings import AUTHENTICATION, MECHANISMS, NAMESPACE, TLS_KEYS, is_security_setting

    client_auth = ("ssl.client.auth", "ssl.client.authentication")
    intended = (AUTHENTICATION, MECHANISMS, *client_auth, *(NAMESPACE + key for key in TLS_KEYS))
    for key, value in config.items():
        if key in client_auth:
            if value.strip().lower() not in ("", "none", "false"):
                raise ValueError(
                    f"{key}={value} needs listeners=https://HOST:PORT, and the prefix of that listener's other settings"
                )
        elif not is_security_setting(key) and (near := get_close_matches(key, intended, n=1, cutoff=0.9)):
            raise ValueError(f"{key}: unknown setting; did you mean {near[0]}?")


def _clients_share_stores(config: Mapping[str, str]) -> bool:
    """Return True if the Kafka clients use TLS, and have no stores of their own as the registry's may."""
    protocols = (config.get(key, "") for key in ("security.protocol", "kafkastore.security.protocol"))
    uses_tls = "SSL" in "".join(protocols).upper() or "SSL://" in config.get("kafkastore.bootstrap.servers", "")
    return uses_tls and not any(key.startswith("kafkastore.ssl.") for key in config)


def own_name() -> str:
    """Return the name of this machine, for a service that listens on all its addresses."""
    import socket

    return socket.gethostname()
