"""The interface between a shard and the kinds of groups that it loads on first use: share and streams groups.

A group id belongs to one kind at a time. ``ShardContext`` lets each kind see the ids of the others.
"""

from collections.abc import Callable, Collection, Mapping
from random import Random
from typing import Any, Final, Protocol

from ottla.groups.consumer.topics import NoTopics, Topics
from ottla.groups.group import Group, Step
from ottla.groups.records import GroupKind, MessageRecord
from ottla.groups.settings import GroupSettings
from ottla.wire.errors import ErrorCode, KafkaError

_REPLACES_EMPTY: Final[Mapping[GroupKind, Collection[GroupKind]]] = {
    GroupKind.CLASSIC: (GroupKind.CONSUMER, GroupKind.STREAMS),
    GroupKind.CONSUMER: (GroupKind.CLASSIC,),
    GroupKind.STREAMS: (GroupKind.CLASSIC,),
    GroupKind.SHARE: (),
}


class GroupsOfKind(Protocol):
    """All groups of one kind in a shard. The commands of that kind are further methods of the same object."""

    @property
    def groups(self) -> Mapping[str, Group]: ...

    def apply(self, record: MessageRecord, /) -> None:
        """Apply one record of this kind. In a compacted log, any record can be the first of its group."""
        ...

    def on_loaded(self, step: Step, /) -> None:
        """Start the deadlines of the replayed groups. It is not called if the log had no record of this kind."""
        ...

    def revert(self, record: MessageRecord, step: Step, /) -> None:
        """Undo the changes in memory that belong to a record which could not be written."""
        ...

    def on_topics_changed(self, names: Collection[str], /) -> None:
        """Note that these topics were created, changed or deleted."""
        ...

    def next_deadline(self) -> int | None: ...

    def on_deadline(self, step: Step, /) -> None:
        """Handle one deadline that has passed, if there is one."""
        ...


class ShardContext:
    """The view that all kinds of groups have of their shard. The shard replaces ``settings`` and ``topics``."""

    __slots__ = ("_configs", "find", "random", "settings", "topics")

    def __init__(self, *, settings: GroupSettings, random: Random, find: Callable[[str], Group | None]) -> None:
        self.settings = settings
        self.topics: Topics = NoTopics()
        self.random = random
        self.find = find
        """Return the group with this id, of any kind."""
        self._configs: dict[tuple[object, str | None], Any] = {}

    def reconfigure(self, settings: GroupSettings) -> None:
        self.settings = settings
        self._configs.clear()

    def config[ConfigT](
        self, resolve: Callable[[Mapping[str, str], Mapping[str, str]], ConfigT], group_id: str
    ) -> ConfigT:
        """Return ``resolve(settings of the broker, settings of the group)``. The result is cached."""
        overrides = self.settings.overrides.get(group_id, {})
        key = (resolve, group_id if overrides else None)
        if key not in self._configs:
            self._configs[key] = resolve(self.settings.properties, overrides)
        config: ConfigT = self._configs[key]
        return config

    def claim(self, group_id: str, kind: GroupKind, step: Step) -> None:
        """Free an id for a new group of ``kind``: write the tombstones of an empty group that it may replace.

        Raises GROUP_ID_NOT_FOUND if any other group has the id.
        """
        other = self.find(group_id)
        if other is None:
            return
        if not may_replace(kind, other):
            raise self.not_found(group_id, kind)
        step.records += other.tombstones()

    def not_found(self, group_id: str, kind: GroupKind) -> KafkaError:
        """Return the error for a request that needs a group of ``kind``, if the id is free or of another kind."""
        if self.find(group_id) is None:
            return KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
        return KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a {kind} group.")


def may_replace(kind: GroupKind, other: Group) -> bool:
    """Return True if a new group of ``kind`` may take the id, and the committed offsets, of ``other``."""
    return other.is_empty and other.kind in _REPLACES_EMPTY[kind]
