"""A private certificate authority in a directory, and the certificate that the nodes of one machine share.

Importing this module raises ``ImportError`` without the package ``cryptography``.
"""

from collections.abc import Iterable
from datetime import datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple

try:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
except ImportError as error:
    raise ImportError("creating certificates needs the package cryptography: pip install 'ottla[secure]'") from error

from ottla.runtime.private_files import write_private

CA_FILE: Final = "ca.pem"
CA_KEY_STORE: Final = "ca.keystore.pem"
NODE_KEY_STORE: Final = "node.keystore.pem"
LOCAL_HOSTS: Final = ("localhost", "127.0.0.1", "::1")
AUTHORITY_LIFETIME: Final = timedelta(days=3650)
NODE_LIFETIME: Final = timedelta(days=820)
"""Apple's systems reject a server certificate that is valid for more than 825 days."""
RENEW_BEFORE: Final = timedelta(days=365)
CLOCK_SKEW: Final = timedelta(days=1)


class _KeyStore(NamedTuple):
    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate


def store_settings(directory: Path) -> dict[str, str]:
    """Return the ``ssl.*`` settings of a node with the files of ``ensure_certificates``."""
    return {
        "ssl.keystore.location": str(directory / NODE_KEY_STORE),
        "ssl.truststore.location": str(directory / CA_FILE),
    }


def ensure_certificates(directory: Path, hosts: Iterable[str], now: datetime) -> None:
    """Create what is missing or about to expire, and reissue the nodes' certificate if it lacks one of ``hosts``.

    Raises ``ValueError`` for a damaged key store, and ``OSError``. Blocking.
    """
    authority = _read_unless_expiring(directory / CA_KEY_STORE, now)
    if authority is None:
        authority = _new_authority(now)
        _write(directory / CA_KEY_STORE, authority)
    write_private(directory / CA_FILE, authority.certificate.public_bytes(serialization.Encoding.PEM))
    node = _read_unless_expiring(directory / NODE_KEY_STORE, now)
    is_current = node is not None and node.certificate.issuer == authority.certificate.subject
    # A node that is running accepts a replaced certificate only if it keeps all names.
    had = [] if node is None else _alternative_names(node.certificate)
    names = list(dict.fromkeys((*had, *map(_alternative_name, (*LOCAL_HOSTS, *hosts)))))
    if not is_current or names != had:
        _write(directory / NODE_KEY_STORE, _new_node(authority, names, now))


def _read_unless_expiring(path: Path, now: datetime) -> _KeyStore | None:
    try:
        pem = path.read_bytes()
        key, certificate = serialization.load_pem_private_key(pem, None), x509.load_pem_x509_certificate(pem)
    except FileNotFoundError:
        return None
    except ValueError, TypeError:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError(f"{path} is not a key store that Ottla has written; delete it to get a new one")
    return _KeyStore(key, certificate) if now + RENEW_BEFORE < certificate.not_valid_after_utc else None


def _write(path: Path, store: _KeyStore) -> None:
    pem = serialization.Encoding.PEM
    key = store.key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    write_private(path, key + store.certificate.public_bytes(pem))


def _new_authority(now: datetime) -> _KeyStore:
    key = ec.generate_private_key(ec.SECP256R1())
    # The name is unique, so that a trust store can hold the authorities of several clusters.
    name = _name(f"Ottla CA {x509.SubjectKeyIdentifier.from_public_key(key.public_key()).digest[:6].hex()}")
    usage = x509.KeyUsage(
        key_cert_sign=True,
        crl_sign=True,
        digital_signature=False,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    builder = (
        _builder(name, key, now, AUTHORITY_LIFETIME)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(usage, critical=True)
    )
    return _KeyStore(key, builder.sign(key, hashes.SHA256()))


def _new_node(authority: _KeyStore, names: list[x509.GeneralName], now: datetime) -> _KeyStore:
    key = ec.generate_private_key(ec.SECP256R1())
    purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
    builder = (
        _builder(_name("node"), key, now, NODE_LIFETIME)
        .issuer_name(authority.certificate.subject)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(authority.key.public_key()), critical=False)
        .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
    )
    return _KeyStore(key, builder.sign(authority.key, hashes.SHA256()))


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePrivateKey, now: datetime, lifetime: timedelta
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_SKEW)
        .not_valid_after(now + lifetime)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _alternative_names(certificate: x509.Certificate) -> list[x509.GeneralName]:
    values = (extension.value for extension in certificate.extensions)
    return [name for value in values if isinstance(value, x509.SubjectAlternativeName) for name in value]


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(host.partition("%")[0]))
    except ValueError:
        return x509.DNSName(host.encode("idna").decode())
