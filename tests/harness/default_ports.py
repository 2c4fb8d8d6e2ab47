"""A pytest plugin that keeps tests away from the default ports, where a developer's own `ottla start` may listen.

A test fails if the test process binds such a port or connects to one, and the call does not take place. Child
processes and native libraries (librdkafka, connections of uvloop) are out of reach: give them explicit addresses.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Generator
from typing import Any

import pytest

PORTS = {
    9092: "the broker",
    9093: "the controller",
    8080: "the console",
    8081: "the registry",
    8082: "the REST proxy",
    8083: "Connect",
    8088: "SQL",
}

_refused: list[str] = []
"""The calls since the last report. The product may handle the error of a call, so the error alone fails no test."""


def pytest_configure(config: pytest.Config) -> None:
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    for name in ("bind", "connect", "connect_ex"):
        patch.setattr(socket.socket, name, _guarded(getattr(socket.socket, name)))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if _refused:
        text = "\n".join(dict.fromkeys(_refused))
        _refused.clear()
        if report.failed:
            report.sections.append(("default ports", text))
        else:
            report.outcome = "failed"
            report.longrepr = text
    return report


def _guarded(method: Callable[[socket.socket, Any], Any]) -> Callable[[socket.socket, Any], Any]:
    def call(sock: socket.socket, address: Any) -> Any:
        if sock.family in (socket.AF_INET, socket.AF_INET6) and address[1] in PORTS:
            host, port = address[:2]
            text = f"{method.__name__} of {host}:{port}, the default port of {PORTS[port]}: use port 0 or free_port()"
            _refused.append(text)
            raise PermissionError(errno.EACCES, text)
        return method(sock, address)

    return call
