"""Applies the settings of a later source to those of an earlier one.

A user, a trust store and a certificate each have several names, Java's and librdkafka's, of which a client reads only
one. So a source that gives one of them replaces it under all its names, together with the passwords that belong to it.
"""

from collections.abc import Mapping
from functools import reduce
from typing import Any, Final, NamedTuple


class _Group(NamedTuple):
    """Any of ``names`` replaces all of them, and the ``dependents``. A dependent alone replaces only itself."""

    names: tuple[str, ...]
    dependents: tuple[str, ...] = ()

    def below(self, *prefixes: str) -> "_Group":
        return _Group(*(tuple(prefix + name for prefix in prefixes for name in names) for names in self))


_CLIENT: Final = ("sasl.oauthbearer.client.", "sasl.oauthbearer.client.credentials.client.")
_USER: Final = _Group(
    ("sasl.username", "sasl.jaas.config", "sasl.oauthbearer.token", "oauth_cb", *(f"{name}id" for name in _CLIENT)),
    ("sasl.password", *(f"{name}secret" for name in _CLIENT)),
)
_TRUST: Final = _Group(
    ("ssl.ca.location", "ssl.ca.pem", "ssl.truststore.location", "ssl.truststore.certificates"),
    ("ssl.truststore.password", "ssl.truststore.type"),
)
_CERTIFICATE: Final = _Group(
    ("ssl.certificate.location", "ssl.certificate.pem", "ssl.keystore.location", "ssl.keystore.certificate.chain"),
    (
        *("ssl.key.location", "ssl.key.pem", "ssl.keystore.key"),
        *("ssl.key.password", "ssl.keystore.password", "ssl.keystore.type"),
    ),
)
_MECHANISM: Final = _Group(("sasl.mechanism", "sasl.mechanisms"))
_REGISTRY_USER: Final = _Group(
    ("basic.auth.user.info", "bearer.auth.token", "bearer.auth.client.id"), ("bearer.auth.client.secret",)
)
_REGISTRY: Final = ("schema.registry.", "ksql.schema.registry.")
_GROUPS: Final = (
    # A schema registry takes the settings of its Kafka clients with and without `kafkastore.`.
    *(group.below("", "kafkastore.") for group in (_USER, _TRUST, _CERTIFICATE, _MECHANISM)),
    *(group.below(*_REGISTRY) for group in (_TRUST, _CERTIFICATE)),
    _REGISTRY_USER.below("", *_REGISTRY),
)


def overridden[T](*sources: Mapping[str, T]) -> dict[str, T]:
    """Return the settings of several sources, of which later ones take precedence."""
    return reduce(_apply, sources, {})


def names_user(settings: Mapping[str, Any]) -> bool:
    """Return True if the settings say as which user a client logs in with SASL."""
    return bool(_given(_GROUPS[0], settings))


def login_of(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings that identify a client: its SASL user or its certificate. Empty for an anonymous one."""
    protocol = str(settings.get("security.protocol", "")).strip().upper()
    if protocol.startswith("SASL"):
        return _given(_USER, settings) or {"security.protocol": protocol}  # A token may come from elsewhere.
    return _given(_CERTIFICATE, settings) if protocol == "SSL" else {}


def _apply[T](earlier: dict[str, T], later: Mapping[str, T]) -> dict[str, T]:
    replaced: set[str] = set()
    for group in _GROUPS:
        before, after = _given(group, earlier), _given(group, later)
        if before and after and before != after:
            replaced.update(group.names)
            # Stores of the same form may share a password. That of a user is never sent for another user.
            is_same_store_form = before.keys() == after.keys() and all("ssl." in name for name in after)
            replaced.update(() if is_same_store_form else group.dependents)
    return {name: value for name, value in earlier.items() if name not in replaced} | dict(later)


def _given(group: _Group, settings: Mapping[str, Any]) -> dict[str, Any]:
    return {name: settings[name] for name in group.names if settings.get(name) is not None}
