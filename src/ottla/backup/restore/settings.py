"""The settings of the restored topics and groups. Pure.

Each has the effective values that it had in the source: its own settings stay, and an inherited value becomes its own
if the restored cluster would give it another. The exceptions concern the source's brokers and bucket, and retention
that would delete restored records right away.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Final

from ottla.backup.layout import TopicState
from ottla.backup.restore.broker_settings import BrokerSettings
from ottla.backup.restore.logs import WrittenLog
from ottla.config.broker import BrokerConfig
from ottla.config.definitions import TOPIC_SYNONYMS, group_keys, group_synonym, require_group_key, require_topic_key
from ottla.config.groups.checks import check_group_settings
from ottla.config.key import ConfigError, Effect, is_default_value
from ottla.config.log import LogConfig, effective_topic_values
from ottla.metadata.controller.configs import MIN_ISR
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.operations.findings import shown_names
from ottla.operations.tiered_topics import ENABLE

TIERING_PREFIXES: Final = ("remote.", "local.retention.")
UNLIMITED: Final = "-1"
GRACE_MS_MAX: Final = 86_400_000
"""Records that would expire within this time after the restore, at most, count as expiring right away."""


class Settings:
    """Translates the source's settings, and collects the sentences about those that are not restored."""

    def __init__(self, brokers: BrokerSettings) -> None:
        self.brokers = brokers
        self._unsupported: defaultdict[str, list[str]] = defaultdict(list)
        """The topics and groups that have a setting, by ``name=value``."""
        self._left_behind: defaultdict[str, list[str]] = defaultdict(list)
        """The topics that have a setting for the source's brokers or bucket, by ``name=value``."""
        self._out_of_bounds: defaultdict[str, list[str]] = defaultdict(list)
        """The groups whose settings a broker without options would not accept, by its reason."""
        self._tiered: list[str] = []
        self._growing = (*BrokerConfig.parse({}).topics.growing, *INTERNAL_TOPICS)
        self._topic_defaults = effective_topic_values({}, brokers.dynamic)
        self._changed_defaults = {
            name: key.default
            for name in TOPIC_SYNONYMS
            if (key := require_topic_key(name)).default is not None
            and key.parse(key.default) != self._topic_defaults[name]
        }
        """Ottla's defaults for the topic keys to which the restored cluster gives other values."""
        self._group_defaults = {
            key.name: brokers.static[synonym]
            for key in group_keys()
            if (synonym := group_synonym(key.name)) is not None and synonym in brokers.static
        }
        """The values that groups inherit only if the restored cluster is started with its options."""

    def of_topic(self, topic: TopicState) -> dict[str, str]:
        """Return the topic's own settings, and the inherited ones that the restored cluster would not give it."""
        effective = {**topic.inherited_configs, **topic.configs}
        if not topic.lacks_configs:
            effective = self._changed_defaults | effective
        configs = {}
        for name, text in effective.items():
            try:
                key = require_topic_key(name)
                value = key.parse(text)
            except ConfigError:
                self._unsupported[f"{name}={text}"].append(topic.name)
                continue
            if name not in topic.configs and value == self._topic_defaults.get(name):
                continue
            if name == MIN_ISR and any(fnmatchcase(topic.name, pattern) for pattern in self._growing):
                # The controller adds replicas only to a topic without a minimum, and sets one afterwards.
                continue
            if name == ENABLE and value:
                self._tiered.append(topic.name)
            elif name.startswith(TIERING_PREFIXES) or name in THROTTLED_REPLICAS:
                if value != self._topic_defaults[name]:
                    self._left_behind[f"{name}={text}"].append(topic.name)
            elif key.effect is Effect.PLANNED and not is_default_value(key, text):
                self._unsupported[f"{name}={text}"].append(topic.name)
            else:
                configs[name] = text
        return configs

    def of_groups(
        self, own: Mapping[str, Mapping[str, str]], *, with_offsets: Collection[str], share_groups: Collection[str]
    ) -> dict[str, dict[str, str]]:
        """Return the settings of each group that needs any. ``own`` has those of the source's groups."""
        found = {}
        for group_id in sorted({*own, *with_offsets, *share_groups}):
            inherited = self._group_defaults
            if (group_id in share_groups) != (group_id in with_offsets):
                # Only the keys of its protocol apply. Offsets do not tell a consumer group from a streams group.
                is_share = group_id in share_groups
                inherited = {name: text for name, text in inherited.items() if name.startswith("share.") == is_share}
            if configs := self._of_group(group_id, {**inherited, **own.get(group_id, {})}):
                found[group_id] = configs
        return found

    def omissions(self) -> list[str]:
        unsupported = [
            f"Ottla does not support the setting {setting} of {shown_names(topics)}."
            for setting, topics in self._unsupported.items()
        ]
        left_behind = [
            f"The setting {setting} of {shown_names(topics)} concerns the source's brokers or bucket."
            for setting, topics in self._left_behind.items()
        ]
        return [*unsupported, *left_behind, *self.brokers.omissions]

    def notices(self) -> list[str]:
        notices = list(self.brokers.notices)
        if self._tiered:
            notices.append(
                f"Tiered storage is off for {shown_names(self._tiered)}: all records are on the disk. To turn it on "
                f"again, start the broker with a new bucket prefix, and set {ENABLE}=true and the local retention."
            )
        notices += [
            f"The settings of these groups need the source's broker settings: {shown_names(groups)}. Otherwise {reason}"
            for reason, groups in self._out_of_bounds.items()
        ]
        return notices

    def _of_group(self, group_id: str, source: Mapping[str, str]) -> dict[str, str]:
        """Return the supported settings. Those that need other bounds of the broker are kept, with a notice."""
        configs = {}
        for name, text in source.items():
            try:
                require_group_key(name).parse(text)
            except ConfigError:
                self._unsupported[f"{name}={text}"].append(f"group {group_id}")
            else:
                configs[name] = text
        try:
            if configs:
                check_group_settings(self.brokers.dynamic, configs)
        except ConfigError as error:
            self._out_of_bounds[str(error)].append(group_id)
        return configs


def exceeded_limits(config: LogConfig, logs: Sequence[WrittenLog], *, moment_ms: int, now_ms: int) -> dict[str, str]:
    """Return the retention settings by which the broker would delete restored records right away.

    The older the backup, the longer "right away" is, up to a day. Records of a new backup expire as in the source.
    """
    retention_ms, retention_bytes = config.retention
    soon_ms = now_ms + min(max(now_ms - moment_ms, 0), GRACE_MS_MAX)
    filled = [log for log in logs if log.end_offset > log.start_offset]
    limits = {}
    if retention_ms >= 0 and any(0 <= log.first_segment_timestamp < soon_ms - retention_ms for log in filled):
        limits["retention.ms"] = str(retention_ms)
    if retention_bytes >= 0 and any(log.size - log.first_segment_size >= retention_bytes for log in filled):
        limits["retention.bytes"] = str(retention_bytes)
    return limits
