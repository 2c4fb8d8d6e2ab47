"""Unchanged TOAST values: taken from the stored document, or else named in the document and in the status.

A document that lacks such values lists them in ``__unavailable``. The status is made from that field, so it is the same
after a restart, and it is clear once whole rows or deletes have replaced those documents.
"""

import time
from contextlib import suppress
from typing import Final

import msgspec

from ottla.connect.connectors.changes.errors import STALE_ROW_REMEDY
from ottla.connect.connectors.changes.notices import Notices
from ottla.connect.connectors.elasticsearch.actions import Action
from ottla.connect.connectors.elasticsearch.cluster import Cluster, RequestError, UnavailableError

MARKER: Final = "__unavailable"
CHECK_SECONDS: Final = 10.0


class IncompleteDocuments:
    """Completes the documents of one task, and watches the indexes that have had incomplete ones."""

    def __init__(self, cluster: Cluster, *, can_replay: bool) -> None:
        """Without ``can_replay``, a record that is read again would fail the task, so no offset is held."""
        self.notices = Notices()
        self._cluster = cluster
        self._can_replay = can_replay
        self._last_marked: dict[str, str | None] = {}
        """For each watched index, the ID of the last document that this task has marked."""
        self._suspected: set[str] = set()
        self._check_at = 0.0

    def completed(self, batch: list[Action]) -> list[Action]:
        """Return the actions with the stored values in place of unchanged ones, or with the marker."""
        wanted = [(action.index, action.id, action.unchanged) for action in batch if action.unchanged]
        stored = iter(self._cluster.stored_fields(wanted) if wanted else ())
        completed = [self._completed(action, next(stored) if action.unchanged else {}) for action in batch]
        for action in batch if self._last_marked and self._can_replay else ():
            if action.index in self._last_marked and action.id is not None:
                self.notices.routed(action.index, action.record)
        return completed

    def watch(self, index: str, document_id: str | None = None) -> None:
        """Assume that an index has incomplete documents, until the next check."""
        self._last_marked[index] = document_id or self._last_marked.get(index)
        if index not in self._suspected:
            self._suspected.add(index)
            self.notices.replace(index, [_notice(index, document_id)])
            self._check_at = 0.0

    def check(self) -> None:
        """Update the notices if that is due. One stays as it is while its index cannot be searched."""
        if time.monotonic() < self._check_at:
            return
        self._check_at = time.monotonic() + CHECK_SECONDS
        for index in self._last_marked:
            with suppress(RequestError, UnavailableError):
                if (example := self._example(index)) is None:
                    self._suspected.discard(index)
                    self.notices.replace(index, [])
                else:
                    self._suspected.add(index)
                    self.notices.replace(index, [_notice(index, example)])

    def _completed(self, action: Action, stored: dict[str, msgspec.Raw]) -> Action:
        if action.record.value is None:
            return action
        # An upsert keeps the fields that it omits. That includes the marker, which has to be overwritten.
        fields = {} if action.is_ordered else {name: stored[name] for name in action.unchanged if name in stored}
        if lacking := [name for name in action.unchanged if name not in stored]:
            fields[MARKER] = msgspec.Raw(msgspec.json.encode(lacking))
            if action.index not in self._last_marked:
                # Without the privilege, the field is mapped dynamically.
                with suppress(RequestError):
                    self._cluster.put_mapping(action.index, {"properties": {MARKER: {"type": "keyword"}}})
            self.watch(action.index, action.id)
        elif action.is_ordered and action.index in self._last_marked:
            fields[MARKER] = msgspec.Raw(b"null")
        return action.with_fields(fields) if fields else action

    def _example(self, index: str) -> str | None:
        """Return the ID of an incomplete document, if there is one."""
        # A search does not find a document before the next refresh of its index.
        if (last := self._last_marked[index]) is not None:
            (stored,) = self._cluster.stored_fields([(index, last, (MARKER,))])
            if msgspec.json.decode(stored.get(MARKER, b"null")):
                return last
        return self._cluster.find_document_with(index, MARKER)


def _notice(index: str, example: str | None) -> str:
    documents = "documents" if example is None else f"documents, such as {example},"
    return (
        f"{index} has {documents} that lack the fields in their {MARKER}, for which neither the event nor the index "
        f"had a value: {STALE_ROW_REMEDY}"
    )
