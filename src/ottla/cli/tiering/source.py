"""Read a topic from the bucket for `ottla topic restore`, check its objects, and report what is left out."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain, compress
from typing import Final

from msgspec import Struct

from ottla.cli.output.printing import moment, size_text
from ottla.cli.tiering.segments import StoredSegment
from ottla.model import TopicIdPartition, Uuid
from ottla.model.counts import count_text
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.operations.errors import OperationError, Warn
from ottla.operations.findings import shown_names
from ottla.records.crc import crc32c
from ottla.records.documents import decode_document
from ottla.runtime.buckets.bucket import AsyncBucket
from ottla.runtime.object_store import ObjectNotFoundError
from ottla.tiering.histories import (
    ORIGINAL,
    History,
    Overlap,
    are_different_batches,
    history_name,
    overlaps,
    split_histories,
)
from ottla.tiering.layout import (
    DESCRIPTOR,
    MANIFEST_SUFFIX,
    Indexes,
    Manifest,
    Origin,
    PartitionDescriptor,
    Takeover,
    segment_keys,
    takeover_key,
)
from ottla.tiering.restore import RestoredLog, plan_restore

REQUESTS_IN_FLIGHT: Final = 16


class StoredTopic(Struct, frozen=True, kw_only=True):
    """A topic in the bucket, with a log for each of its partitions."""

    bucket: AsyncBucket
    name: str
    topic_id: Uuid
    origin: Origin | None
    configs: Mapping[str, str]
    logs: Sequence[RestoredLog]

    def segment(self, index: int, manifest: Manifest) -> StoredSegment:
        return StoredSegment(self.bucket, TopicIdPartition(self.topic_id, self.name, index), manifest)

    def segments(self) -> list[StoredSegment]:
        """Return the segments of all partitions, each partition's in ascending order."""
        return [self.segment(index, manifest) for index, log in enumerate(self.logs) for manifest in log.manifests]


class Source(Struct, frozen=True, kw_only=True):
    """The bucket, and the options of the command that select its segments."""

    bucket: AsyncBucket
    warn: Warn
    history: str | None
    before: int | None
    ignore_log_start: bool
    skip_damaged: bool
    verify: bool

    async def read_topic(self, name: str, *, topic_id: Uuid | None, other_than: Uuid | None) -> StoredTopic:
        """Read the descriptors and manifests of a topic. Without ``topic_id``, only one topic may have had the name."""
        source_id, all_keys = await self._find_topic(name, topic_id, other_than)
        keys: dict[int, set[str]] = {}
        for key in all_keys:
            keys.setdefault(int(key.split("/")[2]), set()).add(key)
        manifests = {index: await self._documents(_manifest_keys(own), Manifest) for index, own in keys.items()}
        history = await self._find_history(name, source_id, list(chain.from_iterable(manifests.values())))
        segment_ids = {manifest.segment_id for manifest in history.manifests}
        descriptors, logs = list[PartitionDescriptor](), dict[int, RestoredLog]()
        for index in sorted(keys):
            own = await self._documents([key for key in keys[index] if key.endswith(DESCRIPTOR)], PartitionDescriptor)
            descriptors += own
            start = own[0].log_start_offset if own and not self.ignore_log_start else 0
            of_history = [manifest for manifest in manifests[index] if manifest.segment_id in segment_ids]
            logs[index] = await self._read_log(TopicIdPartition(source_id, name, index), keys[index], of_history, start)
        latest = max(descriptors, key=lambda descriptor: descriptor.partitions)
        return StoredTopic(
            bucket=self.bucket,
            name=name,
            topic_id=source_id,
            origin=history.origin or _before_takeovers(latest.origin),
            configs={key: value for key, value in latest.configs.items() if key not in THROTTLED_REPLICAS},
            logs=[logs.get(index) or plan_restore((), 0) for index in range(max(latest.partitions, max(logs) + 1))],
        )

    async def _find_topic(self, name: str, topic_id: Uuid | None, other_than: Uuid | None) -> tuple[Uuid, list[str]]:
        """Return the topic's id and the names of its objects."""
        url, by_id = self.bucket.url, dict[str, list[str]]()
        for key in await self.bucket.list_async(name if topic_id is None else f"{name}/{topic_id}"):
            if key.count("/") == 3 and key.split("/")[1] != str(other_than):
                by_id.setdefault(key.split("/")[1], []).append(key)
        described = [found for found, keys in by_id.items() if any(key.endswith(DESCRIPTOR) for key in keys)]
        if not described:
            raise OperationError(f"{url} has no topic {name}" + (f" with the id {topic_id}" if topic_id else ""))
        if len(described) > 1:
            choices = {found: await self._intact_manifests(by_id[found]) for found in described}
            raise OperationError(f"{url} has several topics {name}: {_listed(choices)}", "choose one with --id.")
        return Uuid.parse(described[0]), by_id[described[0]]

    async def _intact_manifests(self, keys: Collection[str]) -> list[Manifest]:
        async def read(key: str) -> Manifest | None:
            with suppress(ValueError, ObjectNotFoundError):
                return decode_document(await self.bucket.get_async(key), Manifest)
            return None

        return [manifest for manifest in await in_batches(read, _manifest_keys(keys)) if manifest is not None]

    async def _find_history(self, name: str, topic_id: Uuid, manifests: Sequence[Manifest]) -> History:
        inherited = {}
        for takeover in set(map(history_name, manifests)) - {ORIGINAL}:
            with suppress(ObjectNotFoundError):  # Then the history has only the segments that it has uploaded.
                (document,) = await self._documents([takeover_key(takeover)], Takeover)
                inherited[takeover] = set(document.inherited.get(str(topic_id), ()))
        histories = split_histories(manifests, inherited) or [History(ORIGINAL, [])]
        chosen = [history for history in histories if self.history in (None, history.name)]
        if len(chosen) == 1:
            return chosen[0]
        choices = _listed({history.name: history.manifests for history in histories})
        if chosen:
            cause = f"{name} has several histories, because a copy of the cluster's data has taken the bucket over"
        else:
            cause = f"{name} has no history {self.history}, only"
        raise OperationError(f"{cause}: {choices}", "choose one with --history.")

    async def _read_log(
        self, partition: TopicIdPartition, keys: Collection[str], manifests: Sequence[Manifest], start: int
    ) -> RestoredLog:
        def warn(text: str) -> None:
            self.warn(f"{partition.topic}-{partition.partition}: {text}")

        if leftovers := sorted(key for key in keys if key.rpartition(".")[0] + MANIFEST_SUFFIX not in keys):
            shown = shown_names([key.rpartition("/")[2] for key in leftovers])
            warn(f"ignored {count_text(len(leftovers), 'object')} without a manifest: {shown}")
        if below := [manifest for manifest in manifests if manifest.next_offset <= start]:
            offsets = f"{min(old.start_offset for old in below)} to {max(old.next_offset for old in below) - 1}"
            warn(f"offsets {offsets} are left out, because the log starts at {start}; --ignore-log-start restores them")
        wanted = [manifest for manifest in manifests if self.before is None or manifest.start_offset < self.before]
        log = await self._plan_intact(partition, keys, wanted, start)
        await self._check_overlaps(partition, wanted, log)
        if earlier := log.before_gap:
            warn(
                f"a segment is missing, so the partition starts at offset {log.start_offset}. "
                f"Offsets {earlier.start} to {earlier.stop - 1} are left out; "
                f"--before {earlier.stop} --as NAME restores them to another topic"
            )
        return log

    async def _check_overlaps(
        self, partition: TopicIdPartition, manifests: Sequence[Manifest], log: RestoredLog
    ) -> None:
        """Raise ``OperationError`` if segments that should have the same batch do not."""

        async def is_split(overlap: Overlap) -> bool:
            try:
                first = await StoredSegment(self.bucket, partition, overlap.first).header_at(overlap.offset)
                second = await StoredSegment(self.bucket, partition, overlap.second).header_at(overlap.offset)
            except ObjectNotFoundError:
                return False  # It is not one of the log's, whose objects were all found.
            return first is not None and second is not None and are_different_batches(first, second)

        found = list(overlaps(manifests, {manifest.segment_id for manifest in log.manifests}))
        splits = list(compress(found, await in_batches(is_split, found)))
        if splits:
            first, second, offset = min(splits, key=lambda overlap: overlap.first.start_offset)
            names = " and ".join(segment_keys(partition, manifest.segment).log for manifest in (first, second))
            fix = "move the objects of one history out of the bucket"
            if first.start_offset > log.start_offset:
                fix += f", or restore the records that both have with --before {first.start_offset}"
            raise OperationError(
                f"{self.bucket.url} has two histories of {partition.topic_partition}, as after a backup was put back: "
                f"{names} have different records at offset {offset}",
                f"{fix}.",
            )

    async def _plan_intact(
        self, partition: TopicIdPartition, keys: Collection[str], manifests: Sequence[Manifest], start: int
    ) -> RestoredLog:
        """Check the segments of the plan. Without a damaged one, the next plan may use overlapping ones."""
        usable = {manifest.segment_id: manifest for manifest in manifests}
        checked: set[str] = set()
        while True:
            log = plan_restore(list(usable.values()), start)
            unchecked = [manifest for manifest in log.manifests if manifest.segment_id not in checked]
            if not unchecked:
                return log
            faults = await in_batches(lambda manifest: self._fault(partition, keys, manifest), unchecked)
            for manifest, fault in zip(unchecked, faults, strict=True):
                checked.add(manifest.segment_id)
                if fault is None:
                    continue
                damage = f"{self.bucket.url}/{fault} (offsets {manifest.start_offset} to {manifest.next_offset - 1})"
                if not self.skip_damaged:
                    fix = "put it back from a backup or an earlier version, or restore the rest with --skip-damaged."
                    raise OperationError(damage, fix)
                self.warn(f"skipped: {damage}")
                del usable[manifest.segment_id]

    async def _fault(self, partition: TopicIdPartition, keys: Collection[str], manifest: Manifest) -> str | None:
        """Return the key of a segment's damaged object and what is wrong with it, or None."""
        log, indexes, _ = segment_keys(partition, manifest.segment)
        for key in (log, indexes):
            if key not in keys:
                return f"{key} is missing"
        if not self.verify:
            return None
        try:
            Indexes.split(await self.bucket.get_async(indexes), manifest)
        except ValueError as error:
            return f"{indexes} is corrupt: {error}"
        for number, checksum in enumerate(manifest.chunk_checksums):
            position = number * manifest.chunk_bytes
            chunk = await self.bucket.get_async(log, (position, min(position + manifest.chunk_bytes, manifest.size)))
            if crc32c(chunk) != checksum:
                return f"{log} is corrupt: the chunk at position {position} has a wrong checksum"
        return None

    async def _documents[DocumentT: Struct](self, keys: Sequence[str], kind: type[DocumentT]) -> list[DocumentT]:
        async def read(key: str) -> DocumentT:
            try:
                return decode_document(await self.bucket.get_async(key), kind)
            except ValueError as error:
                fix = "delete it to restore the rest."
                raise OperationError(f"{self.bucket.url}/{key} is corrupt: {error}", fix) from None

        return await in_batches(read, keys)


def _before_takeovers(described: Origin | None) -> Origin | None:
    """Return the origin of segments of an earlier release. An upgraded broker names itself in the descriptor."""
    return None if described is None else Origin(owner=described.owner)


def _manifest_keys(keys: Iterable[str]) -> list[str]:
    return sorted(key for key in keys if key.endswith(MANIFEST_SUFFIX) and not key.endswith(DESCRIPTOR))


def _listed(choices: Mapping[str, Sequence[Manifest]]) -> str:
    """Return each name with the size and the date of its segments, the newest first."""
    rows = []
    for name, manifests in choices.items():
        newest_ms = max((manifest.max_timestamp for manifest in manifests), default=-1)
        size = size_text(sum(manifest.size for manifest in manifests))
        rows.append((newest_ms, f"{name} ({size}, newest record {moment(newest_ms) or 'unknown'})"))
    return ", ".join(text for _, text in sorted(rows, reverse=True))


async def in_batches[ItemT, T](request: Callable[[ItemT], Awaitable[T]], items: Sequence[ItemT]) -> list[T]:
    results: list[T] = []
    for start in range(0, len(items), REQUESTS_IN_FLIGHT):
        results += await gather_all(map(request, items[start : start + REQUESTS_IN_FLIGHT]))
    return results


async def gather_all[T](requests: Iterable[Awaitable[T]]) -> list[T]:
    """Return all results. The first error is raised only when no request is running any more."""
    results = []
    for outcome in await asyncio.gather(*requests, return_exceptions=True):
        if isinstance(outcome, BaseException):
            raise outcome
        results.append(outcome)
    return results
