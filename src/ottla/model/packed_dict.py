"""A dictionary that keeps its idle values compressed.

Kafka's rules keep a producer id for a day, and a transactional id and a group for a week, although most of them are
never used again. As objects they take 400 to 1,500 bytes each. ``pack`` turns idle values into rows of plain fields,
and compresses the rows of neighbouring keys together, which leaves a few dozen bytes of each. No field is lost: a
value is an object again when its key is used. See docs/design/coordinators.md#idle-state.

Work on all values is done by generators, which yield the number of rows that they have handled. ``run_step`` runs one
for a few milliseconds. The dictionary may be changed between two steps.

Invariants: the pages are sorted and their key ranges do not overlap. A row counts unless its key is in ``_outdated``,
and a key with a row that counts is not in ``objects``.
"""

import marshal
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct

type Row = Sequence[Any]
"""The fields of a value: None, booleans, numbers, strings, bytes and their containers, but no subclass of these."""

PAGE_ROWS_MAX: Final = 128
"""Larger pages compress better, and take longer to read: this size takes less than 0.1 ms."""
STEP_ROWS: Final = 128
"""So many rows take one to three milliseconds. All partitions of a coordinator may take a step in the same turn."""
PAGES_CACHED: Final = 4
"""In the whole process. A scan of groups looks into a page of each of their tables."""
_MARSHAL_VERSION: Final = 2
"""The last version without references between objects, which hinder the compression."""
_RAW_DEFLATE: Final = -13
_FIRST_KEY: Final = attrgetter("first_key")


class _Page(Struct, frozen=True, gc=False):
    first_key: Any
    last_key: Any
    size: int
    earliest_ms: int
    """The lowest ``time_of`` of the rows."""
    fingerprints: bytes
    """Three bytes for each key, so that the search for an absent key rarely decompresses the page."""
    data: bytes
    exported: bytes
    """The ``export`` of the rows, joined and compressed."""


def run_step(work: Iterator[int]) -> bool:
    """Continue ``work`` for about ``STEP_ROWS`` rows. Return True if it is complete."""
    rows = 0
    for count in work:
        rows += count
        if rows >= STEP_ROWS:
            return False
    return True


class PackedDict[KeyT: (int, str), ValueT]:
    """Values by key. ``to_row`` and ``from_row`` must be inverse for every value that ``pack`` is told is idle.

    ``get`` and ``[]`` return a value that may be changed. ``peek``, ``items`` and ``values`` leave a packed value
    packed, and return a copy of it. A reference to a value must not be kept across ``pack``.

    ``time_of`` returns the time of a row, by which ``scan`` skips pages. ``export`` returns the form of a value in a
    file, which pages keep ready for ``exported``.
    """

    __slots__ = ("_export", "_from_row", "_outdated", "_pages", "_time_of", "_to_row", "objects")

    def __init__(
        self,
        to_row: Callable[[ValueT], Row],
        from_row: Callable[[KeyT, Row], ValueT],
        time_of: Callable[[Row], int] | None = None,
        export: Callable[[ValueT], bytes] | None = None,
    ) -> None:
        self._export = export
        self._time_of = time_of
        self._to_row = to_row
        self._from_row: Callable[[KeyT, Row], ValueT] = from_row
        self.objects: dict[KeyT, ValueT] = {}
        """The values that are not packed. Only for reading: on hot paths, and to visit those that cannot be idle."""
        self._pages: list[_Page] = []
        self._outdated: dict[KeyT, None] = {}
        """The keys of rows that were unpacked, replaced or deleted. The next ``pack`` removes these rows."""

    def __len__(self) -> int:
        return len(self.objects) + sum(page.size for page in self._pages) - len(self._outdated)

    def __contains__(self, key: KeyT) -> bool:
        return key in self.objects or self._row(key) is not None

    def __getitem__(self, key: KeyT) -> ValueT:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __setitem__(self, key: KeyT, value: ValueT) -> None:
        if key not in self.objects and self._row(key) is not None:
            self._outdated[key] = None
        self.objects[key] = value

    def __delitem__(self, key: KeyT) -> None:
        if self.pop(key) is None:
            raise KeyError(key)

    def get(self, key: KeyT) -> ValueT | None:
        value = self.objects.get(key)
        if value is None and self._pages and (row := self._row(key)) is not None:
            value = self.objects[key] = self._from_row(key, _decode(row))
            self._outdated[key] = None
        return value

    def peek(self, key: KeyT) -> ValueT | None:
        value = self.objects.get(key)
        if value is None and (row := self._row(key)) is not None:
            return self._from_row(key, _decode(row))
        return value

    def pop(self, key: KeyT) -> ValueT | None:
        value = self.get(key)
        if value is not None:
            del self.objects[key]
        return value

    def clear(self) -> None:
        self.objects.clear()
        self._pages.clear()
        self._outdated.clear()

    def items(self, *, mentioning: str = "") -> Iterator[tuple[KeyT, ValueT]]:
        """Yield keys and values. Packed values may be left out unless the string ``mentioning`` is in their rows."""
        wanted = mentioning.encode(errors="surrogatepass")
        for page in self._pages:
            for key, row in _rows_of(page).items():
                if wanted in row and key not in self._outdated:
                    yield key, self._from_row(key, _decode(row))
        yield from self.objects.items()

    def values(self) -> Iterator[ValueT]:
        return (value for _, value in self.items())

    def exported(self) -> bytes:
        """Return the ``export`` of all values, joined. All must have the same length. No value is unpacked."""
        assert self._export is not None
        changed = {self._page_index(key) for key in self._outdated}
        parts: list[bytes] = []
        for index, page in enumerate(self._pages):
            if index in changed:
                parts += (part for key, part in _exports_of(page).items() if key not in self._outdated)
            else:
                parts.append(zlib.decompress(page.exported, _RAW_DEFLATE))
        parts += map(self._export, self.objects.values())
        return b"".join(parts)

    def scan(self, until_ms: int | None = None) -> Iterator[ValueT]:
        """Yield each value once, as ``peek`` returns it at that moment. Values that are added meanwhile may be left
        out, and so may packed values whose ``time_of`` is after ``until_ms``."""
        unpacked = dict.fromkeys(self.objects)
        pages = [page for page in self._pages if until_ms is None or page.earliest_ms <= until_ms]
        packed = (key for page in pages for key in _rows_of(page) if key not in unpacked)
        for key in chain(packed, unpacked):
            if (value := self.peek(key)) is not None:
                yield value

    def pack(self, is_idle: Callable[[KeyT, ValueT], bool]) -> Iterator[int]:
        """Compress the values for which ``is_idle`` returns True, one page at a time, as the result is iterated."""
        idle: set[KeyT] = {key for key, value in self.objects.items() if is_idle(key, value)}
        keys: list[KeyT] = sorted(idle.union(self._outdated))
        start = 0
        while start < len(keys):
            index = self._page_index(keys[start])
            end = min(len(keys), start + PAGE_ROWS_MAX)
            if index + 1 < len(self._pages):
                end = bisect_left(keys, self._pages[index + 1].first_key, start, end)
            yield self._rewrite(index, keys[start:end], is_idle)
            start = end
        if keys:
            # A dictionary does not shrink when keys are deleted.
            self._outdated = dict.fromkeys(list(self._outdated))
            kept = list(self.objects.items())
            self.objects.clear()
            self.objects.update(kept)

    def _rewrite(self, index: int, keys: list[KeyT], is_idle: Callable[[KeyT, ValueT], bool]) -> int:
        """Remove the outdated rows of ``keys`` from a page, and add their idle values. Return the number of rows."""
        rows = _read_rows(self._pages[index]) if self._pages else {}
        exports = _exports_of(self._pages[index]) if self._pages else {}
        for key in keys:
            if key in self._outdated:
                del self._outdated[key], rows[key]
            value = self.objects.get(key)
            if value is not None and is_idle(key, value):
                del self.objects[key]
                rows[key] = _encode(self._to_row(value))
                if self._export is not None:
                    exports[key] = self._export(value)
        self._pages[index : index + 1] = _pages_of(rows, exports, self._time_of)
        return max(len(rows), len(keys))

    def _row(self, key: KeyT) -> bytes | None:
        if not self._pages or key in self._outdated:
            return None
        page = self._pages[self._page_index(key)]
        if key > page.last_key or _fingerprint(key) not in page.fingerprints:
            return None
        return _rows_of(page).get(key)

    def _page_index(self, key: KeyT) -> int:
        return max(0, bisect_right(self._pages, key, key=_FIRST_KEY) - 1)


@lru_cache(maxsize=PAGES_CACHED)
def _rows_of(page: _Page) -> Mapping[Any, bytes]:
    return _read_rows(page)


def _read_rows(page: _Page) -> dict[Any, bytes]:
    """Return the rows of a page, each still encoded: as tuples, a page would take 100 kB."""
    rows: dict[Any, bytes] = _decode(zlib.decompress(page.data, _RAW_DEFLATE))
    return rows


def _exports_of(page: _Page) -> dict[Any, bytes]:
    if not page.exported:
        return {}
    joined = zlib.decompress(page.exported, _RAW_DEFLATE)
    size = len(joined) // page.size
    return {key: joined[number * size : (number + 1) * size] for number, key in enumerate(_read_rows(page))}


def _pages_of[KeyT: (int, str)](
    rows: dict[KeyT, bytes], exports: dict[KeyT, bytes], time_of: Callable[[Row], int] | None
) -> list[_Page]:
    """Return the fewest pages that hold the rows, all of about the same size."""
    keys = sorted(rows)
    count = -(-len(keys) // PAGE_ROWS_MAX)
    pages = []
    for number in range(count):
        part = keys[len(keys) * number // count : len(keys) * (number + 1) // count]
        data = zlib.compress(_encode({key: rows[key] for key in part}), wbits=_RAW_DEFLATE)
        earliest_ms = 0 if time_of is None else min(time_of(_decode(rows[key])) for key in part)
        fingerprints = b"".join(map(_fingerprint, part))
        exported = zlib.compress(b"".join(exports[key] for key in part), wbits=_RAW_DEFLATE) if exports else b""
        pages.append(_Page(part[0], part[-1], len(part), earliest_ms, fingerprints, data, exported))
    return pages


def _encode(plain: Any) -> bytes:
    return marshal.dumps(plain, _MARSHAL_VERSION)


def _decode(data: bytes) -> Any:
    return marshal.loads(data)  # noqa: S302 - the bytes never leave this process


def _fingerprint(key: int | str) -> bytes:
    return (hash(key) & 0xFFFFFF).to_bytes(3)
