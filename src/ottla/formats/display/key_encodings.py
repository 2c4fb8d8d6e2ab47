"""From a key as it is displayed back to its bytes, which the key index needs.

Several byte strings can have one text: ``7`` is a digit, a binary integer, or an Avro ``long`` behind the id
of any version of its schema. The result may have too many, so callers still compare each record's text.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct

from ottla.formats.detection.keys import PRIMITIVES
from ottla.formats.display.decodings import Decoding
from ottla.formats.framing import frame

if TYPE_CHECKING:
    from ottla.formats.registry_client import RegistryClient

_WINDOW: Final = re.compile(r" @ \d{4}-[-\d:.TZ/]+Z$")
_IRREVERSIBLE: Final = re.compile(rf"\\x[89a-f][0-9a-f]|\ufffd|{_WINDOW.pattern}")
"""How bytes that are not UTF-8, and windowed keys, are displayed."""
_HEXADECIMAL: Final = re.compile(r"(?:schema (\d{1,8}): )?((?:[0-9a-f]{2}(?: |$))*)", re.ASCII)


class ScanNeeded(Exception):
    """The key index cannot find a key's records. The message is the reason."""


class KeyEncodings(Struct, frozen=True, kw_only=True):
    """The bytes that a key may have in a topic."""

    keys: frozenset[bytes]
    subject: str | None = None
    """The subject whose schemas were tried, if the text may also stand for a key with some other schema."""


def key_encodings(
    displayed: bytes, decoding: Decoding | None, topic: str, registry: "RegistryClient | None"
) -> KeyEncodings:
    """Return the encodings of a key. Blocks while it asks the registry. Raises ``ScanNeeded``.

    Without a ``decoding``, keys are displayed as their bytes unless they have a registered schema.
    """
    if decoding is None and registry is not None and _WINDOW.search(displayed.decode(errors="replace")):
        raise ScanNeeded("the key may have a schema and a window; decode keys as hex to use the index")
    keys = {displayed} if decoding is None else _without_schema(displayed.decode(errors="replace"), decoding)
    if registry is None or decoding not in (None, "auto") or not _is_json(displayed):
        return KeyEncodings(keys=frozenset(keys))
    from ottla.formats.display.editing import subject_encodings  # noqa: PLC0415 - imports Avro
    from ottla.formats.registry_client import RegistryClientError, topic_subject  # noqa: PLC0415

    subject = topic_subject(topic, "key")
    try:
        keys.update(subject_encodings(registry, subject, displayed))
    except RegistryClientError as error:
        raise ScanNeeded(f"the schemas of {subject} are unavailable ({error})") from None
    return KeyEncodings(keys=frozenset(keys), subject=subject)


def _without_schema(text: str, decoding: Decoding) -> set[bytes]:
    if _IRREVERSIBLE.search(text):
        raise ScanNeeded("the key's bytes do not follow from its text; decode keys as hex to use the index")
    match decoding:
        case "text":
            return {text.encode()}
        case "hex":
            return set(_from_hexadecimal(text))
        case "integer":
            return {*_from_integer(text, 1, 2, 4, 8), *_from_hexadecimal(text)}
        case "auto":
            return {text.encode(), *_from_primitive(text), *_from_hexadecimal(text)}
        case _:
            raise ScanNeeded(f"a {decoding} key can have many encodings; decode keys as hex to use the index")


def _from_primitive(text: str) -> Iterator[bytes]:
    if text in ("true", "false"):
        yield PRIMITIVES["boolean"].serialize(text == "true")
    yield from _from_integer(text, 4, 8)
    with suppress(ValueError):
        if repr(float(text)) == text:
            yield PRIMITIVES["float64"].serialize(float(text))


def _from_integer(text: str, *sizes: int) -> Iterator[bytes]:
    for size in sizes:
        with suppress(ValueError, OverflowError):
            yield int(text).to_bytes(size, signed=True)


def _from_hexadecimal(text: str) -> Iterator[bytes]:
    if match := _HEXADECIMAL.fullmatch(text):
        schema_id, digits = match.groups()
        data = bytes.fromhex(digits)
        yield data if schema_id is None else frame(int(schema_id), data)


def _is_json(text: bytes) -> bool:
    try:
        msgspec.json.decode(text, type=msgspec.Raw)
    except msgspec.DecodeError, RecursionError:
        return False
    return True
