"""Choose the restore point for topics if the user names no moment. Pure.

A topic is restored because it was deleted or emptied, and backups have gone on since. So the newest restore point is
usually the wrong one: the right one is the newest in which the topic has records.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ottla.backup.cut import moment_text
from ottla.backup.errors import BackupError
from ottla.backup.layout import Point
from ottla.operations.findings import shown_names


class Appearance(NamedTuple):
    """A topic in a restore point."""

    moment_ms: int
    topic_id: str
    has_records: bool


class TopicHistories:
    """The restore points that have each of some topics. Raises ``BackupError`` if none has one of them."""

    def __init__(self, points: Sequence[Point], names: Sequence[str]) -> None:
        self._histories: dict[str, list[Appearance]] = {name: [] for name in names}
        self._newest_ms = 0
        known: set[str] = set()
        for point in points:
            self._newest_ms = point.moment_ms
            for topic in point.topics:
                known.add(topic.name)
                if topic.name in self._histories:
                    has_records = any(state.cut_offset > state.start_offset for state in topic.partitions)
                    self._histories[topic.name].append(Appearance(point.moment_ms, topic.topic_id, has_records))
        if missing := [name for name in names if name not in known]:
            others = sorted(name for name in known if not name.startswith("_"))
            fix = f"the backup has {shown_names(others) or 'no topics'}."
            raise BackupError(f"no restore point has {shown_names(missing)}", fix)

    def newest_common_moment(self) -> tuple[int, list[str]]:
        """Return one moment for all topics, so that their transactions are whole, and notices."""
        newest = {name: self._newest(name).moment_ms for name in self._histories}
        first_lost = min(newest, key=newest.__getitem__)
        moment_ms = newest[first_lost]
        for name, history in self._histories.items():
            if history[0].moment_ms > moment_ms:
                message = f"{name} is in no restore point up to {moment_text(moment_ms)}, the last with {first_lost}"
                raise BackupError(message, "restore each topic with a command of its own.")
        if moment_ms == self._newest_ms:
            return moment_ms, []
        return moment_ms, [f"{first_lost} is missing or empty in the restore points after {moment_text(moment_ms)}"]

    def predecessor_notices(self, name: str, topic_id: str) -> list[str]:
        """Return a notice if the topic has replaced another one with its name, as auto-creation does."""
        history = self._histories[name]
        created_ms = min(found.moment_ms for found in history if found.topic_id == topic_id)
        earlier = [found for found in history if found.moment_ms < created_ms and found.has_records]
        if not earlier:
            return []
        at = moment_text(earlier[-1].moment_ms)
        return [f"{name} was deleted and created again, and this is the later topic; --at {at} has the earlier one"]

    def _newest(self, name: str) -> Appearance:
        history = self._histories[name]
        return next((found for found in reversed(history) if found.has_records), history[-1])
