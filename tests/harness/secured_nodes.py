"""A node with TLS or SASL in the test process, and clients that send single SASL requests."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from ssl import SSLContext
from typing import Any

from harness.credentials import jaas
from ottla.broker.node import Node
from ottla.client._security.sasl import Credentials, Sasl
from ottla.config.broker import BrokerConfig
from ottla.net.peer import Peer
from ottla.wire.apis import ApiKey
from ottla.wire.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.wire.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.wire.messages.sasl_handshake_request import SaslHandshakeRequest

SECRET = "planted-secret"
"""The beginning of every password, so that a test can search the log for all of them."""
ALICE, BOB = f"{SECRET}-of-alice", f"{SECRET}-of-bob"
SASL = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", user_alice=ALICE, user_bob=BOB),
    "connection.failed.authentication.delay.ms": "0",
    "delegation.token.secret.key": f"{SECRET}-of-tokens",
}


@asynccontextmanager
async def running(directory: Path, settings: Mapping[str, str]) -> AsyncIterator[Node]:
    defaults = {"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": str(directory), "ottla.flush": "never"}
    node = Node(BrokerConfig.parse({**defaults, **settings}))
    await node.start()
    try:
        yield node
    finally:
        await node.stop()


def address_of(node: Node) -> tuple[str, int]:
    host, _, port = node.bootstrap.rpartition(":")
    return host, int(port)


@asynccontextmanager
async def connected(node: Node, sasl: Sasl | None = None, tls: SSLContext | None = None) -> AsyncIterator[Peer]:
    peer = await Peer.connect(*address_of(node), tls=tls, authenticate=Credentials(sasl=sasl).authenticate)
    try:
        yield peer
    finally:
        peer.close()


async def handshake(peer: Peer, mechanism: str) -> Any:
    return await peer.request(ApiKey.SASL_HANDSHAKE, SaslHandshakeRequest(mechanism=mechanism))


async def authenticate(peer: Peer, message: bytes) -> Any:
    return await peer.request(ApiKey.SASL_AUTHENTICATE, SaslAuthenticateRequest(auth_bytes=message))


async def principal_of(peer: Peer) -> str:
    """Return the user of a connection. The response names the requester even if it has an error."""
    response = await peer.request(ApiKey.CREATE_DELEGATION_TOKEN, CreateDelegationTokenRequest())
    return f"{response.token_requester_principal_type}:{response.token_requester_principal_name}"


async def until(holds: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not holds():
            await asyncio.sleep(0.005)
