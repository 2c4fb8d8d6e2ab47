"""Nodes with an authorizer, and connections of their users.

The plaintext listeners are for the nodes and the test's administration, as the super user ANONYMOUS. Users log in with
SASL/PLAIN on a second listener; a user's password is its name, unless the users are given with their passwords.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import ApacheNode, OttlaNode, make_node
from harness.processes import free_port, wait_until
from harness.raw import RawConnection
from harness.wire import call
from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.security.acls.model import AclBinding
from ottla.wire.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.wire.messages.describe_acls_request import DescribeAclsRequest
from ottla.wire.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.wire.messages.sasl_handshake_request import SaslHandshakeRequest

AUTHORIZER = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
BROKER_COUNTS = (pytest.param(1, id="1-broker"), pytest.param(3, id="3-brokers", marks=pytest.mark.soak))
"""The parameters of a fixture that runs a ``SecuredCluster``."""
REPLICATION_FACTORS = (
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
)


class SecuredNode:
    """Configures ``node``, which is not started yet. ``controller_port`` makes it the only voter, with a listener for
    users on the controller too."""

    def __init__(
        self, node: ApacheNode | OttlaNode, users: Iterable[str], *, controller_port: int | None = None
    ) -> None:
        self.node = node
        self.ports = {"USERS": free_port()}
        brokers = {"PLAINTEXT": node.port, **self.ports}
        controllers: dict[str, int] = {}
        if controller_port is not None:
            self.ports["OPERATORS"] = free_port()
            controllers = {"CONTROLLER": controller_port, "OPERATORS": self.ports["OPERATORS"]}
            node.config |= {
                "node.id": "1",
                "controller.quorum.voters": f"1@127.0.0.1:{controller_port}",
                "controller.listener.names": ",".join(controllers),
            }
        self._passwords = _with_passwords(users)
        passwords = " ".join(f'user_{user}="{password}"' for user, password in self._passwords.items())
        jaas = f"org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};"
        protocols = {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT", **dict.fromkeys(self.ports, "SASL_PLAINTEXT")}
        node.config |= {
            **AUTHORIZER,
            "listeners": _listeners(brokers | controllers),
            "advertised.listeners": _listeners(brokers),
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in protocols.items()),
            "sasl.enabled.mechanisms": "PLAIN",
            **{f"listener.name.{name.lower()}.plain.sasl.jaas.config": jaas for name in self.ports},
        }

    def login(self, user: str, listener: str = "USERS") -> RawConnection:
        connection = RawConnection("127.0.0.1", self.ports[listener], timeout=30.0, client_id="twin")
        call(connection, SaslHandshakeRequest(mechanism="PLAIN"), 1)
        accepted = call(
            connection, SaslAuthenticateRequest(auth_bytes=f"\0{user}\0{self._passwords.get(user, user)}".encode()), 1
        )
        assert accepted.error_code == 0, accepted
        return connection

    def ask(self, user: str, request: Any, version: int) -> Any:
        with self.login(user) as connection:
            return call(connection, request, version)

    def administer(self, request: Any, version: int) -> Any:
        with self.node.connect(timeout=30.0) as connection:
            return call(connection, request, version)

    def grant(self, *acls: AclBinding) -> None:
        """Create ACLs and wait until this node has them."""
        response = self.administer(CreateAclsRequest(creations=list(map(creation, acls))), 3)
        assert not any(result.error_code for result in response.results), response
        wait_until(lambda: set(acls) <= self.acls(), seconds=30, what="the new ACLs")

    def acls(self) -> set[tuple[Any, ...]]:
        """Return the ACLs of this node, as tuples that equal an ``AclBinding``."""
        return {
            (
                found.resource_type,
                found.resource_name,
                acl.principal,
                acl.operation,
                acl.permission_type,
                acl.host,
                found.pattern_type,
            )
            for found in self.administer(DescribeAclsRequest(**acl_filter()), 3).resources
            for acl in found.acls
        }


class SecuredCluster:
    """Nodes of one kind, not started yet. Each is a broker and a voter, and has a replica of every topic."""

    def __init__(
        self, kind: str, directory: Path, users: Iterable[str], count: int, config: Mapping[str, str] | None = None
    ) -> None:
        controller_ports = {number: free_port() for number in range(1, count + 1)}
        shared = {
            "controller.quorum.voters": ",".join(
                f"{number}@127.0.0.1:{port}" for number, port in controller_ports.items()
            ),
            **dict.fromkeys(REPLICATION_FACTORS, str(count)),
            **(config or {}),
        }
        self.nodes = [make_node(kind, directory / f"node-{number}") for number in controller_ports]
        self._secured = []
        users = _with_passwords(users)
        for node, (number, port) in zip(self.nodes, controller_ports.items(), strict=True):
            self._secured.append(SecuredNode(node, users, controller_port=port))
            node.config |= shared | {"node.id": str(number)}
            if isinstance(node, ApacheNode) and isinstance(self.nodes[0], ApacheNode):
                node.cluster_id = self.nodes[0].cluster_id

    @property
    def bootstrap(self) -> str:
        """The addresses for the test's administration."""
        return ",".join(node.bootstrap for node in self.nodes)

    @property
    def for_users(self) -> str:
        """The addresses at which users log in."""
        return ",".join(f"127.0.0.1:{secured.ports['USERS']}" for secured in self._secured)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Start all nodes at once, because none serves before a majority runs."""
        try:
            with ThreadPoolExecutor(len(self.nodes)) as pool:
                for started in [pool.submit(node.start) for node in self.nodes]:
                    started.result()
            yield
        finally:
            for node in self.nodes:
                node.kill()

    def grant(self, *acls: AclBinding) -> None:
        """Create ACLs and wait until all nodes have them."""
        self._secured[0].grant(*acls)
        self.wait_for_acls()

    def wait_for_acls(self) -> None:
        """Wait until all nodes have the same ACLs. Call it once one of them has applied a change."""

        def is_agreed() -> bool:
            return len({frozenset(secured.acls()) for secured in self._secured}) == 1

        wait_until(is_agreed, seconds=30, what="the same ACLs on all nodes")


def acl_filter(**fields: Any) -> dict[str, Any]:
    """Return the fields of a filter that matches all ACLs, except for ``fields``."""
    codes = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1)
    return {**codes, **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")), **fields}


def creation(acl: AclBinding) -> AclCreation:
    return AclCreation(
        resource_type=acl.resource_type,
        resource_name=acl.resource_name,
        resource_pattern_type=acl.pattern_type,
        principal=acl.principal,
        host=acl.host,
        operation=acl.operation,
        permission_type=acl.permission,
    )


def _with_passwords(users: Iterable[str]) -> Mapping[str, str]:
    return users if isinstance(users, Mapping) else {user: user for user in users}


def _listeners(ports: dict[str, int]) -> str:
    return ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items())
