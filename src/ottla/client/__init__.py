"""Producer, consumer and admin client for any Kafka cluster. Names without an underscore are public.

Each class is loaded when it is first used, so a program that only produces does not load the consumer.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from ottla.client._admin.admin import Admin
    from ottla.client._admin.cluster import (
        BrokerDescription,
        ClusterDescription,
        FeatureDescription,
        LogDirDescription,
        QuorumDescription,
    )
    from ottla.client._admin.configs import ConfigChange, ConfigResource, ConfigValue
    from ottla.client._admin.erasure import Erasure, ErasureStatus
    from ottla.client._admin.groups import GroupDescription, GroupListing, MemberDescription
    from ottla.client._admin.security import Acl, AclFilter, ScramCredential
    from ottla.client._admin.share_groups import ShareGroupOffset
    from ottla.client._admin.topics import CreatedTopic, ListedOffset, NewTopic, Reassignment
    from ottla.client._admin.transactions import ProducerState, TransactionDescription, TransactionListing
    from ottla.client._cluster.cluster import (
        BrokerAddress,
        ClusterUnreachable,
        PartitionMetadata,
        TopicMetadata,
        parse_bootstrap,
    )
    from ottla.client._consumer.consumer import Consumer
    from ottla.client._consumer.decode import (
        BytesColumn,
        ConsumerRecord,
        DeserializationError,
        RecordBatch,
        SchemaUnavailableError,
    )
    from ottla.client._consumer.interceptors import ConsumerInterceptor
    from ottla.client._consumer.offset_lookup import OffsetAndMetadata
    from ottla.client._dead_letters.letters import DeadLetter
    from ottla.client._dead_letters.reader import DeadLetterCount
    from ottla.client._dead_letters.redrive import RedriveResult
    from ottla.client._errors import (
        AuthenticationError,
        AuthorizationError,
        BatchRejectedError,
        BufferExhaustedError,
        ClientClosedError,
        ConfigError,
        ConflictError,
        DuplicateEventError,
        ErrorCode,
        FencedError,
        IncompleteHistoryError,
        InvalidRecordError,
        KafkaError,
        KafkaTimeoutError,
        OutcomeUnknownError,
        RecordTooLargeError,
        RejectedRecord,
        RetriableError,
        TopicRecreatedError,
        TransactionAbortedError,
        UnknownTopicError,
        UnsupportedError,
    )
    from ottla.client._group.assignment import RebalanceListener
    from ottla.client._group.assignors import Assignor, GroupMember, UserData
    from ottla.client._group.commits import ConsumerGroupMetadata
    from ottla.client._history.event_store import EventStore
    from ottla.client._history.events import Append, History, LoadedState, NewEvent, RecordedEvent
    from ottla.client._history.reader import KeyPage
    from ottla.client._producer.accumulator import Delivery, Receipt, RecordMetadata
    from ottla.client._producer.conditions import EXPECTED_OFFSET
    from ottla.client._producer.partitioner import Partitioner, PartitionFunction
    from ottla.client._producer.producer import Producer
    from ottla.client._producer.record import ProducerInterceptor, ProducerRecord
    from ottla.client._producer.transactions import GroupMetadata
    from ottla.client._security.sasl import OAuthBearer, Plain, ScramSha256, ScramSha512, Tls
    from ottla.client._share.consumer import ShareConsumer
    from ottla.client._share.records import AcknowledgementError, RejectRecord, ShareRecord
    from ottla.model import TopicPartition
    from ottla.model.event_classes import upgrade_from
    from ottla.model.murmur2 import murmur2
    from ottla.net.peer import PeerLost, PeerTimeout

__all__ = [
    "EXPECTED_OFFSET",
    "AcknowledgementError",
    "Acl",
    "AclFilter",
    "Admin",
    "Append",
    "Assignor",
    "AuthenticationError",
    "AuthorizationError",
    "BatchRejectedError",
    "BrokerAddress",
    "BrokerDescription",
    "BufferExhaustedError",
    "BytesColumn",
    "ClientClosedError",
    "ClusterDescription",
    "ClusterUnreachable",
    "ConfigChange",
    "ConfigError",
    "ConfigResource",
    "ConfigValue",
    "ConflictError",
    "Consumer",
    "ConsumerGroupMetadata",
    "ConsumerInterceptor",
    "ConsumerRecord",
    "CreatedTopic",
    "DeadLetter",
    "DeadLetterCount",
    "Delivery",
    "DeserializationError",
    "DuplicateEventError",
    "Erasure",
    "ErasureStatus",
    "ErrorCode",
    "EventStore",
    "FeatureDescription",
    "FencedError",
    "GroupDescription",
    "GroupListing",
    "GroupMember",
    "GroupMetadata",
    "History",
    "IncompleteHistoryError",
    "InvalidRecordError",
    "KafkaError",
    "KafkaTimeoutError",
    "KeyPage",
    "ListedOffset",
    "LoadedState",
    "LogDirDescription",
    "MemberDescription",
    "NewEvent",
    "NewTopic",
    "OAuthBearer",
    "OffsetAndMetadata",
    "OutcomeUnknownError",
    "PartitionFunction",
    "PartitionMetadata",
    "Partitioner",
    "PeerLost",
    "PeerTimeout",
    "Plain",
    "Producer",
    "ProducerInterceptor",
    "ProducerRecord",
    "ProducerState",
    "QuorumDescription",
    "Reassignment",
    "RebalanceListener",
    "Receipt",
    "RecordBatch",
    "RecordMetadata",
    "RecordTooLargeError",
    "RecordedEvent",
    "RedriveResult",
    "RejectRecord",
    "RejectedRecord",
    "RetriableError",
    "SchemaUnavailableError",
    "ScramCredential",
    "ScramSha256",
    "ScramSha512",
    "ShareConsumer",
    "ShareGroupOffset",
    "ShareRecord",
    "Tls",
    "TopicMetadata",
    "TopicPartition",
    "TopicRecreatedError",
    "TransactionAbortedError",
    "TransactionDescription",
    "TransactionListing",
    "UnknownTopicError",
    "UnsupportedError",
    "UserData",
    "murmur2",
    "parse_bootstrap",
    "upgrade_from",
]

_MODULES: Final = {
    "ottla.client._producer.accumulator": ("Delivery", "Receipt", "RecordMetadata"),
    "ottla.client._admin.admin": ("Admin",),
    "ottla.client._admin.topics": (
        "CreatedTopic",
        "ListedOffset",
        "NewTopic",
        "Reassignment",
    ),
    "ottla.client._admin.configs": (
        "ConfigChange",
        "ConfigResource",
        "ConfigValue",
    ),
    "ottla.client._admin.groups": (
        "GroupDescription",
        "GroupListing",
        "MemberDescription",
    ),
    "ottla.client._admin.share_groups": ("ShareGroupOffset",),
    "ottla.client._dead_letters.letters": ("DeadLetter",),
    "ottla.client._dead_letters.reader": ("DeadLetterCount",),
    "ottla.client._dead_letters.redrive": ("RedriveResult",),
    "ottla.client._admin.transactions": (
        "ProducerState",
        "TransactionDescription",
        "TransactionListing",
    ),
    "ottla.client._admin.cluster": (
        "BrokerDescription",
        "ClusterDescription",
        "FeatureDescription",
        "LogDirDescription",
        "QuorumDescription",
    ),
    "ottla.client._admin.erasure": ("Erasure", "ErasureStatus"),
    "ottla.client._admin.security": (
        "Acl",
        "AclFilter",
        "ScramCredential",
    ),
    "ottla.client._cluster.cluster": (
        "BrokerAddress",
        "ClusterUnreachable",
        "PartitionMetadata",
        "TopicMetadata",
        "parse_bootstrap",
    ),
    "ottla.client._consumer.consumer": ("Consumer",),
    "ottla.client._consumer.decode": (
        "BytesColumn",
        "ConsumerRecord",
        "DeserializationError",
        "RecordBatch",
        "SchemaUnavailableError",
    ),
    "ottla.client._group.assignors": ("Assignor", "GroupMember", "UserData"),
    "ottla.client._group.commits": ("ConsumerGroupMetadata",),
    "ottla.client._group.assignment": ("RebalanceListener",),
    "ottla.client._history.event_store": ("EventStore",),
    "ottla.client._history.events": ("Append", "History", "LoadedState", "NewEvent", "RecordedEvent"),
    "ottla.model.event_classes": ("upgrade_from",),
    "ottla.client._history.reader": ("KeyPage",),
    "ottla.client._producer.conditions": ("EXPECTED_OFFSET",),
    "ottla.client._errors": (
        "BatchRejectedError",
        "ConflictError",
        "DuplicateEventError",
        "IncompleteHistoryError",
        "OutcomeUnknownError",
        "RejectedRecord",
        "TopicRecreatedError",
        "AuthenticationError",
        "AuthorizationError",
        "BufferExhaustedError",
        "ConfigError",
        "ErrorCode",
        "FencedError",
        "InvalidRecordError",
        "KafkaError",
        "KafkaTimeoutError",
        "ClientClosedError",
        "RecordTooLargeError",
        "RetriableError",
        "TransactionAbortedError",
        "UnknownTopicError",
        "UnsupportedError",
    ),
    "ottla.client._producer.partitioner": ("PartitionFunction", "Partitioner"),
    "ottla.model.murmur2": ("murmur2",),
    "ottla.client._producer.producer": ("Producer",),
    "ottla.client._producer.record": ("ProducerInterceptor", "ProducerRecord"),
    "ottla.client._security.sasl": ("OAuthBearer", "Plain", "ScramSha256", "ScramSha512", "Tls"),
    "ottla.client._producer.transactions": ("GroupMetadata",),
    "ottla.client._consumer.interceptors": ("ConsumerInterceptor",),
    "ottla.client._consumer.offset_lookup": ("OffsetAndMetadata",),
    "ottla.client._share.consumer": ("ShareConsumer",),
    "ottla.client._share.records": ("AcknowledgementError", "RejectRecord", "ShareRecord"),
    "ottla.model": ("TopicPartition",),
    "ottla.net.peer": ("PeerLost", "PeerTimeout"),
}
_MODULE_OF: Final = {name: module for module, names in _MODULES.items() for name in names}


def __getattr__(name: str) -> Any:
    module = _MODULE_OF.get(name)
    if module is None:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    found = getattr(import_module(module), name)
    globals()[name] = found
    return found


def __dir__() -> list[str]:
    return sorted(__all__)
