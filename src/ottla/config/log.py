"""The configuration of one partition's log: the topic's own settings, and the broker's values for all others."""

from collections.abc import Mapping
from typing import Any, Final, Self

from msgspec import Struct

from ottla.config.definitions import (
    EXTENSION_PREFIXES,
    SCHEMA_REGISTRY_URL,
    TOPIC_SYNONYMS,
    require_broker_key,
    require_topic_key,
    topic_keys,
)
from ottla.config.key import ConfigError, Value
from ottla.model.internal_topics import holds_platform_state

SAME_AS_TOTAL: Final = -2
"""The value of a local retention limit that equals the limit of the whole log."""
KEY_VALIDATION: Final = "confluent.key.schema.validation"
VALUE_VALIDATION: Final = "confluent.value.schema.validation"
TOPIC_NAME_STRATEGY: Final = "io.confluent.kafka.serializers.subject.TopicNameStrategy"


class LogConfig(Struct, frozen=True, kw_only=True):
    """A field for each topic key, named by ``field_name``; in milliseconds and bytes. The defaults are Kafka's."""

    cleanup_policy: frozenset[str] = frozenset(("delete",))
    compression_gzip_level: int = -1
    compression_lz4_level: int = 9
    compression_type: str = "producer"
    compression_zstd_level: int = 3
    delete_retention_ms: int = 86_400_000
    erasure_deadline_ms: int = 172_800_000
    errors_deadletterqueue_group_enable: bool = False
    file_delete_delay_ms: int = 60_000
    flush_messages: int = 2**63 - 1
    flush_ms: int = 2**63 - 1
    follower_replication_throttled_replicas: tuple[str, ...] = ()
    index_interval_bytes: int = 4096
    key_index: bool = False
    key_schema_validation: bool = False
    key_subject_name_strategy: str = TOPIC_NAME_STRATEGY
    leader_replication_throttled_replicas: tuple[str, ...] = ()
    local_retention_bytes: int = -2
    local_retention_ms: int = -2
    max_compaction_lag_ms: int = 2**63 - 1
    max_decompressed_message_bytes: int = 2_147_483_639
    max_message_bytes: int = 1_048_588
    message_timestamp_after_max_ms: int = 3_600_000
    message_timestamp_before_max_ms: int = 2**63 - 1
    message_timestamp_type: str = "CreateTime"
    min_cleanable_dirty_ratio: float = 0.5
    min_compaction_lag_ms: int = 0
    min_insync_replicas: int = 1
    preallocate: bool = False
    remote_copy_lag_bytes: int = -1
    remote_copy_lag_ms: int = 0
    remote_log_copy_disable: bool = False
    remote_log_delete_on_disable: bool = False
    remote_storage_enable: bool = False
    retention_bytes: int = -1
    retention_ms: int = 604_800_000
    schema_validation: str = "id"
    segment_bytes: int = 1_073_741_824
    segment_index_bytes: int = 10_485_760
    segment_jitter_ms: int = 0
    segment_ms: int = 604_800_000
    unclean_leader_election_enable: bool = False
    value_schema_validation: bool = False
    value_subject_name_strategy: str = TOPIC_NAME_STRATEGY

    @property
    def compact(self) -> bool:
        """False for a tiered log, which can only get this policy from a later change of the broker's default."""
        return "compact" in self.cleanup_policy and not self.remote_storage_enable

    @property
    def delete(self) -> bool:
        return "delete" in self.cleanup_policy

    @property
    def validates_schemas(self) -> bool:
        return self.key_schema_validation or self.value_schema_validation

    @property
    def retention(self) -> tuple[int, int]:
        """The milliseconds and bytes that the whole log keeps; negative: no limit."""
        return (self.retention_ms, self.retention_bytes) if self.delete else (-1, -1)

    @property
    def local_retention(self) -> tuple[int, int]:
        """The milliseconds and bytes that the broker's disk keeps; negative: no limit."""
        total_ms, total_bytes = self.retention
        if not self.remote_storage_enable or self.remote_log_copy_disable:
            return total_ms, total_bytes
        return (
            total_ms if self.local_retention_ms == SAME_AS_TOTAL else self.local_retention_ms,
            total_bytes if self.local_retention_bytes == SAME_AS_TOTAL else self.local_retention_bytes,
        )

    @classmethod
    def resolve(cls, overrides: Mapping[str, str], broker: Mapping[str, str]) -> Self:
        """Return the configuration: the topic's ``overrides``, else the ``broker`` keys that are set, else the
        defaults.

        ``broker`` contains the static and the dynamic settings (``ConfigLayers.merged``).
        Raises ``ConfigError`` for an unknown topic key or an invalid value.
        """
        values = {name: require_topic_key(name).parse(text) for name, text in overrides.items()}
        for name in TOPIC_SYNONYMS:
            if name not in values and (inherited := topic_default(name, broker)) is not None:
                values[name] = inherited
        internal_segment_bytes = values.pop("internal.segment.bytes", None)
        if internal_segment_bytes is not None:
            values["segment.bytes"] = internal_segment_bytes
        return cls(**{field_name(name): _as_field(name, value) for name, value in values.items()})

    @classmethod
    def in_force(cls, overrides: Mapping[str, str], broker: Mapping[str, str]) -> tuple[Self, list[ConfigError]]:
        """Resolve stored ``overrides``: skip invalid ones, and return an error for each of them.

        Another release may have written them, or they were edited by hand. ``broker`` must be valid.
        """
        usable = dict(overrides)
        faults: list[ConfigError] = []
        while True:
            try:
                return cls.resolve(usable, broker), faults
            except ConfigError as error:
                if usable.pop(error.key, None) is None:
                    raise
                faults.append(error)

    def check(self) -> None:
        """Check the rules that concern several keys. Raises ``ConfigError``.

        Call it only when settings are changed. Stored settings may break these rules, because one of the values can
        come from the broker and change later.
        """
        if self.min_compaction_lag_ms > self.max_compaction_lag_ms:
            raise ConfigError(
                "min.compaction.lag.ms",
                f"conflict topic config setting min.compaction.lag.ms ({self.min_compaction_lag_ms}) > "
                f"max.compaction.lag.ms ({self.max_compaction_lag_ms})",
            )


def check_validated_topic(topic: str, config: LogConfig, *, was_enabled: bool, broker: Mapping[str, str]) -> None:
    """Check a topic's new settings for schema validation. ``broker`` has the controller's. Raises ``ConfigError``."""
    if not config.validates_schemas:
        if config.schema_validation == "payload":
            key = "ottla.schema.validation"
            raise ConfigError(
                key,
                f"{key}=payload needs {VALUE_VALIDATION}=true or {KEY_VALIDATION}=true. To switch validation off, "
                f"also set {key}=id.",
            )
        return
    key = VALUE_VALIDATION if config.value_schema_validation else KEY_VALIDATION
    if holds_platform_state(topic):
        raise ConfigError(key, f"{key} cannot be set on {topic}: the records of this internal topic have no schema id.")
    if not was_enabled and not broker.get(SCHEMA_REGISTRY_URL, "").strip():
        raise ConfigError(
            key,
            f"{key} needs a schema registry. Start with `--services registry`, or set {SCHEMA_REGISTRY_URL} on all "
            "brokers and controllers.",
        )


def field_name(name: str) -> str:
    """Return the field of ``LogConfig`` for a topic key, such as ``key_index`` for ``ottla.key.index``."""
    if name.startswith(EXTENSION_PREFIXES):
        name = name.partition(".")[2]
    return name.replace(".", "_")


def topic_default(name: str, broker: Mapping[str, str]) -> Value:
    """Return the value of a topic key from the ``broker`` keys that are set; ``None`` if no synonym of it is set."""
    for synonym, factor in TOPIC_SYNONYMS.get(name, ()):
        text = broker.get(synonym)
        if text is not None:
            value = require_broker_key(synonym).parse(text)
            if isinstance(value, int) and factor != 1:
                # A negative value means unlimited: like Kafka, do not convert its unit.
                return value if value < 0 else value * factor
            return value
    return None


def effective_topic_values(overrides: Mapping[str, str], broker: Mapping[str, str]) -> Mapping[str, Value]:
    """Return the effective value of every topic key, by name.

    Internal keys are included only if they are set. So are those that Apache Kafka lacks, because tools copy the
    described settings of a topic to other clusters.
    """
    values: dict[str, Value] = {}
    for key in topic_keys():
        if key.name in overrides:
            values[key.name] = key.parse(overrides[key.name])
        elif not key.internal and not key.name.startswith(EXTENSION_PREFIXES):
            inherited = topic_default(key.name, broker)
            values[key.name] = key.parse(key.default) if inherited is None else inherited
    return values


def _as_field(name: str, value: Value) -> Any:
    return frozenset(value) if name == "cleanup.policy" and isinstance(value, tuple) else value
