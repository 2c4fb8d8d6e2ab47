"""The metadata log on disk: ``__cluster_metadata-0`` with its segments, ``quorum-state`` and snapshots.

Owns the format of the files: control batches, framed metadata records (one batch for each decision), the JSON of the
quorum state; ``metadata_snapshots`` has that of the snapshots. It makes no decisions. Methods marked "Blocking" wait
for the disk.
"""

import json
import os
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.broker.kraft.metadata_snapshots import (
    MetadataLogError,
    SnapshotContent,
    SnapshotFiles,
    decode_records,
    quorum_records_in,
    read_control,
    read_snapshot_file,
    write_snapshot_file,
)
from ottla.config.log import LogConfig
from ottla.metadata.record import MetadataRecord, encode_record
from ottla.model import Uuid
from ottla.quorum.effects import LeaderChange, LogAppend, QuorumState, SnapshotId
from ottla.quorum.voters import BOOTSTRAP_OFFSET, QuorumRecords, VoterHistory
from ottla.records.batch import BatchHeader, CorruptRecord, iter_headers, verify_crc
from ottla.records.builder import BatchBuilder
from ottla.records.control import ControlMessage, control_batch
from ottla.storage.directories.checkpoint_files import write_topic_id
from ottla.storage.disk import Disk
from ottla.storage.errors import CorruptLogError
from ottla.storage.file_names import CLUSTER_METADATA, LOG_SUFFIX, PARTITION_METADATA, segment_file
from ottla.storage.log import Log
from ottla.wire.messages.leader_change_message import LeaderChangeMessage, Voter

QUORUM_STATE: Final = "quorum-state"
CATCHING_UP: Final = "ottlaCatchingUp"
"""A field of ``quorum-state`` that Apache Kafka does not read. It is only there while it is true."""
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
READ_BYTES: Final = 4 * 1024 * 1024


class MetadataBatch(NamedTuple):
    """One batch of the metadata log, decoded. Control batches have no records."""

    base_offset: int
    next_offset: int
    epoch: int
    timestamp: int
    size: int
    records: tuple[MetadataRecord, ...]


class MetadataLogSettings(Struct, frozen=True, kw_only=True):
    """``metadata.log.*`` and ``metadata.max.retention.*``. Sizes in bytes."""

    segment_bytes: int = 1024 * 1024 * 1024
    segment_ms: int = 604_800_000
    retention_bytes: int = 100 * 1024 * 1024
    retention_ms: int = 604_800_000


class MetadataLog:
    """Open it with ``MetadataLog.open``. All methods that are not marked "Blocking" are called on the event loop."""

    def __init__(self, directory: str, log: Log, disk: Disk) -> None:
        self.directory = directory
        self.log = log
        self.disk = disk
        self.snapshots = SnapshotFiles(disk, directory)

    @classmethod
    def open(
        cls,
        metadata_dir: str,
        *,
        disk: Disk,
        settings: MetadataLogSettings | None = None,
        now_ms: int,
        recovery_point: int = 0,
        recovery_point_known: bool = True,
    ) -> "MetadataLog":
        """Open or create the log below ``metadata_dir``. Cut a damaged tail and remove unfinished snapshots. Blocking.

        Raises ``CorruptLogError`` if records are damaged or missing that a snapshot covers, or that are below the
        recovery point in the directory's checkpoint (see ``Log.open``).
        """
        settings = settings or MetadataLogSettings()
        directory = os.path.join(os.path.abspath(metadata_dir), str(CLUSTER_METADATA))
        snapshots = SnapshotFiles(disk, directory)
        snapshots.remove_unfinished()
        snapshot = snapshots.latest()
        fresh = not disk.exists(os.path.join(directory, PARTITION_METADATA))
        covered = snapshot.end_offset if snapshot is not None else 0
        durable = max(covered, recovery_point)
        if durable == covered and not _has_records(disk, directory):
            durable = 0  # the snapshot has it all
        log = Log.open(
            directory,
            CLUSTER_METADATA,
            LogConfig(
                segment_bytes=settings.segment_bytes,
                segment_ms=settings.segment_ms,
                retention_bytes=settings.retention_bytes,
                retention_ms=settings.retention_ms,
                max_message_bytes=BATCH_BYTES_MAX,
            ),
            disk=disk,
            now_ms=now_ms,
            recovery_point=durable,
            recovery_point_known=recovery_point_known,
        )
        log.topic_id = Uuid.ONE
        if fresh:
            write_topic_id(disk, directory, Uuid.ONE, durable=False)
            log.note_created(os.path.join(directory, PARTITION_METADATA))
        if snapshot is not None and _is_older(log, snapshot):
            log.truncate_fully_and_start_at(snapshot.end_offset, now_ms)
        return cls(directory, log, disk)

    @property
    def end_offset(self) -> int:
        return self.log.log_end_offset

    @property
    def start_offset(self) -> int:
        return self.log.log_start_offset

    @property
    def durable_offset(self) -> int:
        """All records below it are durable."""
        return self.log.recovery_point

    def epochs(self) -> list[tuple[int, int]]:
        """Return epoch and start offset of each epoch in the log, after the epoch of the snapshot from which it
        starts."""
        entries = [(entry.epoch, entry.start_offset) for entry in self.log.epochs.entries]
        snapshot = self.snapshots.latest()
        if snapshot is not None and (
            not entries
            or entries[0][1] > snapshot.end_offset
            or (entries[0][1] == snapshot.end_offset and entries[0][0] > snapshot.epoch)
        ):
            entries.insert(0, (snapshot.epoch, min(snapshot.end_offset, self.start_offset)))
        return entries

    # --- the log ----------------------------------------------------------------------------------------------------

    def append(self, entries: Sequence[LogAppend], now_ms: int) -> list[MetadataBatch]:
        """Append all batches with one write. They are not durable yet. Raises ``KafkaError(KAFKA_STORAGE_ERROR)``.

        A payload of bytes is a batch that another node has written: it is appended unchanged. Return the other batches,
        whose records are known.
        """
        encoded = [_encode(entry, now_ms) for entry in entries]
        buffer = b"".join(encoded)
        self.log.append(buffer, list(iter_headers(buffer)), now_ms)
        return [
            MetadataBatch(
                entry.base_offset,
                entry.end_offset,
                entry.epoch,
                now_ms,
                len(data),
                entry.payload if isinstance(entry.payload, tuple) else (),
            )
            for entry, data in zip(entries, encoded, strict=True)
            if not isinstance(entry.payload, bytes)
        ]

    def flush(self) -> int:
        """Make all appended records durable and return their end offset. Blocking, any thread. Raises ``OSError``."""
        return self.log.flush()

    def truncate_to(self, offset: int, now_ms: int) -> None:
        """Remove records that a previous leader never committed. Blocking. Raises ``OSError``."""
        self.log.truncate_to(offset, now_ms)

    def read(self, offset: int, upper: int) -> Iterator[MetadataBatch]:
        """Yield the batches of ``[offset, upper)``. Blocking.

        Raises ``CorruptLogError``, also if an offset is missing, because the log has no gaps, and ``UnknownRecord``.
        """
        while offset < upper:
            region = self.log.read(offset, READ_BYTES, upper=upper, at_least_one=True)
            if region is None:
                return
            data, at, base_offset = region.pread(), region.position, region.base_offset
            region.release()
            first = offset
            for position, header in iter_headers(data, partial_tail=True):
                if header.base_offset > offset:
                    raise self._damage(base_offset, at + position, f"offset {offset} is missing")
                if header.base_offset >= upper:
                    return
                try:
                    verify_crc(data, position, header)
                except CorruptRecord as error:
                    raise self._damage(base_offset, at + position, str(error)) from error
                if header.next_offset > offset:
                    yield _decode(data, position, header)
                    offset = header.next_offset
            if offset == first:
                raise MetadataLogError(f"{self.directory}: no whole batch at offset {offset}")

    def _damage(self, segment: int, position: int, reason: str) -> CorruptLogError:
        return CorruptLogError(os.path.join(self.directory, segment_file(segment, LOG_SUFFIX)), position, reason)

    def close(self, *, clean: bool = True) -> None:
        """Close the log. Blocking."""
        self.log.close(clean=clean)

    # --- quorum state -----------------------------------------------------------------------------------------------

    def read_quorum_state(self) -> QuorumState:
        """Return the stored state, or that of a new quorum if there is none. Raises ``MetadataLogError``."""
        path = os.path.join(self.directory, QUORUM_STATE)
        try:
            fields = json.loads(self.disk.read_file(path))
            if fields["data_version"] not in (0, 1):
                raise MetadataLogError(f"{path}: has the unknown version {fields['data_version']}")
            voted_directory_id = Uuid.parse(fields.get("votedDirectoryId", str(Uuid.ZERO)))
            return QuorumState(
                epoch=int(fields["leaderEpoch"]),
                leader_id=_node_or_none(fields["leaderId"]),
                voted_id=_node_or_none(fields["votedId"]),
                voted_directory_id=None if voted_directory_id == Uuid.ZERO else voted_directory_id,
                catching_up=bool(fields.get(CATCHING_UP)),
            )
        except FileNotFoundError:
            return QuorumState()
        except (ValueError, KeyError, TypeError) as error:
            raise MetadataLogError(f"{path}: not a quorum state ({error})") from error

    def stored_voters(self) -> tuple[int, ...]:
        """Return the voters that were configured when the quorum state was written with kraft.version 0, or none."""
        try:
            fields = json.loads(self.disk.read_file(os.path.join(self.directory, QUORUM_STATE)))
            return tuple(int(voter["voterId"]) for voter in fields.get("currentVoters", ()))
        except FileNotFoundError:
            return ()

    def write_quorum_state(self, state: QuorumState, history: VoterHistory) -> None:
        """Replace ``quorum-state`` durably. Blocking."""
        leader_id = -1 if state.leader_id is None else state.leader_id
        voted_id = -1 if state.voted_id is None else state.voted_id
        if history.kraft_version == 0:
            fields = {
                "clusterId": "",
                "leaderId": leader_id,
                "leaderEpoch": state.epoch,
                "votedId": voted_id,
                "appliedOffset": 0,
                "currentVoters": [{"voterId": voter} for voter in history.last.ids],
                "data_version": 0,
            }
            if state.catching_up:
                fields[CATCHING_UP] = True
        else:
            fields = {
                "leaderId": leader_id,
                "leaderEpoch": state.epoch,
                "votedId": voted_id,
                "votedDirectoryId": str(state.voted_directory_id or Uuid.ZERO),
                "data_version": 1,
            }
        data = json.dumps(fields, separators=(",", ":")).encode()
        self.disk.replace_file(os.path.join(self.directory, QUORUM_STATE), data, durable=True)

    def read_voters(self) -> VoterHistory:
        """Return the voters that the latest snapshot and the log after it name. Blocking. Raises ``CorruptLogError``.

        Only the headers of the log are read, and its control batches.
        """
        snapshot = self.snapshots.latest()
        history = VoterHistory()
        try:
            first = self.read_snapshot(snapshot or SnapshotId(0, 0)).quorum
            if first is not None:
                history.add(snapshot.end_offset - 1 if snapshot is not None else BOOTSTRAP_OFFSET, first)
        except FileNotFoundError:
            pass
        offset = max(self.start_offset, snapshot.end_offset if snapshot is not None else 0)
        while offset < self.end_offset:
            region = self.log.read(offset, READ_BYTES, upper=self.end_offset, at_least_one=True)
            if region is None:
                break
            data, at, segment, first_offset = region.pread(), region.position, region.base_offset, offset
            region.release()
            for position, header in iter_headers(data, partial_tail=True):
                if header.is_control and header.base_offset >= offset:
                    try:
                        verify_crc(data, position, header)
                        found = quorum_records_in(read_control(data, position, header))
                    except CorruptRecord as error:
                        raise self._damage(segment, at + position, str(error)) from error
                    if found is not None:
                        history.add(header.next_offset - 1, found)
                offset = max(offset, header.next_offset)
            if offset == first_offset:
                break
        return history

    # --- snapshots --------------------------------------------------------------------------------------------------

    def write_snapshot(self, snapshot: SnapshotId, content: SnapshotContent, now_ms: int) -> None:
        """Write a snapshot durably. Blocking, any thread."""
        write_snapshot_file(self.disk, self.snapshots.path(snapshot), content, epoch=snapshot.epoch, now_ms=now_ms)

    def read_snapshot(self, snapshot: SnapshotId) -> SnapshotContent:
        """Return the content of a snapshot. Blocking. Raises ``FileNotFoundError``."""
        return read_snapshot_file(self.disk, self.snapshots.path(snapshot))

    def restart_from(self, snapshot: SnapshotId, now_ms: int) -> None:
        """Delete all records: the log continues at the end of the snapshot. Blocking. Raises ``OSError``."""
        self.log.truncate_fully_and_start_at(snapshot.end_offset, now_ms)

    def forget_before(self, snapshot: SnapshotId, now_ms: int) -> None:
        """Delete expired segments below ``snapshot``, and all snapshots except the last two."""
        self.log.retain(now_ms, snapshot.end_offset)
        self.snapshots.remove_old()
        self.log.purge(now_ms)


def _encode(entry: LogAppend, now_ms: int) -> bytes:
    match entry.payload:
        case LeaderChange() as change:
            message = LeaderChangeMessage(
                version=0,
                leader_id=change.leader_id,
                voters=[Voter(voter_id=voter) for voter in change.voters],
                granting_voters=[Voter(voter_id=voter) for voter in change.granting_voters],
            )
            return _encode_controls([message, *_quorum_messages(change.quorum)], entry, now_ms)
        case QuorumRecords() as records:
            return _encode_controls(_quorum_messages(records), entry, now_ms)
        case tuple() as metadata:
            builder = BatchBuilder(base_offset=entry.base_offset, leader_epoch=entry.epoch)
            for record in metadata:
                builder.append(now_ms, None, encode_record(record))
            return builder.build()
        case bytes() as batch:
            return batch
        case other:
            raise AssertionError(f"nothing to append: {other!r}")


def _quorum_messages(records: QuorumRecords) -> list[ControlMessage]:
    if records.count == 0:
        return []
    from ottla.broker.kraft.quorum_records import to_messages  # noqa: PLC0415 - only with kraft.version 1

    return to_messages(records)


def _encode_controls(messages: Sequence[ControlMessage], entry: LogAppend, now_ms: int) -> bytes:
    return control_batch(messages, base_offset=entry.base_offset, timestamp=now_ms, leader_epoch=entry.epoch)


def _decode(data: bytes, position: int, header: BatchHeader) -> MetadataBatch:
    records = () if header.is_control else decode_records(data, position, header)
    return MetadataBatch(
        header.base_offset,
        header.next_offset,
        header.partition_leader_epoch,
        header.max_timestamp,
        header.size,
        records,
    )


def _is_older(log: Log, snapshot: SnapshotId) -> bool:
    """Return True if the log ends before the snapshot, or with another history. A crash while a follower replaces its
    log by the leader's snapshot leaves such a log."""
    entries = log.epochs.entries
    end = (entries[-1].epoch if entries else snapshot.epoch, log.log_end_offset)
    return end < (snapshot.epoch, snapshot.end_offset)


def _has_records(disk: Disk, directory: str) -> bool:
    """Return True if there is a log with records. It must then reach the end of the latest snapshot."""
    return disk.is_directory(directory) and any(
        entry.name.endswith(LOG_SUFFIX) and entry.size > 0 for entry in disk.entries(directory)
    )


def _node_or_none(number: object) -> int | None:
    return int(str(number)) if int(str(number)) >= 0 else None
