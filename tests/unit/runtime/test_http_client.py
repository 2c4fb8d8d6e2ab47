"""The HTTP client. Covers: runtime/http_client."""

import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from harness.http_stub import Reply, http_stub
from ottla.runtime.http_client import HttpClient, TransportError, environment_proxy, parse_endpoint


def client(url: str, read_seconds: float = 30) -> HttpClient:
    return HttpClient(parse_endpoint(url), connect_seconds=30, read_seconds=read_seconds)


def test_a_request_has_the_path_and_the_credentials_of_its_url() -> None:
    with http_stub(Reply(201, b"made", {"X-Id": "7"})) as server:
        http = client(server.url.replace("//", "//me:p%40ss@") + "/base/")
        response = http.request("POST", "/subjects/../a%2Fb?x=%3A", b"body")
    assert (response.status, response.body, response.headers["x-id"]) == (201, b"made", "7")
    (request,) = server.requests
    assert (request.method, request.target, request.body) == ("POST", "/base/subjects/../a%2Fb?x=%3A", b"body")
    assert request.headers["Authorization"] == "Basic bWU6cEBzcw=="
    assert http.url == f"{server.url}/base/"


@pytest.mark.parametrize("url", ["ftp://me:secret@host", "http://me:secret@", "me:secret@host:port", "http://[::1", ""])
def test_an_invalid_url_is_rejected_without_its_password(url: str) -> None:
    with pytest.raises(ValueError, match="is not a valid URL") as raised:
        parse_endpoint(url)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("password", ["sec/ret", "sec?ret", "sec#ret", "[secret", "12/secret"])
def test_a_password_that_breaks_a_url_is_named_as_the_cause(password: str) -> None:
    with pytest.raises(ValueError, match="percent-encode") as raised:
        parse_endpoint(f"https://me:{password}@host:8081")
    assert "sec" not in str(raised.value)


@pytest.mark.parametrize("status", [301, 302, 303, 307, 308])
def test_a_redirect_is_not_followed(status: int) -> None:
    with http_stub(Reply(200)) as other, http_stub(Reply(status, headers={"Location": other.url})) as server:
        response = client(server.url.replace("//", "//me:secret@")).request("GET", "/")
    assert not other.requests
    assert not response.ok
    assert f"to {other.url} (redirects are not followed" in response.status_text


def test_errors_tell_whether_the_request_was_sent() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(TransportError, match="refused") as raised:
            client(f"127.0.0.1:{unused.getsockname()[1]}").request("GET")
        assert (raised.value.sent, raised.value.refused, raised.value.permanent) == (False, True, False)
        unused.listen()
        with pytest.raises(TransportError, match="timed out") as raised:
            client(f"127.0.0.1:{unused.getsockname()[1]}", read_seconds=0.01).request("GET")
        assert (raised.value.sent, raised.value.refused) == (True, False)


@pytest.mark.parametrize("reply", [Reply(0), Reply(200, b"half", {"Content-Length": "8"})])
def test_an_incomplete_response_is_an_error_and_is_not_retried(reply: Reply) -> None:
    with http_stub(reply) as server, pytest.raises(TransportError) as raised:
        client(server.url).request("GET")
    assert raised.value.sent
    assert len(server.requests) == 1


def test_a_response_has_a_maximum_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.runtime.http_client.BODY_BYTES_MAX", 10)
    with http_stub(Reply(200, bytes(11))) as server, pytest.raises(TransportError, match="larger than 10 bytes"):
        client(server.url).request("GET")


def test_lines_arrive_before_the_response_ends() -> None:
    first_line_read = Event()

    def serve(listener: socket.socket) -> None:
        with listener.accept()[0] as connection:
            connection.recv(65536)
            connection.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n6\r\none\ntw\r\n")
            assert first_line_read.wait(30)
            connection.sendall(b"7\r\no\nthree\r\n0\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        served = threads.submit(serve, listener)
        with client(f"127.0.0.1:{listener.getsockname()[1]}").stream("GET") as response:
            lines = response.lines()
            assert next(lines) == b"one"
            first_line_read.set()
            assert list(lines) == [b"two", b"three"]
        served.result()


def test_the_environment_chooses_a_proxy_except_for_loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://plain.invalid:3128")
    monkeypatch.setenv("https_proxy", "http://secure.invalid:3128")
    monkeypatch.setenv("no_proxy", "near.invalid")
    assert environment_proxy("http://far.invalid:8081") == "http://plain.invalid:3128"
    assert environment_proxy("https://far.invalid") == "http://secure.invalid:3128"
    for host in ("near.invalid", "localhost", "127.0.0.2", "[::1]", "0.0.0.0"):
        assert environment_proxy(f"http://{host}:8081") is None


def test_the_proxy_settings_of_the_system_are_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """On macOS these two functions read them, and crash a forked process."""
    monkeypatch.delattr("urllib.request.getproxies")
    monkeypatch.delattr("urllib.request.proxy_bypass")
    monkeypatch.setenv("http_proxy", "http://plain.invalid:3128")
    monkeypatch.setenv("no_proxy", "near.invalid")
    assert environment_proxy("http://far.invalid") == "http://plain.invalid:3128"


def test_urllib3_is_imported_only_for_a_request() -> None:
    program = "import sys, ottla.services.errors, ottla.client._security.oidc; sys.exit('urllib3' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True)
