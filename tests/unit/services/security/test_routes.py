"""Authentication and rules of routes, with a broker in this process. Covers: services/security."""

from __future__ import annotations

import asyncio
import ssl
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, cast

import pytest
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from harness.credentials import Authority, unsigned_token
from harness.secured_nodes import ALICE, BOB, SASL, running
from harness.secured_services import Reply, User, on_topics
from ottla.cli.launch.services_process import SERVICES, make_service, open_socket, url_of
from ottla.client import Admin
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.connect.rest.api import write_error
from ottla.operations.acls import create_acls, delete_acls
from ottla.runtime.http_client import basic_auth
from ottla.runtime.tls import server as server_tls
from ottla.security.acls.model import Operation
from ottla.services import http
from ottla.services.metrics import Neighbours
from ottla.services.pool.pool import WorkerPool
from ottla.services.security import logins, routes
from ottla.services.security.authenticator import CREDENTIALS_LENGTH_MAX, Authenticator, _principal_of
from ottla.services.security.callers import Caller, topic
from ottla.services.security.routes import HttpRoute, authenticated, caller_of, public
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.services.server import ServiceServer, ServiceSocket

CLIENT = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "bob",
    "sasl.password": BOB,
}
READ_ORDERS = on_topics("alice", "orders", Operation.READ)


async def reader(caller: Caller, _: Request) -> None:
    await caller.require(Operation.READ, topic("orders"))


class Site:
    """A service with HTTPS. bob, a super user, is its own user."""

    def __init__(self, bootstrap: str, authority: Authority) -> None:
        self.authority = authority
        settings = {f"ottla.services.{key}": value for key, value in authority.stores().items()}
        security, _ = split_security(settings | {"ottla.services.authentication": "basic"})
        self.admin = Admin.from_config(CLIENT | {"bootstrap.servers": bootstrap})
        self.authenticator = Authenticator(security, CLIENT | {"bootstrap.servers": bootstrap})
        self.streaming, self.stream_ended = asyncio.Event(), asyncio.Event()
        table = [HttpRoute("GET", "/name", authenticated, self._name), HttpRoute("GET", "/tail", reader, self._tail)]
        self.app = http.application(table, write_error, authenticator=self.authenticator)
        self.socket = open_socket("127.0.0.1", 0)
        self.server = ServiceServer([ServiceSocket("site", self.socket, lambda: self, write_error)], tls=security.tls)

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        pass

    async def ask(self, authorization: str, path: str = "/name") -> Reply:
        user = User(self.authority.file("ca.pem"), authorization)
        return await asyncio.to_thread(user.ask, url_of(self.socket, "https"), path)

    async def _name(self, request: Request) -> Response:
        return Response(caller_of(request).name)

    async def _tail(self, _: Request) -> Response:
        async def lines() -> AsyncIterator[bytes]:
            try:
                self.streaming.set()
                yield b"record\n"
                await asyncio.Event().wait()
            finally:
                self.stream_ended.set()

        return StreamingResponse(lines())


@asynccontextmanager
async def serving(directory: Path) -> AsyncIterator[Site]:
    settings = SASL | {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:bob"}
    async with asyncio.timeout(60), running(directory / "data", settings) as node, asyncio.TaskGroup() as group:
        site = Site(node.bootstrap, Authority(directory / "tls"))
        group.create_task(site.server.run())
        async with site.admin:
            yield site
        site.server.stop()
        site.authenticator.close()


def test_malformed_credentials_are_refused(tmp_path: Path) -> None:
    def basic(content: bytes) -> str:
        return f"Basic {b64encode(content).decode()}"

    headers = [
        *("Basic", "Basic !", "Basic a", "Bearer abc", "Certificate abc", "none abc"),
        *map(basic, (b"alice", b"alice:", b":secret", b"\xff:\xff", f"bob\0alice:{ALICE}".encode())),
    ]

    async def scenario() -> None:
        async with serving(tmp_path) as site:
            assert (await site.ask(basic_auth("alice", ALICE))).text == "User:alice"
            assert [(await site.ask(header)).status for header in headers] == [401] * len(headers)
            # Without HTTP, whose own limit of a header depends on how it is read.
            with pytest.raises(http.HttpError, match="malformed"):
                await site.authenticator.client_settings(basic_auth("alice", "x" * CREDENTIALS_LENGTH_MAX))

    asyncio.run(scenario())


def test_a_stream_ends_when_its_permission_is_revoked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routes, "CONFIRM_SECONDS", 0.01)

    async def scenario() -> None:
        async with serving(tmp_path) as site:
            assert (await site.ask(basic_auth("alice", ALICE), "/tail")).status == 403
            await create_acls(site.admin, READ_ORDERS)
            while not await site.admin.describe_acls():
                await asyncio.sleep(0.005)
            asking = asyncio.ensure_future(site.ask(basic_auth("alice", ALICE), "/tail"))
            await site.streaming.wait()
            assert not site.stream_ended.is_set()
            await delete_acls(site.admin, READ_ORDERS)
            await site.stream_ended.wait()
            with pytest.raises(ConnectionError):  # The client can tell that the response is incomplete.
                await asking

    asyncio.run(scenario())


def test_an_expired_login_is_verified_again_and_fails_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logins, "LOGIN_SECONDS", 0.0)

    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            settings = SecuritySettings(methods=("basic",))
            authenticator = Authenticator(settings, CLIENT | {"bootstrap.servers": node.bootstrap})
            assert (await authenticator.client_settings(basic_auth("alice", ALICE)))["sasl.username"] == "alice"
        with pytest.raises(http.HttpError) as refusal:
            await authenticator.client_settings(basic_auth("alice", ALICE))
        assert refusal.value.status == 503

    asyncio.run(scenario())


def test_a_replaced_certificate_serves_new_connections(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_tls, "CHECK_SECONDS", 0.0)

    async def scenario() -> None:
        async with serving(tmp_path) as site:
            for _ in range(2):
                site.authority.issue("broker")
                served = await asyncio.to_thread(ssl.get_server_certificate, site.socket.getsockname())
                assert served == Path(site.authority.file("broker.pem")).read_text()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("token", "principal"),
    [(unsigned_token(), "User:alice"), (unsigned_token(sub=7), None), ("opaque", None)],
    ids=["name", "number", "opaque"],
)
def test_the_principal_of_a_token_is_its_subject(token: str, principal: str | None) -> None:
    assert _principal_of(token) == principal


def test_a_route_without_a_rule_stops_a_service_with_authentication() -> None:
    with pytest.raises(TypeError, match="declares no authorization rule"):
        http.application([Route("/", Response())], write_error, authenticator=cast("Authenticator", object()))


@pytest.mark.parametrize("name", SERVICES)
def test_every_route_has_a_rule_and_only_probes_are_public(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    declared: list[Any] = []
    monkeypatch.setattr(http, "Starlette", lambda routes, **_: declared.extend(routes))
    config = CLIENT | {"bootstrap.servers": "127.0.0.1:1", "ottla.services.authentication": "basic"}

    async def scenario() -> None:
        with open_socket("127.0.0.1", 0) as listening:
            service = make_service(name, config, listening, WorkerPool(), Neighbours())
        if name == "console":
            await service.stop()

    asyncio.run(scenario())
    assert len(declared) > 20
    probes = {"/livez", "/readyz", *(("/chc/live", "/chc/ready") if name == "sql" else ())}
    assert {route.path for route in declared if route.rule is public} == probes
