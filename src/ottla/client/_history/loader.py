"""Loads the events of a key, and refuses a history that may be incomplete (``completeness``)."""

from typing import Any

from ottla.client._history.completeness import begins_at, last_tombstone, possible_loss, snapshot_fault
from ottla.client._history.event_codec import EventCodec
from ottla.client._history.events import History, with_records
from ottla.client._history.keyed_topic import KeyedTopic
from ottla.client._history.reader import KeyPage
from ottla.client._history.version import NEW_KEY, version_of
from ottla.wire.conditions import NO_RECORD


class Loader:
    """The loads of one store."""

    def __init__(self, topic: KeyedTopic, codec: EventCodec, *, allow_incomplete: bool) -> None:
        self._topic = topic
        self._codec = codec
        self._allow_incomplete = allow_incomplete

    async def load(self, key: bytes, after: int, *, must_verify: bool = False) -> History[Any]:
        """Return the events after a version. With ``must_verify``, the record of that version must still exist."""
        topic = self._topic
        leadership = topic.leadership(key)
        pages = await topic.history(key, int(after))
        records = [record for page in pages for record in page.records]
        self._check_retention(key, pages[0], after)
        if fault := snapshot_fault(pages[0], records, after):
            raise topic.incomplete(key, f"{fault}. Discard the snapshot, and load without after=")
        if after != NO_RECORD and not begins_at(records, after):
            if must_verify:
                raise topic.incomplete(key, f"its record at offset {after} was deleted")
            topic.warn_once("the record of an after= version was deleted, so the snapshot cannot be verified")
        version = version_of(records[-1]) if records else NEW_KEY
        topic.remember(key, version, leadership)
        deleted_at = last_tombstone(records)
        start = int(after) if deleted_at is None else deleted_at
        events, current = await self._codec.decode([record for record in records if record.offset > start])
        history = History(
            events=events,
            offsets=[record.offset for record in current],
            version=version,
            deleted_at=deleted_at,
            pending=pages[-1].pending_offset is not None,
        )
        return with_records(history, current)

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
