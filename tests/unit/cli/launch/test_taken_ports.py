"""What `ottla start` and `ottla demo` do if another process has one of their ports."""

import errno
import io

import pytest

from ottla.cli.demo import platform
from ottla.cli.launch import embedded_services


def with_port_taken(taken: int | None, number: int = errno.EADDRINUSE):
    """Return a stand-in for ``open_socket``: a test must not bind the usual ports."""

    def open_socket(_host: str, port: int) -> io.StringIO:
        if port == taken:
            raise OSError(number, "refused")
        return io.StringIO()

    return open_socket


@pytest.mark.parametrize(
    ("taken", "number", "fix"),
    [
        (8080, errno.EADDRINUSE, "`--services registry,connect,sql,console:0,rest`"),
        (8081, errno.EADDRINUSE, "`--services registry:0,connect,sql,console,rest`"),
        (8082, errno.EADDRINUSE, "`--services registry,connect,sql,console,rest:0`"),
        (8088, errno.EADDRNOTAVAIL, "set ottla.services.host to an address of this machine"),
    ],
)
def test_a_disabled_service_comes_with_a_fix(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], taken: int, number: int, fix: str
) -> None:
    monkeypatch.setattr(embedded_services, "open_socket", with_port_taken(taken, number))
    sockets = embedded_services.open_sockets(embedded_services.chosen_services(None, usual_port=True), "127.0.0.1")
    assert len(sockets) == 4
    assert fix in capsys.readouterr().err


@pytest.mark.parametrize(("taken", "port"), [(None, 9092), (9092, 0), (8083, 0), (8082, 9092)])
def test_the_demo_takes_free_ports_beside_another_process(
    monkeypatch: pytest.MonkeyPatch, taken: int | None, port: int
) -> None:
    monkeypatch.setattr(platform, "open_socket", with_port_taken(taken))
    assert platform._choose_port() == port
