"""Loads the events of a key, and refuses a history that may be incomplete (``completeness``)."""

from typing import Any

from ottla.client._history.completeness import begins_at, last_tombstone, possible_loss, snapshot_fault
from ottla.client._history.event_codec import EventCodec
from ottla.client._history.events import History, with_metadata
from ottla.client._history.keyed_topic import KeyedTopic
from ottla.client._history.reader import LOG_START, KeyPage
from ottla.client._history.returned_versions import RETURNED_VERSIONS
from ottla.client._history.version import NEW_KEY, Version, version_of


class Loader:
    """The loads of one store."""

    def __init__(self, topic: KeyedTopic, codec: EventCodec, *, allow_incomplete: bool) -> None:
        self._topic = topic
        self._codec = codec
        self._allow_incomplete = allow_incomplete

    async def load(self, key: bytes, after: Version, *, must_verify: bool = False) -> History[Any]:
        """Return the events after a version. With ``must_verify``, the record of that version must still exist."""
        topic = self._topic
        leadership = topic.leadership(key)
        pages = await topic.history(key, after.offset)
        records = [record for page in pages for record in page.records]
        self._check_retention(key, pages[0], after.offset)
        if fault := snapshot_fault(pages[0], records, after):
            raise topic.incomplete(key, f"{fault}. Discard the snapshot, and load without after=")
        if begins_at(records, after.offset):
            if after.is_bare:
                await self._check_unambiguous(key, version_of(records[0]))
        elif after != NEW_KEY:
            if must_verify:
                raise topic.incomplete(key, f"its record at offset {after.offset} was deleted")
            topic.warn_once("the record of an after= version was deleted, so the snapshot cannot be verified")
        version = version_of(records[-1]) if records else NEW_KEY
        topic.remember(key, version, leadership)
        deleted_at = last_tombstone(records)
        start = after.offset if deleted_at is None else deleted_at
        events, current = await self._codec.decode([record for record in records if record.offset > start])
        history = History(
            events=events,
            offsets=[record.offset for record in current],
            version=version.offset,
            deleted_at=deleted_at,
            pending=pages[-1].pending_offset is not None,
        )
        return with_metadata(history, version, current)

    async def _check_unambiguous(self, key: bytes, actual: Version) -> None:
        """Refuse an offset that this process has also returned for an event which this history has lost."""
        topic = self._topic
        rivals = RETURNED_VERSIONS.topics_with_other_event(topic.name, key, actual)
        if not rivals:
            return
        if topic.metadata.topic_id not in rivals:
            # A restored topic shares events with its original. One that only has the name, as in tests, shares none.
            pages = await topic.read(key, {topic.partition_of(key): LOG_START})
            versions = [version_of(record) for page in pages for record in page.records]
            if rivals.isdisjoint(RETURNED_VERSIONS.topics_with_any(topic.name, key, versions)):
                return
        raise topic.incomplete(
            key,
            f"version {actual.offset} was also that of an event which is lost, as after a restore, so the snapshot may "
            "include that event. Discard the snapshot, and load without after=. Keep history.version_id with new ones",
        )

    def _check_retention(self, key: bytes, first_page: KeyPage, after: int) -> None:
        if self._allow_incomplete:
            return
        if loss := possible_loss(first_page, after):
            advice = "To load the remaining events, pass allow_incomplete=True to the store"
            raise self._topic.incomplete(key, f"{loss}. {advice}")
        if first_page.expires:
            self._topic.warn_once(
                "it has a finite retention, which will delete events: set retention.ms=-1 and retention.bytes=-1"
            )
