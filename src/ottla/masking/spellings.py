"""The forms in which a secret of a configuration can appear in a message.

A program first takes a value apart and decodes it, and a message then escapes what it quotes, possibly twice.
"""

import html
import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final
from urllib.parse import quote, quote_plus, unquote, unquote_plus

from ottla.masking.embedded import embedded_secrets

_TWICE_ESCAPED_LENGTH_MAX: Final = 1000
_PIECE_LENGTH_MIN: Final = 8
_USER_AND_PASSWORD: Final = re.compile(r"user[._-]?info|credential$", re.IGNORECASE)
_HEADER: Final = re.compile(r"(?:^|[|,;\n])\s?([\w-]{1,100}):\s*")
_PUBLIC_HEADER: Final = re.compile(r"accept.*|content-.*|user-agent|cache-control", re.IGNORECASE)
_AUTHORIZATION_SCHEME: Final = re.compile(r"^(?:Basic|Bearer|Token|ApiKey)\s+", re.IGNORECASE)
_PEM_LINE: Final = re.compile(r"[A-Za-z0-9+/=]{40,}")


def secrets_in(name: str, value: str, *, is_whole: bool) -> set[str]:
    """Return the secrets in a setting, as they are written and decoded. If ``is_whole``, the value itself is one."""
    found = {value, *_parts(name, value)} if is_whole else set()
    for span in embedded_secrets(name, value):
        found.update(_decoded(value[span.start : span.end]))
    found |= {_AUTHORIZATION_SCHEME.sub("", secret) for secret in found}
    return {text for secret in found for text in (secret, secret.strip()) if text}


def spellings(secret: str) -> set[str]:
    """Return a secret as it is, and escaped for JSON, Python, SQL, URLs, HTML and HTTP's basic authentication."""
    data = secret.encode(errors="backslashreplace")
    found = {secret, b64encode(data).decode().rstrip("=")}
    if secret.isascii() and secret.isalnum():
        return found
    found |= {escape(secret) for escape in _QUOTINGS}
    found |= {repr(data)[2:-1], repr(data + b"'\"")[2:-4]}
    found |= {quote(data), quote(data, safe=""), quote_plus(data), html.escape(secret)}
    found |= {secret.replace(mark, 2 * mark) for mark in "'\""}
    if len(secret) <= _TWICE_ESCAPED_LENGTH_MAX:
        found |= {escape(text) for text in found for escape in _QUOTINGS}
    return found


def _parts(name: str, value: str) -> Iterator[str]:
    """Yield the parts of a secret setting that are used separately."""
    if _USER_AND_PASSWORD.search(name):
        yield value.partition(":")[2]
    if name.endswith("headers"):
        _, *pairs = _HEADER.split(value)
        headers = zip(pairs[::2], pairs[1::2], strict=True)
        yield from (content for header, content in headers if not _PUBLIC_HEADER.fullmatch(header))
    if "-----BEGIN" in value:
        yield from _PEM_LINE.findall(value)


def _decoded(written: str) -> Iterator[str]:
    """Yield what the parsers of URLs, connection strings, JAAS and JSON make of an embedded secret."""
    yield from (written, unquote(written), unquote_plus(written))
    yield from (re.sub(r"\\(.)", r"\1", written), written.replace("}}", "}"), written.replace("''", "'"))
    with suppress(ValueError):
        yield json.loads(f'"{written}"')
    # A parser splits a password that is not escaped, and its error quotes a piece as a host or a parameter.
    for delimiters in ("&", ",", "[&?#/@:;,]"):
        pieces = (piece for piece in re.split(delimiters, written) if len(piece) >= _PIECE_LENGTH_MIN)
        yield from (text for piece in pieces for text in (piece, unquote_plus(piece)))


_QUOTINGS: Final[tuple[Callable[[str], str], ...]] = (
    lambda text: json.dumps(text)[1:-1],
    lambda text: json.dumps(text, ensure_ascii=False)[1:-1],
    # Python escapes a single quote only in a string that has both kinds of quotes.
    lambda text: repr(text)[1:-1],
    lambda text: repr(text + "'\"")[1:-4],
    lambda text: ascii(text)[1:-1],
    lambda text: ascii(text + "'\"")[1:-4],
)
