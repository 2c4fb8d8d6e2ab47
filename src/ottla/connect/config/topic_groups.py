"""How a source creates its topics: the settings ``topic.creation.*`` of KIP-158."""

import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from ottla.connect.api.connector_settings import (
    TOPIC_CREATION_DEFAULT_FAMILY,
    TOPIC_CREATION_DEFAULT_PARTITIONS,
    TOPIC_CREATION_DEFAULT_REPLICATION_FACTOR,
    TOPIC_CREATION_FAMILY,
    TOPIC_CREATION_GROUPS,
)
from ottla.connect.api.errors import ConfigError
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Setting, Type
from ottla.settings.values import check_pattern

_PREFIX: Final = "topic.creation."
_GROUP: Final = Definition(
    INCLUDE := Setting(
        "include", Type.LIST, "The topics of the group.", (), validator=lambda list_: [*map(check_pattern, list_)]
    ),
    EXCLUDE := Setting("exclude", Type.LIST, "Exceptions.", (), validator=lambda list_: [*map(check_pattern, list_)]),
    PARTITIONS := Setting("partitions", Type.INT, "By default that of the default group.", minimum=-1),
    REPLICATION_FACTOR := Setting(
        "replication.factor", Type.SHORT, "By default that of the default group.", minimum=-1
    ),
)


class TopicGroup(Struct, frozen=True, kw_only=True):
    """Topics that are created alike."""

    include: tuple[str, ...] = (".*",)
    exclude: tuple[str, ...] = ()
    partitions: int = -1
    replication_factor: int = -1
    config: Mapping[str, str] = {}

    def matches(self, topic: str) -> bool:
        return _matches(self.include, topic) and not _matches(self.exclude, topic)


def topic_groups(config: Values) -> list[TopicGroup]:
    """Return the groups with the default one last, or none if the brokers create the topics.

    Errors and warnings are added to those of ``config``.
    """
    default = TopicGroup(
        partitions=config[TOPIC_CREATION_DEFAULT_PARTITIONS],
        replication_factor=config[TOPIC_CREATION_DEFAULT_REPLICATION_FACTOR],
        config=config[TOPIC_CREATION_DEFAULT_FAMILY],
    )
    names = [name for name in config[TOPIC_CREATION_GROUPS] if name != "default"]
    unused = [key for key in config[TOPIC_CREATION_FAMILY] if not key.startswith(tuple(f"{name}." for name in names))]
    config.warnings += [f"{_PREFIX}{key} has no effect: its group is not listed in {_PREFIX}groups" for key in unused]
    if not (names or default.config or any(key.startswith(f"{_PREFIX}default.") for key in config.keys)):
        return []
    return [*(_group(config, name, default) for name in names), default]


def _group(config: Values, name: str, default: TopicGroup) -> TopicGroup:
    family: Mapping[str, str] = config[TOPIC_CREATION_FAMILY]
    given = {key.removeprefix(f"{name}."): value for key, value in family.items() if key.startswith(f"{name}.")}
    values = _GROUP.validate(given, others=given.keys())
    config.errors += [ConfigError(f"{_PREFIX}{name}.{error.key}", error.reason) for error in values.errors]
    return TopicGroup(
        include=values[INCLUDE],
        exclude=values[EXCLUDE],
        partitions=values[PARTITIONS] or default.partitions,
        replication_factor=values[REPLICATION_FACTOR] or default.replication_factor,
        config={**default.config, **values.others},
    )


def _matches(patterns: tuple[str, ...], topic: str) -> bool:
    return any(re.fullmatch(pattern, topic) for pattern in patterns)
