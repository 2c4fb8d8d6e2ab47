"""Listeners with TLS, on a node in the test process."""

import asyncio
import logging
import os
import shutil
import socket
from contextlib import suppress
from pathlib import Path
from random import Random
from ssl import SSLContext, SSLError, TLSVersion
from unittest.mock import Mock

import pytest

from harness import seeds
from harness.credentials import Authority, client_hello
from harness.nodes import Client, create, in_loop
from harness.secured_nodes import address_of, connected, principal_of, running, until
from ottla.broker.authentication.node_authentication import NodeAuthentication
from ottla.broker.node import Node
from ottla.client import Tls
from ottla.config.addresses import authority as authority_of
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.net.peer import PeerLost
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)

SSL = {"listeners": "SSL://127.0.0.1:0"}


def client_context(authority: Authority, certificate: str | None = None) -> SSLContext:
    return Tls(ca_file=authority.file("ca.pem"), cert_file=certificate).context()


async def served_certificate(node: Node, authority: Authority) -> str:
    _, writer = await asyncio.open_connection(*address_of(node), ssl=client_context(authority))
    serial_number: str = writer.get_extra_info("peercert")["serialNumber"]
    writer.transport.abort()
    return serial_number


async def refused(node: Node, tls: SSLContext | None, match: str | None = None) -> None:
    with pytest.raises(PeerLost, match=match):
        async with connected(node, tls=tls):
            pass


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_records_of_all_sizes_pass_in_both_directions(tmp_path: Path, authority: Authority, protocol: str) -> None:
    values = [seeds.noise(size) for size in (1, 16_380, 40_000, 300_000, 600_000)]
    settings = SSL | authority.stores() | {"ssl.enabled.protocols": protocol, "socket.send.buffer.bytes": "8192"}

    async def scenario() -> None:
        async with running(tmp_path, settings) as node, connected(node, tls=client_context(authority)) as peer:
            await create(node, 1)
            client = Client(peer)
            assert await asyncio.gather(*(client.produce(0, value) for value in values)) == [0] * len(values)
            assert await client.consume(0) == (0, values)
            assert await principal_of(peer) == "User:ANONYMOUS"

    in_loop(scenario)


def test_client_certificates_and_their_mapping(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    settings = SSL | authority.stores()
    settings |= {"ssl.client.auth": "required", "ssl.principal.mapping.rules": "RULE:^CN=(.*?),O=Acme$/$1/L"}
    alice, stranger = authority.issue("alice", "/O=Acme/CN=Alice"), Authority(tmp_path / "other")

    async def scenario() -> None:
        async with running(tmp_path / "data", settings) as node:
            async with connected(node, tls=client_context(authority, alice)) as peer:
                assert await principal_of(peer) == "User:alice"
            for certificate, logged in (
                (None, "the client has no certificate, and ssl.client.auth is required"),
                (stranger.file("client.store.pem"), "the client certificate is not trusted"),
                (authority.file("client.store.pem"), "No rules apply to 'CN=client'"),
            ):
                await refused(node, client_context(authority, certificate))
                await until(lambda logged=logged: logged in caplog.text)

    in_loop(scenario)


def test_clients_with_another_protocol_are_named(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        async with (
            running(tmp_path / "tls", SSL | authority.stores()) as encrypted,
            running(tmp_path / "plain", {"listeners": "PLAINTEXT://127.0.0.1:0"}) as plain,
        ):
            await refused(encrypted, None, "the port answers, but with TLS")
            assert "the client does not use TLS: set its security.protocol to SSL or SASL_SSL" in caplog.text
            await refused(plain, client_context(authority), "or the port has no TLS")
            assert "the client began a TLS handshake, but this listener does not use TLS" in caplog.text
            for node in (encrypted, plain):
                caplog.clear()
                reader, writer = await asyncio.open_connection(*address_of(node))
                writer.write(b"GET / HTTP/1.1\r\n\r\n")
                await reader.read()
                writer.close()
                assert "the client sent an HTTP request" in caplog.text

    in_loop(scenario)


def test_the_cause_of_a_failed_handshake_is_named(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    only_tls_1_3, only_rsa = client_context(authority), client_context(authority)
    only_tls_1_3.minimum_version = TLSVersion.TLSv1_3
    only_rsa.set_ciphers("ECDHE-RSA-AES128-GCM-SHA256")
    clients = {
        "the client does not trust the authority": (client_context(Authority(tmp_path / "other")), "localhost"),
        "the client rejects this listener's certificate": (client_context(authority), "kafka.example"),
        "the client supports no version in ssl.enabled.protocols": (only_tls_1_3, "localhost"),
        "the client supports no suite in ssl.cipher.suites": (only_rsa, "localhost"),
    }

    def shake_hands(address: tuple[str, int], context: SSLContext, expected_name: str) -> None:
        with socket.create_connection(address, timeout=30) as plain, pytest.raises(SSLError):
            context.wrap_socket(plain, server_hostname=expected_name)

    async def scenario() -> None:
        async with running(tmp_path / "data", SSL | authority.stores() | {"ssl.enabled.protocols": "TLSv1.2"}) as node:
            for logged, client in clients.items():
                assert logged not in caplog.text
                await asyncio.to_thread(shake_hands, address_of(node), *client)
                await until(lambda logged=logged: logged in caplog.text)

    in_loop(scenario)


def test_damaged_handshakes_cause_no_error_in_the_node(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    random, hello = Random(5), client_hello(client_context(authority))

    def damaged_stream() -> bytes:
        stream = bytearray(hello + random.choice([b"", hello, random.randbytes(40)]))
        for _ in range(random.randint(1, 3)):
            # Half of the changes are in the headers of the record and of the message.
            stream[random.randrange(random.choice([12, len(stream)]))] = random.choice([0, 1, 3, 20, 21, 22, 23, 255])
        return bytes(stream[: random.choice([None, None, random.randint(1, len(stream))])])

    async def scenario() -> None:
        async with running(tmp_path, SSL | authority.stores()) as node:
            for _ in range(200):
                reader, writer = await asyncio.open_connection(*address_of(node))
                with suppress(OSError):
                    writer.write(damaged_stream())
                    writer.write_eof()
                    await reader.read()
                writer.close()
            async with connected(node, tls=client_context(authority)) as peer:
                assert await principal_of(peer) == "User:ANONYMOUS"

    in_loop(scenario)
    assert "TLS handshake failed" in caplog.text
    assert [record.message for record in caplog.records if record.levelno >= logging.ERROR] == []


def test_a_certificate_for_another_host_is_named(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    authority.issue("elsewhere", names="DNS:kafka.example")

    async def scenario() -> None:
        async with running(tmp_path, SSL | authority.stores("elsewhere")) as node:
            await refused(node, client_context(authority), "certificate is not valid for '127.0.0.1'")

    in_loop(scenario)
    assert "listener SSL advertises 127.0.0.1, but its certificate is for kafka.example" in caplog.text


@pytest.mark.parametrize(
    ("host", "is_covered"),
    [("A.example.org", True), ("a.b.example.org", False), ("example.org", False), ("0:0::1", True), ("::2", False)],
)
def test_only_an_uncovered_advertised_host_is_reported(
    authority: Authority, caplog: pytest.LogCaptureFixture, host: str, is_covered: bool
) -> None:
    authority.issue("wildcard", names="DNS:*.Example.org,IP:::1,email:ops@example.org")
    advertised = {"advertised.listeners": f"SSL://{authority_of(host, 9093)}"}
    NodeAuthentication(BrokerConfig.parse(SSL | authority.stores("wildcard") | advertised), Mock())
    assert ("its certificate is for *.example.org, ::1" not in caplog.text) == is_covered


def test_a_replaced_file_is_served_unless_it_is_unusable(
    tmp_path: Path, authority: Authority, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.runtime.tls.server.CHECK_SECONDS", 0)
    store = tmp_path / "store.pem"
    shutil.copy(authority.file("broker.store.pem"), store)
    unusable = {
        "Keystore DistinguishedName does not match: existing=CN=broker, new=CN=client": authority.file(
            "client.store.pem"
        ),
        "Keystore SubjectAltNames do not include": authority.issue("fewer", "/CN=broker", "IP:127.0.0.1"),
        "there is no private key": authority.file("broker.pem"),
    }

    def replace_with(path: str) -> None:
        os.replace(shutil.copy(path, tmp_path / "new.pem"), store)

    async def scenario() -> None:
        settings = SSL | authority.stores() | {"ssl.keystore.location": str(store)}
        async with running(tmp_path / "data", settings) as node, connected(node, tls=client_context(authority)) as peer:
            first = await served_certificate(node, authority)
            for reason, path in unusable.items():
                replace_with(path)
                assert await served_certificate(node, authority) == first
                assert reason in caplog.text
            replace_with(authority.issue("renewed", "/CN=broker"))
            assert await served_certificate(node, authority) != first
            assert await principal_of(peer) == "User:ANONYMOUS", "an open connection continues"

    in_loop(scenario)


def test_a_store_is_changed_by_a_request(tmp_path: Path, authority: Authority) -> None:
    def change(path: str) -> IncrementalAlterConfigsRequest:
        config = AlterableConfig(name="listener.name.ssl.ssl.keystore.location", value=path)
        return IncrementalAlterConfigsRequest(
            resources=[AlterConfigsResource(resource_type=4, resource_name="1", configs=[config])]
        )

    async def scenario() -> None:
        async with (
            running(tmp_path, SSL | authority.stores()) as node,
            connected(node, tls=client_context(authority)) as peer,
        ):
            first = await served_certificate(node, authority)
            (result,) = (await peer.request(ApiKey.INCREMENTAL_ALTER_CONFIGS, change("/no/such.pem"))).responses
            assert result.error_code == ErrorCode.INVALID_REQUEST
            assert "/no/such.pem: No such file" in result.error_message
            await peer.request(ApiKey.INCREMENTAL_ALTER_CONFIGS, change(authority.issue("moved", "/CN=broker")))
            assert await served_certificate(node, authority) != first

    in_loop(scenario)


def test_an_unusable_store_stops_the_start_before_anything_is_written(tmp_path: Path) -> None:
    async def scenario() -> None:
        with pytest.raises(ConfigError, match=r"^listener\.name\.ssl\.ssl\.keystore\.location: /no/such: No such file"):
            async with running(tmp_path, SSL | {"listener.name.ssl.ssl.keystore.location": "/no/such"}):
                pass

    in_loop(scenario)
    assert not list(tmp_path.iterdir())


def test_stalled_connections_make_room_for_others(
    tmp_path: Path, authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ottla.net.listener.PENDING_SECONDS_MIN", 0.02)
    settings = SSL | authority.stores() | {"ottla.max.unauthenticated.connections": "2"}

    async def scenario() -> None:
        async with running(tmp_path, settings) as node, connected(node, tls=client_context(authority)) as admitted:
            stalled = [await asyncio.open_connection(*address_of(node)) for _ in range(4)]
            async with connected(node, tls=client_context(authority)) as late:
                assert await principal_of(late) == await principal_of(admitted)
            for reader, _ in stalled[:3]:
                assert await reader.read() == b""
            # The last one is closed when its time is over.
            _, listener = node._listeners._bound[0]
            listener.close_overdue(asyncio.get_running_loop().time() + 31)
            assert await stalled[3][0].read() == b""
            assert await principal_of(admitted) == "User:ANONYMOUS"
            for _, writer in stalled:
                writer.close()

    in_loop(scenario)
