"""`--key-field`: takes the key of a record from a field of its JSON value."""

from itertools import islice
from typing import Final

import msgspec

from ottla.cli.records.ndjson import FIELDS_SHOWN
from ottla.cli.records.parsers import Parse, Parsed
from ottla.formats.detection.detector import JSON_ERRORS, parse_json
from ottla.formats.types.json_values import schemaless_json
from ottla.formats.values.json_numbers import encode_decimals

_OBJECT: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def with_key_field(parse: Parse, name: str, *, as_json: bool) -> Parse:
    """Return a parser that sets the key, and skips blank lines. ``as_json``: a string keeps its quotes."""

    def parse_with_key(line: bytes) -> Parsed | None:
        record = parse(line) if line.strip() else None
        if record is None:
            return None
        _, value, headers, partition, timestamp = record
        return _key(line, name, as_json=as_json), value, headers, partition, timestamp

    return parse_with_key


def _key(value: bytes, name: str, *, as_json: bool) -> bytes | None:
    """Return the field as it is written, so that a number keeps its digits. Raises ``ValueError``."""
    try:
        field = _field(value, name)
        if field == b"null":
            return None
        if field.startswith(b'"') and not as_json:
            return msgspec.json.decode(field, type=str).encode()
        return field
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"--key-field {name} needs a JSON object in UTF-8: {error}") from None


def _fields(value: bytes) -> dict[str, msgspec.Raw]:
    """Return the fields of an object, which may have a ``NaN`` as Python and Parquet's rows write it."""
    try:
        return _OBJECT.decode(value)
    except msgspec.DecodeError as error:
        try:
            document = parse_json(value)
        except JSON_ERRORS:
            raise error from None
    return _OBJECT.decode(encode_decimals(schemaless_json(document)))


def _field(value: bytes, path: str) -> bytes:
    """Return the field with this name, or else the nested one, as for ``customer.id``."""
    fields = _fields(value)
    if path in fields:
        return bytes(fields[path])
    outer, _, inner = path.partition(".")
    if inner and outer in fields:
        return _field(bytes(fields[outer]), inner)
    known = ", ".join(islice(fields, FIELDS_SHOWN)) + (", ..." if len(fields) > FIELDS_SHOWN else "")
    raise ValueError(f"there is no field {outer!r} for the key; the object has {known or 'no fields'}")
