"""``fdatasync`` of many files with one system call: Linux's asynchronous I/O (``io_submit`` with IOCB_CMD_FDSYNC).

The kernel syncs the files at the same time, and reports the end through an event descriptor that the event loop
watches. No thread of this process waits for the disk, so the interpreter lock does not change hands for each file. Six
files of 16 KiB took 0.5 ms with 0.08 ms of CPU time. A thread that syncs one after the other took 1.5 ms with 0.55 ms.

The kernel does that work on the core of the thread that submits it. So a round of several files is submitted by another
thread (``submit_loop``), and leaves the event loop's core to the requests.

If the kernel, the C library or a sandbox does not allow it, ``open`` returns None, and threads sync the files.
Structures and numbers are from ``linux/aio_abi.h`` and ``asm/unistd.h``.
"""

import errno
import os
import platform
import struct
import sys
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from threading import Lock, Thread
from typing import Any, Final, NamedTuple, Self

from msgspec import Struct

from ottla.runtime.fsync import sync_fully

FILES_MAX: Final = 128
"""The most syncs that can run at the same time. Threads do the others."""
FILES_FOR_THREAD_MIN: Final = 2
"""The event loop submits a single sync itself, because to wake the thread would add to the latency of a lone record."""

_COMMAND_FDSYNC: Final = 3
_FLAG_EVENT_DESCRIPTOR: Final = 1
_CONTROL_BLOCK: Final = struct.Struct("<Q8xH2xI32xII")
"""Of ``struct iocb``: data, opcode, descriptor, flags and event descriptor. The other fields are zero."""
_EVENT: Final = struct.Struct("<Q8xq8x")
"""Of ``struct io_event``: data, and the result, which is 0 or a negative error number."""


class _Calls(NamedTuple):
    setup: int
    destroy: int
    get_events: int
    submit: int


_CALLS: Final = {
    "x86_64": _Calls(setup=206, destroy=207, get_events=208, submit=209),
    "aarch64": _Calls(setup=0, destroy=1, get_events=4, submit=2),
    "riscv64": _Calls(setup=0, destroy=1, get_events=4, submit=2),
}


class Synced(Struct, frozen=True, order=True, gc=False):
    """The result of one sync. ``error`` is 0 or an ``errno``."""

    token: int
    error: int


class KernelSync:
    """A queue of syncs in the kernel.

    Call ``submit`` and ``reap`` on the event loop. ``close`` may be called from any thread.
    """

    def __init__(self, ctypes: Any, calls: _Calls, context: Any) -> None:
        self._ctypes = ctypes
        # ``PyDLL`` keeps the interpreter lock. Releasing it would take longer than a call that does not block.
        self._call = ctypes.PyDLL(None, use_errno=True).syscall
        self._call_and_wait = ctypes.CDLL(None, use_errno=True).syscall
        self._call.restype = self._call_and_wait.restype = ctypes.c_long
        self._calls = calls
        self._context = context
        self._blocks = ctypes.create_string_buffer(_CONTROL_BLOCK.size * FILES_MAX)
        start = ctypes.addressof(self._blocks)
        self._pointers = (ctypes.c_void_p * FILES_MAX)(
            *(start + _CONTROL_BLOCK.size * index for index in range(FILES_MAX))
        )
        self._events = ctypes.create_string_buffer(_EVENT.size * FILES_MAX)
        # Created once, because each sync needs them.
        self._submit, self._get_events = ctypes.c_long(calls.submit), ctypes.c_long(calls.get_events)
        self._none, self._all = ctypes.c_long(0), ctypes.c_long(FILES_MAX)
        self._event_descriptor = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._lock = Lock()
        self._closed = False
        self._thread: _SubmitThread | None = None
        self._may_start_thread = True
        self.in_flight = 0

    @classmethod
    def open(cls) -> Self | None:
        """Return a queue, or None if the system has none."""
        calls = _CALLS.get(platform.machine())
        if not sys.platform.startswith("linux") or calls is None or sys.maxsize < 2**32 or not hasattr(os, "eventfd"):
            return None
        try:
            import ctypes  # noqa: PLC0415  (only where it is used: it costs a start 2 ms)

            context = ctypes.c_ulong(0)
            queue = cls(ctypes, calls, context)
            if queue._set_up():
                return queue
        except ImportError, OSError, AttributeError:
            pass
        return None

    def fileno(self) -> int:
        """Return the event descriptor. It is readable if ``reap`` has results."""
        return self._event_descriptor

    def submit(self, syncs: Sequence[tuple[int, int]]) -> int:
        """Begin a round of syncs, each a ``(token, descriptor)``, and return how many were accepted.

        The first ``FILES_MAX`` are accepted at most. None is accepted while another round runs, or if the file system
        does not support the call. The descriptors must stay open until ``reap`` or ``close`` has returned the results.
        """
        with self._lock:
            if self._closed or self.in_flight or not syncs:
                return 0
            syncs = syncs[:FILES_MAX]
            for index, (token, descriptor) in enumerate(syncs):
                position = index * _CONTROL_BLOCK.size
                _CONTROL_BLOCK.pack_into(
                    self._blocks,
                    position,
                    token,
                    _COMMAND_FDSYNC,
                    descriptor,
                    _FLAG_EVENT_DESCRIPTOR,
                    self._event_descriptor,
                )
            if len(syncs) >= FILES_FOR_THREAD_MIN and (thread := self._submit_thread()) is not None:
                thread.submit(syncs)
                self.in_flight = len(syncs)
            else:
                taken = self._call(self._submit, self._context, self._ctypes.c_long(len(syncs)), self._pointers)
                self.in_flight = max(taken, 0)
            return self.in_flight

    def reap(self) -> list[Synced]:
        """Return the syncs that have ended since the last call. Does not block."""
        with self._lock:
            if self._closed:
                return []
            try:
                os.eventfd_read(self._event_descriptor)
            except BlockingIOError:
                return []
            return self._collect(0)

    def close(self) -> list[Synced]:
        """Wait for the running syncs, end the queue, and return the results.

        The event descriptor stays open. The caller must stop watching it, and then call ``close_descriptor``.
        """
        with self._lock:
            if self._closed:
                return []
            self._closed = True
            if self._thread is not None:
                self._thread.stop()
            ended = self._collect(0)
            while self.in_flight:
                ended += self._collect(self.in_flight)
            # The kernel waits until no processor can access the queue any more, about 30 ms. A thread does that, so
            # that the caller does not have to wait.
            Thread(target=self._destroy, name="ottla-kernel-sync-end", daemon=True).start()
            return ended

    def close_descriptor(self) -> None:
        os.close(self._event_descriptor)

    def _destroy(self) -> None:
        self._call_and_wait(self._ctypes.c_long(self._calls.destroy), self._context)

    def _set_up(self) -> bool:
        long = self._ctypes.c_long
        if self._call(long(self._calls.setup), long(FILES_MAX), self._ctypes.byref(self._context)) == 0:
            return True
        self.close_descriptor()
        return False

    def _submit_thread(self) -> "_SubmitThread | None":
        """Return the thread, which starts at the first call, or None if there is none that takes rounds."""
        if self._may_start_thread:
            self._may_start_thread = False
            # No compiler, no free descriptors or no more threads: the event loop submits all rounds.
            with suppress(ImportError, OSError, RuntimeError):
                from ottla.storage.flush.submit_loop import submit_rounds  # noqa: PLC0415 - start time

                arguments = self._calls.submit, self._context.value, self._ctypes.addressof(self._pointers)
                self._thread = _SubmitThread(lambda counts: submit_rounds(counts, *arguments), self._event_descriptor)
        return None if self._thread is None or self._thread.was_refused else self._thread

    def _collect(self, at_least: int) -> list[Synced]:
        call, least = self._call, self._none
        if at_least:
            call, least = self._call_and_wait, self._ctypes.c_long(at_least)
        count = call(self._get_events, self._context, least, self._all, self._events, None)
        if count < 0 and (code := self._ctypes.get_errno()) != errno.EINTR:
            raise OSError(code, "io_getevents failed")
        events = _EVENT.iter_unpack(self._events[: max(count, 0) * _EVENT.size])
        ended = [Synced(token, -result if result < 0 else 0) for token, result in events]
        while self._thread is not None and self._thread.ended:
            ended.append(self._thread.ended.popleft())
        self.in_flight -= len(ended)
        return ended


class _SubmitThread:
    """Submits one round at a time, whose control blocks are ready.

    If the kernel refuses a sync, the round has been accepted already. So the thread syncs the remaining files itself,
    adds the results to ``ended``, signals the event descriptor, and takes no further round.
    """

    def __init__(self, submit_rounds: Callable[[int], range | None], event_descriptor: int) -> None:
        self.ended: deque[Synced] = deque()
        self.was_refused = False
        self._submit_rounds = submit_rounds
        self._event_descriptor = event_descriptor
        self._syncs: Sequence[tuple[int, int]] = ()
        self._read_end, self._write_end = os.pipe()
        self._thread = Thread(target=self._serve, name="ottla-kernel-sync", daemon=True)
        try:
            self._thread.start()
        except RuntimeError:
            os.close(self._read_end)
            os.close(self._write_end)
            raise

    def submit(self, syncs: Sequence[tuple[int, int]]) -> None:
        self._syncs = syncs
        os.write(self._write_end, bytes((len(syncs),)))

    def stop(self) -> None:
        """Wait until the last round has been submitted, and end the thread."""
        # To close the pipe would not suffice, because a forked process keeps it open.
        os.write(self._write_end, bytes(1))
        self._thread.join()
        os.close(self._read_end)
        os.close(self._write_end)

    def _serve(self) -> None:
        refused = self._submit_rounds(self._read_end)
        if refused is None:
            return
        self.was_refused = True
        for token, descriptor in [self._syncs[index] for index in refused]:
            try:
                sync_fully(descriptor)
            except OSError as error:
                self.ended.append(Synced(token, error.errno or errno.EIO))
            else:
                self.ended.append(Synced(token, 0))
            os.eventfd_write(self._event_descriptor, 1)
