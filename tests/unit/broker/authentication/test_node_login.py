"""The credentials with which a node connects to other nodes."""

from pathlib import Path

import pytest

from harness.credentials import UNSECURED_TOKENS, Authority, jaas, unsigned_token
from harness.http_stub import Reply, http_stub
from harness.nodes import in_loop
from harness.secured_nodes import ALICE, SASL, address_of, principal_of, running
from ottla.broker.authentication.node_authentication import NodeAuthentication
from ottla.broker.authentication.node_login import SecuredLogin
from ottla.broker.cluster.node_connections import NodeConnections
from ottla.config.authentication import LoginConfig
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.metadata.image import ClusterImage
from ottla.net.peer import PeerLost


@pytest.mark.parametrize(("protocol", "principal"), [("SSL", "User:CN=broker"), ("SASL_SSL", "User:node")])
def test_a_voter_must_be_a_super_user(authority: Authority, protocol: str, principal: str) -> None:
    settings = authority.stores() | {
        "controller.quorum.voters": "1@a:9093,2@b:9093",
        "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:{protocol}",
        "listener.name.controller.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="node", password="p", user_node="p"),
        "authorizer.class.name": STANDARD_AUTHORIZER,
    }
    NodeAuthentication(BrokerConfig.parse(settings | {"super.users": principal}), ClusterImage)
    with pytest.raises(ConfigError, match=f"connects to controllers as {principal}, which is not in super.users"):
        NodeAuthentication(BrokerConfig.parse(settings | {"super.users": "User:admin"}), ClusterImage)


def test_a_node_gets_its_token_from_the_identity_provider(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL | UNSECURED_TOKENS | {"sasl.enabled.mechanisms": "OAUTHBEARER"}) as node:
            with http_stub(Reply(503)) as provider:
                login = LoginConfig(mechanism="OAUTHBEARER", name="id", secret=ALICE, token_url=provider.url)
                connections = NodeConnections("node", login=SecuredLogin(None, login))
                for _ in range(2):
                    with pytest.raises(PeerLost):
                        await connections.peer(address_of(node))
                # The node's clock stops while the process is busy, so the current time may be in its future.
                token = unsigned_token(sub="node", iat=1)
                provider.default = Reply(200, {"access_token": token, "expires_in": 600})
                assert await principal_of(await connections.peer(address_of(node))) == "User:node"
                connections.close()

    in_loop(scenario)
    assert caplog.text.count("login to another node failed") == 1
    assert "returned no token: 503" in caplog.text


def test_a_connection_is_replaced_before_its_session_ends(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with running(tmp_path, SASL | {"connections.max.reauth.ms": "600000"}) as node:
            login = SecuredLogin(None, LoginConfig(mechanism="PLAIN", name="alice", secret=ALICE))
            connections = NodeConnections("node", login=login)
            first = await connections.peer(address_of(node))
            assert not first.fresh_for(600)
            assert await connections.peer(address_of(node)) is first
            first.renew_at = 0.0
            assert await principal_of(await connections.peer(address_of(node))) == "User:alice"
            assert not first.connected
            connections.close()

    in_loop(scenario)
