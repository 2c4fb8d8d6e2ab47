"""Changes of configurations, by key or as a whole. They are validated before anything is written.

With eligible leader replicas (KIP-966), min.insync.replicas can only be set for the cluster and for topics, not for one
broker, and the cluster's value cannot be removed.
"""

import re
from collections.abc import Mapping, Sequence
from enum import IntEnum
from typing import Final

from msgspec import Struct

from ottla.config.definitions import (
    NOT_IN_KAFKAS_TABLE,
    ONLY_FOR_TOPICS,
    broker_key,
    group_key,
    is_topic_extension,
    topic_key,
)
from ottla.config.groups.checks import check_dead_letter_topic, check_group_settings
from ottla.config.key import ConfigError, ConfigType, parse_value
from ottla.config.log import KEY_VALIDATION, VALUE_VALIDATION, LogConfig, check_validated_topic, topic_default
from ottla.config.remote_storage import check_tiered_topic
from ottla.metadata.controller.state import ControllerState, MetadataDecision, Problem
from ottla.metadata.features import KEY_INDEX
from ottla.metadata.image import CLUSTER_DEFAULT, ConfigResource, ResourceType
from ottla.metadata.record import MetadataRecord
from ottla.model import Decision
from ottla.model.internal_topics import INTERNAL_TOPICS, REMOTE_LOG_METADATA
from ottla.wire.dead_letters import TOPIC_NAME
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.config_record import ConfigRecord

VALUE_LENGTH_MAX: Final = 32767
MIN_ISR: Final = "min.insync.replicas"
MIN_ISR_AUTO: Final = "ottla.min.insync.replicas.auto"
GROWTH_EXCLUDED: Final = "ottla.growing.excluded.internal.topics"

CLIENT_METRICS_KEYS: Final[Mapping[str, str]] = {"metrics": "", "interval.ms": "300000", "match": ""}
"""The keys of a client metrics subscription (KIP-714), with their defaults."""


CLIENT_SELECTORS: Final = frozenset(
    (
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    )
)
"""The properties by which a subscription can select clients."""


class ConfigOperation(IntEnum):
    """The operations with their numbers in the protocol."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class ConfigChange(Struct, frozen=True, kw_only=True):
    name: str
    operation: ConfigOperation
    value: str | None = None


ResourceChanges = Sequence[tuple[ConfigResource, Sequence[ConfigChange]]]


def decide_incremental_alter(
    state: ControllerState, changes: ResourceChanges, *, validate_only: bool
) -> MetadataDecision:
    """Answer with ``list[tuple[ConfigResource, Problem | None]]``. A refused resource does not affect the others."""
    records: list[MetadataRecord] = []
    outcomes: list[tuple[ConfigResource, Problem | None]] = []
    for resource, resource_changes in changes:
        try:
            records.extend(decide_resource(state, resource, resource_changes))
            outcomes.append((resource, None))
        except KafkaError as error:
            outcomes.append((resource, Problem.of(error)))
    return Decision(records=() if validate_only else tuple(records), response=outcomes)


def decide_legacy_alter(
    state: ControllerState,
    settings: Sequence[tuple[ConfigResource, Mapping[str, str]]],
    *,
    validate_only: bool,
) -> MetadataDecision:
    """Do the same for ``settings`` that replace all settings of a resource: other keys return to their defaults."""
    changes: list[tuple[ConfigResource, Sequence[ConfigChange]]] = []
    for resource, wanted in settings:
        current = state.image.config(resource)
        updates = [
            ConfigChange(name=name, operation=ConfigOperation.SET, value=value)
            for name, value in wanted.items()
            if current.get(name) != value
        ]
        removals = [ConfigChange(name=name, operation=ConfigOperation.DELETE) for name in current if name not in wanted]
        changes.append((resource, [*updates, *removals]))
    return decide_incremental_alter(state, changes, validate_only=validate_only)


def decide_resource(
    state: ControllerState,
    resource: ConfigResource,
    changes: Sequence[ConfigChange],
    *,
    newly_created: bool = False,
) -> tuple[MetadataRecord, ...]:
    """Return the records of one resource. Raises ``KafkaError`` if any part of the change is refused."""
    current = state.image.config(resource)
    after = dict(current)
    records: list[MetadataRecord] = []
    for change in changes:
        value = _new_value(state, resource, change, after.get(change.name))
        if value is not None and len(value.encode()) > VALUE_LENGTH_MAX:
            raise KafkaError(
                ErrorCode.INVALID_CONFIG,
                "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.",
            )
        # For brokers, write the record even without a change: it makes them read their key stores again.
        if after.get(change.name) != value or resource.type == ResourceType.BROKER:
            records.append(_record(resource, change.name, value))
        if value is None:
            after.pop(change.name, None)
        else:
            after[change.name] = value
    _check_topic_extensions(resource, changes)
    _check_min_isr(state, resource, changes)
    try:
        _validate(state, resource, after)
    except ConfigError as error:
        raise KafkaError(ErrorCode.INVALID_CONFIG, str(error)) from error
    if not newly_created:
        _check_exists(state, resource)
    if resource == CLUSTER_DEFAULT and any(map(_sets_min_isr_to_one, changes)):
        # A cluster stores 1 from its first start (KIP-966), so the value alone does not show that it was chosen.
        records.append(_record(resource, MIN_ISR_AUTO, "false"))
    return tuple(records)


def _check_topic_extensions(resource: ConfigResource, changes: Sequence[ConfigChange]) -> None:
    """Refuse keys on brokers that work only on topics. Those that are stored already block no other change."""
    if resource.type != ResourceType.BROKER:
        return
    for change in changes:
        if change.operation is not ConfigOperation.DELETE and is_topic_extension(change.name):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{change.name} {ONLY_FOR_TOPICS}.")


def _sets_min_isr_to_one(change: ConfigChange) -> bool:
    return change.name == MIN_ISR and change.operation is ConfigOperation.SET and (change.value or "").strip() == "1"


def broker_settings_after(current: Mapping[str, str], changes: Sequence[ConfigChange]) -> dict[str, str]:
    """Return a broker's dynamic settings after ``changes``. Raises ``KafkaError`` for an invalid change."""
    after = dict(current)
    for change in changes:
        match change.operation:
            case ConfigOperation.SET:
                after[change.name] = change.value or ""
            case ConfigOperation.DELETE:
                after.pop(change.name, None)
            case ConfigOperation.APPEND | ConfigOperation.SUBTRACT:
                key = broker_key(change.name)
                if key is None or key.name in NOT_IN_KAFKAS_TABLE:
                    raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown config name: {change.name}")
                if key.type is not ConfigType.LIST:
                    raise KafkaError(
                        ErrorCode.INVALID_CONFIG,
                        f"Config value {change.operation.name.lower()} is not allowed for config key: {change.name}",
                    )
                after[change.name] = _edited(after.get(change.name, key.default or ""), change)
    return after


def _edited(text: str, change: ConfigChange) -> str:
    """Return a list setting with items added or removed."""
    parts = [part.strip() for part in text.split(",")] if text else []
    wanted = [part.strip() for part in (change.value or "").split(",")]
    if change.operation is ConfigOperation.APPEND:
        parts.extend(part for part in dict.fromkeys(wanted) if part not in parts)
    else:
        parts = [part for part in parts if part not in wanted]
    return ",".join(parts)


def _record(resource: ConfigResource, name: str, value: str | None) -> MetadataRecord:
    message = ConfigRecord(resource_type=resource.type, resource_name=resource.name, name=name, value=value)
    return MetadataRecord(message, 0)


def _new_value(state: ControllerState, resource: ConfigResource, change: ConfigChange, old: str | None) -> str | None:
    match change.operation:
        case ConfigOperation.SET:
            return change.value
        case ConfigOperation.DELETE:
            return None
        case ConfigOperation.APPEND | ConfigOperation.SUBTRACT:
            return _edit_list(state, resource, change, old)


def _edit_list(state: ControllerState, resource: ConfigResource, change: ConfigChange, old: str | None) -> str:
    if _type_of(resource, change.name) is not ConfigType.LIST:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"Can't {change.operation.name} to key {change.name} because its type is not LIST.",
        )
    return _edited(_inherited(state, resource, change.name) if old is None else old, change)


def _type_of(resource: ConfigResource, name: str) -> ConfigType | None:
    match resource.type:
        case ResourceType.TOPIC:
            key = topic_key(name)
        case ResourceType.BROKER:
            key = broker_key(name)
        case ResourceType.GROUP:
            key = group_key(name)
        case _:
            return None
    return None if key is None else key.type


def _inherited(state: ControllerState, resource: ConfigResource, name: str) -> str:
    """Return the present value for a list that the resource itself does not set."""
    merged = state.layers(state.settings.node_id).merged
    if resource.type == ResourceType.TOPIC:
        value = topic_default(name, merged)
        if isinstance(value, tuple):
            return ",".join(value)
        key = topic_key(name)
    else:
        if name in merged:
            return merged[name]
        key = broker_key(name)
    return (key.default or "") if key is not None else ""


def _check_min_isr(state: ControllerState, resource: ConfigResource, changes: Sequence[ConfigChange]) -> None:
    if resource.type != ResourceType.BROKER or not state.image.elr_enabled:
        return
    for change in changes:
        if change.name != MIN_ISR:
            continue
        if resource.name:
            raise KafkaError(
                ErrorCode.INVALID_CONFIG, "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
            )
        if change.operation is ConfigOperation.DELETE:
            raise KafkaError(
                ErrorCode.INVALID_CONFIG, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
            )


def _validate(state: ControllerState, resource: ConfigResource, after: Mapping[str, str]) -> None:
    match resource.type:
        case ResourceType.TOPIC:
            if not resource.name:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Default topic resources are not allowed.")
            broker = state.layers(state.settings.node_id).merged
            config = LogConfig.resolve(after, broker)
            config.check()
            before, _ = LogConfig.in_force(state.image.config(resource), broker)
            if config.key_index:
                _check_key_index(state, resource.name, before, config)
            if config.validates_schemas and not before.validates_schemas:
                _require_checking_brokers(state, VALUE_VALIDATION if config.value_schema_validation else KEY_VALIDATION)
            check_validated_topic(resource.name, config, was_enabled=before.validates_schemas, broker=broker)
            check_tiered_topic(config, was_enabled=before.remote_storage_enable, broker=broker)
        case ResourceType.BROKER:
            _validate_broker(resource.name)
        case ResourceType.CLIENT_METRICS:
            if not resource.name:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Subscription name can't be empty")
            _validate_client_metrics(after)
        case ResourceType.GROUP:
            if not resource.name:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Default group resources are not allowed.")
            broker = state.layers(state.settings.node_id).merged
            check_group_settings(broker, after)
            # A name that is stored already blocks no other change.
            if after.get(TOPIC_NAME) != state.image.config(resource).get(TOPIC_NAME):
                check_dead_letter_topic(broker, after)
        case _:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource.type}")


def _check_key_index(state: ControllerState, topic: str, before: LogConfig, after: LogConfig) -> None:
    """Refuse ``ottla.key.index=true`` where a history would be incomplete or a condition unchecked."""
    if topic in INTERNAL_TOPICS or topic == REMOTE_LOG_METADATA:
        problem = f"is not allowed for the internal topic {topic}"
    elif after.remote_storage_enable:
        problem = "cannot be combined with remote.storage.enable=true: the index covers only local records"
    else:
        if not before.key_index:
            _require_checking_brokers(state, "ottla.key.index")
        return
    raise KafkaError(ErrorCode.INVALID_CONFIG, f"ottla.key.index=true {problem}.")


def _require_checking_brokers(state: ControllerState, key: str) -> None:
    """Refuse a check of writes that some leader would skip. Brokers with the key index also validate schemas."""
    lacking = sorted(broker.broker_id for broker in state.image.brokers.values() if KEY_INDEX not in broker.features)
    if lacking:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"{key}=true is not supported by the brokers {lacking}, which run Apache Kafka or an earlier release of "
            "Ottla. Upgrade or unregister them first.",
        )


def _validate_broker(name: str) -> None:
    """Check the name only. The broker that got the request has checked the values with its own configuration."""
    if not name:
        return
    try:
        broker_id = int(name)
    except ValueError:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Unable to parse broker name as a base 10 number.") from None
    if broker_id < 0:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Invalid negative broker ID.")


def _validate_client_metrics(after: Mapping[str, str]) -> None:
    for name, value in after.items():
        if name not in CLIENT_METRICS_KEYS:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown client metrics configuration: {name}")
        if name == "interval.ms":
            interval_ms = parse_value(name, ConfigType.INT, value)
            if not isinstance(interval_ms, int) or not 100 <= interval_ms <= 3_600_000:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    f"Invalid value {value} for interval.ms, interval must be between 100 and 3600000 (1 hour)",
                )
        if name == "match":
            _check_client_match(value)


def _check_client_match(value: str) -> None:
    """Raise unless ``value`` is a list of ``selector=pattern`` with known selectors."""
    for part in filter(None, (part.strip() for part in value.split(","))):
        selector, equals, pattern = part.partition("=")
        try:
            good = bool(equals) and selector.strip() in CLIENT_SELECTORS and bool(re.compile(pattern.strip()))
        except re.error:
            good = False
        if not good:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"Illegal client matching pattern: {part}")


def _check_exists(state: ControllerState, resource: ConfigResource) -> None:
    if resource.type == ResourceType.TOPIC and resource.name not in state.image.topics:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "The topic '" + resource.name + "' does not exist.")
    if resource.type == ResourceType.BROKER and resource.name and int(resource.name) not in state.image.brokers:
        raise KafkaError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No broker with id {resource.name} found.")
