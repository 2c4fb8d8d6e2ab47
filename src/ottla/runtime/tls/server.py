"""The TLS contexts of a server, and the users of its clients' certificates. Serves brokers and HTTP services.

The stores are read again when their files change (KIP-226 needs an AlterConfigs request for that). Stores that cannot
be used never replace working ones, nor does a certificate that is outside its validity period, or that the other nodes
would reject. Open connections keep the certificate with which they began.
"""

import os
import ssl
from contextlib import suppress
from datetime import UTC, datetime
from math import inf
from time import monotonic
from typing import Final, NamedTuple

from ottla.runtime.logging import get_logger
from ottla.runtime.tls.cipher_suites import restrict_cipher_suites
from ottla.runtime.tls.client import load_pem, relax_verification
from ottla.security.identity import ANONYMOUS, AuthenticationFailed, Identity
from ottla.security.tls import key_stores, pem
from ottla.security.tls.certificates import alternative_names_of, first_certificate, hosts_of, subject_of, why_not_valid
from ottla.security.tls.principal_mapping import PrincipalMapping
from ottla.security.tls.settings import TLS_1_2, TLS_1_3, ServerTlsSettings, Store
from ottla.settings.errors import SettingError

log = get_logger(__name__)

CHECK_SECONDS: Final = 1.0
"""The shortest time between two checks of the files."""
RETRY_SECONDS: Final = 30.0
"""The time after which refused files are tried again, because a certificate may have become valid."""
_HANDSHAKE_ROUNDS: Final = 4
_VERSIONS: Final = {TLS_1_2: ssl.TLSVersion.TLSv1_2, TLS_1_3: ssl.TLSVersion.TLSv1_3}
_VERIFY_MODES: Final = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}


class _Loaded(NamedTuple):
    server: ssl.SSLContext
    client: ssl.SSLContext
    certificate: bytes | None
    rejection: str | None = None
    """Why other nodes with these stores cannot connect to this one."""
    remarks: tuple[SettingError, ...] = ()
    """Warnings about the stores, such as a certificate that is not trusted."""


class ServerTls:
    """The TLS of one listener. Its methods may read files."""

    def __init__(self, settings: ServerTlsSettings) -> None:
        """Raises ``SettingError``."""
        self._settings = settings
        self._mapping = PrincipalMapping(settings.mapping_rules)
        self._stamps = _stamps(settings)
        self._loaded = _load(settings)
        self._checked_at = monotonic()
        self._retry_at = inf

    def warnings(self) -> list[str]:
        """Return the problems of the stores that do not stop a start, such as an expired certificate."""
        keystore, reason = self._settings.keystore, _not_valid(self._loaded) or self._loaded.rejection
        rejections = [] if keystore is None or reason is None else [_store_problem(keystore, reason)]
        return [str(problem) for problem in (*rejections, *self._loaded.remarks)]

    def server_context(self) -> ssl.SSLContext:
        """Return the context for a connection that is accepted now."""
        return self._current().server

    def client_context(self) -> ssl.SSLContext:
        """Return the context for a connection to another server with the same kind of listener."""
        return self._current().client

    def identity_of(self, certificate: bytes | None) -> Identity:
        """Return the user of a verified client certificate in DER. Raises ``AuthenticationFailed``."""
        if certificate is None:
            return ANONYMOUS
        try:
            subject = subject_of(certificate)
        except ValueError as error:
            raise AuthenticationFailed(f"the subject of the client certificate cannot be read: {error}") from None
        return Identity(self._mapping.principal_of(subject))

    def own_identity(self) -> Identity:
        """Return the user that this server is to servers with the same settings. Raises ``AuthenticationFailed``."""
        return self.identity_of(None if self._settings.client_auth == "none" else self._loaded.certificate)

    def hosts(self) -> list[str]:
        """Return the hosts among the alternative names of this server's certificate."""
        return [] if self._loaded.certificate is None else hosts_of(self._loaded.certificate)

    def check(self, settings: ServerTlsSettings) -> None:
        """Raise ``SettingError`` if ``reconfigure`` would."""
        self._load_replacement(settings)

    def reconfigure(self, settings: ServerTlsSettings) -> None:
        """Use other settings for new connections. Raises ``SettingError``, and then nothing has changed."""
        if settings != self._settings:
            stamps = _stamps(settings)
            self._loaded = self._load_replacement(settings)
            self._settings, self._stamps, self._mapping = settings, stamps, PrincipalMapping(settings.mapping_rules)
            self._retry_at = inf

    def _current(self) -> _Loaded:
        if monotonic() - self._checked_at >= CHECK_SECONDS:
            self._checked_at = monotonic()
            stamps = _stamps(self._settings)
            if stamps != self._stamps or self._checked_at >= self._retry_at:
                self._stamps = stamps
                self._reload()
        return self._loaded

    def _reload(self) -> None:
        try:
            self._loaded = self._load_replacement(self._settings)
        except SettingError as error:
            self._retry_at = monotonic() + RETRY_SECONDS
            log.error("TLS stores changed but cannot be used; the previous ones stay in use", reason=error)
        else:
            self._retry_at = inf
            log.info("TLS stores reloaded", keystore=self._settings.keystore, truststore=self._settings.truststore)

    def _load_replacement(self, settings: ServerTlsSettings) -> _Loaded:
        """Load stores whose certificate is valid, and keeps the names on which ACLs and clients depend."""
        loaded = _load(settings, needs_trust=self._loaded.client.cert_store_stats()["x509"] > 0)
        old = self._loaded.certificate
        if old is None or loaded.certificate is None or settings.keystore is None:
            return loaded
        key, new = settings.keystore.key, loaded.certificate
        if new != old and (reason := _not_valid(loaded)) is not None:
            raise _store_problem(settings.keystore, reason)
        # The trust store of a node may have only the certificates of the others. Then nothing can be concluded.
        if loaded.rejection is not None and self._loaded.rejection is None:
            raise _store_problem(settings.keystore, loaded.rejection)
        if subject_of(new) != subject_of(old) and not settings.allow_dn_changes:
            raise SettingError(
                key,
                f"Keystore DistinguishedName does not match: existing={subject_of(old)}, new={subject_of(new)}; "
                "see ssl.allow.dn.changes",
            )
        if not alternative_names_of(old) <= alternative_names_of(new) and not settings.allow_san_changes:
            raise SettingError(
                key, "Keystore SubjectAltNames do not include the existing ones; see ssl.allow.san.changes"
            )
        return loaded


def _stamps(settings: ServerTlsSettings) -> list[tuple[int, int, int] | None]:
    return [_stamp(store.path) for store in (settings.keystore, settings.truststore) if store and store.path]


def _stamp(path: str) -> tuple[int, int, int] | None:
    """Return a value that changes when a file is written or replaced, also through a symbolic link."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns, status.st_size


def _load(settings: ServerTlsSettings, *, needs_trust: bool = False) -> _Loaded:
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.verify_mode = _VERIFY_MODES[settings.client_auth]
    server.options |= ssl.OP_NO_RENEGOTIATION
    client.check_hostname = settings.check_hostname
    for context in (server, client):
        relax_verification(context)
        context.minimum_version = _VERSIONS[settings.protocols[0]]
        context.maximum_version = _VERSIONS[settings.protocols[-1]]
        restrict_cipher_suites(context, settings.cipher_suites)
    needs_trust = needs_trust or settings.client_auth == "required" or settings.is_between_nodes
    remarks = _trust(settings.truststore, server, client, is_needed=needs_trust)
    if settings.keystore is None:
        return _Loaded(server, client, None, remarks=tuple(remarks))
    keys = _present(settings.keystore, settings.key_password, server, client)
    if keys.remark is not None:
        remarks.append(_store_problem(settings.keystore, keys.remark))
    rejection = _rejection(server, client) if settings.is_between_nodes else None
    return _Loaded(server, client, first_certificate(keys.chains[0]), rejection, tuple(remarks))


def _not_valid(loaded: _Loaded) -> str | None:
    return None if loaded.certificate is None else why_not_valid(loaded.certificate, datetime.now(UTC))


def _rejection(server: ssl.SSLContext, client: ssl.SSLContext) -> str | None:
    """Perform a handshake in memory, as Apache Kafka does for its inter-broker listener. Return why it has failed."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    # This handshake has no host, which Python 3.15 refuses for a context that checks host names.
    checks_hostname = client.check_hostname
    client.check_hostname = False
    sides = {
        "server": client.wrap_bio(to_client, to_server),
        "client": server.wrap_bio(to_server, to_client, server_side=True),
    }
    client.check_hostname = checks_hostname
    for _ in range(_HANDSHAKE_ROUNDS):
        for verified, side in sides.items():
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLError as error:
                reason = getattr(error, "verify_message", None) or error.reason
                return f"nodes with this listener's trust store reject it as a {verified} certificate: {reason}"
    return None


def _trust(
    store: Store | None, server: ssl.SSLContext, client: ssl.SSLContext, *, is_needed: bool
) -> list[SettingError]:
    """Give the contexts the trusted certificates of a store. Return remarks about them."""
    if store is None:
        client.load_default_certs()
        if server.verify_mode != ssl.CERT_NONE:
            server.load_default_certs(ssl.Purpose.CLIENT_AUTH)
        return []
    try:
        trusted = _trusted_certificates(store)
        for context in (server, client):
            context.load_verify_locations(cadata=b"".join(trusted.certificates))
        return [
            _store_problem(store, remark) for remark in (*trusted.remarks, *_outside_validity(trusted.certificates))
        ]
    except key_stores.NothingTrusted as error:
        if is_needed:
            raise _store_problem(store, str(error)) from None
        # Apache Kafka starts too, and serves the clients that present no certificate.
        return [_store_problem(store, f"no certificate is trusted: {error}")]
    except ssl.SSLError:
        raise _store_problem(store, "it contains a certificate that is not valid") from None
    except ValueError as error:
        raise _store_problem(store, str(error)) from None


def _trusted_certificates(store: Store) -> key_stores.Trusted:
    content = _read(store)
    if key_stores.is_key_store(content):
        return key_stores.trusted_certificates(content, store.password)
    certificates = pem.certificates(_pem_text(content))
    if not certificates:
        raise ValueError("it contains no valid certificate")
    return key_stores.as_anchors(certificates)


def _outside_validity(trusted: list[bytes]) -> list[str]:
    """Return a warning for each certificate that is not valid now and has no renewed one. Java ignores their dates."""
    now = datetime.now(UTC)
    reasons = {}
    valid = set()
    for certificate in trusted:
        # A bundle of public authorities may have names that only OpenSSL can read.
        with suppress(ValueError):
            reason = why_not_valid(certificate, now)
            if reason is None:
                valid.add(subject_of(certificate))
            else:
                reasons[subject_of(certificate)] = reason
    return [f"{subject} is not trusted: {reason}" for subject, reason in reasons.items() if subject not in valid]


def _present(store: Store, key_password: str | None, *contexts: ssl.SSLContext) -> key_stores.Keys:
    """Give the contexts the keys and the chains of a store, and return them."""
    # Without a password OpenSSL would ask for one on the terminal.
    password = key_password or store.password or ""
    try:
        keys = _keys(store, password)
        for chain in keys.chains:
            certificate = first_certificate(chain)
            for context in contexts:
                load_pem(context, chain, password)
            # OpenSSL accepts names that this module cannot read. Find that out now, not when a store is replaced.
            subject_of(certificate), alternative_names_of(certificate), why_not_valid(certificate, datetime.now(UTC))
    except ssl.SSLError as error:
        if error.reason == "KEY_VALUES_MISMATCH":
            raise _store_problem(store, "the private key does not belong to the first certificate") from None
        is_encrypted = "ENCRYPTED" in chain
        hint = "ssl.key.password is missing or wrong" if is_encrypted else error.reason or "it is not valid PEM"
        raise _store_problem(store, f"the private key or a certificate cannot be loaded: {hint}") from None
    except (OSError, ValueError) as error:
        raise _store_problem(store, str(error)) from None
    return keys


def _keys(store: Store, key_password: str) -> key_stores.Keys:
    content = _read(store)
    if key_stores.is_key_store(content):
        return key_stores.keys(content, store.password, key_password)
    text = _pem_text(content)
    if "PRIVATE KEY-----" not in text:
        raise ValueError("there is no private key: the key and the certificate chain must be in one file")
    return key_stores.Keys(chains=[text])


def _read(store: Store) -> bytes:
    """Return the content of a store. As in Java, the content decides the format. Raises ``ValueError``."""
    if store.path is None:
        return (store.pem or "").encode()
    try:
        with open(store.path, "rb") as file:
            return file.read()
    except OSError as error:
        raise ValueError(error.strerror) from None


def _pem_text(content: bytes) -> str:
    if b"-----BEGIN " not in content:
        raise ValueError("it is not PEM, PKCS12 or JKS")
    return pem.with_line_breaks(content.decode("ascii", errors="ignore"))


def _store_problem(store: Store, reason: str) -> SettingError:
    return SettingError(store.key, reason if store.path is None else f"{store.path}: {reason}")
