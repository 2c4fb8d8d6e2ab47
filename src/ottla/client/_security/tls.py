"""Makes an ``ssl`` context from certificates in files or texts.

The result is the same in every version of Python. Brokers are always verified against the given authorities. As in
Java's and C clients, a certificate is not refused because it lacks an extension.
"""

from typing import TYPE_CHECKING, Final

from msgspec import Struct

from ottla.client._errors import ConfigError

if TYPE_CHECKING:
    from ssl import SSLContext

_CONVERSIONS: Final = {
    # By the first byte of the file.
    b"\xfe": "a Java keystore (JKS). `keytool -importkeystore -srckeystore {} -destkeystore new.p12 -deststoretype "
    "PKCS12` and `openssl pkcs12 -in new.p12 -nodes -out new.pem` convert it",
    b"\x30": "a PKCS12 keystore or a DER certificate. `openssl pkcs12 -in {} -nodes -out new.pem` converts the one, "
    "`openssl x509 -inform DER -in {} -out new.pem` the other",
}


class Tls(Struct, frozen=True, kw_only=True):
    """The settings for encryption. Files are PEM. Without ``ca_file`` and ``ca_data`` the system's certificates are
    trusted.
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

    def __repr__(self) -> str:
        """Return the settings without keys and passwords."""
        shown = ("ca_file", "cert_file", "key_file", "check_hostname", "verify")
        return f"Tls({', '.join(f'{name}={getattr(self, name)!r}' for name in shown)})"

    def context(self) -> "SSLContext":
        """Return the ``ssl`` context for these settings. Raises ``ConfigError`` for a file that cannot be used."""
        import ssl  # noqa: PLC0415 - for clients that encrypt

        context = self._trusting()
        # Python 3.13 sets both flags. The first refuses authorities that lack extensions, as those of many clusters do;
        # the second trusts a given certificate even if it is not a root.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.check_hostname = self.check_hostname and self.verify
        if not self.verify:
            context.verify_mode = ssl.CERT_NONE
        self._load_certificate(context)
        return context

    def check(self) -> None:
        """Check the given certificates. Raises ``ConfigError`` for a file that cannot be used."""
        import ssl  # noqa: PLC0415 - for clients that encrypt

        _require_pem(ca_file=self.ca_file)
        self._load_certificate(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    def _trusting(self) -> "SSLContext":
        import os  # noqa: PLC0415 - for clients that encrypt
        import ssl  # noqa: PLC0415

        directory = self.ca_file if self.ca_file and os.path.isdir(self.ca_file) else None
        file = None if directory else self.ca_file
        try:
            return ssl.create_default_context(cafile=file, capath=directory, cadata=self.ca_data)
        except (OSError, ValueError):
            _require_pem(ca_file=file)
            source = f"ca_file={file!r}" if file else "ca_data"
            raise ConfigError(f"{source} contains no PEM certificate") from None

    def _load_certificate(self, context: "SSLContext") -> None:
        # Without a password OpenSSL would ask for one on the terminal.
        password = self.key_password or ""
        try:
            if self.cert_file:
                context.load_cert_chain(self.cert_file, self.key_file, password)
            elif self.cert_chain_and_key:
                _load_pem(context, self.cert_chain_and_key, password)
        except (OSError, ValueError) as error:
            _require_pem(cert_file=self.cert_file, key_file=self.key_file)
            source = f"cert_file={self.cert_file!r}" if self.cert_file else "cert_chain_and_key"
            if getattr(error, "reason", None) == "KEY_VALUES_MISMATCH":
                raise ConfigError(f"{source}: the key belongs to another certificate") from None
            raise ConfigError(f"{source}: a certificate and its key are needed, and the password of the key") from None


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
            kind = _CONVERSIONS.get(content[:1], "something else").replace("{}", file)
            raise ConfigError(f"{argument}={file!r}: only PEM is supported, and this is {kind}")


def _load_pem(context: "SSLContext", pem: str, password: str) -> None:
    """Load a certificate chain from a text. The ``ssl`` module reads chains only from files."""
    import os  # noqa: PLC0415 - rare
    import tempfile  # noqa: PLC0415

    with tempfile.NamedTemporaryFile("w", suffix=".pem", delete=False) as file:
        file.write(pem)
    try:
        context.load_cert_chain(file.name, None, password)
    finally:
        os.unlink(file.name)
