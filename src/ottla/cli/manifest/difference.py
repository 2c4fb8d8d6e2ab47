"""The changes of topics, groups, quotas and connectors that turn a cluster into a manifest.

A declared resource has exactly the declared settings, so one that is removed from the file is reset. A resource that is
not declared stays, unless the manifest owns its name.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Final

from msgspec import Struct

from ottla.cli.manifest.changes import Action, Change, Findings, Phase, SettingChanges, setting_details
from ottla.cli.manifest.model import DEFAULT_ENTITY, Manifest, QuotaEntity, Settings, Topic, entity_text
from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_settings
from ottla.model.counts import count_text
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.model.internal_topics import application_stem, holds_platform_state, is_unannounced
from ottla.operations.changes.policy import LASTING_TOMBSTONES_MS
from ottla.operations.changes.units import with_readable
from ottla.services.state_topics import is_state_topic
from ottla.settings.references import with_references_shown
from ottla.wire.dead_letters import TOPIC_ENABLE

SET_BY_THE_PLATFORM: Final = {"min.insync.replicas": "2", TOPIC_ENABLE: "true"}
"""A topic gets these without being asked: from the controller if it has three replicas, and from the workers whose dead
letters it takes. A reset would leave it less safe than a new topic of the same file."""
SET_BY_WORKERS: Final = (
    "share.auto.offset.reset",
    "share.isolation.level",
    "share.delivery.count.limit",
    "errors.deadletterqueue.",
)
"""The members of a share group give it these settings. A reset would change what running workers rely on."""
_NAMES_TOPICS: Final = re.compile(r"(^|\.)topics?(\.name)?$")

Types = Mapping[str, str]
"""The type of each setting, as DescribeConfigs names it."""


class TopicUpdate(Struct, frozen=True, kw_only=True):
    """``partitions`` is the new total, if there are to be more."""

    partitions: int | None
    config: SettingChanges


class QuotaUpdate(Struct, frozen=True, kw_only=True):
    entity: QuotaEntity
    values: Mapping[str, float | None]


def is_internal(topic: str) -> bool:
    """Return True for a topic that a broker, a service or a streams application keeps for itself."""
    if holds_platform_state(topic) or is_state_topic(topic) or is_unannounced(topic):
        return True
    if application_stem(topic):
        return True
    return topic.startswith(("__", "_confluent")) or topic.endswith("ksql_processing_log")


def topic_changes(
    declared: Manifest, live: Mapping[str, Topic], types: Types, findings: Findings
) -> Iterator[Change[Topic | TopicUpdate]]:
    """Yield the changes of the declared topics."""
    for name, topic in declared.topics.items():
        if name not in live:
            counts = {"partitions": topic.partitions, "replicas": topic.replicas}
            details = tuple(f"{noun}: {count}" for noun, count in counts.items() if count is not None)
            details += setting_details(_readable(topic.config), None)
            yield Change(phase=Phase.TOPICS, action="create", kind="topic", name=name, request=topic, details=details)
            continue
        present = live[name]
        findings.problems += _impossible_changes(name, topic, present)
        grows = (topic.partitions or 0) > (present.partitions or 0)
        config = changed_settings(topic.config, present.config, types)
        for key in [key for key, value in config.items() if value is None and key in SET_BY_THE_PLATFORM]:
            del config[key]
            if present.config[key] != SET_BY_THE_PLATFORM[key]:
                findings.warnings.append(
                    f"topic {name} keeps {key}={present.config[key]}, which is never reset: add it to the file"
                )
        if grows or config:
            details = (f"partitions: {present.partitions} -> {topic.partitions}",) if grows else ()
            details += setting_details(_readable_changes(config), _readable(present.config))
            update = TopicUpdate(partitions=topic.partitions if grows else None, config=config)
            yield Change(phase=Phase.TOPICS, action="update", kind="topic", name=name, request=update, details=details)


def unwanted_topics(declared: Manifest, live: Collection[str], in_use: Collection[str]) -> list[str]:
    """Return the topics to delete. ``in_use`` has those of the queries and connectors that stay."""
    owned = (name for name in live if declared.is_owner("topics", name))
    return [name for name in owned if name not in declared.topics and name not in in_use and not is_internal(name)]


def group_changes(
    declared: Manifest, live: Mapping[str, Settings], types: Types, findings: Findings
) -> Iterator[Change[SettingChanges]]:
    """Yield the changes of groups' settings. Members and offsets are never touched."""
    for name, settings in declared.groups.items():
        present = live.get(name, {})
        changes = changed_settings(settings, present, types)
        for key in [key for key, value in changes.items() if value is None and key.startswith(SET_BY_WORKERS)]:
            del changes[key]
            findings.warnings.append(
                f"group {name} keeps {key}={present[key]}, which its workers may have set: add it to the file, or "
                f"run `ottla config unset group {name} {key}`"
            )
        if changes:
            action: Action = "update" if present else "create"
            details = setting_details(_readable_changes(changes), _readable(present) or None)
            yield Change(phase=Phase.GROUPS, action=action, kind="group", name=name, request=changes, details=details)
    for name, present in live.items():
        if present and name not in declared.groups and declared.is_owner("groups", name):
            yield Change(
                phase=Phase.GROUPS,
                action="delete",
                kind="group",
                name=name,
                request=dict.fromkeys(present),
                losses=(f"Its settings are reset: {', '.join(present)}. Its members and offsets stay.",),
            )


def quota_changes(declared: Manifest, live: Mapping[QuotaEntity, Mapping[str, float]]) -> Iterator[Change[QuotaUpdate]]:
    """Yield the changes of quotas. An entity is owned by the name of its user, or else of its only part."""
    owned = [entity for entity in live if declared.is_owner("quotas", entity[-1][1] or DEFAULT_ENTITY)]
    for entity in dict.fromkeys((*declared.quotas, *owned)):
        wanted, present = declared.quotas.get(entity, {}), live.get(entity, {})
        values = {key: wanted.get(key) for key in {**wanted, **present} if wanted.get(key) != present.get(key)}
        if not values:
            continue
        action: Action = "delete" if not wanted else "update" if present else "create"
        shown = {key: None if value is None else number_text(value) for key, value in values.items()}
        before = {key: number_text(value) for key, value in present.items()}
        yield Change(
            phase=Phase.QUOTAS,
            action=action,
            kind="quota",
            name=entity_text(entity),
            request=QuotaUpdate(entity=entity, values=values),
            details=setting_details(_readable_changes(shown), _readable(before) or None),
            losses=() if wanted else ("Its clients get the next less specific quota, or none.",),
        )


def connector_change(
    name: str, config: Settings, live: Settings | None, *, echo: Settings, passwords: Collection[str]
) -> Change[Settings] | None:
    """Return the change of a declared connector, if there is one.

    Ottla's workers mask secrets. A masked value counts as equal if the worker masks the declared one in the same way,
    which is what ``echo`` has. ``passwords`` are the settings of type PASSWORD.
    """
    present = live or {}
    same = {key for key, value in present.items() if HIDDEN in value and key in config and echo.get(key) == value}
    changed = [key for key in {**config, **present} if config.get(key) != present.get(key) and key not in same]
    if not changed:
        return None
    # The definitions of a plugin's settings lack their aliases.
    passwords = {*passwords, *(key for key, value in echo.items() if value == HIDDEN)}
    shown = shown_settings(config, passwords)
    before = None if live is None else shown_settings(live, passwords)
    return Change(
        phase=Phase.SINKS if is_sink(config) else Phase.SOURCES,
        action="create" if live is None else "update",
        kind="connector",
        name=name,
        request=config,
        details=setting_details({key: shown.get(key) for key in changed}, before),
    )


def connector_deletions(declared: Manifest, live: Collection[str]) -> Iterator[Change[Settings]]:
    for name in live:
        if name not in declared.connectors and declared.is_owner("connectors", name):
            yield Change(
                phase=Phase.OLD_CONNECTORS,
                action="delete",
                kind="connector",
                name=name,
                request={},
                losses=("It is stopped, and its configuration is deleted. Its offsets stay.",),
            )


def is_sink(config: Settings) -> bool:
    """Return True for a sink, which must name its topics. MirrorMaker's sources have that setting too."""
    return not {"topics", "topics.regex"}.isdisjoint(config) and "mirror" not in config["connector.class"].lower()


def sink_topics(config: Settings) -> list[str]:
    """Return the topics that a sink reads by name; none for a source, and none that a config provider resolves."""
    names = config.get("topics", "").split(",") if is_sink(config) else []
    return [name.strip() for name in names if name.strip() and "${" not in name]


def named_topics(config: Settings) -> set[str]:
    """Return the topics that a connector's configuration names, such as those of its input and its dead letters."""
    return {name.strip() for key in filter(_NAMES_TOPICS.search, config) for name in config[key].split(",")}


def shown_settings(config: Settings, passwords: Collection[str]) -> dict[str, str]:
    """Return a connector's configuration without its secrets, but with its references to them."""
    return with_references_shown(config, lambda settings: masked_settings(settings, passwords))


def changed_settings(declared: Settings, live: Settings, types: Types) -> dict[str, str | None]:
    """Return the declared settings that the cluster lacks, and None for those that only the cluster has."""
    changes: dict[str, str | None] = {
        name: value
        for name, value in declared.items()
        if name not in live or _parsed(value, types.get(name)) != _parsed(live[name], types.get(name))
    }
    kept = {*THROTTLED_REPLICAS}
    if live.get("delete.retention.ms") == str(LASTING_TOMBSTONES_MS):
        kept.add("delete.retention.ms")
    return changes | {name: None for name in live if name not in declared and name not in kept}


def number_text(value: float) -> str:
    return str(int(value)) if value.is_integer() else str(value)


def _parsed(text: str, kind: str | None) -> object:
    """Return a value as a broker reads it, which describes ``0.50`` as ``0.5`` and ``TRUE`` as ``true``."""
    with suppress(ValueError):
        match kind:
            case "short" | "int" | "long":
                return int(text)
            case "double":
                return float(text)
            case "boolean":
                return text.strip().lower()
            case "list":
                return {item.strip() for item in text.split(",")}
    return text.strip()


def _impossible_changes(name: str, declared: Topic, live: Topic) -> Iterator[str]:
    assert live.partitions is not None
    if declared.partitions is not None and declared.partitions < live.partitions:
        yield (
            f"topic {name} has {live.partitions} partitions, and Kafka cannot reduce them to {declared.partitions}: "
            "declare that number, or a topic with another name"
        )
    if live.replicas is not None and declared.replicas not in (None, live.replicas):
        yield (
            f"topic {name} has {count_text(live.replicas, 'replica')}, not {declared.replicas}: change the file, or "
            f"first run `ottla partition move --topic {name} --replicas {declared.replicas}`"
        )


def _readable(settings: Settings) -> dict[str, str]:
    return {name: with_readable(name, value) or value for name, value in settings.items()}


def _readable_changes(changes: SettingChanges) -> SettingChanges:
    return {name: with_readable(name, value) for name, value in changes.items()}
