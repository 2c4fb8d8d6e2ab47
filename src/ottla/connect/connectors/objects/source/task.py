"""The source's task. It reads one object at a time, and resumes within it by skipping the items that were committed."""

import time
from collections import deque
from collections.abc import Generator, Mapping, Sequence
from itertools import zip_longest
from typing import Final

from ottla.connect.api import RetriableError, SourceContext, SourceRecord, SourceTask, Values
from ottla.connect.connectors.objects.headers import restored_headers
from ottla.connect.connectors.objects.providers import Provider
from ottla.connect.connectors.objects.source.listing import Listing, Work
from ottla.connect.connectors.objects.source.readers import Item, read_items
from ottla.connect.connectors.objects.source.settings import BEHAVIOR_ON_ERROR, RECORD_BATCH_MAX_SIZE
from ottla.runtime.buckets.bucket import Bucket
from ottla.runtime.logging import get_logger
from ottla.runtime.object_store import ObjectChangedError, ObjectNotFoundError, ObjectStoreError

log = get_logger(__name__)

_POLL_SECONDS: Final = 1.0
_IDLE_SECONDS: Final = 0.1
_POLL_BYTES_MAX: Final = 8 << 20
_ABSENT: Final = Item(0)

Row = Mapping[str, Item]
"""The parts of one record, by the keys of ``Work.files``."""


class ObjectSourceTask(SourceTask):
    """Reads the objects, or the partitions of a backup, that belong to one task."""

    def __init__(self, config: Values, context: SourceContext, provider: Provider, bucket: Bucket) -> None:
        self._config, self._context, self._bucket = config, context, bucket
        self._listing = Listing(config, context, bucket)
        self._scan_seconds = config[provider.poll_interval] / 1000
        self._scan_at = 0.0
        self._pending: deque[Work] = deque()
        self._rows: Generator[Row] | None = None
        """Of the first pending work."""
        self._position = 0
        """How many rows have been taken from ``_rows``, without ``_held``."""
        self._held: Row | None = None
        self._poll_bytes = 0

    def poll(self) -> Sequence[SourceRecord]:
        records: list[SourceRecord] = []
        try:
            if not self._pending:
                self._scan()
            self._poll_bytes, deadline = 0, time.monotonic() + _POLL_SECONDS
            while self._pending and self._read(self._pending[0], records, deadline):
                pass
        except ObjectStoreError as error:
            self.close()
            if self._pending and isinstance(error, ObjectChangedError | ObjectNotFoundError):
                self._pending.clear()  # The next scan finds what has become of the object.
            elif not records:
                raise RetriableError(str(error)) if error.retriable else error from None
        return records

    def close(self) -> None:
        if self._rows is not None:
            self._rows.close()
        self._rows, self._held, self._position = None, None, 0

    def _scan(self) -> None:
        if (seconds := self._scan_at - time.monotonic()) > 0:
            time.sleep(min(seconds, _IDLE_SECONDS))
            return
        self._pending += self._listing.scan()
        has_objects = self._pending or self._listing.has_offsets
        self._context.waiting(None if has_objects else "no matching object exists", kind="idle")
        if not self._pending:
            self._scan_at = time.monotonic() + self._scan_seconds

    def _read(self, work: Work, records: list[SourceRecord], deadline: float) -> bool:
        """Add records, and return True if the work is done. The offset is advanced whatever interrupts it."""
        rows = self._rows = self._rows or self._open(work)
        start, records_max = self._listing.items_read(work), self._config[RECORD_BATCH_MAX_SIZE]
        try:
            while len(records) < records_max and self._poll_bytes < _POLL_BYTES_MAX and time.monotonic() < deadline:
                row, self._held = self._held or next(rows, None), None
                if row is None:
                    self._listing.advance(self._pending.popleft(), self._position, done=True)
                    self.close()
                    return True
                # Other settings, or another release, may fail before the place where the last reading has stopped.
                if self._position >= start or any(item.is_rest for item in row.values()):
                    if not self._deliver(work, row, records):
                        self._held = row
                        break
                    self._poll_bytes += sum(item.size for item in row.values())
                self._position += 1
            return False
        finally:
            if self._position > start:
                self._listing.advance(work, self._position, done=False)

    def _open(self, work: Work) -> Generator[Row]:
        readers = [read_items(self._bucket, stored, form, self._config) for stored, form in work.files.values()]
        missing = Item(0, error=ValueError("it has fewer records than the other files of the same name"))
        for items in zip_longest(*readers, fillvalue=missing):
            yield dict(zip(work.files, items, strict=True))

    def _deliver(self, work: Work, row: Row, records: list[SourceRecord]) -> bool:
        """Add a row's records or report its error. Return False if the records before it must be committed first."""
        for role, item in row.items():
            if (error := item.error or (_header_error(item) if role == "headers" else None)) is not None:
                if records:
                    return False
                self._report(error, item, work.files[role][0].name)
                return True
        value, key = row.get("value", _ABSENT), row.get("keys", _ABSENT)
        headers = restored_headers(row.get("headers", _ABSENT).value)
        records += (
            SourceRecord(
                topic=topic,
                partition=work.partition,
                key=key.value,
                key_schema=None if key.value is None else key.schema,
                value=value.value,
                value_schema=value.schema,
                headers=headers,
            )
            for topic in work.topics
        )
        return True

    def _report(self, error: Exception, item: Item, name: str) -> None:
        if self._config[BEHAVIOR_ON_ERROR] == "fail":
            self._context.report(error, item.data, {"object": name, "line": item.line})
            return
        self._context.dropped("behavior.on.error")
        if self._config[BEHAVIOR_ON_ERROR] == "log":
            log.error("input skipped", connector=self._context.name, object=name, line=item.line, reason=str(error))


def _header_error(item: Item) -> ValueError | None:
    try:
        restored_headers(item.value)
    except ValueError as error:
        return error
    return None
