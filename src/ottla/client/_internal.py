"""The private parts of the client that the broker, the services and the command use. This is not a public interface.

No other private module may be imported from outside the client (``.importlinter``). Each name is loaded when it is
first used, so importing one costs no more than importing its own module.
"""

# The imports below are re-exports for the type checker.
# ruff: noqa: F401
# mypy: implicit-reexport

from importlib import import_module
from typing import TYPE_CHECKING, Final

_MODULES: Final = {
    "ottla.client._admin.groups": ("group_operations",),
    "ottla.client._admin.routing": ("only",),
    "ottla.client._admin.security": ("Operation", "ResourceType", "ScramMechanism"),
    "ottla.client._cluster.cluster": ("Cluster",),
    "ottla.client._cluster.meter": ("metered",),
    "ottla.client._cluster.retry": ("is_retriable",),
    "ottla.client._config.keys": ("COMMON", "COMPANIONS", "REGISTRY_PREFIXES"),
    "ottla.client._config.overrides": ("login_of", "names_user", "overridden"),
    "ottla.client._config.properties_file": ("read_properties",),
    "ottla.client._config.security": ("concerns_security", "security_options", "tls_settings", "without_effect"),
    "ottla.client._config.translation": (
        "CLIENT_SETTINGS",
        "Kind",
        "admin_options",
        "applicable",
        "client_arguments",
        "client_options",
    ),
    "ottla.client._consumer.consumer": (
        "begin_ranges",
        "expire_metadata",
        "set_idle",
        "set_partition_fetch_bytes",
        "topic_id_of",
    ),
    "ottla.client._consumer.decode": ("Fetched", "iter_batches", "split_batch"),
    "ottla.client._consumer.ranges": ("RangeRead",),
    "ottla.client._consumer.skipped": ("reads_committed", "skipped_offsets", "take_skipped_ranges", "watch_fetches"),
    "ottla.client._consumer.topic_metadata": ("topic_metadata",),
    "ottla.client._dead_letters.letters": ("DeadLetterId",),
    "ottla.client._dead_letters.topics": ("progress_group",),
    "ottla.client._delays.watch": ("keep_delivering",),
    "ottla.client._group.consumer_protocol": ("decode_assignment_user_data",),
    "ottla.client._probe.groups": ("GroupSnapshot",),
    "ottla.client._probe.held_retries": ("read_held_retries",),
    "ottla.client._probe.probe": ("ClusterProbe", "ClusterSnapshot", "share_group_snapshot"),
    "ottla.client._probe.timestamps": ("Position",),
    "ottla.client._producer.partitioner": ("PartitionerName", "partition_function", "partitions_for_keys"),
    "ottla.client._producer.record_lists": ("Outcome", "UnknownPartitionError", "send_list"),
    "ottla.client._security.oidc": ("ClientCredentials",),
    "ottla.client._security.sasl": ("Credentials", "Sasl"),
    "ottla.client._share.failures": ("DependencyError", "NotAJob", "TypeMismatch", "may_be_from_dependency"),
    "ottla.client.sync._portal": ("Portal",),
    "ottla.client.sync._unwrap": ("unwrapped",),
}
_MODULE_OF: Final = {name: module for module, names in _MODULES.items() for name in names}

if TYPE_CHECKING:
    from ottla.client._admin.groups import group_operations
    from ottla.client._admin.routing import only
    from ottla.client._admin.security import Operation, ResourceType, ScramMechanism
    from ottla.client._cluster.cluster import Cluster
    from ottla.client._cluster.meter import metered
    from ottla.client._cluster.retry import is_retriable
    from ottla.client._config.keys import COMMON, COMPANIONS, REGISTRY_PREFIXES
    from ottla.client._config.overrides import login_of, names_user, overridden
    from ottla.client._config.properties_file import read_properties
    from ottla.client._config.security import concerns_security, security_options, tls_settings, without_effect
    from ottla.client._config.translation import (
        CLIENT_SETTINGS,
        Kind,
        admin_options,
        applicable,
        client_arguments,
        client_options,
    )
    from ottla.client._consumer.consumer import (
        begin_ranges,
        expire_metadata,
        set_idle,
        set_partition_fetch_bytes,
        topic_id_of,
    )
    from ottla.client._consumer.decode import Fetched, iter_batches, split_batch
    from ottla.client._consumer.ranges import RangeRead
    from ottla.client._consumer.skipped import reads_committed, skipped_offsets, take_skipped_ranges, watch_fetches
    from ottla.client._consumer.topic_metadata import topic_metadata
    from ottla.client._dead_letters.letters import DeadLetterId
    from ottla.client._dead_letters.topics import progress_group
    from ottla.client._delays.watch import keep_delivering
    from ottla.client._group.consumer_protocol import decode_assignment_user_data
    from ottla.client._probe.groups import GroupSnapshot
    from ottla.client._probe.held_retries import read_held_retries
    from ottla.client._probe.probe import ClusterProbe, ClusterSnapshot, share_group_snapshot
    from ottla.client._probe.timestamps import Position
    from ottla.client._producer.partitioner import PartitionerName, partition_function, partitions_for_keys
    from ottla.client._producer.record_lists import Outcome, UnknownPartitionError, send_list
    from ottla.client._security.oidc import ClientCredentials
    from ottla.client._security.sasl import Credentials, Sasl
    from ottla.client._share.failures import DependencyError, NotAJob, TypeMismatch, may_be_from_dependency
    from ottla.client.sync._portal import Portal
    from ottla.client.sync._unwrap import unwrapped
else:
    # Hidden from the type checker, which would otherwise accept any name.
    def __getattr__(name: str) -> object:
        module = _MODULE_OF.get(name)
        if module is None:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(module), name)
