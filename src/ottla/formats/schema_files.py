"""Schemas in files, as editors and other programs save them."""

import codecs
from pathlib import Path
from typing import Any, Final

_WIDE: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def decode_schema(data: bytes, name: str) -> str:
    """Return the text of a file: UTF-8, or UTF-16 if a byte-order mark says so. Raises ``ValueError``."""
    wide = data.startswith(_WIDE)
    try:
        text = data.decode("utf-16" if wide else "utf-8-sig")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        if wide:
            raise ValueError(f"{name} ends within a UTF-16 character") from None
        raise ValueError(
            f"{name}, line {line}: byte {data[error.start]:#x} is not valid UTF-8; if the file is Latin-1 or "
            "Windows-1252, save it as UTF-8"
        ) from None
    if not text.strip():
        raise ValueError(f"{name} is empty")
    # A comment ends at LF. With CR alone as line end, it would hide the rest of the file.
    return text if "\n" in text else text.replace("\r", "\n")


def schema_text(schema: Any) -> Any:
    """Return the text of a file if a path is given, and a text without its byte-order mark. Anything else stays."""
    if isinstance(schema, Path):
        return decode_schema(schema.read_bytes(), str(schema))
    return schema.removeprefix("\ufeff") if isinstance(schema, str) else schema
