"""The APIs that brokers and controllers serve with the same handler and the same authorization rule.

These rows are part of both ``table`` and ``controller_table``.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Protocol

from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.dispatch import OPEN, Handler
from ottla.config.broker import BrokerConfig
from ottla.metadata.image import ClusterImage
from ottla.wire.apis import ApiKey

if TYPE_CHECKING:
    from ottla.broker.authentication.token_changes import TokenChanges


class SharedParts(Protocol):
    """The parts of a node that both its broker and its controller have."""

    @property
    def config(self) -> BrokerConfig: ...

    @property
    def driver(self) -> RaftDriver: ...

    def image(self) -> ClusterImage: ...


def _create_topics(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.create_topics import CreateTopicsHandler

    return CreateTopicsHandler(submit=parts.driver.submit)


def _delete_topics(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.delete_topics import DeleteTopicsHandler

    return DeleteTopicsHandler(submit=parts.driver.submit, enabled=parts.config.topics.delete_enable)


def _create_partitions(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.create_partitions import CreatePartitionsHandler

    return CreatePartitionsHandler(submit=parts.driver.submit)


def _alter_client_quotas(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.alter_client_quotas import AlterClientQuotasHandler

    return AlterClientQuotasHandler(submit=parts.driver.submit)


def _update_features(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.update_features import UpdateFeaturesHandler

    return UpdateFeaturesHandler(driver=parts.driver)


def _elect_leaders(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.elect_leaders import ElectLeadersHandler

    return ElectLeadersHandler(submit=parts.driver.submit)


def _alter_partition_reassignments(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.alter_partition_reassignments import AlterPartitionReassignmentsHandler

    return AlterPartitionReassignmentsHandler(submit=parts.driver.submit)


def _list_partition_reassignments(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.list_partition_reassignments import ListPartitionReassignmentsHandler
    from ottla.wire.balancer import BalancerStatus

    def balancer_status() -> BalancerStatus | None:
        driver = parts.driver
        if driver.controller is None:
            return None
        return BalancerStatus(state="off") if driver.balancer is None else driver.balancer.status()

    return ListPartitionReassignmentsHandler(image=parts.image, balancer_status=balancer_status)


def _unregister_broker(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.unregister_broker import UnregisterBrokerHandler

    return UnregisterBrokerHandler(submit=parts.driver.submit)


def _unregister_controller(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.unregister_controller import UnregisterControllerHandler

    return UnregisterControllerHandler(submit=parts.driver.submit)


def _describe_acls(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.describe_acls import DescribeAclsHandler

    return DescribeAclsHandler(config=parts.config.authorization, image=parts.image)


def _create_acls(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.create_acls import CreateAclsHandler

    return CreateAclsHandler(config=parts.config.authorization, image=parts.image, submit=parts.driver.submit)


def _delete_acls(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.delete_acls import DeleteAclsHandler

    return DeleteAclsHandler(config=parts.config.authorization, submit=parts.driver.submit)


def _sasl_handshake(_parts: SharedParts) -> Handler:
    from ottla.broker.handlers.sasl_handshake import SaslHandshakeHandler

    return SaslHandshakeHandler()


def _sasl_authenticate(_parts: SharedParts) -> Handler:
    from ottla.broker.handlers.sasl_authenticate import SaslAuthenticateHandler

    return SaslAuthenticateHandler()


def _alter_user_scram_credentials(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.alter_user_scram_credentials import AlterUserScramCredentialsHandler

    return AlterUserScramCredentialsHandler(submit=parts.driver.submit)


def _create_delegation_token(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.create_delegation_token import CreateDelegationTokenHandler
    from ottla.metadata.security.delegation_tokens import TokenSettings

    return CreateDelegationTokenHandler(
        settings=TokenSettings.read(parts.config.properties), submit=parts.driver.submit
    )


def _renew_delegation_token(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.renew_delegation_token import RenewDelegationTokenHandler

    return RenewDelegationTokenHandler(tokens=_token_changes(parts))


def _expire_delegation_token(parts: SharedParts) -> Handler:
    from ottla.broker.handlers.expire_delegation_token import ExpireDelegationTokenHandler

    return ExpireDelegationTokenHandler(tokens=_token_changes(parts))


def _token_changes(parts: SharedParts) -> "TokenChanges":
    from ottla.broker.authentication.token_changes import TokenChanges
    from ottla.metadata.security.delegation_tokens import TokenSettings

    return TokenChanges(settings=TokenSettings.read(parts.config.properties), submit=parts.driver.submit)


SHARED_ROWS: Mapping[ApiKey, tuple[Callable[[SharedParts], Handler], str]] = {
    ApiKey.CREATE_TOPICS: (_create_topics, "topics.create"),
    ApiKey.DELETE_TOPICS: (_delete_topics, "topics.delete"),
    ApiKey.CREATE_PARTITIONS: (_create_partitions, "topics.create_partitions"),
    ApiKey.ALTER_CLIENT_QUOTAS: (_alter_client_quotas, "cluster.alter_client_quotas"),
    ApiKey.UPDATE_FEATURES: (_update_features, "cluster.alter"),
    ApiKey.ELECT_LEADERS: (_elect_leaders, "cluster.elect_leaders"),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: (_alter_partition_reassignments, "cluster.alter_reassignments"),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: (_list_partition_reassignments, "cluster.describe"),
    ApiKey.UNREGISTER_BROKER: (_unregister_broker, "cluster.alter"),
    ApiKey.UNREGISTER_CONTROLLER: (_unregister_controller, "cluster.alter"),
    ApiKey.DESCRIBE_ACLS: (_describe_acls, "cluster.describe"),
    ApiKey.CREATE_ACLS: (_create_acls, "cluster.create_acls"),
    ApiKey.DELETE_ACLS: (_delete_acls, "cluster.delete_acls"),
    ApiKey.SASL_HANDSHAKE: (_sasl_handshake, OPEN),
    ApiKey.SASL_AUTHENTICATE: (_sasl_authenticate, OPEN),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: (_alter_user_scram_credentials, "users.alter_credentials"),
    ApiKey.CREATE_DELEGATION_TOKEN: (_create_delegation_token, "users.create_token"),
    ApiKey.RENEW_DELEGATION_TOKEN: (_renew_delegation_token, OPEN),
    ApiKey.EXPIRE_DELEGATION_TOKEN: (_expire_delegation_token, OPEN),
}
