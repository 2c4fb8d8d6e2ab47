"""Reads the files of `ottla produce`, or stdin, by their content and never by their names.

Unless ``raw``, gzip and zstd are unpacked, Parquet becomes JSON, and other binary files are refused
(docs/design/clients.md#command-line).
"""

import os
import stat
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import closing
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.records.files.signatures import (
    GZIP,
    PARQUET,
    SIGNATURE_BYTES,
    ZSTD,
    FileKind,
    file_kind,
    splits_binary_data,
)
from ottla.cli.records.lines import CHUNK_BYTES, STDIN, Chunk, LineSplitter, Splitter, TextFilter, file_name

if TYPE_CHECKING:
    import asyncio

_AS_BYTES: Final = "-f file sends the bytes as they are in one record, and --raw in one record per line."
_FIX_FILE: Final = "copy it again. None of its records were sent; through a pipe, those before the error are."
_FIX_STREAM: Final = "copy it again. Unless it is only truncated, acknowledged records may be damaged too."
_BINARY_FILE_BYTES_MIN: Final = 1024
"""A smaller file of unknown binary data is more likely lines that were written on purpose."""


class _Content(NamedTuple):
    """The bytes of a file, unpacked."""

    pieces: AsyncIterator[bytes]
    start: bytes = b""
    """The first of ``pieces``."""
    kind: FileKind | None = None
    is_unpacked: bool = False


class Input:
    """Reads files one after the other, or stdin if there are none, until their end or ``stop``."""

    def __init__(self, paths: Sequence[str], *, raw: bool = False, detects_format: bool = False) -> None:
        """``detects_format``: no option describes the input, so it may be Parquet, or binary data by mistake."""
        self._detects_format = detects_format
        self.bytes_read = 0
        """How much of ``size`` has been read."""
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
            content = await self._content(descriptor, file_name(source))
            if content.kind is PARQUET and self._detects_format:
                chunks = self._parquet_rows(descriptor, source, content)
            else:
                self._require_text(descriptor, file_name(source), content)
                splitter = LineSplitter(source, raw=self._raw) if new_splitter is None else new_splitter(source)
                chunks = self._split(content.pieces, source, splitter)
            async for chunk in chunks:
                yield chunk

    async def files(self) -> AsyncIterator[tuple[str, AsyncIterator[bytes]]]:
        """Yield the name of each file, and its bytes in the pieces in which they arrive."""
        for path, descriptor in self._opened():
            name = "stdin" if path == STDIN else path
            content = await self._content(descriptor, name)
            self._require_text(descriptor, name, content)
            yield name, content.pieces

    def _opened(self) -> Iterator[tuple[str, int]]:
        for path in self._paths:
            if path == STDIN:
                yield path, sys.stdin.fileno()
                continue
            with open(path, "rb", buffering=0) as file:
                yield path, file.fileno()

    async def _content(self, descriptor: int, name: str) -> _Content:
        if self._raw:
            return _Content(self._pieces(descriptor))
        content = await _recognized(self._pieces(descriptor))
        if content.kind is not GZIP and content.kind is not ZSTD:
            return content
        pieces = content.pieces
        if _is_regular(descriptor):
            # The checksum is at the end, and a damaged record cannot be taken back from a topic.
            origin = os.lseek(descriptor, 0, os.SEEK_CUR) - len(content.start)
            async for _ in self._unpacked(pieces, content.kind, name, _FIX_FILE):
                pass
            self.bytes_read -= os.lseek(descriptor, 0, os.SEEK_CUR) - origin
            os.lseek(descriptor, origin, os.SEEK_SET)
            pieces = self._pieces(descriptor)
        unpacked = await _recognized(self._unpacked(pieces, content.kind, name, _FIX_STREAM))
        return unpacked._replace(is_unpacked=True)

    async def _unpacked(
        self, pieces: AsyncIterator[bytes], kind: FileKind, name: str, fix: str
    ) -> AsyncIterator[bytes]:
        import asyncio

        from ottla.cli.records.files.unpacking import GzipUnpacker, Unpacker, ZstdUnpacker

        unpacker: Unpacker = GzipUnpacker() if kind is GZIP else ZstdUnpacker()
        with closing(unpacker):
            try:
                async for piece in pieces:
                    for output in unpacker.feed(piece):
                        yield output
                        await asyncio.sleep(0)
                        if self.stopped:
                            return
                for output in () if self.stopped else unpacker.end():
                    yield output
            except EOFError:
                raise Failure(f"{name} is {kind.name}, but is truncated", fix) from None
            except ValueError as error:
                raise Failure(f"{name} is {kind.name}, but cannot be unpacked: {error}", fix) from None

    def _require_text(self, descriptor: int, name: str, content: _Content) -> None:
        """Refuse a binary file. Unknown binary data that may be lines only causes a warning."""
        subject = f"the content of {name}" if content.is_unpacked else name
        if content.kind is not None:
            conversion = "" if content.kind.conversion is None else f"{content.kind.conversion}. Otherwise "
            raise Failure(f"{subject} is {content.kind.name}, not text", conversion + _AS_BYTES)
        if not self._detects_format or not splits_binary_data(content.start):
            return
        if _is_regular(descriptor) and not content.is_unpacked:
            size = os.fstat(descriptor).st_size
            if size >= _BINARY_FILE_BYTES_MIN and os.pread(descriptor, 1, size - 1) != b"\n":
                raise Failure(f"{name} is a binary file, not text", _AS_BYTES)
        say(f"warning: {subject} is binary data, and is split at each byte 0x0A; {_AS_BYTES}")

    async def _parquet_rows(self, descriptor: int, source: str, content: _Content) -> AsyncIterator[Chunk]:
        import asyncio
        from tempfile import TemporaryFile

        try:
            from ottla.cli.records.files.parquet import parquet_values
        except ModuleNotFoundError:
            raise Failure(
                f"{file_name(source)} is a Parquet file, which needs an extra", "pip install 'ottla[analytics]'"
            ) from None
        # Parquet is read from its end, so a stream needs a copy.
        is_stream = content.is_unpacked or not _is_regular(descriptor)
        with TemporaryFile() if is_stream else open(descriptor, "rb", closefd=False) as file:  # noqa: ASYNC230
            if is_stream:
                async for piece in content.pieces:
                    file.write(piece)
            number = 0
            read_before = self.bytes_read - len(content.start)
            for values in () if self.stopped else parquet_values(file, file_name(source)):
                if not is_stream:
                    self.bytes_read = read_before + file.tell()
                yield Chunk(values, sum(map(len, values)), source, number, "row")
                number += len(values)
                await asyncio.sleep(0)
                if self.stopped:
                    return

    async def _split(self, pieces: AsyncIterator[bytes], source: str, splitter: Splitter) -> AsyncIterator[Chunk]:
        text = None if self._raw else TextFilter(source)
        size = 0
        async for piece in pieces:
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
            self.bytes_read += len(piece)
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


async def _recognized(pieces: AsyncIterator[bytes]) -> _Content:
    """Read the signature of a file. This delays no record: neither a complete line nor JSON waits for more."""
    start = b""
    async for piece in pieces:
        start += piece
        if len(start) >= SIGNATURE_BYTES or b"\n" in start or start.startswith((b"{", b"[")):
            break

    async def all_pieces() -> AsyncIterator[bytes]:
        if start:
            yield start
        async for piece in pieces:
            yield piece

    return _Content(all_pieces(), start, file_kind(start))


def _is_regular(descriptor: int) -> bool:
    return stat.S_ISREG(os.fstat(descriptor).st_mode)
