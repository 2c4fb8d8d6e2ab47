"""Unpacks gzip and zstd as the input arrives, in bounded memory. Several members or frames may follow each other."""

import os
import selectors
import subprocess
import zlib
from collections.abc import Iterator
from contextlib import suppress
from io import FileIO
from typing import Final, Protocol, cast

from ottla.runtime.children import module_command

OUTPUT_BYTES_MAX: Final = 1 << 20
"""The size of one result, whatever the compression ratio."""
_GZIP_WBITS: Final = 31


class Unpacker(Protocol):
    """Unpacks one file. Raises ``EOFError`` if it is truncated, and ``ValueError`` if it is damaged."""

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the next unpacked bytes."""

    def end(self) -> Iterator[bytes]:
        """Yield the last unpacked bytes."""

    def close(self) -> None: ...


class GzipUnpacker:
    def __init__(self) -> None:
        self._member = zlib.decompressobj(_GZIP_WBITS)

    def feed(self, data: bytes) -> Iterator[bytes]:
        while True:
            if self._member.eof:
                data = data.lstrip(b"\0")  # Like gzip, ignore the padding of block devices.
                if not data:
                    return
                self._member = zlib.decompressobj(_GZIP_WBITS)
            try:
                output = self._member.decompress(data, OUTPUT_BYTES_MAX)
            except zlib.error as error:
                raise ValueError(str(error).rpartition(": ")[2]) from None
            data = self._member.unused_data if self._member.eof else self._member.unconsumed_tail
            if output:
                yield output
            elif not data:
                return

    def end(self) -> Iterator[bytes]:
        if not self._member.eof:
            raise EOFError
        return iter(())

    def close(self) -> None:
        pass


class ZstdUnpacker:
    """cramjam streams only from one file to another, so it runs in a process between two pipes.

    ``feed`` cannot tell when that process waits for input, so the last output of one call may come with the next.
    """

    def __init__(self) -> None:
        # In its own session it does not get the terminal's Ctrl-C.
        self._process = subprocess.Popen(
            module_command("ottla.cli.records.files.zstd_process"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            start_new_session=True,
        )
        self._packed = cast(FileIO, self._process.stdin)
        self._unpacked = cast(FileIO, self._process.stdout)
        self._errors = cast(FileIO, self._process.stderr)
        os.set_blocking(self._packed.fileno(), False)

    def feed(self, data: bytes) -> Iterator[bytes]:
        rest = memoryview(data)
        with selectors.DefaultSelector() as selector:
            selector.register(self._packed, selectors.EVENT_WRITE)
            selector.register(self._unpacked, selectors.EVENT_READ)
            while rest:
                if any(key.fileobj is self._unpacked for key, _ in selector.select()):
                    yield self._read()
                    continue
                with suppress(BrokenPipeError):  # The end of the output follows, with the reason.
                    rest = rest[self._packed.write(rest) or 0 :]

    def end(self) -> Iterator[bytes]:
        self._packed.close()
        while output := self._read():
            yield output

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def _read(self) -> bytes:
        output = self._unpacked.read(OUTPUT_BYTES_MAX)
        if output or not self._process.wait():
            return output
        reason = self._errors.read().decode(errors="replace").strip()
        raise EOFError if reason == "incomplete frame" else ValueError(reason or "the decoder was killed")
