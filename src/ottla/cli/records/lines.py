"""The lines of stdin or of files, in the encodings that common programs write.

A byte-order mark is removed, UTF-16 with such a mark is decoded, and a line ends with LF or CR LF. With ``raw`` only LF
ends a line, and every other byte belongs to a record. Text without a mark is never decoded: its bytes are sent.
"""

import codecs
from collections.abc import Iterator
from typing import Final, NamedTuple, Protocol

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.formats.csv.encodings import is_unmarked_utf16

CHUNK_BYTES: Final = 1 << 20
LINE_BYTES_MAX: Final = 64 * 1024 * 1024
STDIN: Final = "-"
_MARKS: Final = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_RAW: Final = "or pass --raw to send the bytes as they are."


class Chunk(NamedTuple):
    """Some complete lines without their line ends, or some JSON values."""

    lines: list[bytes]
    size: int
    """The number of bytes that these lines had in the input."""
    source: str
    """The file's name with a comma, for messages; empty for stdin."""
    number: int
    """The number of lines of the source before these."""
    unit: str = "line"
    """What messages call one of ``lines``."""

    @property
    def place(self) -> str:
        """The words before the number of a line in a message."""
        return f"{self.source}{self.unit}"


class Splitter(Protocol):
    """Splits the bytes of one file into records. Its methods raise ``Failure``, and leave ``Chunk.size`` 0."""

    def feed(self, data: bytes) -> Iterator[Chunk]:
        """Yield the records that ``data`` completes."""

    def end(self) -> Iterator[Chunk]:
        """Yield the records that the end of the file completes."""


class LineSplitter:
    """A record for each line."""

    def __init__(self, source: str, *, raw: bool = False) -> None:
        self._source = source
        self._raw = raw
        self._begun: list[bytes] = []
        self._count = 0

    @property
    def incomplete_line(self) -> bytes:
        return b"".join(self._begun)

    def feed(self, data: bytes) -> Iterator[Chunk]:
        self._begun.append(data)
        if b"\n" not in data:
            if sum(map(len, self._begun)) > LINE_BYTES_MAX:
                raise Failure(
                    f"{self._source}line {self._count + 1} is longer than {LINE_BYTES_MAX:,} bytes",
                    "each line is one record: check that the input is text, or split a JSON array with -f array.",
                )
            return
        text = self.incomplete_line
        if not self._raw and b"\r\n" in text:
            text = text.replace(b"\r\n", b"\n")
        lines = text.split(b"\n")
        last = lines.pop()
        self._begun = [last] if last else []
        chunk = Chunk(lines, 0, self._source, self._count)
        self._count += len(lines)
        yield chunk

    def end(self) -> Iterator[Chunk]:
        if last := self.incomplete_line:
            if not self._count and not self._raw:
                _warn_of_old_line_ends(last, self._source)
            yield Chunk([last], 0, self._source, self._count)


class FileSplitter:
    """One record for the whole file."""

    def __init__(self, source: str) -> None:
        self._source = source
        self._content = bytearray()

    def feed(self, data: bytes) -> Iterator[Chunk]:
        self._content += data
        if len(self._content) > LINE_BYTES_MAX:
            raise Failure(f"{file_name(self._source)} is longer than {LINE_BYTES_MAX:,} bytes, the limit of one record")
        return iter(())

    def end(self) -> Iterator[Chunk]:
        yield Chunk([bytes(self._content)], 0, self._source, 0, "record")


class TextFilter:
    """Removes the byte-order mark of a text, and decodes the text if the mark is that of UTF-16."""

    def __init__(self, source: str) -> None:
        self._name = file_name(source)
        self._start: bytes | None = b""
        """The first bytes, while they can still be a part of a mark."""
        self._decoder: codecs.IncrementalDecoder | None = None

    def feed(self, piece: bytes) -> bytes:
        """Return the next bytes, converted from UTF-16 to UTF-8 if necessary."""
        if self._start is not None:
            piece = self._start + piece
            if any(len(piece) < len(mark) and mark.startswith(piece) for mark in _MARKS):
                self._start = piece
                return b""
            self._start = None
            piece = self._begin(piece)
        return piece if self._decoder is None else self._decode(piece)

    def end(self) -> bytes:
        """Return the bytes that ``feed`` has kept back."""
        return self._start or (b"" if self._decoder is None else self._decode(b"", final=True))

    def _begin(self, piece: bytes) -> bytes:
        if piece.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            self._decoder = codecs.getincrementaldecoder("utf-16")()
        elif is_unmarked_utf16(piece):
            raise Failure(
                f"{self._name} looks like UTF-16 without a byte-order mark",
                f"convert it with `iconv -f UTF-16LE -t UTF-8`, {_RAW}",
            )
        return piece.removeprefix(codecs.BOM_UTF8)

    def _decode(self, piece: bytes, *, final: bool = False) -> bytes:
        assert self._decoder is not None
        try:
            return self._decoder.decode(piece, final).encode()
        except UnicodeDecodeError as error:
            raise Failure(
                f"{self._name} has the byte-order mark of UTF-16, but is not UTF-16: {error.reason}",
                f"save it as UTF-8, {_RAW}",
            ) from None


def _warn_of_old_line_ends(text: bytes, source: str) -> None:
    if b"\r" in text[:-1]:
        say(
            f"note: {file_name(source)} has CR, but no LF: it is sent as one record. If CR is its line ending, "
            "convert it with `tr '\\r' '\\n'`; otherwise --raw suppresses this note."
        )


def file_name(source: str) -> str:
    """Return the name in a ``Chunk.source``."""
    return source.removesuffix(", ") or "stdin"
