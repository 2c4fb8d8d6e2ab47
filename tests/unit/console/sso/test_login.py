"""Logins at a console in this process, with a provider whose responses the tests falsify. Covers: console/sso."""

import asyncio
import json
import logging
import threading
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import pytest

from harness.http_stub import Reply, Request, Stub, http_stub
from harness.secured_nodes import BOB, SASL, running
from harness.signed_tokens import signed_token
from ottla.cli.launch.services_process import open_socket, url_of
from ottla.client import AuthenticationError
from ottla.console import tokens
from ottla.console.service import Console, write_error
from ottla.console.sso import sessions
from ottla.runtime.http_client import Endpoint, HttpClient, Response, basic_auth
from ottla.services.server import ServiceServer, ServiceSocket

pytest.importorskip("authlib")
jwt = pytest.importorskip("jwt")
ec = pytest.importorskip("cryptography.hazmat.primitives.asymmetric.ec")

PAGE = "https://tools.example.org/kafka/"
SECRET = "planted-client-secret"
KEY, OTHER_KEY = "1" * 64, "2" * 64


@cache
def signing_key(_: str) -> Any:
    return ec.generate_private_key(ec.SECP256R1())


class FakeProvider:
    """Its code is the nonce of the login. Its dictionaries replace parts of its responses."""

    def __init__(self) -> None:
        self.stub: Stub
        self.issued: list[str] = []
        self.reset()

    def reset(self) -> None:
        self.metadata: dict[str, Any] = {}
        self.id_claims: dict[str, Any] = {}
        self.access_claims: dict[str, Any] = {}
        self.response: dict[str, Any] = {}
        self.failure: Reply | None = None
        self.id_key = "published"
        self.asked, self.answers = threading.Event(), threading.Event()
        self.answers.set()

    def respond(self, request: Request) -> Reply:
        url = self.stub.url
        if request.target == "/keys":
            public = signing_key("published").public_key()
            return Reply(200, {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(public, as_dict=True)]})
        if request.method == "GET":
            endpoints = {f"{name}_endpoint": f"{url}/{name}" for name in ("authorization", "token", "revocation")}
            return Reply(200, {"issuer": url, "jwks_uri": f"{url}/keys", **endpoints, **self.metadata})
        self.asked.set()
        self.answers.wait()
        if self.failure is not None or request.target == "/revocation":
            return self.failure or Reply(200)
        now, form = int(time.time()), dict(parse_qsl(request.body.decode()))
        claims = {"iss": url, "sub": "ann", "iat": now, "exp": now + 3600, "jti": str(len(self.issued))}
        of_id = claims | {"aud": "ottla", "name": "Ann Smith", "nonce": form.get("code")} | self.id_claims
        made = {
            "id_token": signed_token(of_id, signing_key(self.id_key), "ES256"),
            "refresh_token": f"planted-refresh-{len(self.issued)}",
            "access_token": signed_token(
                claims | {"aud": "kafka"} | self.access_claims, signing_key("published"), "ES256"
            ),
        }
        self.issued += made.values()
        return Reply(200, made | self.response)


class Page:
    """What the console's page does, with one browser's key and cookie."""

    def __init__(self, url: str) -> None:
        self.http = HttpClient(Endpoint(url), connect_seconds=60, read_seconds=60)
        self.cookie = ""

    async def ask(self, method: str, path: str, body: Any = None, **headers: str) -> Response:
        sent = {"Ottla-Browser-Key": headers.pop("key", KEY), "Cookie": self.cookie, **headers}
        content = None if body is None else json.dumps(body).encode()
        sent = {name: value for name, value in sent.items() if value}
        return await asyncio.to_thread(self.http.request, method, f"/api/v1/{path}", content, sent)

    async def log_in(self, *, finishing_key: str = KEY, page: str = PAGE) -> Response:
        response = await self.ask("POST", "login", {"page": page})
        if response.ok:
            asked = dict(parse_qsl(urlsplit(json.loads(response.body)["url"]).query))
            answer = {"state": asked["state"], "code": asked["nonce"]}
            response = await self.ask("POST", "session", answer, key=finishing_key)
            self.cookie = response.headers.get("set-cookie", "").partition(";")[0]
        return response


@pytest.fixture
def provider() -> Iterator[FakeProvider]:
    made = FakeProvider()
    with http_stub(made.respond) as made.stub:
        yield made


@asynccontextmanager
async def serving(
    directory: Path, provider: FakeProvider, mechanisms: str = "PLAIN,OAUTHBEARER", services: str = ""
) -> AsyncIterator[tuple[Page, Console]]:
    broker = SASL | {
        "sasl.enabled.mechanisms": mechanisms,
        "sasl.oauthbearer.jwks.endpoint.url": f"{provider.stub.url}/keys",
        "sasl.oauthbearer.expected.issuer": provider.stub.url,
        "sasl.oauthbearer.expected.audience": "kafka",
        "ottla.sasl.oauthbearer.reserved.users": "bob",
    }
    async with running(directory, broker) as node, asyncio.TaskGroup() as group:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "bob", "sasl.password": BOB}
        own = {"issuer.url": provider.stub.url, "client.id": "ottla", "client.secret": SECRET, "redirect.uri": PAGE}
        urls = ("schema.registry.url", "ottla.console.connect.url", "ottla.console.sql.url") if services else ()
        console = Console(
            {"bootstrap.servers": node.bootstrap, "security.protocol": "SASL_PLAINTEXT", **login}
            | {"ottla.services.authentication": "basic,bearer", **dict.fromkeys(urls, services)}
            | {f"ottla.console.oidc.{name}": value for name, value in own.items()}
        )
        socket = open_socket("127.0.0.1", 0)
        server = ServiceServer([ServiceSocket("console", socket, lambda: console, write_error)])
        group.create_task(server.run())
        try:
            yield Page(url_of(socket)), console
        finally:
            server.stop()


async def test_a_session_needs_its_cookie_and_its_key_and_ends_with_a_logout(
    tmp_path: Path, provider: FakeProvider
) -> None:
    async with serving(tmp_path, provider) as (page, _):
        assert (await page.ask("GET", "console")).headers["www-authenticate"] == "Ottla-Session passwords=true"
        attributes = (await page.log_in()).headers["set-cookie"].split("; ")[1:]
        assert sorted(attributes) == ["HttpOnly", "Path=/kafka", "SameSite=strict", "Secure"]
        user = json.loads((await page.ask("GET", "console")).body)["user"]
        assert user == {"name": "Ann Smith", "principal": "User:ann", "can_log_out": True}
        assert (await page.ask("GET", f"topics?browser_key={KEY}", key="")).status == 200

        for incomplete in ({"key": ""}, {"key": OTHER_KEY}, {"Cookie": ""}):
            assert (await page.ask("GET", "console", **incomplete)).status == 401
            await page.ask("DELETE", "session", **incomplete)
        assert (await page.ask("GET", "console")).status == 200

        for header, name in ((basic_auth("bob", BOB), "bob"), (f"Bearer {provider.issued[-1]}", "ann")):
            user = json.loads((await page.ask("GET", "console", Authorization=header)).body)["user"]
            assert (user["name"], user["can_log_out"]) == (name, False)
        assert (await page.ask("GET", "console", key="")).headers["www-authenticate"].startswith("Basic ")

        assert json.loads((await page.ask("DELETE", "session")).body) == {"url": None}
        assert provider.stub.requests[-1].body.startswith(b"token=planted-refresh-0")
        assert (await page.ask("GET", "console")).status == 401


async def test_a_login_that_cannot_work_names_its_cause(
    tmp_path: Path, provider: FakeProvider, caplog: pytest.LogCaptureFixture
) -> None:
    now = int(time.time())
    wrong_secret = Reply(401, {"error": "invalid_client", "error_description": f"{SECRET} is wrong"})
    faults: list[tuple[str, Any, str]] = [
        ("metadata", {"issuer": "http://other.example"}, "issuer is 'http://other.example'"),
        ("metadata", {"authorization_endpoint": "javascript:alert(1)"}, "authorization_endpoint is not an https://"),
        ("failure", wrong_secret, "invalid_client ([hidden] is wrong): check ottla.console.oidc.client.id"),
        ("failure", Reply(503), "is not available: 503"),
        ("failure", Reply(0), "is not available"),
        ("id_key", "unpublished", "signature"),
        ("id_claims", {"nonce": "of another login"}, "nonce"),
        ("id_claims", {"aud": "another client"}, "its audience is"),
        ("id_claims", {"aud": ["ottla", "other"], "azp": "other"}, "azp"),
        ("id_claims", {"iss": "http://other.example"}, "its issuer is"),
        ("id_claims", {"iat": now + 3000, "exp": now + 3600}, "clocks"),
        ("id_claims", {"iat": now - 3000, "exp": now - 2400}, "clocks"),
        ("response", {"id_token": None}, "no ID token"),
        ("response", {"id_token": jwt.encode({"sub": "ann"}, None, "none")}, "signature"),
        ("response", {"access_token": "planted\r\nHeader: 1"}, "no valid token"),
        ("response", {"access_token": "planted-opaque"}, "opaque"),
        ("access_claims", {"aud": "account"}, "its audience is 'account', not one of kafka"),
        ("access_claims", {"iss": "http://other.example"}, "its issuer is 'http://other.example'"),
        ("access_claims", {"sub": "bob"}, "its user 'bob' is reserved"),
    ]
    caplog.set_level(logging.DEBUG, "ottla")
    shown = []
    async with serving(tmp_path, provider) as (page, _):
        for part, value, cause in faults:
            provider.reset()
            setattr(provider, part, value)
            response = await page.log_in()
            shown.append(json.loads(response.body).get("error", "logged in"))
            assert cause in shown[-1], (part, value)
            assert not response.headers.keys() & {"set-cookie", "www-authenticate", "location"}
        provider.reset()
        assert b"begun in another browser" in (await page.log_in(finishing_key=OTHER_KEY)).body
        assert b"ottla.console.oidc.redirect.uri" in (await page.log_in(page="https://tools.example.org/")).body
        assert (await page.log_in(page="https://TOOLS.example.org:443/kafka")).ok
    assert "session started" in caplog.text
    assert [secret for secret in ("planted", *provider.issued) if secret in f"{shown}{caplog.text}"] == []


async def test_brokers_without_oauthbearer_are_named(tmp_path: Path, provider: FakeProvider) -> None:
    async with serving(tmp_path, provider, "PLAIN") as (page, _):
        assert b"does not offer OAUTHBEARER; it offers PLAIN" in (await page.log_in()).body


async def test_the_same_clients_use_each_refreshed_token(
    tmp_path: Path, provider: FakeProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    ahead = 0.0
    monkeypatch.setattr(sessions, "monotonic", lambda: time.monotonic() + ahead)
    monkeypatch.setattr(tokens, "RESEND_SECONDS", 0.01)
    with http_stub(Reply(200, [])) as services:
        async with serving(tmp_path, provider, services=services.url) as (page, console):
            await page.log_in()
            await page.ask("GET", "console")
            (started,) = console._users._by_key.values()
            provider.response = {"expires_in": "100000"}
            ahead = 3000
            async with started.clients.sql.stream("/query-stream", {}, "*/*"):
                while services.requests[-1].target != "/info":
                    await asyncio.sleep(0.01)
            for path in ("registry/subjects", "connect/connectors"):
                assert (await page.ask("GET", path)).status == 200
            assert len(provider.issued) == 6
            assert {sent.headers["Authorization"] for sent in services.requests} == {f"Bearer {provider.issued[-1]}"}
            assert services.requests[0].headers["Ottla-Session"] == services.requests[1].headers["Ottla-Session"]
            assert started.clients.client_config["oauth_cb"]("") == provider.issued[-1]
            assert list(console._users._by_key.values()) == [started]

            # A new login would not help, and a prompt for a password would mislead.
            services.default = Reply(401, {"message": "no tokens here"})
            assert "www-authenticate" not in (await page.ask("GET", "connect/connectors")).headers

            await page.ask("DELETE", "session")
            with pytest.raises(AuthenticationError, match="the session has ended"):
                await started.clients.connect.request("GET", "/connectors")


async def test_a_slow_refresh_holds_no_thread_of_other_work(
    tmp_path: Path, provider: FakeProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    loop = asyncio.get_running_loop()
    async with serving(tmp_path, provider) as (page, _):
        await page.log_in()
        provider.response = {"expires_in": 100_000}
        provider.asked.clear()
        provider.answers.clear()
        monkeypatch.setattr(sessions, "monotonic", lambda: time.monotonic() + 4000)
        loop.set_default_executor(ThreadPoolExecutor(1))
        headers = {"Ottla-Browser-Key": KEY, "Cookie": page.cookie}
        ask = partial(page.http.request, "GET", "/api/v1/console", None, headers)
        with ThreadPoolExecutor(4) as browser:
            waiting = [loop.run_in_executor(browser, ask) for _ in range(3)]
            try:
                await loop.run_in_executor(browser, provider.asked.wait)
                await asyncio.to_thread(int)
            finally:
                provider.answers.set()
                responses = await asyncio.gather(*waiting)
        assert ([response.status for response in responses], len(provider.issued)) == ([200] * 3, 6)


async def test_a_session_ends_if_a_refreshed_token_is_of_another_user(
    tmp_path: Path, provider: FakeProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(tmp_path, provider) as (page, _):
        await page.log_in()
        provider.access_claims = {"sub": "eve"}
        monkeypatch.setattr(sessions, "monotonic", lambda: time.monotonic() + 3000)
        assert (await page.ask("GET", "console")).status == 401
