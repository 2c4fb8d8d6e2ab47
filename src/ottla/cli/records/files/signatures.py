"""Recognizes binary files by their first bytes.

Lines may have any bytes, so a signature must be one that no text begins with: ``PAR1`` alone could be a key.
"""

import codecs
import re
from typing import Final, NamedTuple

from ottla.formats.csv.encodings import is_unmarked_utf16

SIGNATURE_BYTES: Final = 512
"""Every signature ends within this many bytes, and at the first line feed at the latest."""
_SAMPLE_BYTES: Final = 8192
_CONTROL: Final = rb"[\x00-\x08\x0e-\x1f]"


class FileKind(NamedTuple):
    name: str
    """Completes "the file is ..."."""
    signature: bytes
    """A regular expression."""
    conversion: str | None = None
    """How the user gets at the records in such a file."""


GZIP: Final = FileKind("compressed with gzip", rb"\x1f\x8b\x08", "unpack it first")
# pzstd begins with a skippable frame.
ZSTD: Final = FileKind("compressed with zstd", rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18", "unpack it first")
PARQUET: Final = FileKind("a Parquet file", rb"PAR1" + _CONTROL, "omit -f and -K to send its rows as JSON")
_KINDS: Final = (
    GZIP,
    ZSTD,
    PARQUET,
    FileKind("compressed with bzip2", rb"BZh[1-9](?:1AY&SY|\x17rE8P\x90)", "pipe it through `bzcat`"),
    FileKind("compressed with xz", rb"\xfd7zXZ\x00", "pipe it through `xzcat`"),
    FileKind("compressed with lz4", rb"\x04\x22\x4d\x18", "pipe it through `lz4cat`"),
    FileKind("compressed with snappy", rb"\xff\x06\x00\x00sNaPpY|\x82SNAPPY\x00", "unpack it first"),
    FileKind(
        "a spreadsheet or another office document",
        rb"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1|PK\x03\x04.{26}(?:\[Content_Types\]|_rels/|docProps/|xl/|mimetype)",
        "export it as CSV, and pass -f csv",
    ),
    FileKind("a zip archive or an xlsx spreadsheet", rb"PK\x03\x04|PK\x05\x06", "extract its files, or export CSV"),
    FileKind("a tar archive", rb"[^\n]{257}ustar(?:\x0000|  \x00)", "extract its files"),
    FileKind("a 7z or RAR archive", rb"7z\xbc\xaf\x27\x1c|Rar!\x1a\x07", "extract its files"),
    FileKind("an Avro container file", rb"Obj\x01", "pipe it through `fastavro`, which prints JSON lines"),
    FileKind("an SQLite database", rb"SQLite format 3\x00", "export a table as CSV, and pass -f csv"),
    FileKind("a DuckDB database", rb".{8}DUCK.\x00{7}", "export a table as Parquet"),
    FileKind("an Arrow file", rb"ARROW1\x00\x00", "convert it to Parquet"),
    FileKind("an ORC file", rb"ORC" + _CONTROL, "convert it to Parquet"),
    FileKind(
        "an image",
        rb"\x89PNG\r\n|\xff\xd8\xff[\xdb\xe0-\xef]|GIF8[79]a.{0,6}\x00|RIFF.{4}WEBP|II\*\x00\x08\x00\x00\x00",
    ),
    FileKind("a PDF document", rb"%PDF-\d\.\d\s"),
    FileKind("a program", rb"\x7fELF[\x01\x02]"),
)


def file_kind(start: bytes) -> FileKind | None:
    """Return the kind of the file that begins with these bytes; None for text and for unknown data."""
    return next((kind for kind in _KINDS if re.match(kind.signature, start, re.DOTALL)), None)


def splits_binary_data(start: bytes) -> bool:
    """Return True if a file is not text in any common encoding, and would be more than one line."""
    sample = start[:_SAMPLE_BYTES]
    is_utf16 = sample.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or is_unmarked_utf16(sample)
    if is_utf16 or b"\0" not in sample or b"\n" not in start[:-1]:
        return False
    try:
        codecs.getincrementaldecoder("utf-8")().decode(sample)
    except UnicodeDecodeError:
        return True
    return False
