"""The settings of a restored topic: while its records are written, and afterwards. Pure."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from ottla.backup.layout import TopicState
from ottla.backup.restore.logs import WrittenLog
from ottla.backup.restore.settings import exceeded_limits
from ottla.backup.topic_restore.survey import PartitionSurvey
from ottla.config.definitions import topic_keys
from ottla.config.log import LogConfig
from ottla.metadata.controller.configs import MIN_ISR
from ottla.model.incoming_replicas import THROTTLED_REPLICAS

_INT_MAX: Final = str(2**31 - 1)
_LONG_MAX: Final = str(2**63 - 1)
_VALIDATION_MODE: Final = "ottla.schema.validation"
WHILE_RESTORING: Final = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "max.message.bytes": _INT_MAX,
    "max.decompressed.message.bytes": str(2**31 - 9),
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": _LONG_MAX,
    "message.timestamp.after.max.ms": _LONG_MAX,
    "message.timestamp.difference.max.ms": _LONG_MAX,
    "confluent.key.schema.validation": "false",
    "confluent.value.schema.validation": "false",
    _VALIDATION_MODE: "id",
}
"""With these, a topic takes each record as it is, and removes none. Its records may be older than its rules."""
KEY_INDEX: Final = "ottla.key.index"
CARRIED: Final = (*WHILE_RESTORING, "delete.retention.ms", "min.compaction.lag.ms", "max.compaction.lag.ms", KEY_INDEX)
"""They decide which records a topic accepts and keeps, so it also gets the values that it had inherited."""
_DEFAULTS: Final = {key.name: key.default for key in topic_keys()}


def source_settings(
    topic: TopicState, *, inherited: Mapping[str, str], own: Mapping[str, str], replicas: int
) -> tuple[dict[str, str], list[str]]:
    """Return the settings to set, and notices.

    ``inherited`` has the values that the destination gets from its cluster, and ``own`` those that it sets itself.
    """
    if topic.lacks_configs:
        return dict(own), [f"the backup lacks the settings of {topic.name}, so they are not restored"]
    settings = {}
    for name in CARRIED:
        value = topic.inherited_configs.get(name, _DEFAULTS.get(name))
        # A cluster does not list a setting that it lacks, or one of its own extensions that is off.
        if value is not None and value != inherited.get(name, None if name in own else _DEFAULTS.get(name)):
            settings[name] = value
    settings |= {name: value for name, value in topic.configs.items() if name not in THROTTLED_REPLICAS}
    if _VALIDATION_MODE in settings:
        # Last, because settings may be offered one by one, and a cluster refuses this one while validation is off.
        settings[_VALIDATION_MODE] = settings.pop(_VALIDATION_MODE)
    if int(settings.get(MIN_ISR, 1)) <= replicas:
        return settings, []
    notice = f"{MIN_ISR}={settings.pop(MIN_ISR)} of {topic.name} is not restored: the replication factor is {replicas}"
    return settings, [notice]


def while_restoring(settings: Mapping[str, str], known: Collection[str]) -> dict[str, str]:
    """Return the settings for writing the records. ``known`` has the keys that the cluster lists for a topic."""
    lifted = {name: value for name, value in WHILE_RESTORING.items() if name in known or name in settings}
    return {**settings, **lifted}


def expiring(
    effective: Mapping[str, str], surveys: Sequence[PartitionSurvey], *, moment_ms: int, now_ms: int
) -> dict[str, str]:
    """Return the retention settings by which the cluster would delete restored records right away."""
    names = ("cleanup.policy", "retention.ms", "retention.bytes")
    config = LogConfig.resolve({name: effective[name] for name in names if name in effective}, {})
    # The cluster decides where segments end, so any record may be in a segment that retention deletes first.
    logs = [
        WrittenLog(
            start_offset=0,
            end_offset=survey.records,
            leader_epoch=0,
            size=survey.size,
            first_segment_size=0,
            first_segment_timestamp=survey.oldest_timestamp,
        )
        for survey in surveys
    ]
    return exceeded_limits(config, logs, moment_ms=moment_ms, now_ms=now_ms)
