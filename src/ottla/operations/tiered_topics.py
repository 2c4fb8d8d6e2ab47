"""The settings on which tiered topics depend: those of ``__remote_log_metadata``, and those of an unfinished restore.

Brokers treat the metadata topic as an ordinary one, as Apache Kafka does. So the tools protect it.
"""

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

from ottla.model.internal_topics import REMOTE_LOG_METADATA
from ottla.operations.errors import OperationError
from ottla.operations.findings import shown_names

if TYPE_CHECKING:
    from ottla.client import Admin

ENABLE: Final = "remote.storage.enable"
WHILE_RESTORING: Final = {ENABLE: "true", "max.message.bytes": "0", "retention.ms": "-1", "retention.bytes": "-1"}
"""The settings of a topic until `ottla topic restore` has finished."""
RESUME_RESTORE: Final = "run the same `ottla topic restore` again, or delete the topic."
KEEPS_ALL_RECORDS: Final = {"retention.ms": "-1", "retention.bytes": "-1", "cleanup.policy": "delete", ENABLE: "false"}
"""The settings that the metadata topic needs."""
FORGETS: Final = "brokers would forget remote segments"

type Settings = Mapping[str, str | None]


async def tiering_settings(admin: "Admin") -> dict[str, Settings]:
    """Return the settings that this module judges, for each topic that reveals them."""
    from ottla.client import ConfigResource

    resources = [ConfigResource("topic", topic.name) for topic in await admin.list_topics(internal=True)]
    described = await admin.describe_configs(resources, names=list(WHILE_RESTORING | KEEPS_ALL_RECORDS))
    return {
        resource.name: {entry.name: entry.value for entry in entries}
        for resource, entries in described.items()
        if isinstance(entries, list)
    }


def tiered_names(topics: Mapping[str, Settings]) -> list[str]:
    return sorted(name for name, settings in topics.items() if settings.get(ENABLE) == "true")


def is_being_restored(settings: Settings) -> bool:
    return WHILE_RESTORING.items() <= settings.items()


def unsafe_keys(settings: Settings) -> list[str]:
    """Return the keys among ``settings`` of the metadata topic with which it could lose records."""
    return [key for key, safe in KEEPS_ALL_RECORDS.items() if (settings.get(key, safe) or "").strip().lower() != safe]


def check_metadata_settings(topic: str, changes: Settings) -> None:
    """Raise ``OperationError`` if the changes would let the metadata topic lose records."""
    if topic == REMOTE_LOG_METADATA and (keys := unsafe_keys(changes)):
        needed = ", ".join(f"{key}={KEEPS_ALL_RECORDS[key]}" for key in keys)
        raise OperationError(
            f"{topic} must keep {needed}: {FORGETS}", "set the retention of the tiered topics instead."
        )


async def protect_metadata_topic(admin: "Admin", topics: Collection[str], action: str) -> None:
    """Raise ``OperationError`` if the metadata topic is among ``topics`` and in use. ``action``: such as "delete"."""
    if REMOTE_LOG_METADATA in topics and (tiered := tiered_names(await tiering_settings(admin))):
        fix = f"first delete these tiered topics, or disable their tiering: {shown_names(tiered)}."
        raise OperationError(f"cannot {action} {REMOTE_LOG_METADATA}: {FORGETS}", fix)


def local_retention_hint(topic: str, settings: Settings) -> str | None:
    """Return a note if ``settings`` have a local retention, which has no effect without tiering."""
    keys = [key for key in ("local.retention.ms", "local.retention.bytes") if settings.get(key) not in (None, "-2")]
    if not keys or (settings.get(ENABLE) or "").strip().lower() == "true":
        return None
    return f"note: {topic} ignores {' and '.join(keys)} without {ENABLE}=true"
