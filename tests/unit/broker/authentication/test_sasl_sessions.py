"""The SASL states of a connection, on a node in the test process."""

import asyncio
import logging
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from harness.credentials import UNSECURED_TOKENS, jaas, unsigned_token
from harness.listening import frame, read_frame
from harness.nodes import in_loop
from harness.secured_nodes import (
    ALICE,
    BOB,
    SASL,
    SECRET,
    address_of,
    authenticate,
    connected,
    handshake,
    principal_of,
    running,
    until,
)
from ottla.client import Admin, AuthenticationError, OAuthBearer, Plain, ScramSha256, ScramSha512
from ottla.metadata.image import ConfigResource
from ottla.net.peer import PeerLost
from ottla.runtime.clock import SystemClock
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.frame import RequestHeader, encode_request
from ottla.wire.messages.api_versions_request import ApiVersionsRequest
from ottla.wire.messages.describe_configs_request import DescribeConfigsRequest, DescribeConfigsResource
from ottla.wire.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.wire.messages.metadata_request import MetadataRequest
from ottla.wire.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.wire.messages.sasl_handshake_request import SaslHandshakeRequest

AS_ALICE, AS_BOB = f"\0alice\0{ALICE}".encode(), f"\0bob\0{BOB}".encode()


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The time of SASL sessions, which the test sets."""
    now_ms = [SystemClock().now_ms()]

    class SetClock:
        def now_ms(self) -> int:
            return now_ms[0]

    monkeypatch.setattr("ottla.broker.authentication.secured_listener.SystemClock", SetClock)
    return now_ms


def test_each_mechanism_gives_requests_its_user_and_no_secret_is_shown(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "ottla")
    settings = (
        SASL
        | UNSECURED_TOKENS
        | {
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "ottla.bootstrap.scram.credentials": f"SCRAM-SHA-256=[name=carol,password={SECRET}]",
        }
    )
    token = unsigned_token(sub="erin")

    async def scenario() -> None:
        async with running(tmp_path, settings) as node:
            async with Admin(node.bootstrap, sasl=Plain("alice", ALICE)) as admin:
                await admin.alter_users({("a,b=c", "SCRAM-SHA-512"): f"{SECRET}-ä"})
            for sasl, principal in (
                (Plain("bob", BOB), "User:bob"),
                (ScramSha256("carol", SECRET), "User:carol"),
                (ScramSha512("a,b=c", f"{SECRET}-ä"), "User:a,b=c"),
                (OAuthBearer(lambda: token), "User:erin"),
            ):
                async with connected(node, sasl) as peer:
                    assert await principal_of(peer) == principal
            for wrong in (
                Plain("bob", ALICE),
                Plain(BOB, "bob"),
                ScramSha256("carol", BOB),
                ScramSha512("carol", SECRET),
                OAuthBearer(lambda: unsigned_token(exp=1)),
            ):
                with pytest.raises(AuthenticationError):
                    async with connected(node, wrong):
                        pass
            async with connected(node, Plain("bob", BOB)) as peer:
                resource = DescribeConfigsResource(resource_type=4, resource_name="1", configuration_keys=None)
                request = DescribeConfigsRequest(resources=[resource], include_synonyms=True)
                described = repr(await peer.request(ApiKey.DESCRIBE_CONFIGS, request))
                assert "plain.sasl.jaas.config" in described
                assert SECRET not in described

    in_loop(scenario)
    assert "'carol' has a credential for SCRAM-SHA-256 only" in caplog.text
    assert "wrong password for 'bob'" in caplog.text
    assert "the user is not in the JAAS entry" in caplog.text
    assert SECRET not in caplog.text
    assert token not in caplog.text


def test_nothing_is_served_before_the_login(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            async with connected(node) as peer:
                with pytest.raises(PeerLost):
                    await peer.request(ApiKey.METADATA, MetadataRequest())
            async with connected(node) as peer:
                await handshake(peer, "PLAIN")
                with pytest.raises(PeerLost):
                    await peer.request(ApiKey.METADATA, MetadataRequest())
            async with connected(node) as peer:
                for _ in range(2):
                    await peer.request(ApiKey.API_VERSIONS, ApiVersionsRequest(), 0)
                with pytest.raises(PeerLost):
                    await peer.request(ApiKey.API_VERSIONS, ApiVersionsRequest(), 0)
            async with connected(node) as peer:
                await handshake(peer, "PLAIN")
                with pytest.raises(PeerLost):
                    await authenticate(peer, bytes(70_000))

    in_loop(scenario)
    assert "needs SASL (PLAIN, SCRAM-SHA-256, SCRAM-SHA-512), but the client sent Metadata first" in caplog.text
    assert "set its security.protocol to SASL_PLAINTEXT" in caplog.text
    assert "(limit 65536)" in caplog.text


def test_a_failure_is_delayed_and_ends_the_connection_with_all_pipelined_requests(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL | {"connection.failed.authentication.delay.ms": "150"}) as node:
            reader, writer = await asyncio.open_connection(*address_of(node))
            requests = [
                SaslHandshakeRequest(mechanism="PLAIN"),
                SaslAuthenticateRequest(auth_bytes=b"\0alice\0guess"),
                SaslAuthenticateRequest(auth_bytes=AS_ALICE),
                MetadataRequest(),
            ]
            began = asyncio.get_running_loop().time()
            writer.writelines(encode_request(RequestHeader(request.API_KEY, 1, 7, ""), request) for request in requests)
            await read_frame(reader)
            assert int.from_bytes((await read_frame(reader))[4:6]) == ErrorCode.SASL_AUTHENTICATION_FAILED
            assert asyncio.get_running_loop().time() - began >= 0.14
            assert await reader.read() == b""
            writer.close()

    in_loop(scenario)


def test_a_handshake_behind_a_failed_one_is_not_served(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            reader, writer = await asyncio.open_connection(*address_of(node))
            requests = [SaslHandshakeRequest(mechanism=mechanism) for mechanism in ("GSSAPI", "PLAIN")]
            writer.write(b"".join(encode_request(RequestHeader(17, 1, 7, ""), request) for request in requests))
            assert int.from_bytes((await read_frame(reader))[4:6]) == ErrorCode.UNSUPPORTED_SASL_MECHANISM
            assert await reader.read() == b""
            writer.close()

    in_loop(scenario)


def test_handshakes_out_of_order(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            async with connected(node) as peer:
                response = await handshake(peer, "plain")
                assert response.error_code == ErrorCode.UNSUPPORTED_SASL_MECHANISM
                assert response.mechanisms == ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
                await until(lambda: not peer.connected)
            async with connected(node) as peer:
                await handshake(peer, "PLAIN")
                assert (await handshake(peer, "PLAIN")).error_code == ErrorCode.ILLEGAL_SASL_STATE
                await until(lambda: not peer.connected)
            async with connected(node, Plain("alice", ALICE)) as peer:
                assert (await handshake(peer, "PLAIN")).error_code == ErrorCode.ILLEGAL_SASL_STATE
                assert (await authenticate(peer, AS_BOB)).error_code == ErrorCode.ILLEGAL_SASL_STATE
                assert await principal_of(peer) == "User:alice"

    in_loop(scenario)


@pytest.mark.parametrize(("message", "reply"), [(AS_ALICE, frame(b"")), (b"\0alice\0guess", b"")])
def test_after_handshake_v0_the_messages_are_bare_frames(tmp_path: Path, message: bytes, reply: bytes) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            reader, writer = await asyncio.open_connection(*address_of(node))
            writer.write(encode_request(RequestHeader(17, 0, 1, ""), SaslHandshakeRequest(mechanism="PLAIN")))
            await read_frame(reader)
            writer.write(frame(message))
            assert await reader.read(4) == reply
            writer.close()

    in_loop(scenario)


def test_re_authentication(tmp_path: Path, clock: list[int], caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with (
            running(tmp_path, SASL | {"connections.max.reauth.ms": "5000"}) as node,
            connected(node, Plain("alice", ALICE)) as renewing,
            connected(node, Plain("alice", ALICE)) as old_client,
            connected(node, Plain("alice", ALICE)) as other_user,
            connected(node, Plain("alice", ALICE)) as other_mechanism,
        ):
            clock[0] += 4999
            assert await principal_of(old_client) == "User:alice"
            clock[0] += 1
            with pytest.raises(PeerLost):
                await principal_of(old_client)

            await handshake(renewing, "PLAIN")
            assert (await authenticate(renewing, AS_ALICE)).session_lifetime_ms == 5000
            assert (await handshake(renewing, "PLAIN")).error_code == ErrorCode.ILLEGAL_SASL_STATE, "once a second"
            assert await principal_of(renewing) == "User:alice"

            await handshake(other_user, "PLAIN")
            message = (await authenticate(other_user, AS_BOB)).error_message
            assert message == "Cannot change principals during re-authentication from User.alice: User.bob"
            assert (await handshake(other_mechanism, "SCRAM-SHA-256")).error_code == ErrorCode.ILLEGAL_SASL_STATE
            await until(lambda: not other_user.connected and not other_mechanism.connected)

    in_loop(scenario)
    assert "the SASL session has expired, and the client has not re-authenticated" in caplog.text


@pytest.mark.parametrize("is_logged_in", [False, True], ids=["login", "re-authentication"])
def test_the_size_of_a_credential_is_limited(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, is_logged_in: bool
) -> None:
    settings = SASL | {
        "sasl.server.max.receive.size": "1000",
        "connections.max.reauth.ms": "3600000",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", user_a="x" * 900, user_b="x" * 1000),
    }

    async def scenario() -> None:
        async with running(tmp_path, settings) as node:
            async with connected(node, Plain("a", "x" * 900)) as peer:
                names = [DescribeConfigsResource(resource_type=2, resource_name="t" * 200)] * 10
                assert (await peer.request(ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest(resources=names))).results
            async with connected(node, Plain("a", "x" * 900) if is_logged_in else None) as peer:
                await handshake(peer, "PLAIN")
                with pytest.raises(PeerLost):
                    await authenticate(peer, b"\0b\0" + b"x" * 1000)

    in_loop(scenario)
    assert f"bytes {'during a re-authentication ' if is_logged_in else ''}(limit 1000)" in caplog.text


def test_a_session_ends_with_its_token(tmp_path: Path, clock: list[int]) -> None:
    settings = SASL | UNSECURED_TOKENS | {"sasl.enabled.mechanisms": "OAUTHBEARER"}
    clock[0] = 1_000_000

    async def scenario() -> None:
        async with running(tmp_path, settings) as node, connected(node) as peer:
            await handshake(peer, "OAUTHBEARER")
            message = f"n,,\x01auth=Bearer {unsigned_token(iat=1000, exp=1060)}\x01\x01".encode()
            assert (await authenticate(peer, message)).session_lifetime_ms == 60_000
            clock[0] += 60_000
            with pytest.raises(PeerLost):
                await principal_of(peer)

    in_loop(scenario)


def test_users_can_be_changed_at_run_time_but_not_the_protocol(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    open_listener = {"listener.security.protocol.map": "SASL_PLAINTEXT:PLAINTEXT"}

    def change(settings: dict[str, str]) -> IncrementalAlterConfigsRequest:
        configs = [AlterableConfig(name=name, value=text) for name, text in settings.items()]
        return IncrementalAlterConfigsRequest(
            resources=[AlterConfigsResource(resource_type=4, resource_name="1", configs=configs)]
        )

    async def scenario() -> None:
        async with running(tmp_path, SASL) as node, connected(node, Plain("alice", ALICE)) as peer:
            users = {"listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", user_carol=SECRET)}
            await peer.request(ApiKey.INCREMENTAL_ALTER_CONFIGS, change(users))
            (result,) = (await peer.request(ApiKey.INCREMENTAL_ALTER_CONFIGS, change(open_listener))).responses
            assert result.error_message == "Security protocol cannot be updated for existing listener SASL_PLAINTEXT"
            # A request to a controller is not checked by the broker.
            stored = [(ConfigResource(4, "1"), users | open_listener)]
            await node._driver.submit(lambda controller, _: controller.legacy_alter_configs(stored))
            assert "Security protocol cannot be updated" in caplog.text
            async with connected(node, Plain("carol", SECRET)) as carol:
                assert await principal_of(carol) == "User:carol"

    in_loop(scenario)


def test_damaged_requests_before_the_login_cause_no_error_in_the_node(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    random = Random(31)

    def damaged_stream() -> bytes:
        mechanism, message = random.choice([("PLAIN", b"\0alice\0guess"), ("SCRAM-SHA-256", b"n,,n=a,r=b")])
        requests = [
            (ApiVersionsRequest(client_software_name="a", client_software_version="1"), 3),
            (SaslHandshakeRequest(mechanism=mechanism), random.randrange(2)),
            (SaslAuthenticateRequest(auth_bytes=message), random.randrange(3)),
        ]
        stream = bytearray().join(
            encode_request(RequestHeader(request.API_KEY, version, 1, "c"), request) for request, version in requests
        )
        for _ in range(random.randint(1, 2)):
            stream[random.randrange(len(stream))] = random.choice([0, 1, 17, 18, 36, 127, 128, 255])
        return bytes(stream)

    async def scenario() -> None:
        async with running(tmp_path, SASL) as node:
            for _ in range(300):
                reader, writer = await asyncio.open_connection(*address_of(node))
                writer.write(damaged_stream())
                writer.write_eof()
                with suppress(ConnectionError):
                    await reader.read()
                writer.close()
            async with connected(node, Plain("alice", ALICE)) as peer:
                assert await principal_of(peer) == "User:alice"

    in_loop(scenario)
    assert "malformed" in caplog.text
    assert [record.message for record in caplog.records if record.levelno >= logging.ERROR] == []
