"""The security settings of all services. `ottla start` validates them, so this module imports no HTTP library."""

from collections.abc import Mapping
from ipaddress import ip_network
from typing import Any, Final

from msgspec import Struct

from ottla.security.tls.settings import ServerTlsSettings
from ottla.settings.errors import SettingError

AUTHENTICATION: Final = "ottla.services.authentication"
MECHANISMS: Final = "ottla.services.sasl.mechanisms"
SUBJECT_CLAIM: Final = "ottla.services.sasl.oauthbearer.sub.claim.name"
TRUSTED_PROXIES: Final = "ottla.services.trusted.proxies"
NAMESPACE: Final = "ottla.services."
TLS_PREFIX: Final = f"{NAMESPACE}ssl."

BASIC, BEARER, CERTIFICATE = "basic", "bearer", "certificate"
PASSWORD_MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
TRUST_KEYS: Final = tuple(f"ssl.truststore.{name}" for name in ("location", "password", "certificates", "type"))
IDENTITY_KEYS: Final = (
    *(f"ssl.keystore.{name}" for name in ("location", "password", "key", "certificate.chain", "type")),
    "ssl.key.password",
)
HOST_NAME_CHECK: Final = "ssl.endpoint.identification.algorithm"
SERVER_KEYS: Final = (
    *("ssl.client.auth", "ssl.principal.mapping.rules", "ssl.cipher.suites"),
    *("ssl.allow.dn.changes", "ssl.allow.san.changes"),
)
"""Those that a client does not have."""
TLS_KEYS: Final = (*TRUST_KEYS, *IDENTITY_KEYS, *SERVER_KEYS, HOST_NAME_CHECK, "ssl.enabled.protocols")
_FOREIGN_AUTHENTICATION: Final = (
    *("authentication.method", "rest.extension.classes", "rest.servlet.initializor.classes"),
    *("resource.extension.class", "schema.registry.resource.extension.class"),
    *("ksql.authentication.plugin.class", "ksql.security.extension.class"),
)
"""How Kafka Connect and Confluent's services turn authentication on. Merely removing one leaves a service open."""


class NoServiceUser(ValueError):
    """The broker's listener needs a login, and the services have no credentials."""


class SecuritySettings(Struct, frozen=True, kw_only=True):
    """Without ``tls`` a service speaks plain HTTP. Without ``methods`` it has no authentication."""

    tls: ServerTlsSettings | None = None
    methods: tuple[str, ...] = ()
    mechanisms: tuple[str, ...] = ()
    """The SASL mechanisms with which a password is verified, in the order in which they are tried."""
    subject_claim: str = "sub"
    """The claim of a token from which the brokers take the user's name."""
    trusted_proxies: tuple[str, ...] = ()
    """The networks whose ``X-Forwarded-For`` names the client, for the limit on failed logins."""

    @property
    def scheme(self) -> str:
        return "http" if self.tls is None else "https"

    def check_clients(self, clients: Mapping[str, Any]) -> None:
        """Raise ``SettingError`` unless Kafka clients with these settings can verify the credentials of ``methods``."""
        protocol = str(clients.get("security.protocol", "PLAINTEXT")).strip().upper()
        for method in (BASIC, BEARER):
            if method in self.methods and not protocol.startswith("SASL"):
                raise SettingError(
                    AUTHENTICATION,
                    f"{method} credentials are verified by a SASL login, but Kafka's protocol is {protocol}",
                )
        if BASIC in self.methods and not self.password_mechanisms(clients):
            raise SettingError(MECHANISMS, f"{BASIC} needs one of {', '.join(PASSWORD_MECHANISMS)}")

    def check_stores(self) -> list[str]:
        """Read the key store and the trust store, and return warnings about them. Raises ``SettingError``."""
        if self.tls is None:
            return []
        from ottla.runtime.tls.server import ServerTls  # noqa: PLC0415 - only for https

        return ServerTls(self.tls).warnings()

    def password_mechanisms(self, clients: Mapping[str, Any]) -> tuple[str, ...]:
        """Return ``mechanisms``; by default that of the service's own login."""
        own = str(clients.get("sasl.mechanism") or clients.get("sasl.mechanisms") or "").strip().upper()
        return self.mechanisms or ((own,) if own in PASSWORD_MECHANISMS else ())


def split_security(config: Mapping[str, Any]) -> tuple[SecuritySettings, dict[str, Any]]:
    """Return the security settings of a service, and its other settings. Raises ``SettingError``."""
    if foreign := next((key for key in _FOREIGN_AUTHENTICATION if _is_enabled(config.get(key))), None):
        raise SettingError(
            foreign,
            f"JAAS realms and Java plugins are not supported: set {AUTHENTICATION}={BASIC} instead, which "
            "uses the users and ACLs of the Kafka cluster",
        )
    own = {key: str(value) for key, value in config.items() if is_security_setting(key)}
    methods = _choices(own, AUTHENTICATION, ("none", BASIC, BEARER, CERTIFICATE))
    if "none" in methods and len(methods) > 1:
        raise SettingError(AUTHENTICATION, "none cannot be combined with a method")
    tls = _tls({key.removeprefix(NAMESPACE): value for key, value in own.items() if key.startswith(TLS_PREFIX)})
    # Without a trust store, every certificate of a public authority would be a user.
    if CERTIFICATE in methods and (tls is None or tls.client_auth == "none" or tls.truststore is None):
        raise SettingError(
            AUTHENTICATION, f"{CERTIFICATE} needs HTTPS with a trust store, and ssl.client.auth=requested or required"
        )
    settings = SecuritySettings(
        tls=tls,
        methods=() if "none" in methods else methods,
        mechanisms=_choices(own, MECHANISMS, PASSWORD_MECHANISMS),
        subject_claim=own.get(SUBJECT_CLAIM, "").strip() or "sub",
        trusted_proxies=_trusted_proxies(own.get(TRUSTED_PROXIES, ""), methods),
    )
    return settings, {key: value for key, value in config.items() if key not in own}


def is_security_setting(key: str) -> bool:
    return key in (AUTHENTICATION, MECHANISMS, SUBJECT_CLAIM, TRUSTED_PROXIES) or key.startswith(TLS_PREFIX)


def _is_enabled(value: Any) -> bool:
    return str(value).strip().upper() not in ("", "NONE")


def _choices(config: Mapping[str, str], key: str, valid: tuple[str, ...]) -> tuple[str, ...]:
    spellings = {name.lower(): name for name in valid}
    given = [item.strip() for item in config.get(key, "").split(",") if item.strip()]
    for item in given:
        if item.lower() not in spellings:
            raise SettingError(key, f"{item!r} is not one of {', '.join(valid)}")
    return tuple(dict.fromkeys(spellings[item.lower()] for item in given))


def _trusted_proxies(text: str, methods: tuple[str, ...]) -> tuple[str, ...]:
    try:
        networks = tuple(str(ip_network(item.strip())) for item in text.split(",") if item.strip())
    except ValueError as error:
        raise SettingError(TRUSTED_PROXIES, f"expected IP addresses or networks such as 10.0.0.0/8: {error}") from None
    if networks and BASIC not in methods:
        raise SettingError(TRUSTED_PROXIES, f"it only applies to passwords, and {AUTHENTICATION} lacks {BASIC}")
    return networks


def _tls(given: Mapping[str, str]) -> ServerTlsSettings | None:
    if not given:
        return None
    for key in given:
        if key not in TLS_KEYS:
            raise SettingError(NAMESPACE + key, "unknown setting of an HTTPS listener")
    settings = ServerTlsSettings.read(given.get)
    if settings.keystore is None:
        raise SettingError(f"{TLS_PREFIX}keystore.location", "HTTPS needs a certificate")
    return settings
