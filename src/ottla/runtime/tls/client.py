"""Makes an ``ssl`` context from certificates in files or texts.

The result is the same in every version of Python. Brokers are always verified against the given authorities. As in
Java's and C clients, a certificate is not refused because it lacks an extension.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec import Struct

from ottla.settings.errors import ConfigError, SettingError

if TYPE_CHECKING:
    from ssl import SSLContext


class Tls(Struct, frozen=True, kw_only=True):
    """The settings for encryption. Files are PEM; ``ca_file`` and ``cert_file`` may also be JKS or PKCS12 stores.
    Without ``ca_file`` and ``ca_data`` the system's certificates are trusted.
    """

    ca_file: str | None = None
    """A file of certificates, or a directory with the names that ``openssl rehash`` makes."""
    cert_file: str | None = None
    key_file: str | None = None
    key_password: str | None = None
    ca_data: str | None = None
    cert_chain_and_key: str | None = None
    """The PEM text of a certificate and its key, instead of files."""
    check_hostname: bool = True
    verify: bool = True
    truststore_password: str | None = None
    keystore_password: str | None = None
    cipher_suites: tuple[str, ...] = ()
    """The only suites to offer, under Java's names; empty for Python's defaults."""
    allow_tls_1_2: bool = True
    """If False, a server must support TLS 1.3."""

    def __repr__(self) -> str:
        """Return the settings without keys and passwords."""
        shown = ("ca_file", "cert_file", "key_file", "check_hostname", "verify")
        return f"Tls({', '.join(f'{name}={getattr(self, name)!r}' for name in shown)})"

    def context(self) -> "SSLContext":
        """Return the ``ssl`` context for these settings. Raises ``ConfigError`` for a file that cannot be used."""
        import ssl  # noqa: PLC0415 - for clients that encrypt

        context = self._trusting()
        relax_verification(context)
        context.check_hostname = self.check_hostname and self.verify
        if not self.verify:
            context.verify_mode = ssl.CERT_NONE
        if not self.allow_tls_1_2:
            context.minimum_version = ssl.TLSVersion.TLSv1_3
        self._restrict(context)
        self._load_certificate(context)
        return context

    def check(self) -> None:
        """Check the given certificates. Raises ``ConfigError`` for a file that cannot be used."""
        import ssl  # noqa: PLC0415 - for clients that encrypt

        if self._trust_store() is None:
            _require_pem(ca_file=self.ca_file)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._restrict(context)
        self._load_certificate(context)

    def _restrict(self, context: "SSLContext") -> None:
        if self.cipher_suites:
            from ottla.runtime.tls.cipher_suites import restrict_cipher_suites  # noqa: PLC0415 - rare

            try:
                restrict_cipher_suites(context, self.cipher_suites)
            except SettingError as error:
                raise ConfigError(str(error)) from None

    def _trusting(self) -> "SSLContext":
        import os  # noqa: PLC0415 - for clients that encrypt
        import ssl  # noqa: PLC0415

        from ottla.security.tls import pem  # noqa: PLC0415

        directory = self.ca_file if self.ca_file and os.path.isdir(self.ca_file) else None
        store = self._trust_store()
        file = None if directory or store else self.ca_file
        data = "".join(pem.encode("CERTIFICATE", certificate) for certificate in store or ())
        if self.ca_data:
            # The line break keeps a text without any ASCII from selecting the system's certificates.
            data += "\n" + pem.with_line_breaks(self.ca_data)
        try:
            return ssl.create_default_context(cafile=file, capath=directory, cadata=data or None)
        except OSError, ValueError:
            _require_pem(ca_file=file)
            source = f"ca_file={file!r}" if file else "ca_data"
            raise ConfigError(f"{source} contains no PEM certificate") from None

    def _trust_store(self) -> list[bytes] | None:
        from ottla.security.tls.key_stores import trusted_certificates  # noqa: PLC0415 - for clients that encrypt

        password = self.truststore_password
        return _from_store("ca_file", self.ca_file, lambda store: trusted_certificates(store, password).certificates)

    def _load_certificate(self, context: "SSLContext") -> None:
        from ottla.security.tls import key_stores, pem  # noqa: PLC0415 - for clients that encrypt

        # Without a password OpenSSL would ask for one on the terminal.
        password = self.key_password or self.keystore_password or ""
        stored = _from_store(
            "cert_file", self.cert_file, lambda store: key_stores.keys(store, self.keystore_password, password)
        )
        try:
            if stored:
                for chain in stored.chains:
                    load_pem(context, chain, password)
            elif self.cert_file:
                context.load_cert_chain(self.cert_file, self.key_file, password)
            elif self.cert_chain_and_key:
                load_pem(context, pem.with_line_breaks(self.cert_chain_and_key), password)
        except (OSError, ValueError) as error:
            _require_pem(cert_file=self.cert_file, key_file=self.key_file)
            source = f"cert_file={self.cert_file!r}" if self.cert_file else "cert_chain_and_key"
            if getattr(error, "reason", None) == "KEY_VALUES_MISMATCH":
                raise ConfigError(f"{source}: the key belongs to another certificate") from None
            raise ConfigError(f"{source}: a certificate and its key are needed, and the password of the key") from None


def relax_verification(context: "SSLContext") -> None:
    """Verify certificates as Java does, in every version of Python."""
    import ssl  # noqa: PLC0415 - for clients that encrypt

    # Python 3.13 sets both flags. The first refuses authorities that lack extensions, as those of many clusters do; the
    # second trusts a given certificate even if it is not a root.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN


def _from_store[Result](argument: str, file: str | None, read: Callable[[bytes], Result]) -> Result | None:
    """Return what ``read`` finds in a JKS or PKCS12 store, or None for any other file. Raises ``ConfigError``."""
    from ottla.security.tls.key_stores import is_key_store  # noqa: PLC0415 - for clients that encrypt

    if not file:
        return None
    try:
        with open(file, "rb") as opened:
            content = opened.read()
        return read(content) if is_key_store(content) else None
    except OSError:  # It is reported when the file is read as PEM.
        return None
    except ValueError as error:
        raise ConfigError(f"{argument}={file!r}: {error}") from None


def _require_pem(**files: str | None) -> None:
    """Raise ``ConfigError`` for the first file that is missing or not PEM. Directories are left to OpenSSL."""
    import os  # noqa: PLC0415 - for clients that encrypt

    for argument, file in files.items():
        if not file or os.path.isdir(file):
            continue
        try:
            with open(file, "rb") as opened:
                content = opened.read()
        except OSError as error:
            raise ConfigError(f"{argument}={file!r}: {error.strerror}") from None
        if b"-----BEGIN " not in content:
            raise ConfigError(
                f"{argument}={file!r} is not PEM; `openssl x509` or `openssl pkey` with `-inform DER` converts DER"
            )


def load_pem(context: "SSLContext", pem: str, password: str) -> None:
    """Load a certificate chain from a text. The ``ssl`` module reads chains only from files."""
    import os  # noqa: PLC0415 - rare
    import tempfile  # noqa: PLC0415

    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        # The key does not touch a disk, and a read-only container needs no temporary directory.
        with open(os.memfd_create("certificate"), "w") as memory:
            memory.write(pem)
            memory.flush()
            context.load_cert_chain(f"/proc/self/fd/{memory.fileno()}", None, password)
        return
    with tempfile.NamedTemporaryFile("w", suffix=".pem", delete=False) as file:
        file.write(pem)
    try:
        context.load_cert_chain(file.name, None, password)
    finally:
        os.unlink(file.name)
