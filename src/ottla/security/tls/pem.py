"""Reads and writes PEM (RFC 7468) as leniently as Apache Kafka: a value in a properties file has no line breaks."""

import base64
import re
from typing import Final

from ottla.security.tls import der
from ottla.security.tls.entries import StoreError

_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----([A-Za-z0-9+/=\s]+)-----END [A-Z0-9 ]+-----")


def encode(label: str, content: bytes) -> str:
    return _block(label, base64.b64encode(content).decode())


def with_line_breaks(text: str) -> str:
    """Return PEM with the line breaks that OpenSSL needs, and without characters outside ASCII."""
    ascii_text = text.encode("ascii", errors="ignore").decode()
    return _BLOCK.sub(lambda match: "\n" + _block(match[1], "".join(match[2].split())), ascii_text)


def certificates(text: str) -> list[bytes]:
    """Return the certificates in DER. What follows one in a ``TRUSTED CERTIFICATE`` block is dropped, as in Java."""
    blocks = [body for label, body in _BLOCK.findall(text) if label.endswith("CERTIFICATE")]
    try:
        return [der.first(base64.b64decode(body)).encoded for body in blocks]
    except ValueError:
        raise StoreError("a certificate is truncated or corrupt") from None


def _block(label: str, body: str) -> str:
    return "\n".join((f"-----BEGIN {label}-----", *re.findall(".{1,64}", body), f"-----END {label}-----", ""))
