"""Read the names in an X.509 certificate (RFC 5280), with the subject in the form that Java gives it.

ACLs and ``super.users`` contain that form: RFC 2253, in which other attributes than the nine usual ones are an OID and
the value's DER in hexadecimal. Python's ``ssl`` module does not tell the DER of a value.
"""

import base64
import re
from collections.abc import Iterable
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import Final

from ottla.security.tls import der
from ottla.security.tls.der import Element

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_STRING_ENCODINGS: Final = {0x0C: "utf-8", 0x13: "ascii", 0x14: "latin-1", 0x16: "ascii", 0x1E: "utf-16-be"}
_ESCAPED: Final = re.compile(r'[,=+<>#;"\\]|\A +| +\Z')
_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_DNS_NAME_TAG: Final = 0x82
_IP_ADDRESS_TAG: Final = 0x87
_UTC_TIME_TAG: Final = 0x17
_KEY_IDENTIFIER_TAG: Final = 0x80
_ISSUER_INDEX: Final = 2
_VALIDITY_INDEX: Final = 3
_SUBJECT_INDEX: Final = 4
_PUBLIC_KEY_INDEX: Final = 5
_KEY_TYPES: Final = {
    "1.2.840.10045.2.1": "EC",
    "1.3.101.112": "Ed25519",
    "1.3.101.113": "Ed448",
    "1.2.840.113549.1.1.1": "RSA",
    "1.2.840.113549.1.1.10": "RSASSA-PSS",
    "1.2.840.10040.4.1": "DSA",
}
_KEY_CERT_SIGN: Final = 0x04
_KEY_USAGE: Final = "2.5.29.15"
_BASIC_CONSTRAINTS: Final = "2.5.29.19"
_SUBJECT_KEY_IDENTIFIER: Final = "2.5.29.14"
_AUTHORITY_KEY_IDENTIFIER: Final = "2.5.29.35"
_SUBJECT_ALT_NAME: Final = "2.5.29.17"
_PEM_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----([^-]*)-----END CERTIFICATE-----")


def first_certificate(pem: str) -> bytes:
    """Return the DER of the first certificate in a PEM text. Raises ``ValueError``."""
    match = _PEM_CERTIFICATE.search(pem)
    if match is None:
        raise ValueError("there is no certificate")
    return base64.b64decode(match[1])


def subject_of(certificate: bytes) -> str:
    """Return the distinguished name of a certificate, such as ``CN=alice,O=Acme``. Raises ``ValueError``."""
    return _name(_fields(certificate)[_SUBJECT_INDEX])


def why_not_valid(certificate: bytes, now: datetime) -> str | None:
    """Return the reason if ``now`` is outside the validity period of a certificate. Raises ``ValueError``."""
    start, end = map(_time, _fields(certificate)[_VALIDITY_INDEX].children())
    if now > end:
        return f"the certificate expired at {end:%Y-%m-%d %H:%M:%S} UTC"
    return f"the certificate is not valid before {start:%Y-%m-%d %H:%M:%S} UTC" if now < start else None


def alternative_names_of(certificate: bytes) -> frozenset[bytes]:
    """Return the subject alternative names of a certificate, each in DER. Raises ``ValueError``."""
    names = _extension(certificate, _SUBJECT_ALT_NAME)
    return frozenset(() if names is None else (name.encoded for name in names.children()))


def hosts_of(certificate: bytes) -> list[str]:
    """Return the DNS names and IP addresses among the alternative names, sorted. Raises ``ValueError``."""
    names = [der.first(encoded) for encoded in alternative_names_of(certificate)]
    hosts = [name.content.decode("ascii", "replace").lower() for name in names if name.tag == _DNS_NAME_TAG]
    addresses = (name.content for name in names if name.tag == _IP_ADDRESS_TAG and len(name.content) in (4, 16))
    return sorted((*hosts, *(str(ip_address(address)) for address in addresses)))


def covers_host(hosts: Iterable[str], host: str) -> bool:
    """Return True if a certificate with these ``hosts_of`` is valid for ``host``. A wildcard stands for one label."""
    try:
        accepted = {str(ip_address(host))}
    except ValueError:
        accepted = {host.lower(), f"*.{host.lower().partition('.')[2]}"}
    return not accepted.isdisjoint(hosts)


def key_type_of(certificate: bytes) -> str:
    """Return Java's name for the algorithm of a certificate's key, or else its OID. Raises ``ValueError``."""
    algorithm = _fields(certificate)[_PUBLIC_KEY_INDEX].only_child().only_child().oid()
    return _KEY_TYPES.get(algorithm, algorithm)


def names_as_issuer(certificate: bytes, candidate: bytes) -> bool:
    """Return True if ``candidate`` has the name and key identifier of the issuer. The signature is not verified."""
    if _name(_fields(certificate)[_ISSUER_INDEX]) != subject_of(candidate):
        return False
    authority = _extension(certificate, _AUTHORITY_KEY_IDENTIFIER)
    own = _extension(candidate, _SUBJECT_KEY_IDENTIFIER)
    if authority is None or own is None:
        return True
    return all(part.content == own.content for part in authority.children() if part.tag == _KEY_IDENTIFIER_TAG)


def signs_without_being_authority(certificate: bytes) -> bool:
    """Return True if the key usage allows signing certificates, but there are no basic constraints."""
    usage = _extension(certificate, _KEY_USAGE)
    if usage is None or _extension(certificate, _BASIC_CONSTRAINTS) is not None:
        return False
    first_bits = int.from_bytes(usage.content[1:2])  # After the number of unused bits.
    return bool(first_bits & _KEY_CERT_SIGN)


def _name(name: Element) -> str:
    parts = ["+".join(_attribute(attribute) for attribute in part.children()) for part in name.children()]
    return ",".join(reversed(parts))


def _fields(certificate: bytes) -> list[Element]:
    """Return the signed fields, beginning with the serial number."""
    signed = der.first(certificate).only_child()
    fields = [field for field in signed.children() if field.tag != _VERSION_TAG]
    if len(fields) <= _PUBLIC_KEY_INDEX:
        raise ValueError("the certificate is incomplete")
    return fields


def _time(element: Element) -> datetime:
    text = element.content.decode("ascii")
    if element.tag == _UTC_TIME_TAG:
        text = ("19" if text >= "50" else "20") + text
    # Certificates older than RFC 5280 may omit the seconds.
    return datetime.strptime(re.split(r"\D", text)[0].ljust(14, "0"), "%Y%m%d%H%M%S").replace(tzinfo=UTC)


def _attribute(attribute: Element) -> str:
    identifier, value = attribute.children()
    oid, encoding = identifier.oid(), _STRING_ENCODINGS.get(value.tag)
    if oid not in _KEYWORDS or encoding is None:
        return f"{_KEYWORDS.get(oid, oid)}=#{value.encoded.hex()}"
    text = _ESCAPED.sub(lambda match: "".join(f"\\{char}" for char in match[0]), value.content.decode(encoding))
    return f"{_KEYWORDS[oid]}=" + text.replace("\0", "\\00")


def _extension(certificate: bytes, oid: str) -> Element | None:
    """Return the value of an extension."""
    for field in _fields(certificate):
        if field.tag == _EXTENSIONS_TAG:
            for extension in field.only_child().children():
                identifier, *_, value = extension.children()
                if identifier.oid() == oid:
                    return der.first(value.content)
    return None
