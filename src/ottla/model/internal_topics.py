"""The names of the topics that belong to the brokers, their backups, streams applications and SQL."""

import re
from typing import Final

from ottla.model.delays import queue_of

CONSUMER_OFFSETS: Final = "__consumer_offsets"
TRANSACTION_STATE: Final = "__transaction_state"
SHARE_GROUP_STATE: Final = "__share_group_state"
REMOTE_LOG_METADATA: Final = "__remote_log_metadata"
"""As in Apache Kafka, it is not marked as internal, and clients may write to it."""
BACKUPS: Final = "_ottla_backups"
"""An ordinary topic, in which `ottla backup create` keeps the status of each backup."""
LOSSES: Final = "_ottla_losses"
"""An ordinary topic, in which health checks keep the losses that users have acknowledged."""
APPLICATION_STATUS_SUFFIX: Final = "-ottla-status"
"""After the name of a streams application, the topic in which its instances report to health checks."""
SNAPSHOTS_SUFFIX: Final = "-ottla-snapshots"
"""After the name of an event store's topic, the topic with the snapshots of its keys."""

INTERNAL_TOPICS: Final = frozenset((CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE))
_SERVICE_TOPICS: Final = ("_schemas", "connect-configs", "connect-offsets", "connect-status")
_BETWEEN_TASKS_SUFFIX: Final = (
    r"repartition"
    # Those of a foreign-key join, also of one that has no name in Kafka Streams.
    r"|subscription-(?:registration|response)-topic"
    r"|SUBSCRIPTION-(?:REGISTRATION|RESPONSE)-\d{10}-topic"
)


def holds_platform_state(name: str) -> bool:
    """Return True for a topic of the brokers, of their backups, or of a service with its default settings."""
    ordinary = (REMOTE_LOG_METADATA, BACKUPS, LOSSES, *_SERVICE_TOPICS)
    return name in INTERNAL_TOPICS or name in ordinary or is_sql_command_topic(name)


def application_stem(name: str) -> str | None:
    """Return ``APP-NAME`` for an internal topic of a streams application or a SQL query, and otherwise None."""
    match = re.fullmatch(rf"(.+)-(?:changelog|{_BETWEEN_TASKS_SUFFIX})", name)
    return match[1] if match else None


def application_topic_kind(name: str) -> str | None:
    """Return changelog, repartition or subscription for a topic that has an ``application_stem``."""
    if (stem := application_stem(name)) is None:
        return None
    return name.removeprefix(f"{stem}-").partition("-")[0].lower()


def is_repartition_topic(name: str) -> bool:
    """Return True for a topic between two tasks, whose records the application deletes once it has processed them."""
    return re.fullmatch(rf".+-(?:{_BETWEEN_TASKS_SUFFIX})", name) is not None


def is_status_topic(name: str) -> bool:
    """Return True for a topic that health checks read. It appears unannounced, so no pattern may select it."""
    return name in (BACKUPS, LOSSES) or name.endswith(APPLICATION_STATUS_SUFFIX)


def is_unannounced(name: str) -> bool:
    """Return True for a topic that Ottla creates beside a user's topics, and that no job's pattern may select."""
    return is_status_topic(name) or name.endswith(SNAPSHOTS_SUFFIX) or queue_of(name) is not None


def is_selected_by(pattern: re.Pattern[str] | str, name: str) -> bool:
    """Return True if a job that subscribes to a pattern reads this topic."""
    return not is_unannounced(name) and re.fullmatch(pattern, name) is not None


def is_sql_command_topic(name: str) -> bool:
    """Return True for the topic in which a SQL service, or ksqlDB, keeps its statements, whatever its service id."""
    return name.startswith("_confluent-ksql-") and name.endswith("_command_topic")
