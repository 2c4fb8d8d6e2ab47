"""Ports that a broker keeps while it is down, and the port of a service that has not started yet.

A socket that is bound and does not listen refuses connections, and the system gives its port to no other socket. Linux
lets the broker bind and listen beside that socket while both have SO_REUSEADDR, so the port is never free. Other
systems do not, and the socket is closed for as long as the broker runs.
"""

import selectors
import socket
import sys
import threading
from collections.abc import Callable
from typing import Final

CAN_SHARE: Final = sys.platform == "linux"


class ReservedPort:
    """A port of ``host``; a free one for ``port`` 0. Raises ``OSError``."""

    def __init__(self, host: str = "127.0.0.1", port: int = 0) -> None:
        self._host = host
        self._socket = _bound_socket(host, port)
        self.port: int = self._socket.getsockname()[1]

    def lend(self) -> None:
        """Let the broker bind the port."""
        if CAN_SHARE:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        else:
            self._socket.close()

    def take_back(self) -> None:
        """Keep all others from binding the port. Call this when the broker has closed it."""
        if not CAN_SHARE:
            self._socket.close()
            self._socket = _bound_socket(self._host, self.port)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)

    def close(self) -> None:
        self._socket.close()


def _bound_socket(host: str, port: int) -> socket.socket:
    bound = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        if port:
            # Connections of an earlier listener may still be in TIME_WAIT.
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind((host, port))
    except OSError:
        bound.close()
        raise
    return bound


class OnDemandSocket:
    """A listening socket whose server starts with the first connection."""

    def __init__(self, try_start: Callable[[], bool]) -> None:
        """A thread calls ``try_start`` while a connection waits, until it returns True."""
        self.listening = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listening.getsockname()[1]}"
        self._closing, self._closer = socket.socketpair()
        self._thread = threading.Thread(target=self._watch, args=(try_start,), name="ottla test socket", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._closer.send(b"\0")
        self._thread.join()
        for opened in (self.listening, self._closing, self._closer):
            opened.close()

    def _watch(self, try_start: Callable[[], bool]) -> None:
        with selectors.DefaultSelector() as selector:
            selector.register(self.listening, selectors.EVENT_READ)
            selector.register(self._closing, selectors.EVENT_READ)
            while not any(key.fileobj is self._closing for key, _ in selector.select()):
                if try_start():
                    return
