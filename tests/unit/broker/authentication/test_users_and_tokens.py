"""The APIs of SCRAM credentials and delegation tokens, on a node in the test process."""

import base64
from pathlib import Path
from typing import Any

import pytest

from harness.nodes import in_loop
from harness.secured_nodes import ALICE, BOB, SASL, authenticate, connected, handshake, principal_of, running, until
from ottla.client import Acl, Admin, AuthenticationError, Plain, ScramSha256
from ottla.client._security.sasl import scram_proof
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.metadata.delta import ImageDelta
from ottla.metadata.image import ClusterImage
from ottla.metadata.snapshot import to_records
from ottla.net.peer import Peer
from ottla.security.sasl.scram import ScramMechanism
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from ottla.wire.messages.create_delegation_token_request import CreatableRenewers, CreateDelegationTokenRequest
from ottla.wire.messages.describe_delegation_token_request import (
    DescribeDelegationTokenOwner,
    DescribeDelegationTokenRequest,
)
from ottla.wire.messages.describe_user_scram_credentials_request import DescribeUserScramCredentialsRequest, UserName
from ottla.wire.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.wire.messages.renew_delegation_token_request import RenewDelegationTokenRequest

DAY_MS = 86_400_000
AS_ALICE, AS_BOB = Plain("alice", ALICE), Plain("bob", BOB)


async def ask(peer: Peer, request: Message) -> Any:
    return await peer.request(ApiKey(request.API_KEY), request)


def upsertion(name: str, mechanism: int = 1, iterations: int = 4096) -> ScramCredentialUpsertion:
    salted = ScramMechanism.SHA_256.salted_password("password", b"salt", 4096)
    return ScramCredentialUpsertion(
        name=name, mechanism=mechanism, iterations=iterations, salt=b"salt", salted_password=salted
    )


async def log_in_with(peer: Peer, token: Any, extension: str = ",tokenauth=true") -> int:
    """Log in with a delegation token, and return the error code."""
    await handshake(peer, "SCRAM-SHA-512")
    first = f"n={token.token_id},r=nonce{extension}"
    challenge = (await authenticate(peer, f"n,,{first}".encode())).auth_bytes.decode()
    final, _ = scram_proof(ScramMechanism.SHA_512, base64.b64encode(token.hmac).decode(), first, challenge)
    return int((await authenticate(peer, final)).error_code)


def test_credentials_are_checked_stored_described_and_deleted(tmp_path: Path) -> None:
    request = AlterUserScramCredentialsRequest(
        deletions=[ScramCredentialDeletion(name="absent", mechanism=1)],
        upsertions=[
            *(upsertion("carol"), upsertion(""), upsertion("twice"), upsertion("twice", 2), upsertion("md5", 3)),
            *(upsertion("few", iterations=4095), upsertion("many", iterations=16385)),
        ],
    )

    async def scenario() -> None:
        async with running(tmp_path, SASL) as node, connected(node, AS_ALICE) as peer:
            codes = {result.user: result.error_code for result in (await ask(peer, request)).results}
            assert codes == {"absent": 91, "carol": 0, "": 93, "twice": 92, "md5": 33, "few": 93, "many": 93}
        async with running(tmp_path, SASL) as node, connected(node, ScramSha256("carol", "password")) as peer:
            (carol,) = (await ask(peer, DescribeUserScramCredentialsRequest(users=None))).results
            assert (carol.user, [(info.mechanism, info.iterations) for info in carol.credential_infos]) == (
                "carol",
                [(1, 4096)],
            )
            users = [UserName(name=name) for name in ("carol", "carol", "few")]
            results = (await ask(peer, DescribeUserScramCredentialsRequest(users=users))).results
            assert [(result.user, result.error_code) for result in results] == [("carol", 92), ("few", 91)]

            await ask(peer, CreateDelegationTokenRequest())
            image, restored = node.partitions.image, ImageDelta(ClusterImage())
            for record in to_records(image):
                restored.apply(record)
            assert len(image.scram_credentials) == len(image.delegation_tokens) == 1
            assert restored.finish(image.provenance) == image, "a snapshot has credentials and tokens"

            await ask(
                peer, AlterUserScramCredentialsRequest(deletions=[ScramCredentialDeletion(name="carol", mechanism=1)])
            )
            with pytest.raises(AuthenticationError):
                async with connected(node, ScramSha256("carol", "password")):
                    pass

    in_loop(scenario)


def test_the_life_of_a_token(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL) as node, connected(node, AS_ALICE) as alice, connected(node, AS_BOB) as bob:
            token = await ask(alice, CreateDelegationTokenRequest(max_lifetime_ms=2 * DAY_MS))
            issued = token.issue_timestamp_ms
            assert (token.expiry_timestamp_ms - issued, token.max_timestamp_ms - issued) == (DAY_MS, 2 * DAY_MS)
            async with connected(node) as peer:
                assert await log_in_with(peer, token) == ErrorCode.NONE
                assert await principal_of(peer) == "User:alice"
                renewal = await ask(peer, RenewDelegationTokenRequest(hmac=token.hmac))
                assert renewal.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
            async with connected(node) as peer:
                assert await log_in_with(peer, token, "") == ErrorCode.SASL_AUTHENTICATION_FAILED

            assert (await ask(bob, RenewDelegationTokenRequest(hmac=token.hmac))).error_code == 63
            assert (
                await ask(bob, ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1))
            ).error_code == 63
            assert (await ask(alice, RenewDelegationTokenRequest(hmac=b"other"))).error_code == 62
            longest = await ask(alice, ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=2**63 - 1))
            assert longest.expiry_timestamp_ms == token.max_timestamp_ms
            renewed = await ask(alice, RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=9 * DAY_MS))
            assert issued + DAY_MS <= renewed.expiry_timestamp_ms < token.max_timestamp_ms

            expired = await ask(alice, ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=0))
            await until(lambda: node._steady_clock.now_ms() > expired.expiry_timestamp_ms + 10)
            assert (await ask(alice, RenewDelegationTokenRequest(hmac=token.hmac))).error_code == 66
            async with connected(node) as peer:
                assert await log_in_with(peer, token) == ErrorCode.SASL_AUTHENTICATION_FAILED

    in_loop(scenario)
    assert "the client needs the JAAS option tokenauth=true" in caplog.text
    assert "the delegation token has expired" in caplog.text


@pytest.mark.parametrize("version", [1, 2])
def test_old_versions_omit_the_requester_but_show_its_tokens(tmp_path: Path, version: int) -> None:
    settings = SASL | {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:alice"}
    for_alice = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name="alice")

    async def scenario() -> None:
        async with running(tmp_path, settings) as node, connected(node, AS_BOB) as bob:
            async with Admin(node.bootstrap, sasl=AS_ALICE) as admin:
                await admin.create_acls([Acl("user", "User:alice", "User:bob", "create_tokens")])
            own = await bob.request(ApiKey.CREATE_DELEGATION_TOKEN, CreateDelegationTokenRequest(), version)
            assert (own.error_code, own.principal_name) == (ErrorCode.NONE, "bob")
            requested = await ask(bob, for_alice)
            everything = DescribeDelegationTokenRequest(owners=None)
            described = await bob.request(ApiKey.DESCRIBE_DELEGATION_TOKEN, everything, version)
            assert [token.token_id for token in described.tokens] == [own.token_id, requested.token_id]

    in_loop(scenario)


def test_tokens_are_described_removed_and_swept(tmp_path: Path) -> None:
    async def described(peer: Peer, *names: str) -> list[str]:
        owners = [DescribeDelegationTokenOwner(principal_type="User", principal_name=name) for name in names]
        return [token.token_id for token in (await ask(peer, DescribeDelegationTokenRequest(owners=owners))).tokens]

    async def scenario() -> None:
        settings = SASL | {"delegation.token.expiry.check.interval.ms": "10"}
        async with (
            running(tmp_path, settings) as node,
            connected(node, AS_ALICE) as alice,
            connected(node, AS_BOB) as bob,
        ):
            group = CreatableRenewers(principal_type="Group", principal_name="bob")
            assert (await ask(alice, CreateDelegationTokenRequest(renewers=[group]))).error_code == 67
            renewer = CreatableRenewers(principal_type="User", principal_name="bob")
            kept = await ask(alice, CreateDelegationTokenRequest(renewers=[renewer]))
            short = await ask(alice, CreateDelegationTokenRequest(max_lifetime_ms=1))
            await until(lambda: short.token_id not in node.partitions.image.delegation_tokens)
            assert await described(bob, "alice") == await described(bob, "bob") == [kept.token_id]
            assert await described(bob, "carol") == await described(bob) == []
            await ask(bob, ExpireDelegationTokenRequest(hmac=kept.hmac, expiry_time_period_ms=-1))
            assert await described(bob, "alice") == []

    in_loop(scenario)


@pytest.mark.parametrize(
    ("settings", "sasl", "code"),
    [
        (SASL | {"listeners": "PLAINTEXT://127.0.0.1:0"}, None, ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED),
        (SASL | {"delegation.token.secret.key": ""}, AS_ALICE, ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED),
    ],
)
def test_tokens_need_a_user_and_a_secret(
    tmp_path: Path, settings: dict[str, str], sasl: Plain | None, code: int
) -> None:
    async def scenario() -> None:
        async with running(tmp_path, settings) as node, connected(node, sasl) as peer:
            for request in (
                CreateDelegationTokenRequest(),
                RenewDelegationTokenRequest(),
                ExpireDelegationTokenRequest(),
                DescribeDelegationTokenRequest(),
            ):
                assert (await ask(peer, request)).error_code == code

    in_loop(scenario)


def test_with_an_authorizer_the_users_and_tokens_of_others_need_acls(tmp_path: Path) -> None:
    settings = SASL | {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:alice"}
    for_alice = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name="alice")

    async def visible_to(peer: Peer) -> list[str]:
        return [token.token_id for token in (await ask(peer, DescribeDelegationTokenRequest(owners=None))).tokens]

    async def scenario() -> None:
        async with (
            running(tmp_path, settings) as node,
            connected(node, AS_ALICE) as alice,
            connected(node, AS_BOB) as bob,
            Admin(node.bootstrap, sasl=AS_ALICE) as admin,
        ):
            (result,) = (await ask(bob, AlterUserScramCredentialsRequest(upsertions=[upsertion("alice")]))).results
            assert result.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            assert (await ask(bob, DescribeUserScramCredentialsRequest())).error_code == result.error_code
            assert (await ask(bob, for_alice)).error_code == ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED
            of_alice, of_bob = [(await ask(peer, CreateDelegationTokenRequest())).token_id for peer in (alice, bob)]
            assert await visible_to(bob) == [of_bob]

            await admin.create_acls([Acl("user", "User:alice", "User:bob", "create_tokens")])
            requested = (await ask(bob, for_alice)).token_id
            assert await visible_to(bob) == [of_bob, requested]
            await admin.create_acls([Acl("user", "User:alice", "User:bob", "describe_tokens")])
            assert await visible_to(bob) == [of_alice, of_bob, requested]

    in_loop(scenario)
