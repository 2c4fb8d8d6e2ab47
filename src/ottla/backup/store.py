"""Reads and writes the objects of a backup (``layout``) in a bucket or a directory.

Whatever is read has passed its checksum, and in an encrypted backup its authentication.
"""

import re
from bisect import bisect_left
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, aclosing, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn
from urllib.parse import unquote, urlsplit

from msgspec import Struct

from ottla.backup import directory
from ottla.backup.errors import BackupError, DamageError
from ottla.backup.journal import Journal
from ottla.backup.layout import (
    JOURNAL,
    KEYS,
    VERSION,
    EarlierPoint,
    Encrypted,
    Entry,
    Slice,
    SliceList,
    chunk_name,
    entry_name,
    entry_number,
    slice_list_name,
)
from ottla.backup.read_ahead import read_ahead
from ottla.backup.requests import Requests
from ottla.records.crc import crc32c
from ottla.records.documents import decode_document, encode_document
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.buckets.urls import open_bucket

if TYPE_CHECKING:
    from ottla.backup.keys import Keys

READS_IN_FLIGHT: Final = 4
RANGE_BYTES_MAX: Final = 8 * 1024 * 1024
GAP_BYTES_MAX: Final = 256 * 1024
"""Downloading this much between two slices is quicker than another request."""
POINTS_AROUND: Final = 3
"""A restore uses no more points than this on each side of its moment."""
_MISTYPED_URL: Final = re.compile(r"(s3|gs|az|file)(:(?!//)|//)", re.IGNORECASE)

ChoosePoints = Callable[[Sequence[EarlierPoint]], Sequence[EarlierPoint]]


def open_store(
    url_or_directory: str, endpoint: str = "", options: Mapping[str, str] | None = None, *, key: bytes | None = None
) -> "BackupStore":
    """Return the backup at a URL or in a directory. Nothing is read or created yet. Raises ``ValueError``.

    With ``key``, a new backup is encrypted. The first read raises ``BackupError`` if it does not fit an existing one.
    """
    names = {name.replace(".", "_"): value for name, value in (options or {}).items()}
    bucket = open_bucket(location_url(url_or_directory), endpoint, names, files=directory.PrivateFiles())
    return BackupStore(bucket, key)


def location_url(url_or_directory: str) -> str:
    """Return the URL that identifies a backup. Raises ``ValueError``."""
    if not url_or_directory:
        raise ValueError("the location of the backup is empty")
    # Taken for a directory, it would put the backup on the disk that the backup is meant to outlive.
    if _MISTYPED_URL.match(url_or_directory):
        raise ValueError(
            f"{url_or_directory!r} is not a URL such as s3://bucket/prefix; begin a directory of that name with ./"
        )
    return url_or_directory.rstrip("/") if "://" in url_or_directory else Path(url_or_directory).absolute().as_uri()


class BackupStore:
    def __init__(self, bucket: AsyncBucket, key: bytes | None = None) -> None:
        self.url = bucket.url
        self._bucket = bucket
        self._requests = Requests(bucket)
        self._keys = None if key is None else _keys(self._requests, key)
        self._journals: list[Journal] = []
        parts = urlsplit(self.url)
        self._root = Path(unquote(parts.path)) if parts.scheme == "file" else None

    def close(self) -> None:
        """Close the bucket, and the journals that were read from it."""
        for journal in self._journals:
            journal.close()
        self._bucket.close()

    async def read_journal(self, *, skip_damaged: bool = False) -> Journal:
        """Return all slices and restore points. Raises ``BackupError`` if there is no backup.

        With ``skip_damaged``, entries that are damaged or missing are listed in the journal instead of being raised.
        """
        return await self._read_journal(lambda earlier: earlier, skip_damaged=skip_damaged)

    async def read_journal_at(self, at_ms: int | None) -> Journal:
        """Return what a restore of a moment needs; with None, of the newest point. Damage is listed in the journal.

        Of the points that a prune has left before the base, it has only the nearest ones.
        """

        def nearest(earlier: Sequence[EarlierPoint]) -> Sequence[EarlierPoint]:
            later = len(earlier) if at_ms is None else bisect_left(earlier, at_ms, key=lambda point: point.moment_ms)
            return earlier[max(later - POINTS_AROUND, 0) : later + POINTS_AROUND]

        return await self._read_journal(nearest, skip_damaged=True)

    async def read_slice(self, log_slice: Slice) -> memoryview:
        """Return the batches of a slice. Raises ``DamageError``."""
        return self.checked(log_slice, await self.read_range([log_slice]), log_slice.position)

    async def read_slices(self, slices: Iterable[Slice]) -> AsyncGenerator[tuple[Slice, memoryview]]:
        """Yield each slice with its batches, in the given order. Raises ``DamageError``. Use it with ``aclosing``."""
        async with aclosing(read_ahead(neighbours(slices), self.read_range, READS_IN_FLIGHT)) as ranges:
            async for adjacent, data in ranges:
                for log_slice in adjacent:
                    yield log_slice, self.checked(log_slice, data, adjacent[0].position)

    async def read_range(self, adjacent: Sequence[Slice]) -> memoryview:
        """Return the bytes from the first to the last of some ``neighbours``. Pass them to ``checked``."""
        start = adjacent[0].position
        end = adjacent[-1].position + adjacent[-1].size
        if start == end:
            return memoryview(b"")
        name = chunk_name(adjacent[0].chunk)
        if self._keys is None:
            return await self._requests.get(name, (start, end))
        key = self._keys.data_key
        try:
            return key.decrypt(name, await self._requests.get(name, key.stored_span(start, end)), start)
        except ValueError as error:
            raise DamageError(f"{self.url}/{name} is damaged: {error}") from None

    def checked(self, log_slice: Slice, data: memoryview, data_position: int) -> memoryview:
        """Return a slice's part of ``data``, which begins at that position of the chunk. Raises ``DamageError``."""
        start = log_slice.position - data_position
        batches = data[start : start + log_slice.size]
        if len(batches) == log_slice.size and crc32c(batches) == log_slice.crc32c:
            return batches
        fault = "is truncated" if len(batches) < log_slice.size else "has a wrong checksum"
        offsets = f"offsets {log_slice.start_offset} to {log_slice.end_offset - 1} of log {log_slice.log_id}"
        raise DamageError(f"{self.url}/{chunk_name(log_slice.chunk)} is damaged: the slice with {offsets} {fault}")

    async def entry_numbers(self) -> list[int]:
        """Return the numbers of all entries in the bucket, in order."""
        numbers = map(entry_number, await self.names(JOURNAL))
        return sorted(number for number in numbers if number is not None)

    async def read_entry(self, number: int) -> Entry:
        """Raises ``DamageError``, and ``BackupError`` if a later release has written the entry."""
        entry = await self._read_document(entry_name(number), Entry)
        if entry.number != number:
            raise DamageError(f"{self.url}/{entry_name(number)} is misplaced: it is entry {entry.number}")
        return entry

    async def append_entry(self, entry: Entry) -> bool:
        """Write the entry after the newest one. Return False if another writer has used its number, or the one before.

        A conditional put decides that. Where there is none, the reads around it leave only the time of one request.
        """
        if entry.previous_id and not await self._has_entry(entry.number - 1, entry.previous_id):
            return False
        name = entry_name(entry.number)
        await self._requests.create(name, await self._encoded(name, entry))
        # The number is also free if another writer has used it, and a prune has deleted that entry.
        is_newest = max(await self.entry_numbers(), default=entry.number) == entry.number
        return is_newest and await self._has_entry(entry.number, entry.entry_id)

    @property
    def refuses_conditions(self) -> bool:
        return self._requests.refuses_conditions

    async def honours_conditions(self, entry: Entry) -> bool:
        """Return True if the store refuses to create an entry again that has just been written."""
        name = entry_name(entry.number)
        return await self._requests.refuses_to_replace(name, await self._encoded(name, entry))

    async def put_chunk(self, chunk: str, data: bytes) -> None:
        name = chunk_name(chunk)
        await self._requests.put(name, data if self._keys is None else self._keys.data_key.encrypt(name, data))

    async def put_document(self, name: str, document: Entry | SliceList) -> None:
        await self._requests.put(name, await self._encoded(name, document))

    async def names(self, prefix: str) -> Sequence[str]:
        return await self._requests.names(prefix)

    async def delete(self, name: str) -> None:
        await self._requests.delete(name)

    async def change_key(self, key: bytes) -> None:
        """Let only this key open the backup from now on. Raises ``BackupError``."""
        assert self._keys is not None
        await self.read_entry(self._existing(await self.entry_numbers())[-1])
        await self._keys.change(key)

    def pruning(self) -> AbstractContextManager[None]:
        """Return the context in which an entry may be replaced."""
        return nullcontext() if self._root is None else directory.prune_lock(self._root)

    def interrupted_puts(self) -> Sequence[str]:
        """Return names that ``names`` leaves out, but which occupy space until they are deleted."""
        return () if self._root is None else directory.interrupted_puts(self._root)

    async def _has_entry(self, number: int, entry_id: str) -> bool:
        try:
            # A prune of 0.4.0 writes a base without its id.
            return (await self.read_entry(number)).entry_id in (entry_id, "")
        except DamageError:
            return False

    def _existing(self, numbers: Sequence[int]) -> Sequence[int]:
        if not numbers:
            raise BackupError(f"there is no backup at {self.url}", "check the location, or run `ottla backup create`.")
        return numbers

    async def _read_journal(self, choose: ChoosePoints, *, skip_damaged: bool) -> Journal:
        numbers = await self.entry_numbers()
        while True:
            journal = await self._read_entries(self._existing(numbers), choose)
            if not journal.damaged_entries:
                return journal
            # A prune may have deleted entries after the listing.
            listed_again = await self.entry_numbers()
            if set(numbers) <= set(listed_again):
                break
            numbers = listed_again
        if not skip_damaged:
            raise journal.damaged_entries[max(journal.damaged_entries)]
        return journal

    async def _read_entries(self, numbers: Sequence[int], choose: ChoosePoints) -> Journal:
        """Read from the newest entry back to a base."""
        journal = None
        damaged: dict[int, DamageError] = {}
        successor: Entry | None = None
        # Of each gap before an entry that is not a base, one entry is reported as missing. Thinning leaves long ones.
        newest_first = sorted({*numbers, *(number - 1 for number in numbers if number > 1)}, reverse=True)
        async with aclosing(read_ahead(newest_first, self._entry_or_damage, READS_IN_FLIGHT)) as entries:
            async for number, entry in entries:
                if isinstance(entry, DamageError):
                    if number >= numbers[0] or numbers[0] not in damaged:
                        damaged[number] = entry
                    continue
                if journal is None:
                    journal = Journal(self.url, entry)
                    self._journals = [journal, *(other for other in self._journals if not other.is_closed)]
                try:
                    self._check_continued(entry, successor)
                    await self._add_entry(journal, entry)
                except DamageError as error:
                    damaged[number] = error
                successor = entry
                journal.base = number
                if entry.is_base:
                    damaged |= await self._add_earlier_points(journal, choose(entry.earlier_points))
                    break
        if journal is None:
            raise damaged[numbers[-1]]
        journal.damaged_entries = damaged
        return journal

    async def _add_earlier_points(self, journal: Journal, points: Sequence[EarlierPoint]) -> dict[int, DamageError]:
        """Return the errors of the entries that cannot be added."""
        sizes = {point.number: point.size for point in points}
        damaged = {}
        async with aclosing(read_ahead(reversed(sizes), self._entry_or_damage, READS_IN_FLIGHT)) as entries:
            async for number, entry in entries:
                if isinstance(entry, DamageError):
                    damaged[number] = entry
                else:
                    journal.add_older_entry(entry, sizes[number])
        return damaged

    async def _entry_or_damage(self, number: int) -> Entry | DamageError:
        try:
            return await self.read_entry(number)
        except DamageError as error:
            return error

    def _check_continued(self, entry: Entry, successor: Entry | None) -> None:
        if successor is None or successor.number != entry.number + 1:
            return
        if entry.entry_id and successor.previous_id and entry.entry_id != successor.previous_id:
            raise DamageError(f"{self.url}/{entry_name(entry.number)} was replaced by another `ottla backup create`")

    async def _add_entry(self, journal: Journal, entry: Entry) -> None:
        if entry.cluster_id != journal.cluster_id:
            clusters = f"cluster {entry.cluster_id}, not of {journal.cluster_id}"
            raise DamageError(f"{self.url}/{entry_name(entry.number)} belongs to a backup of {clusters}")
        journal.add_slices(entry.number, entry.slices)
        size = sum(log_slice.size for log_slice in entry.slices)
        for name in entry.slice_lists:
            listed = await self._read_document(slice_list_name(name), SliceList)
            journal.add_slices(entry.number, listed.slices)
            size += sum(log_slice.size for log_slice in listed.slices)
        journal.add_older_entry(entry, size - sum(point.size for point in entry.earlier_points))

    async def _encoded(self, name: str, document: Entry | SliceList) -> bytes:
        data = encode_document(document)
        if self._keys is None:
            return data
        await self._keys.store_if_missing()
        key = self._keys.data_key
        return encode_document(Encrypted(version=2, key_id=key.key_id, ciphertext=key.encrypt(name, data)))

    async def _read_document[DocumentT: Struct](self, name: str, kind: type[DocumentT]) -> DocumentT:
        data = await self._requests.get(name)
        try:
            header = self._header(name, data)
            if header.key_id is not None:
                data = await self._decrypted(name, decode_document(data, Encrypted))
                self._header(name, data)
            elif self._keys is not None:
                await self._refuse_plaintext()
            return decode_document(data, kind)
        except ValueError as error:
            raise DamageError(f"{self.url}/{name} is damaged: {error}") from None

    def _header(self, name: str, data: memoryview) -> "_Header":
        header = decode_document(data, _Header)
        if header.version > VERSION:
            reason = f"{self.url}/{name} has version {header.version}; this release reads up to {VERSION}"
            raise BackupError(reason, "upgrade Ottla.")
        return header

    async def _decrypted(self, name: str, document: Encrypted) -> memoryview:
        if self._keys is None:
            raise BackupError(f"{self.url} is encrypted", "give its key with --key-file or --key-config.")
        await self._keys.load(document.key_id)
        return self._keys.data_key.decrypt(name, document.ciphertext)

    async def _refuse_plaintext(self) -> NoReturn:
        """With a key, only what was written with it is trusted."""
        if await self.names(KEYS):
            raise ValueError("it is not encrypted")
        fix = "leave the key out, or choose a new location for an encrypted backup."
        raise BackupError(f"{self.url} is not encrypted, but a key was given", fix)


def _keys(requests: Requests, key: bytes) -> "Keys":
    try:
        from ottla.backup.keys import Keys  # noqa: PLC0415 - needs an extra
    except ImportError as error:
        raise ValueError(str(error)) from None
    return Keys(requests, key)


def neighbours(slices: Iterable[Slice]) -> Iterator[list[Slice]]:
    """Group consecutive slices that one request can read."""
    group: list[Slice] = []
    for log_slice in slices:
        if group and not _extends(group, log_slice):
            yield group
            group = []
        group.append(log_slice)
    if group:
        yield group


def _extends(group: Sequence[Slice], log_slice: Slice) -> bool:
    last = group[-1]
    gap = log_slice.position - (last.position + last.size)
    size = log_slice.position + log_slice.size - group[0].position
    return log_slice.chunk == last.chunk and 0 <= gap <= GAP_BYTES_MAX and size <= RANGE_BYTES_MAX


class _Header(Struct, frozen=True):
    version: int
    key_id: str | None = None
