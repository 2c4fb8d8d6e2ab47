"""The lines of stdin or of files, in the encodings that common programs write.

A byte-order mark is removed, UTF-16 with such a mark is decoded, and a line ends with LF or CR LF. With ``raw`` only LF
ends a line, and every other byte belongs to a record. Text without a mark is never decoded: its bytes are sent.
"""

import codecs
import os
import stat
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.formats.csv.encodings import is_unmarked_utf16

if TYPE_CHECKING:
    import asyncio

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


class Input:
    """Reads files one after the other, or stdin if there are none, until their end or ``stop``."""

    def __init__(self, paths: Sequence[str], *, raw: bool = False) -> None:
        self._paths = paths or (STDIN,)
        self._raw = raw
        self._readable: asyncio.Event | None = None
        self.stopped = False

    @property
    def typed(self) -> bool:
        """True if the input is typed on a terminal."""
        return STDIN in self._paths and sys.stdin.isatty()

    def size(self) -> int | None:
        """The size of the input if it consists of regular files, else ``None``."""
        status = [os.fstat(sys.stdin.fileno()) if path == STDIN else os.stat(path) for path in self._paths]
        return sum(file.st_size for file in status) if all(stat.S_ISREG(file.st_mode) for file in status) else None

    def stop(self) -> None:
        """End the input here, without a last line that is incomplete."""
        self.stopped = True
        if self._readable is not None:
            self._readable.set()

    async def chunks(self, new_splitter: Callable[[str], Splitter] | None = None) -> AsyncIterator[Chunk]:
        """Yield all records in order. Raises ``Failure`` for a file that cannot be read.

        ``new_splitter`` gets the ``Chunk.source`` of each file. Without it, the records are lines.
        """
        for path, descriptor in self._opened():
            source = "" if path == STDIN else f"{path}, "
            splitter = LineSplitter(source, raw=self._raw) if new_splitter is None else new_splitter(source)
            async for chunk in self._split(descriptor, source, splitter):
                yield chunk

    async def files(self) -> AsyncIterator[tuple[str, AsyncIterator[bytes]]]:
        """Yield the name of each file, and its bytes in the pieces in which they arrive."""
        for path, descriptor in self._opened():
            yield "stdin" if path == STDIN else path, self._pieces(descriptor)

    def _opened(self) -> Iterator[tuple[str, int]]:
        for path in self._paths:
            if path == STDIN:
                yield path, sys.stdin.fileno()
                continue
            with open(path, "rb", buffering=0) as file:
                yield path, file.fileno()

    async def _split(self, descriptor: int, source: str, splitter: Splitter) -> AsyncIterator[Chunk]:
        text = None if self._raw else _Text(source)
        size = 0
        async for piece in self._pieces(descriptor):
            size += len(piece)
            for chunk in splitter.feed(piece if text is None else text.feed(piece)):
                yield chunk._replace(size=size)
                size = 0
        if self.stopped:
            return
        for chunk in chain(splitter.feed(b"" if text is None else text.end()), splitter.end()):
            yield chunk._replace(size=size)
            size = 0

    async def _pieces(self, descriptor: int) -> AsyncIterator[bytes]:
        """Yield the parts of a file. The event loop waits for pipes and terminals, so that Ctrl-C works meanwhile."""
        import asyncio

        kind = os.fstat(descriptor).st_mode
        waits = stat.S_ISFIFO(kind) or stat.S_ISSOCK(kind) or os.isatty(descriptor)
        while True:
            if waits:
                await self._wait_readable(descriptor)
            if self.stopped or not (piece := os.read(descriptor, CHUNK_BYTES)):
                return
            yield piece
            await asyncio.sleep(0)

    async def _wait_readable(self, descriptor: int) -> None:
        """Wait until a read would not block, or for ``stop``."""
        import asyncio

        loop = asyncio.get_running_loop()
        # Create an event for each wait, because the loop may report the bytes of the last read again.
        self._readable = asyncio.Event()
        loop.add_reader(descriptor, self._readable.set)
        try:
            await self._readable.wait()
        finally:
            loop.remove_reader(descriptor)


class _Text:
    """Removes the byte-order mark of a text, and decodes the text if the mark is that of UTF-16."""

    def __init__(self, source: str) -> None:
        self._name = _name(source)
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
            f"note: {_name(source)} has CR, but no LF: it is sent as one record. If CR is its line ending, "
            "convert it with `tr '\\r' '\\n'`; otherwise --raw suppresses this note."
        )


def _name(source: str) -> str:
    return source.removesuffix(", ") or "stdin"
