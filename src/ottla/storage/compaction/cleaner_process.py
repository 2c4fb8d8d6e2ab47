"""The process that cleans logs for a broker, so that cleaning takes no time from the broker's interpreter.

Only the broker starts ``python -m ottla.storage.compaction.cleaner_process``. The two exchange lines:

1. The broker writes a ``CleaningOrder``, as JSON, to the standard input of this process.
2. The process answers ``Cleaned`` for each cleaned segment, and waits. When the broker has replaced the old segments,
   it writes the line ``go``.
3. At the end the process answers ``Finished`` or ``Failed``.

The line ``stop`` ends a cleaning early. The end of the input ends the process, so it does not outlive its broker. The
process looks for both after every read and write.
"""

import errno
import os
import select
import sys
import time
from contextlib import suppress
from typing import Final

import msgspec

from ottla.records.errors import CorruptRecord
from ottla.storage.compaction.cleaner import CleaningPass, CleaningStuck
from ottla.storage.compaction.cleaner_protocol import GO, STOP, Cleaned, CleaningOrder, Failed, Finished, Reply
from ottla.storage.disk import Bytes, Disk
from ottla.storage.errors import CorruptLogError

NICENESS: Final = 10
THROTTLE_INTERVAL_S: Final = 0.3
PIPE_READ_BYTES: Final = 1 << 16


class Stopped(Exception):
    """The broker has ended this cleaning."""


class SparingDisk(Disk):
    """Fails a write that would go below the floor of the reserve. The size of a cleaned segment is not known before,
    and one that is much smaller than its sources is just what a full disk needs."""

    def __init__(self, directory: str, reserve_bytes: int) -> None:
        self.reserve_bytes = reserve_bytes
        self._directory = directory

    def write(self, fd: int, data: Bytes, position: int) -> None:
        if self.spare_bytes(self._directory) < memoryview(data).nbytes:
            raise OSError(errno.ENOSPC, "too little free space for the cleaned segment")
        super().write(fd, data, position)


class Orders:
    """Reads the lines of the standard input, and limits the rate of the present cleaning."""

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._buffer = b""
        self._bytes_per_second = float("inf")
        self._since = 0.0
        self._bytes = 0

    def next_line(self) -> bytes:
        """Wait for a line and return it. The end of the input ends the process."""
        while b"\n" not in self._buffer:
            self._fill()
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line

    def limit(self, bytes_per_second: float) -> None:
        """Set the rate, and begin a new interval of measurement."""
        self._bytes_per_second = bytes_per_second
        self._since = time.monotonic()
        self._bytes = 0

    def wait_go(self) -> None:
        """Wait for the line ``go``. Raises ``Stopped`` if another line comes."""
        if self.next_line() != GO:
            raise Stopped

    def moved(self, size: int) -> None:
        """Count bytes that were read or written, and wait if the rate is too high. Raises ``Stopped``."""
        self._bytes += size
        elapsed = time.monotonic() - self._since
        pause = 0.0
        if elapsed >= THROTTLE_INTERVAL_S or self._bytes > self._bytes_per_second * THROTTLE_INTERVAL_S:
            pause = max(self._bytes / self._bytes_per_second - elapsed, 0.0)
        if self._buffer:
            # The line came together with the order.
            raise Stopped
        if select.select([self._fd], [], [], pause)[0]:
            self._fill()
            raise Stopped
        if elapsed >= THROTTLE_INTERVAL_S:
            self.limit(self._bytes_per_second)

    def _fill(self) -> None:
        data = os.read(self._fd, PIPE_READ_BYTES)
        if not data:
            raise SystemExit(0)
        self._buffer += data


def serve(orders: Orders, out: int) -> None:
    """Carry out one order after the other, without an end."""
    decoder = msgspec.json.Decoder(CleaningOrder)
    while True:
        line = orders.next_line()
        if line not in (GO, STOP):
            # The line ``stop`` may arrive after the cleaning has ended. Then it is ignored.
            answer(out, _clean(decoder.decode(line), orders, out))


def answer(out: int, reply: Reply) -> None:
    data = memoryview(msgspec.json.encode(reply) + b"\n")
    while data:
        data = data[os.write(out, data) :]


def _clean(order: CleaningOrder, orders: Orders, out: int) -> Finished | Failed:
    orders.limit(order.bytes_per_second_max)
    work = CleaningPass(order.job, SparingDisk(order.job.directory, order.reserve_bytes), orders.moved)
    try:
        end_offset = work.build_map()
        for group in work.groups():
            answer(out, Cleaned(segment=work.clean(group)))
            orders.wait_go()
        return Finished(end_offset=end_offset, keys=len(work.map), keys_max=work.map.entries_max)
    except Stopped:
        with suppress(OSError):
            work.drop_leftovers()
        return Failed(reason="stopped", stopped=True)
    except (CorruptLogError, CorruptRecord, CleaningStuck, ValueError) as error:
        return Failed(reason=str(error))
    except MemoryError as error:
        return Failed(reason=f"out of memory: {error}")
    except OSError as error:
        return Failed(reason=str(error), errno=error.errno)


def main() -> None:
    os.nice(NICENESS)
    try:
        serve(Orders(sys.stdin.fileno()), sys.stdout.fileno())
    except ConnectionError:
        # The broker has ended.
        raise SystemExit(0) from None


if __name__ == "__main__":
    main()
