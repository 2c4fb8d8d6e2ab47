"""Opens the reader of a selection: on the key index if that can serve it, and else on a consumer."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial, reduce

from msgspec import Struct

from ottla.console.backends import Backends
from ottla.console.records.decoder import RecordDecoder
from ottla.console.records.pages import CONSUMER_OPTIONS, PageReader, consumed, looked_up
from ottla.console.records.selection import ALL_TIMES, Selected, Selection
from ottla.formats.display.key_encodings import ScanNeeded, key_encodings
from ottla.formats.display.key_lookup import KeyLookup
from ottla.formats.display.records import Record
from ottla.formats.display.search import TextSearch


class KeyAccess(Struct, frozen=True, kw_only=True):
    """How the records of a key were found. ``notes`` has the reason for a scan, or the limits of the index's result."""

    indexed: bool
    notes: list[str]


@asynccontextmanager
async def open_reader(
    backends: Backends, topic: str, wanted: Selection, selected: Selected, decoder: RecordDecoder
) -> AsyncIterator[tuple[PageReader, KeyAccess | None]]:
    """Yield the reader and, if the selection has a key, how the reader finds it."""
    matches = _filter(wanted, selected.times, decoder)
    access = None
    if wanted.key is not None:
        try:
            lookup = await _look_up(backends, topic, wanted.key, wanted, selected)
        except ScanNeeded as reason:
            access = KeyAccess(indexed=False, notes=[str(reason)])
        else:
            access = KeyAccess(indexed=True, notes=lookup.notes(selected.ends))
            yield PageReader(partial(looked_up, lookup), decoder, matches), access
            return
    async with backends.consumer(**CONSUMER_OPTIONS, isolation_level=wanted.isolation_level) as consumer:
        yield PageReader(partial(consumed, consumer, topic), decoder, matches), access


def _filter(wanted: Selection, times: range, decoder: RecordDecoder) -> Callable[[Record], bool] | None:
    conditions: list[Callable[[Record], bool]] = []
    if times != ALL_TIMES:
        conditions.append(lambda record: record.timestamp in times)
    if wanted.key is not None:
        conditions.append(partial(decoder.has_key, wanted.key))
    if wanted.contains:
        conditions.append(partial(decoder.matches, TextSearch(wanted.contains, wanted.scope)))
    return reduce(_both, conditions) if conditions else None


def _both(first: Callable[[Record], bool], second: Callable[[Record], bool]) -> Callable[[Record], bool]:
    return lambda record: first(record) and second(record)


async def _look_up(backends: Backends, topic: str, key: str, wanted: Selection, selected: Selected) -> KeyLookup:
    if wanted.isolation_level != "read_committed":
        raise ScanNeeded("a key index returns only committed records")
    registry = backends.registry if "registry" in backends.services else None
    encodings = await backends.in_thread(partial(key_encodings, key.encode(), wanted.key_as, topic, registry))
    reads_all = wanted.partition is None and not selected.leaderless
    return await KeyLookup.open(backends.admin, topic, encodings, () if reads_all else selected.ranges)
