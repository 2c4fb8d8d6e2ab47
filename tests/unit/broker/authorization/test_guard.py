"""The rules around a handler, before and after the ACLs are loaded, in envelopes, and in the audit log.

``tests/interop/test_authorization.py`` compares the rule of each API with Apache Kafka.
"""

import asyncio
import logging
from ipaddress import ip_address
from typing import Any

import pytest

from ottla.broker.authorization.guard import Guard
from ottla.broker.handlers.envelope import EnvelopeHandler
from ottla.broker.handlers.table import ROWS
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.dispatch import Route
from ottla.broker.server.envelopes import principal_data
from ottla.broker.server.request_context import RequestContext
from ottla.config.authorization import AuthorizationConfig
from ottla.config.broker import BrokerConfig
from ottla.metadata.image import Provenance
from ottla.metadata.security.acls import acl_record
from ottla.model import Uuid
from ottla.security.acls.model import CLUSTER_NAME, AclBinding, Operation, ResourceType
from ottla.wire import decode
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.frame import RequestHeader, encode_request, response_begin
from ottla.wire.messages.envelope_request import EnvelopeRequest
from ottla.wire.messages.fetch_by_key_request import FetchByKeyRequest, KeyPartition
from ottla.wire.messages.fetch_by_key_response import FetchByKeyResponse, KeyPartitionData
from ottla.wire.messages.unregister_broker_request import UnregisterBrokerRequest
from ottla.wire.messages.unregister_broker_response import UnregisterBrokerResponse

KEY = ApiKey.UNREGISTER_BROKER
NODE, ALICE = "User:CN=node,O=Acme", "User:alice"
MAY_ALTER = AclBinding(ResourceType.CLUSTER, CLUSTER_NAME, ALICE, Operation.ALTER, host="10.0.0.1")
DENIED = ErrorCode.CLUSTER_AUTHORIZATION_FAILED


class Succeeds:
    def handle(self, _context: RequestContext, _request: Any) -> UnregisterBrokerResponse:
        return UnregisterBrokerResponse()


class Controller:
    """The routes of a controller that has one API and envelopes."""

    def __init__(self) -> None:
        self.loader = MetadataLoader()
        config = AuthorizationConfig(super_users=(NODE,), allow_if_no_acl=False)
        self.guard = Guard(config, self.loader, auto_creates_topics=False)
        envelope = Route.serving(
            ApiKey.ENVELOPE, lambda: EnvelopeHandler(routes=self.routes, applied_offset=int), rule="cluster.envelope"
        )
        self.routes = self.guard.protect(
            {KEY: Route.serving(KEY, Succeeds, rule="cluster.alter"), ApiKey.ENVELOPE: envelope}
        )

    def load(self, *acls: AclBinding) -> None:
        records = [acl_record(Uuid(bytes([index + 1] * 16)), acl) for index, acl in enumerate(acls)]
        self.loader.load_snapshot(records, Provenance(offset=self.loader.next_offset + 1))
        self.guard.set_loaded()

    def ask(self, principal: str, request: Any = None, *, host: str = "10.0.0.1", client_id: str = "test") -> Any:
        request = request or UnregisterBrokerRequest()
        header = RequestHeader(request.API_KEY, 0, 1, client_id)
        context = RequestContext(
            header=header, client_address=(host, 1), listener_name="CONTROLLER", now_ms=0, principal=principal
        )
        response = self.routes[request.API_KEY].build().handle(context, request)
        return asyncio.run(response) if asyncio.iscoroutine(response) else response

    def forward(self, sender: str, principal: str, host: str) -> tuple[int, int | None]:
        """Return the errors of the envelope and of the request in it."""
        envelope = EnvelopeRequest(
            request_data=encode_request(RequestHeader(KEY, 0, 1, "test"), UnregisterBrokerRequest())[4:],
            request_principal=principal_data(principal),
            client_host_address=ip_address(host).packed,
        )
        response = self.ask(sender, envelope)
        if response.error_code:
            return response.error_code, None
        data = response.response_data
        return 0, decode(UnregisterBrokerResponse, data, 0, start=response_begin(KEY, 0, data)).error_code


@pytest.fixture
def controller() -> Controller:
    return Controller()


def test_only_super_users_are_served_before_the_acls_are_loaded(
    controller: Controller, caplog: pytest.LogCaptureFixture
) -> None:
    assert controller.ask(NODE).error_code == 0
    assert controller.forward(NODE, ALICE, "10.0.0.1") == (ErrorCode.NOT_CONTROLLER, None)
    with pytest.raises(KafkaError, match="not loaded"):
        controller.ask(ALICE)
    assert "add User:alice to super.users" in caplog.text


def test_a_snapshot_that_changes_only_acls_takes_effect(controller: Controller) -> None:
    controller.load(MAY_ALTER)
    assert controller.ask(ALICE).error_code == 0
    controller.load()
    response = controller.ask(ALICE)
    assert (response.error_code, response.error_message) == (DENIED, "User:alice needs Alter on Cluster:kafka-cluster")


def test_a_forwarded_request_is_authorized_for_the_original_client_and_address(controller: Controller) -> None:
    controller.load(MAY_ALTER)
    assert controller.forward(NODE, ALICE, "10.0.0.1") == (0, 0)
    assert controller.forward(NODE, ALICE, "10.0.0.2") == (0, DENIED)
    assert controller.forward(NODE, "User:bob", "10.0.0.1") == (0, DENIED)
    assert controller.forward(ALICE, NODE, "10.0.0.1") == (DENIED, None)


def test_the_audit_log_has_one_line_with_the_rule_for_each_change_and_denial(
    controller: Controller, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "ottla.audit")
    controller.load(MAY_ALTER)
    controller.ask(ALICE)
    controller.ask("User:O=Acme, CN=node", client_id='x"\naccess allowed')
    allowed, denied = caplog.messages
    assert allowed == (
        'access allowed principal="User:alice" host="10.0.0.1" client_id="test" api="UnregisterBroker" '
        'operation="Alter" resource="Cluster:kafka-cluster" '
        'rule="Allow User:alice Alter on Cluster:kafka-cluster from 10.0.0.1"'
    )
    assert r'client_id="x\"\naccess allowed"' in denied
    assert denied.endswith('hint="super.users has User:CN=node,O=Acme; it must be exactly User:O=Acme, CN=node"')


def test_a_route_without_a_rule_is_not_served(controller: Controller) -> None:
    with pytest.raises(AssertionError, match="UNREGISTER_BROKER declares no authorization rule"):
        controller.guard.protect({KEY: Route.serving(KEY, Succeeds)})


def test_without_an_authorizer_routes_are_unchanged_and_stored_acls_are_reported(
    controller: Controller, caplog: pytest.LogCaptureFixture
) -> None:
    controller.load(MAY_ALTER)
    authorization = Authorization(BrokerConfig.parse({}), controller.loader)
    authorization.set_loaded()
    assert authorization.protect(controller.routes) is controller.routes
    assert "ACLs are not enforced on this node acls=1" in caplog.text


@pytest.mark.parametrize(
    ("allowed", "is_revoked", "code"),
    [
        (Operation.READ, False, ErrorCode.NONE),
        (Operation.WRITE, False, ErrorCode.TOPIC_AUTHORIZATION_FAILED),
        (Operation.READ, True, ErrorCode.TOPIC_AUTHORIZATION_FAILED),
    ],
)
def test_a_read_by_key_needs_read_before_and_after_its_wait(allowed: Operation, is_revoked: bool, code: int) -> None:
    class Waits:
        async def handle(self, _context: RequestContext, _request: Any) -> FetchByKeyResponse:
            assert allowed is Operation.READ
            if is_revoked:
                node.load()
            return FetchByKeyResponse(partitions=[KeyPartitionData()])

    node = Controller()
    _, rule = ROWS[ApiKey.FETCH_BY_KEY]
    node.routes = node.guard.protect({ApiKey.FETCH_BY_KEY: Route.serving(ApiKey.FETCH_BY_KEY, Waits, rule=rule)})
    node.load(AclBinding(ResourceType.TOPIC, "t", ALICE, allowed))
    [partition] = node.ask(ALICE, FetchByKeyRequest(topic="t", partitions=[KeyPartition()])).partitions
    assert partition.error_code == code
