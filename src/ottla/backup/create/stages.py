"""The order in which the high watermarks of a restore point are read.

Each stage is read after the one before has been answered. A consumer or a connector records its progress after it has
written its output, and a producer registers a schema before it uses it. So in this order, progress is never ahead of
the data, and the data is never ahead of its schemas, connectors and queries.
"""

import re
from collections.abc import Mapping
from enum import IntEnum
from typing import Final

from ottla.backup.create.settings import TopicSettings
from ottla.backup.create.source import Topics
from ottla.model.delays import is_delay_topic
from ottla.model.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE, is_sql_command_topic

# Only a service's configuration has the names of its topics. An ordinary topic that matches merely has its cut a
# moment earlier or later than the others.
_OFFSETS: Final = re.compile(r"offset", re.IGNORECASE)
_DEFINITIONS: Final = re.compile(r"schema|config", re.IGNORECASE)


class Stage(IntEnum):
    GROUP_OFFSETS = 0
    CONNECTOR_OFFSETS = 1
    DATA = 2
    DELAYED_JOBS = 3
    DEFINITIONS = 4


def in_stages(topics: Topics, settings: Mapping[str, TopicSettings]) -> list[Topics]:
    stages = {name: stage_of(name, settings[name]) for name in topics}
    present = sorted(set(stages.values()))
    return [{name: topic for name, topic in topics.items() if stages[name] is stage} for stage in present]


def stage_of(name: str, settings: TopicSettings) -> Stage:
    if name == CONSUMER_OFFSETS:
        return Stage.GROUP_OFFSETS
    if name == SHARE_GROUP_STATE:
        # After the groups, so that each partition that a share group lists as initialized has its state.
        return Stage.CONNECTOR_OFFSETS
    if is_sql_command_topic(name):
        return Stage.DEFINITIONS
    if is_delay_topic(name):
        # After its target, so that no delivered job is restored without the record from which it was copied.
        return Stage.DELAYED_JOBS
    if settings.is_compacted or settings.is_denied:
        if _OFFSETS.search(name):
            return Stage.CONNECTOR_OFFSETS
        if _DEFINITIONS.search(name):
            return Stage.DEFINITIONS
    return Stage.DATA
