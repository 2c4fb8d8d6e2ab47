"""``fdatasync`` of many files with one system call: Linux's asynchronous I/O (``io_submit`` with IOCB_CMD_FDSYNC).

The kernel syncs the files at the same time, and reports the end through an event descriptor that the event loop
watches. No thread of this process waits for the disk, so the interpreter lock does not change hands for each file. Six
files of 16 KiB took 0.5 ms with 0.08 ms of CPU time. A thread that syncs one after the other took 1.5 ms with 0.55 ms.

If the kernel, the C library or a sandbox does not allow it, ``open`` returns None, and threads sync the files.
Structures and numbers are from ``linux/aio_abi.h`` and ``asm/unistd.h``.
"""

import errno
import os
import platform
import struct
import sys
from collections.abc import Sequence
from threading import Lock, Thread
from typing import Any, Final, NamedTuple, Self

from msgspec import Struct

FILES_MAX: Final = 128
"""The most syncs that can run at the same time. Threads do the others."""

_COMMAND_FDSYNC: Final = 3
_FLAG_EVENT_DESCRIPTOR: Final = 1
_CONTROL_BLOCK: Final = struct.Struct("<QIiHhIQQqQII")
"""data, key, rw_flags, opcode, priority, descriptor, buffer, bytes, offset, reserved, flags, event descriptor"""
_EVENT: Final = struct.Struct("<QQqq")
"""data, control block, result (0 or a negative error number), second result"""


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


class Synced(Struct, frozen=True, order=True):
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
        self._get_events = ctypes.c_long(calls.get_events)
        self._none, self._all = ctypes.c_long(0), ctypes.c_long(FILES_MAX)
        self._event_descriptor = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._lock = Lock()
        self._closed = False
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
        except (ImportError, OSError, AttributeError):
            pass
        return None

    def fileno(self) -> int:
        """Return the event descriptor. It is readable if ``reap`` has results."""
        return self._event_descriptor

    def submit(self, syncs: Sequence[tuple[int, int]]) -> int:
        """Begin the given syncs, each a ``(token, descriptor)``, and return how many were accepted.

        The first ``FILES_MAX - in_flight`` are accepted at most, and none if the file system does not support the call.
        The descriptors must stay open until ``reap`` or ``close`` has returned their results.
        """
        with self._lock:
            count = min(len(syncs), FILES_MAX - self.in_flight)
            if self._closed or count <= 0:
                return 0
            for index, (token, descriptor) in enumerate(syncs[:count]):
                _CONTROL_BLOCK.pack_into(
                    self._blocks,
                    index * _CONTROL_BLOCK.size,
                    token,
                    0,
                    0,
                    _COMMAND_FDSYNC,
                    0,
                    descriptor,
                    0,
                    0,
                    0,
                    0,
                    _FLAG_EVENT_DESCRIPTOR,
                    self._event_descriptor,
                )
            long = self._ctypes.c_long
            taken = int(self._call(long(self._calls.submit), self._context, long(count), self._pointers))
            if taken < 0:
                return 0
            self.in_flight += taken
            return taken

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
            ended: list[Synced] = []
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

    def _collect(self, at_least: int) -> list[Synced]:
        call, least = self._call, self._none
        if at_least:
            call, least = self._call_and_wait, self._ctypes.c_long(at_least)
        count = int(call(self._get_events, self._context, least, self._all, self._events, None))
        if count < 0:
            code = self._ctypes.get_errno()
            if code == errno.EINTR:
                return []
            raise OSError(code, "io_getevents failed")
        self.in_flight -= count
        ended = []
        for index in range(count):
            token, _, result, _ = _EVENT.unpack_from(self._events, index * _EVENT.size)
            ended.append(Synced(token, -result if result < 0 else 0))
        return ended
