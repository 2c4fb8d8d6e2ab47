"""Kafka's ``ssl.*`` settings of a server, checked without opening a file."""

from collections.abc import Callable
from typing import Final, Self

from msgspec import Struct

from ottla.security.tls.principal_mapping import PrincipalMapping
from ottla.settings.errors import SettingError

TLS_1_2: Final = "TLSv1.2"
TLS_1_3: Final = "TLSv1.3"
_OBSOLETE_PROTOCOLS: Final = ("TLSv1", "TLSv1.1", "SSLv3", "SSLv2Hello")
_JAVA_ONLY: Final = ("ssl.engine.factory.class", "ssl.provider", "security.providers")

Lookup = Callable[[str], str | None]
"""Returns the text of a setting, or None if it is not set."""


class Store(Struct, frozen=True, kw_only=True):
    """A key store or a trust store: a file or a PEM text. ``key`` is the setting that gives it."""

    key: str
    path: str | None = None
    pem: str | None = None
    password: str | None = None

    def __repr__(self) -> str:
        return f"Store({self.key}, path={self.path!r})"


class ServerTlsSettings(Struct, frozen=True, kw_only=True):
    """The TLS settings of one listener. Without ``truststore`` the system's authorities are trusted."""

    keystore: Store | None
    key_password: str | None = None
    truststore: Store | None = None
    client_auth: str = "none"
    protocols: tuple[str, ...] = (TLS_1_2, TLS_1_3)
    cipher_suites: tuple[str, ...] = ()
    """The suites under their IANA names; empty for OpenSSL's defaults."""
    mapping_rules: str = "DEFAULT"
    check_hostname: bool = True
    """For connections to other servers."""
    allow_dn_changes: bool = False
    allow_san_changes: bool = False
    is_between_nodes: bool = False
    """Whether the server also connects to servers with the same settings, and so has to accept its own certificate."""

    def __repr__(self) -> str:
        return f"ServerTlsSettings({self.keystore}, {self.truststore}, client_auth={self.client_auth})"

    @classmethod
    def read(cls, lookup: Lookup) -> Self:
        """Read the settings under Kafka's names. Raises ``SettingError``."""
        for key in _JAVA_ONLY:
            if lookup(key):
                raise SettingError(key, "Java classes and security providers cannot be loaded; TLS comes from OpenSSL")
        rules = lookup("ssl.principal.mapping.rules") or "DEFAULT"
        try:
            PrincipalMapping(rules)
        except ValueError as error:
            raise SettingError("ssl.principal.mapping.rules", str(error)) from None
        protocols, cipher_suites = _protocols_and_suites(lookup)
        return cls(
            keystore=_store(lookup, "ssl.keystore", ("ssl.keystore.key", "ssl.keystore.certificate.chain")),
            key_password=lookup("ssl.key.password"),
            truststore=_store(lookup, "ssl.truststore", ("ssl.truststore.certificates",)),
            client_auth=_choice(lookup, "ssl.client.auth", "none", "requested", "required"),
            protocols=protocols,
            cipher_suites=cipher_suites,
            mapping_rules=rules,
            check_hostname=_choice(lookup, "ssl.endpoint.identification.algorithm", "https", "") == "https",
            allow_dn_changes=_choice(lookup, "ssl.allow.dn.changes", "false", "true") == "true",
            allow_san_changes=_choice(lookup, "ssl.allow.san.changes", "false", "true") == "true",
        )


def is_for_tls_1_3(suite: str) -> bool:
    """Return True for a name such as TLS_AES_256_GCM_SHA384, which has no key exchange."""
    return suite.startswith("TLS_") and "_WITH_" not in suite


def _choice(lookup: Lookup, key: str, *valid: str) -> str:
    """Return one of the ``valid`` values; the first is the default."""
    text = lookup(key)
    value = valid[0] if text is None else text.strip().lower()
    if value not in valid:
        raise SettingError(key, f"{text!r} is not one of {', '.join(map(repr, valid))}")
    return value


def _store(lookup: Lookup, prefix: str, pem_keys: tuple[str, ...]) -> Store | None:
    location, texts = f"{prefix}.location", {key: lookup(key) for key in pem_keys}
    path, password = lookup(location), lookup(f"{prefix}.password")
    if not any(texts.values()):
        return Store(key=location, path=path, password=password) if path else None
    if path:
        raise SettingError(location, f"it cannot be set together with {' and '.join(pem_keys)}")
    for key, text in texts.items():
        if not text:
            raise SettingError(key, f"it is missing: {' and '.join(pem_keys)} are needed together")
    return Store(key=pem_keys[0], pem="\n".join(filter(None, texts.values())), password=password)


def _protocols_and_suites(lookup: Lookup) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the versions that are enabled and have a cipher suite, and the suites."""
    enabled = _list(lookup, "ssl.enabled.protocols") or (TLS_1_2, TLS_1_3)
    protocols = [name for name in (TLS_1_2, TLS_1_3) if name in enabled]
    if not protocols or not set(enabled) <= {*protocols, *_OBSOLETE_PROTOCOLS}:
        raise SettingError("ssl.enabled.protocols", f"{','.join(enabled)}: only {TLS_1_2} and {TLS_1_3} are supported")
    suites = _list(lookup, "ssl.cipher.suites")
    if suites:
        with_suites = {TLS_1_3 if is_for_tls_1_3(suite) else TLS_1_2 for suite in suites}
        protocols = [name for name in protocols if name in with_suites]
        if not protocols:
            raise SettingError("ssl.cipher.suites", f"no suite is for {' or '.join(enabled)}")
    return tuple(protocols), suites


def _list(lookup: Lookup, key: str) -> tuple[str, ...]:
    return tuple(filter(None, (part.strip() for part in (lookup(key) or "").split(","))))
