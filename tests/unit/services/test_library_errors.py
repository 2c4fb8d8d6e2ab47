"""The exceptions of HTTP and database libraries, and users' own rules. Covers: services/library_errors."""

import socket
import sqlite3
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing
from email.message import Message
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import ProxyHandler, build_opener

import pytest

from ottla.services import errors
from ottla.services.errors import ErrorClass, FatalError, classify, register_error

BAD_RECORD = ErrorClass.BAD_RECORD
RETRIABLE = ErrorClass.RETRIABLE
FATAL = ErrorClass.FATAL


def class_of(error: BaseException) -> ErrorClass:
    return classify(error, BAD_RECORD)


def raised_by(function: Callable[[], object]) -> Exception:
    try:
        function()
    except Exception as error:
        return error
    raise AssertionError("nothing was raised")


@pytest.fixture(autouse=True)
def no_user_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(errors, "_USER_RULES", [])


@pytest.fixture
def refusing_port() -> Iterator[int]:
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield bound.getsockname()[1]


def get_with_requests(requests: Any, port: int) -> None:
    with requests.Session() as session:
        session.trust_env = False
        session.get(f"http://127.0.0.1:{port}")


CONNECT: dict[str, Callable[[Any, int], object]] = {
    "urllib": lambda _, port: build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}"),
    "urllib3": lambda urllib3, port: urllib3.HTTPConnectionPool("127.0.0.1", port).request("GET", "/"),
    "requests": get_with_requests,
    "httpx": lambda httpx, port: httpx.get(f"http://127.0.0.1:{port}", trust_env=False),
    "psycopg": lambda psycopg, port: psycopg.connect(host="127.0.0.1", port=port),
    "pymysql": lambda pymysql, port: pymysql.connect(host="127.0.0.1", port=port, user="test"),
}


@pytest.mark.parametrize("library", CONNECT)
def test_a_refused_connection_is_retriable(library: str, refusing_port: int) -> None:
    module = pytest.importorskip(library)
    assert class_of(raised_by(lambda: CONNECT[library](module, refusing_port))) is RETRIABLE


@pytest.mark.parametrize(
    ("status", "expected"),
    [(400, BAD_RECORD), (401, FATAL), (404, BAD_RECORD), (429, RETRIABLE), (500, RETRIABLE), (503, RETRIABLE)],
)
def test_an_http_error_has_the_class_of_its_status(status: int, expected: ErrorClass) -> None:
    requests = pytest.importorskip("requests")
    httpx = pytest.importorskip("httpx")
    response = requests.Response()
    response.status_code = status
    assert class_of(raised_by(response.raise_for_status)) is expected
    assert class_of(raised_by(httpx.Response(status, request=httpx.Request("GET", "/")).raise_for_status)) is expected
    with HTTPError("/", status, "", Message(), BytesIO()) as error:
        assert class_of(error) is expected


def test_a_malformed_url_is_a_bad_record_and_an_untrusted_certificate_is_fatal() -> None:
    assert class_of(raised_by(lambda: pytest.importorskip("requests").get("no scheme"))) is BAD_RECORD
    assert class_of(URLError("unknown url type")) is BAD_RECORD
    assert class_of(URLError(ssl.SSLCertVerificationError())) is FATAL


@pytest.mark.parametrize(
    ("state", "number", "expected"),
    [
        ("57P01", 1053, RETRIABLE),
        ("40P01", 1213, RETRIABLE),
        ("28P01", 1045, FATAL),
        ("42P01", 1146, FATAL),
        ("23505", 1062, BAD_RECORD),
        ("54000", 1118, BAD_RECORD),
    ],
)
def test_a_database_error_has_the_class_of_its_code(state: str, number: int, expected: ErrorClass) -> None:
    assert class_of(pytest.importorskip("psycopg").errors.lookup(state)()) is expected
    assert class_of(pytest.importorskip("pymysql").OperationalError(number, "text")) is expected


def test_a_locked_database_is_retriable_and_a_violated_constraint_is_not(tmp_path: Path) -> None:
    path = tmp_path / "db"
    with closing(sqlite3.connect(path)) as first, closing(sqlite3.connect(path, timeout=0)) as second:
        first.execute("CREATE TABLE numbers (number PRIMARY KEY)")
        insert = "INSERT INTO numbers VALUES (1)"
        first.execute(insert)
        assert class_of(raised_by(lambda: second.execute(insert))) is RETRIABLE
        assert class_of(raised_by(lambda: first.execute(insert))) is BAD_RECORD


def test_a_name_counts_only_in_its_own_package() -> None:
    assert class_of(type("Timeout", (Exception,), {"__module__": "shop"})()) is BAD_RECORD
    assert class_of(type("Slow", (pytest.importorskip("requests").Timeout,), {"__module__": "shop"})()) is RETRIABLE


class QuotaError(Exception):
    pass


def test_the_newest_matching_rule_of_the_user_decides() -> None:
    register_error(QuotaError, "retriable")
    register_error(QuotaError, "fatal", when=lambda error: error.args == ("monthly",))
    register_error(URLError, "bad_record")
    assert class_of(QuotaError("hourly")) is RETRIABLE
    assert class_of(QuotaError("monthly")) is FATAL
    assert class_of(URLError(ConnectionRefusedError())) is BAD_RECORD


def test_a_rule_that_fails_skips_no_record() -> None:
    register_error(QuotaError, "bad_record", when=lambda error: error.args[0])
    error = QuotaError()
    assert [class_of(error), class_of(error)] == [FATAL, FATAL]
    assert error.__notes__ == [
        "the when= of register_error(QuotaError) has raised IndexError: tuple index out of range"
    ]


@pytest.mark.parametrize("kind", [Exception, OSError, ConnectionError, TimeoutError, FatalError])
def test_the_errors_of_the_runtime_cannot_be_classified(kind: type[Exception]) -> None:
    with pytest.raises(ValueError, match="Ottla raises it too"):
        register_error(kind, "bad_record")


def test_a_malformed_rule_is_rejected() -> None:
    register: Any = register_error
    with pytest.raises(TypeError, match="takes an exception class"):
        register(QuotaError(), "fatal")
    with pytest.raises(ValueError, match="not 'retry'"):
        register(QuotaError, "retry")
    with pytest.raises(TypeError, match="takes a function"):
        register(QuotaError, "fatal", when=True)
