"""Choose the restore point for topics if the user names no moment. Pure.

A topic is restored because it was deleted or emptied, and backups have gone on since. So the newest restore point is
usually the wrong one: the right one is the newest in which the topic has records.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ottla.backup.cut import moment_text
from ottla.backup.errors import BackupError
from ottla.backup.keep_rules import was_emptied
from ottla.backup.layout import Point, TopicState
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
        self._emptied_after_ms: dict[str, int] = {}
        """For some topics: the last moment with records that the next point lacks."""
        known: set[str] = set()
        previous: dict[str, TopicState] = {}
        for point in points:
            self._newest_ms = point.moment_ms
            for topic in point.topics:
                known.add(topic.name)
                if topic.name in self._histories:
                    self._add(point.moment_ms, topic, previous.get(topic.name))
                    previous[topic.name] = topic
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
        """Return notices if producers have written on after the topic was emptied, or deleted and auto-created."""
        history = self._histories[name]
        notices = []
        emptied_ms = self._emptied_after_ms.get(name)
        if emptied_ms is not None and emptied_ms < self._newest(name).moment_ms:
            at = moment_text(emptied_ms)
            notices.append(f"{name} was emptied, and has got new records since; --at {at} has the earlier ones")
        created_ms = min(found.moment_ms for found in history if found.topic_id == topic_id)
        earlier = [found for found in history if found.moment_ms < created_ms and found.has_records]
        if earlier:
            at = moment_text(earlier[-1].moment_ms)
            notices.append(
                f"{name} was deleted and created again, and this is the later topic; --at {at} has the earlier one"
            )
        return notices

    def _add(self, moment_ms: int, topic: TopicState, previous: TopicState | None) -> None:
        history = self._histories[topic.name]
        if previous is not None and previous.topic_id == topic.topic_id and was_emptied(previous, topic):
            self._emptied_after_ms[topic.name] = history[-1].moment_ms
        has_records = any(state.cut_offset > state.start_offset for state in topic.partitions)
        history.append(Appearance(moment_ms, topic.topic_id, has_records))

    def _newest(self, name: str) -> Appearance:
        history = self._histories[name]
        return next((found for found in reversed(history) if found.has_records), history[-1])
