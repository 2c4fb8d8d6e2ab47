"""One table of an identity provider's responses, through everything that uses the client credentials grant."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from harness.http_stub import Reply, http_stub
from ottla.broker.authentication.node_login import _sasl
from ottla.client import AuthenticationError
from ottla.client._config.translation import admin_options
from ottla.config.authentication import LoginConfig
from ottla.connect.api import RetriableError
from ottla.connect.testing import SinkTester
from ottla.formats.registry_client import RegistryClient, RegistryClientError
from ottla.runtime import token_grant
from ottla.runtime.http_client import basic_auth
from ottla.services.security.peers import authorization_of

Authorize = Callable[[], str]
"""Returns the ``Authorization`` header that a caller sends next."""
SECRET = "s&t"


def client_sasl(url: str) -> object:
    config = {
        "bootstrap.servers": "127.0.0.1:1",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.token.endpoint.url": url,
        "sasl.oauthbearer.client.id": "id",
        "sasl.oauthbearer.client.secret": SECRET,
        "sasl.oauthbearer.scope": "read",
    }
    return admin_options(config)["sasl"]


@contextmanager
def awaited(sasl: object) -> Iterator[Authorize]:
    with asyncio.Runner() as runner:
        yield lambda: f"Bearer {runner.run(sasl.token())}"


def kafka_client(url: str) -> Iterator[Authorize]:
    with awaited(client_sasl(url)) as authorize:
        yield authorize


def broker(url: str) -> Iterator[Authorize]:
    login = LoginConfig(mechanism="OAUTHBEARER", name="id", secret=SECRET, token_url=url, scope="read")
    with awaited(_sasl(login)) as authorize:
        yield authorize


def service_peer(url: str) -> Iterator[Authorize]:
    sasl = client_sasl(url)
    yield lambda: authorization_of(sasl)


def registry_client(url: str) -> Iterator[Authorize]:
    config = {
        "bearer.auth.credentials.source": "OAUTHBEARER",
        "bearer.auth.issuer.endpoint.url": url,
        "bearer.auth.client.id": "id",
        "bearer.auth.client.secret": SECRET,
        "bearer.auth.scope": "read",
        "max.retries": "0",
    }
    with http_stub(Reply(200, {"schema": '"string"'})) as registry:
        client = RegistryClient(registry.url, config)

        def authorize() -> str:
            client.schema(len(registry.requests) + 1)
            return registry.requests[-1].headers["Authorization"]

        yield authorize


def http_sink(url: str) -> Iterator[Authorize]:
    config = {
        "connector.class": "HttpSinkConnector",
        "topics": "t",
        "auth.type": "OAUTH2",
        "oauth2.token.url": url,
        "oauth2.client.id": "id",
        "oauth2.client.secret": SECRET,
        "oauth2.client.scope": "read",
    }
    with http_stub(Reply(200)) as api, SinkTester(config | {"http.api.url": api.url}) as sink:

        def authorize() -> str:
            sink.send("t", "v")
            return api.requests[-1].headers["Authorization"]

        yield authorize


@pytest.fixture(params=[kafka_client, broker, service_peer, registry_client, http_sink])
def caller(request: pytest.FixtureRequest) -> Callable[[str], Iterator[Authorize]]:
    return contextmanager(request.param)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monotonic = Mock(return_value=1000.0)
    monkeypatch.setattr(token_grant, "monotonic", monotonic)
    return monotonic


@pytest.mark.parametrize("expires_in", [100, 100.0, "100"])
def test_a_token_is_kept_for_most_of_its_lifetime(caller: Callable, clock: Mock, expires_in: object) -> None:
    with http_stub(Reply(200, {"access_token": "new"})) as issuer, caller(f"{issuer.url}/token?a=1") as authorize:
        issuer.script.append(Reply(200, {"access_token": "old", "expires_in": expires_in}))
        sent = []
        for clock.return_value in (1000, 1079, 1080):
            sent.append(authorize())
    assert sent == ["Bearer old", "Bearer old", "Bearer new"]
    requests = [(request.target, request.headers["Authorization"], request.body) for request in issuer.requests]
    assert requests == 2 * [("/token?a=1", basic_auth("id", SECRET), b"grant_type=client_credentials&scope=read")]


@pytest.mark.parametrize("lifetime", [{}, {"expires_in": None}, {"expires_in": 0}])
def test_only_the_sink_keeps_a_token_without_a_lifetime(caller: Callable, lifetime: dict[str, object]) -> None:
    with http_stub(Reply(200, {"access_token": "t", **lifetime})) as issuer, caller(issuer.url) as authorize:
        assert [authorize(), authorize()] == ["Bearer t"] * 2
    # The sink alone asks for a new token when one is refused.
    assert len(issuer.requests) == (1 if caller.__name__ == "http_sink" else 2)


class Failure(NamedTuple):
    reply: Reply
    reason: str
    is_outage: bool = False


NO_TOKEN = "its response is not JSON with a token in access_token"
FAILURES = [
    Failure(Reply(401, {"error": "invalid_client"}), "401 Unauthorized .*invalid_client"),
    Failure(Reply(302, headers={"Location": "/login"}), "302 "),
    Failure(Reply(429), "429 ", is_outage=True),
    Failure(Reply(503, b"\xff"), "503 ", is_outage=True),
    Failure(Reply(0), "", is_outage=True),
    Failure(Reply(200, b"<html>"), NO_TOKEN),
    Failure(Reply(200, ["t"]), NO_TOKEN),
    Failure(Reply(200, {"token": "t"}), NO_TOKEN),
    Failure(Reply(200, {"access_token": None}), NO_TOKEN),
    Failure(Reply(200, {"access_token": ""}), NO_TOKEN),
    Failure(Reply(200, {"access_token": "two\r\nlines"}), "its access_token is not printable ASCII"),
    Failure(Reply(200, {"access_token": "t", "expires_in": "soon"}), "its expires_in is not a number"),
]


@pytest.mark.parametrize("failure", FAILURES, ids=lambda failure: f"{failure.reply.status} {failure.reply.body}")
def test_only_an_outage_is_retriable_and_no_failure_is_kept(caller: Callable, failure: Failure) -> None:
    errors = (AuthenticationError, ConnectionError, RegistryClientError, RetriableError)
    with http_stub(Reply(200, {"access_token": "t"})) as issuer, caller(issuer.url) as authorize:
        issuer.script.append(failure.reply)
        with pytest.raises(errors, match=f"returned no token: {failure.reason}") as raised:
            authorize()
        assert is_retried(raised.value, caller.__name__) == failure.is_outage
        assert SECRET not in str(raised.value)
        assert authorize() == "Bearer t"


def is_retried(error: Exception, caller: str) -> bool:
    if isinstance(error, RegistryClientError):
        return error.retriable
    return isinstance(error, RetriableError if caller == "http_sink" else ConnectionError)
