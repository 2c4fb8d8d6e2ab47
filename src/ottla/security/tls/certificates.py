"""Read the names in an X.509 certificate (RFC 5280), with the subject in the form that Java gives it.

ACLs and ``super.users`` contain that form: RFC 2253, in which other attributes than the nine usual ones are an OID and
the value's DER in hexadecimal. Python's ``ssl`` module does not tell the DER of a value. Certificates are read only
after OpenSSL has parsed them.
"""

import base64
import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import Final, NamedTuple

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
_VALIDITY_INDEX: Final = 3
_SUBJECT_INDEX: Final = 4
_SUBJECT_ALT_NAME: Final = "2.5.29.17"
_PEM_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----([^-]*)-----END CERTIFICATE-----")


class _Element(NamedTuple):
    """One value in DER."""

    tag: int
    content: bytes
    encoded: bytes


def first_certificate(pem: str) -> bytes:
    """Return the DER of the first certificate in a PEM text. Raises ``ValueError``."""
    match = _PEM_CERTIFICATE.search(pem)
    if match is None:
        raise ValueError("there is no certificate")
    return base64.b64decode(match[1])


def subject_of(certificate: bytes) -> str:
    """Return the distinguished name of a certificate, such as ``CN=alice,O=Acme``. Raises ``ValueError``."""
    names = [
        "+".join(_attribute(attribute.content) for attribute in _elements(name.content))
        for name in _elements(_fields(certificate)[_SUBJECT_INDEX].content)
    ]
    return ",".join(reversed(names))


def why_not_valid(certificate: bytes, now: datetime) -> str | None:
    """Return the reason if ``now`` is outside the validity period of a certificate. Raises ``ValueError``."""
    start, end = map(_time, _elements(_fields(certificate)[_VALIDITY_INDEX].content))
    if now > end:
        return f"the certificate expired at {end:%Y-%m-%d %H:%M:%S} UTC"
    return f"the certificate is not valid before {start:%Y-%m-%d %H:%M:%S} UTC" if now < start else None


def alternative_names_of(certificate: bytes) -> frozenset[bytes]:
    """Return the subject alternative names of a certificate, each in DER. Raises ``ValueError``."""
    for field in _fields(certificate):
        if field.tag == _EXTENSIONS_TAG:
            for extension in _inside(field.content):
                identifier, *_, value = _elements(extension.content)
                if _oid(identifier.content) == _SUBJECT_ALT_NAME:
                    return frozenset(name.encoded for name in _inside(value.content))
    return frozenset()


def hosts_of(certificate: bytes) -> list[str]:
    """Return the DNS names and IP addresses among the alternative names, sorted. Raises ``ValueError``."""
    names = [name for encoded in alternative_names_of(certificate) for name in _elements(encoded)]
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


def _fields(certificate: bytes) -> list[_Element]:
    """Return the signed fields, beginning with the serial number."""
    signed, *_ = _inside(certificate)
    fields = [field for field in _elements(signed.content) if field.tag != _VERSION_TAG]
    if len(fields) <= _SUBJECT_INDEX:
        raise ValueError("the certificate has no subject")
    return fields


def _time(element: _Element) -> datetime:
    text = element.content.decode("ascii")
    if element.tag == _UTC_TIME_TAG:
        text = ("19" if text >= "50" else "20") + text
    # Certificates older than RFC 5280 may omit the seconds.
    return datetime.strptime(re.split(r"\D", text)[0].ljust(14, "0"), "%Y%m%d%H%M%S").replace(tzinfo=UTC)


def _attribute(content: bytes) -> str:
    identifier, value = _elements(content)
    oid, encoding = _oid(identifier.content), _STRING_ENCODINGS.get(value.tag)
    if oid not in _KEYWORDS or encoding is None:
        return f"{_KEYWORDS.get(oid, oid)}=#{value.encoded.hex()}"
    text = _ESCAPED.sub(lambda match: "".join(f"\\{char}" for char in match[0]), value.content.decode(encoding))
    return f"{_KEYWORDS[oid]}=" + text.replace("\0", "\\00")


def _oid(content: bytes) -> str:
    numbers, number = [], 0
    for byte in content:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first, *rest = numbers
    root = min(first // 40, 2)
    return ".".join(map(str, (root, first - 40 * root, *rest)))


def _inside(data: bytes) -> Iterator[_Element]:
    """Yield the elements of the one sequence in ``data``."""
    (sequence,) = _elements(data)
    return _elements(sequence.content)


def _elements(data: bytes) -> Iterator[_Element]:
    position = 0
    while position < len(data):
        tag, length = data[position : position + 2]
        start = position + 2
        if length >= 0x80:
            start += length - 0x80
            length = int.from_bytes(data[position + 2 : start])
        end = start + length
        if end > len(data):
            raise ValueError("the certificate is truncated")
        yield _Element(tag, data[start:end], data[position:end])
        position = end
