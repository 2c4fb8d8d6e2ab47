"""JSON documents with a checksum, for objects in a bucket: ``{"crc32c": N, "content": DOCUMENT}``."""

from msgspec import DecodeError, Raw, Struct, json

from ottla.records.crc import crc32c


class _Envelope(Struct, frozen=True):
    crc32c: int
    content: Raw


def encode_document(document: Struct) -> bytes:
    """Return JSON with the document as ``content``, and the checksum of that text."""
    content = json.encode(document)
    return json.encode(_Envelope(crc32c(content), Raw(content)))


def decode_document[DocumentT: Struct](data: bytes | memoryview, kind: type[DocumentT]) -> DocumentT:
    """Return the document. Raises ``ValueError`` if it is damaged or of a later release."""
    try:
        envelope = json.decode(data, type=_Envelope)
        if crc32c(envelope.content) != envelope.crc32c:
            raise ValueError("its checksum is wrong")
        return json.decode(envelope.content, type=kind)
    except DecodeError as error:
        raise ValueError(f"it is not a valid {kind.__name__}: {error}") from None
