"""Decodes input that has to be text, CSV and SQL scripts, in the encodings that common programs write.

A byte-order mark decides. Without one the text is UTF-8; if its first non-ASCII bytes are not, and look like accented
letters, it is read as Windows-1252 with a note. The locale plays no part.
"""

import codecs
import re
from typing import Final

import click

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.records.lines import is_unmarked_utf16

_MARKS: Final = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF8: "utf-8",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_FALLBACK: Final = "windows-1252"
_OTHER_SCRIPT: Final = re.compile(rb"[\x80-\xff]{4}")
"""Western European text has no such runs; Cyrillic, Greek and East Asian text has."""
_FIX: Final = "specify its encoding, as in --encoding windows-1251, or save it as UTF-8."

encoding_option: Final = click.option(
    "--encoding",
    metavar="NAME",
    callback=lambda _context, _parameter, name: _checked(name),
    help="Encoding of CSV input or a script.  [default: from the byte-order mark, else UTF-8, else Windows-1252]",
)


def decode_all(data: bytes, name: str, encoding: str | None = None) -> str:
    """Return the text of a whole file, with LF as line end. Raises ``Failure``."""
    return re.sub(r"\r+\n|\r", "\n", TextDecoder(name, encoding).decode(data, final=True)).removesuffix("\x1a")


class TextDecoder:
    """Decodes one file, piece by piece."""

    def __init__(self, name: str, encoding: str | None = None) -> None:
        self._name = name
        self._encoding = encoding or "utf-8"
        self._may_fall_back = encoding is None
        self._decoder: codecs.IncrementalDecoder | None = None
        self._start = b""
        self._lines = 0
        self._has_text = False

    def decode(self, piece: bytes, *, final: bool = False) -> str:
        """Return the next text. Raises ``Failure`` that names the line."""
        if self._decoder is None:
            piece = self._start = self._start + piece
            if not final and any(len(piece) < len(mark) and mark.startswith(piece) for mark in _MARKS):
                return ""
            self._decoder = self._begin(piece)
        try:
            text = self._decoder.decode(piece, final)
        except UnicodeDecodeError as error:
            return self._fall_back(error, final=final)
        except UnicodeError as error:  # UTF-16 or UTF-32 without the mark that tells the byte order.
            raise Failure(f"{self._name} is not valid {self._encoding.upper()}: {error}", _FIX) from None
        if not self._has_text:
            text, self._has_text = text.removeprefix("\ufeff"), bool(text)
        self._may_fall_back = self._may_fall_back and text.isascii()
        self._lines += _count_lines(text)
        return text

    def _begin(self, start: bytes) -> codecs.IncrementalDecoder:
        marked = next((encoding for mark, encoding in _MARKS.items() if start.startswith(mark)), None)
        if marked is not None:
            self._encoding, self._may_fall_back = marked, False
        elif self._may_fall_back and is_unmarked_utf16(start):
            order = "le" if start[0] else "be"
            raise Failure(
                f"{self._name} looks like UTF-16 without a byte-order mark", f"pass --encoding utf-16-{order}."
            )
        elif self._may_fall_back and b"\0" in start[:1024]:
            raise Failure(f"{self._name} is not text", "export a spreadsheet as CSV, and unpack a compressed file.")
        return codecs.getincrementaldecoder(self._encoding)()

    def _fall_back(self, error: UnicodeDecodeError, *, final: bool) -> str:
        data = bytes(error.object)
        before = data[: error.start]
        place = f"{self._name}, line {self._lines + _count_lines(before.decode(self._encoding, 'replace')) + 1}"
        reason = f"{place}: byte {data[error.start]:#04x} is not valid {self._encoding.upper()}"
        if not self._may_fall_back or not before.isascii() or _OTHER_SCRIPT.search(data):
            raise Failure(reason, _FIX) from None
        say(f"note: {reason}; reading it as Windows-1252 (--encoding names another encoding)")
        self._encoding, self._may_fall_back = _FALLBACK, False
        self._decoder = codecs.getincrementaldecoder(_FALLBACK)()
        return self.decode(data, final=final)


def _count_lines(text: str) -> int:
    return text.count("\n") or text.count("\r")


def _checked(encoding: str | None) -> str | None:
    try:
        b"\0".decode(encoding or "utf-8", "ignore")
    except LookupError:
        raise click.BadParameter(f"{encoding!r} is not a known text encoding") from None
    return encoding
