"""The events for which the stores of this process have lately returned integer versions.

An integer carries no identity, so this memory is all that can tell which event it stands for. It outlives a store,
because a restore gives the topic a new id, and the program then makes a new store but keeps its snapshots. See
docs/design/storage.md#versions.
"""

import os
from collections import OrderedDict
from collections.abc import Iterable
from threading import Lock
from typing import Final

from ottla.client._cluster.metadata import TopicMetadata
from ottla.client._history.version import Version
from ottla.model import Uuid

OFFSETS_MAX: Final = 8192
EVENTS_PER_OFFSET_MAX: Final = 4

_Returned = tuple[Uuid, Version]
"""The id of a topic, and a version in it."""


class ReturnedVersions:
    """Forgets the offsets that were least recently returned or passed as ``after``. Threads may share it."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self._lock = Lock()
        self._by_offset: OrderedDict[tuple[str, bytes, int], tuple[_Returned, ...]] = OrderedDict()

    def add(self, topic: TopicMetadata, key: bytes, version: Version) -> None:
        place = topic.name, key, version.offset
        returned = topic.topic_id, version
        with self._lock:
            others = [other for other in self._by_offset.pop(place, ()) if other != returned]
            self._by_offset[place] = (returned, *others)[:EVENTS_PER_OFFSET_MAX]
            if len(self._by_offset) > OFFSETS_MAX:
                self._by_offset.popitem(last=False)

    def latest(self, topic: TopicMetadata, key: bytes, offset: int) -> Version | None:
        """Return the version for which an offset was last returned in this very topic."""
        returned = self._by_offset.get((topic.name, key, offset), ())
        return next((version for topic_id, version in returned if topic_id == topic.topic_id), None)

    def topics_with_other_event(self, name: str, key: bytes, actual: Version) -> set[Uuid]:
        """Return the ids of the topics of a name in which the offset of ``actual`` was returned for another event."""
        place = name, key, actual.offset
        with self._lock:
            returned = self._by_offset.get(place, ())
            if returned:
                self._by_offset.move_to_end(place)
        return {topic_id for topic_id, version in returned if version != actual}

    def topics_with_any(self, name: str, key: bytes, versions: Iterable[Version]) -> set[Uuid]:
        """Return the ids of the topics of a name in which one of these versions was returned."""
        return {
            topic_id
            for version in versions
            for topic_id, returned in self._by_offset.get((name, key, version.offset), ())
            if returned == version
        }


RETURNED_VERSIONS: Final = ReturnedVersions()
os.register_at_fork(after_in_child=RETURNED_VERSIONS.clear)  # Another thread may have held the lock.
