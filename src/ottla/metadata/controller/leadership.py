"""The election of a partition's leader, and the change record for it (``PartitionChangeBuilder``; KIP-966 part 1).

Every change of a partition goes through here, so each of them can complete a reassignment (``assignment``).

The new leader is the first of these that exists: the current leader, if it may stay; the first replica of the
assignment that is in sync, or, with an empty ISR, in the ELR; the last known leader, if no other replica is left (that
counts as unclean); any live replica, if the topic allows unclean elections. Replicas whose disks are full come
last.
"""

from collections.abc import Callable, Sequence
from enum import Enum
from functools import partial

from msgspec import Struct

from ottla.metadata.controller.assignment import Assignment
from ottla.metadata.controller.state import ControllerState
from ottla.metadata.delta import NO_LEADER_CHANGE
from ottla.metadata.image import NO_LEADER, PartitionImage, TopicImage
from ottla.metadata.record import MetadataRecord
from ottla.model import Uuid
from ottla.wire.messages.partition_change_record import PartitionChangeRecord


class Election(Enum):
    ONLINE = "online"
    """Keep the leader if it may stay."""
    PREFERRED = "preferred"
    """Change to the first replica of the assignment."""
    WITH_ROOM = "with room"
    """Change to a replica whose disk is not full, if one is in sync."""
    UNCLEAN = "unclean"
    """If no replica is in sync, use any live replica."""


class PartitionChange(Struct, kw_only=True):
    """The wanted change of one partition. ``build`` elects the leader and returns the record, if anything changes."""

    topic_id: Uuid
    index: int
    partition: PartitionImage
    acceptable: Callable[[int], bool]
    has_room: Callable[[int], bool] = lambda _: True
    min_isr: int
    elr_enabled: bool
    record_version: int
    bump_on_shrink: bool = False
    election: Election = Election.ONLINE
    target_isr: tuple[int, ...]
    assignment: Assignment
    recovering: bool
    unclean_shutdown: frozenset[int] = frozenset()
    empty_replica: int | None = None
    """A replica that has lost its disk."""
    directory: tuple[int, Uuid] | None = None
    """The broker of a replica, and its new log directory."""
    default_dir: Callable[[int], Uuid] | None = None
    """The log directory of a new replica on a broker; ``None`` if the metadata.version has no directories."""
    target_elr: tuple[int, ...] = ()

    def build(self) -> MetadataRecord | None:
        record = PartitionChangeRecord(partition_id=self.index, topic_id=self.topic_id)
        if self.assignment.reassigning:
            self.assignment, self.target_isr = self.assignment.completed(self.target_isr)
        self._derive_elr()
        self._elect(record)
        if record.leader == NO_LEADER_CHANGE and not set(self.partition.replicas) <= set(self.assignment.replicas):
            # A removed replica learns from the new leader epoch that it is no longer a follower.
            record.leader = self.partition.leader
        self._write_elr(record)
        if record.isr is None and self.target_isr != self.partition.isr and (self.target_isr or self.elr_enabled):
            record.isr = list(self.target_isr)
        if self.bump_on_shrink and record.leader == NO_LEADER_CHANGE and record.isr is not None:
            shrinks = any(replica not in record.isr for replica in self.partition.isr)
            record.leader = self.partition.leader if shrinks else NO_LEADER_CHANGE
        self._remember_leader(record)
        self._replace_empty_last_leader(record)
        self._write_assignment(record)
        if record.leader_recovery_state == -1 and self.recovering != self.partition.recovering:
            record.leader_recovery_state = int(self.recovering)
        if record == PartitionChangeRecord(partition_id=self.index, topic_id=self.topic_id):
            return None
        return MetadataRecord(record, self.record_version)

    def _derive_elr(self) -> None:
        """Compute the eligible leader replicas: those that left the ISR while it was below min.insync.replicas.

        They have every committed record, because nothing is committed with such a small ISR. A replica that was removed
        is not eligible. Apache Kafka 4.3.1 keeps it, and then does not elect the last known leader either.
        """
        if not self.elr_enabled:
            return
        replicas = self.assignment.replicas
        if len(self.target_isr) >= min(self.min_isr, len(replicas)):
            self.target_elr = ()
            return
        excluded = {*self.target_isr, *self.unclean_shutdown}
        self.target_elr = tuple(
            replica
            for replica in dict.fromkeys((*self.partition.elr, *self.partition.isr))
            if replica in replicas and replica not in excluded
        )

    def _elect(self, record: PartitionChangeRecord) -> None:
        leader, unclean = self._elect_preferred() if self.election is Election.PREFERRED else self._elect_any()
        if leader == self.partition.leader:
            return
        record.leader = leader
        if leader in self.target_elr and leader not in self.target_isr and not unclean:
            self.target_isr = (leader,)
            self.target_elr = tuple(replica for replica in self.target_elr if replica != leader)
        elif unclean:
            record.isr = [leader]
            if not self.partition.recovering:
                record.leader_recovery_state = 1

    def _elect_preferred(self) -> tuple[int, bool]:
        replicas = self.assignment.replicas
        if self._is_valid(replicas[0]) and self.has_room(replicas[0]):
            return replicas[0], False
        if self._is_valid(self.partition.leader):
            return self.partition.leader, False
        return self._first_valid(replicas)

    def _elect_any(self) -> tuple[int, bool]:
        if self.election is Election.WITH_ROOM:
            with_room = filter(self.has_room, filter(self._is_valid, self.assignment.replicas))
            return next(with_room, self.partition.leader), False
        if self._is_valid(self.partition.leader):
            return self.partition.leader, False
        leader, unclean = self._first_valid(self.assignment.replicas)
        if leader == NO_LEADER and self.election is Election.UNCLEAN:
            live = next((replica for replica in self.assignment.replicas if self.acceptable(replica)), NO_LEADER)
            return live, live != NO_LEADER
        return leader, unclean

    def _first_valid(self, replicas: Sequence[int]) -> tuple[int, bool]:
        valid = [replica for replica in replicas if self._is_valid(replica)]
        if valid:
            return next(filter(self.has_room, valid), valid[0]), False
        if self._may_elect_last_known():
            return self.partition.last_known_elr[0], True
        return NO_LEADER, False

    def _is_valid(self, replica: int) -> bool:
        eligible = replica in self.target_isr or (
            self.elr_enabled and not self.target_isr and replica in self.target_elr
        )
        return eligible and self.acceptable(replica)

    def _may_elect_last_known(self) -> bool:
        partition = self.partition
        return (
            self.elr_enabled
            and not self.target_isr
            and not self.target_elr
            and len(partition.last_known_elr) == 1
            and self.acceptable(partition.last_known_elr[0])
        )

    def _write_elr(self, record: PartitionChangeRecord) -> None:
        if record.isr is not None or not self.elr_enabled:
            self.target_elr = ()
        if self.target_elr != self.partition.elr:
            record.eligible_leader_replicas = list(self.target_elr)

    def _remember_leader(self, record: PartitionChangeRecord) -> None:
        """Keep the last leader of a partition without a leader in ``last_known_elr``, until it has one again."""
        remembered = self.partition.last_known_elr
        if self.elr_enabled and record.leader == NO_LEADER and not remembered:
            record.last_known_elr = [self.partition.leader]
        elif self.elr_enabled and record.leader >= 0 and remembered:
            record.last_known_elr = []

    def _replace_empty_last_leader(self, record: PartitionChangeRecord) -> None:
        """Remember another replica if the last leader has lost its disk: as leader it would make all logs empty."""
        remembered = self.partition.last_known_elr if record.last_known_elr is None else record.last_known_elr
        if self.empty_replica in remembered:
            others = [replica for replica in self.assignment.replicas if replica != self.empty_replica]
            if others:
                record.last_known_elr = [next(filter(self.acceptable, others), others[0])]

    def _write_assignment(self, record: PartitionChangeRecord) -> None:
        partition, target = self.partition, self.assignment
        if target.replicas != partition.replicas:
            record.replicas = list(target.replicas)
        if target.removing != partition.removing_replicas:
            record.removing_replicas = list(target.removing)
        if target.adding != partition.adding_replicas:
            record.adding_replicas = list(target.adding)
        if self.default_dir is None or (record.replicas is None and self.directory is None):
            return
        assigned = tuple(self._directory_of(replica) for replica in target.replicas)
        if assigned != partition.directories:
            record.directories = list(assigned)

    def _directory_of(self, replica: int) -> Uuid:
        if self.directory is not None and self.directory[0] == replica:
            return self.directory[1]
        if replica in self.partition.replicas or self.default_dir is None:
            return self.partition.directory_of(replica)
        return self.default_dir(replica)


def partition_change(
    state: ControllerState, topic: TopicImage, index: int, *, alive: Callable[[int], bool] | None = None
) -> PartitionChange:
    """Return an empty change with the settings of this topic and the replicas that may lead."""
    image, partition = state.image, topic.partitions[index]
    is_alive = state.is_active if alive is None else alive

    def acceptable(replica: int) -> bool:
        broker = image.brokers.get(replica)
        return broker is not None and is_alive(replica) and broker.has_online_dir(partition.directory_of(replica))

    return PartitionChange(
        topic_id=topic.topic_id,
        index=index,
        partition=partition,
        acceptable=acceptable,
        has_room=partial(state.has_room, partition),
        min_isr=state.min_isr(topic.name),
        elr_enabled=image.elr_enabled,
        record_version=image.versions.partition_change,
        bump_on_shrink=image.versions.leader_epoch_bump_on_isr_shrink,
        election=Election.UNCLEAN if state.unclean_election_enabled(topic.name) else Election.ONLINE,
        target_isr=partition.isr,
        assignment=Assignment.of(partition),
        default_dir=state.default_dir if image.versions.directories_supported else None,
        recovering=partition.recovering,
        target_elr=partition.elr,
    )


class Departure(Struct, frozen=True, kw_only=True):
    """A broker that leaves or joins in this decision, so the image does not show it yet."""

    leaving: int | None = None
    arriving: int | None = None
    unclean: int | None = None
    has_all_records: bool = False
    """The leaving broker has started again and has lost nothing."""
    has_no_records: bool = False
    """The unclean broker has started again, and all its log directories are new."""


def leader_and_isr_changes(
    state: ControllerState, wanted: Callable[[PartitionImage], bool], departure: Departure
) -> list[MetadataRecord]:
    """Return the changes of all partitions that ``wanted`` selects when a broker leaves or joins."""
    gone = [broker_id for broker_id in (departure.leaving, departure.unclean) if broker_id is not None]

    def alive(replica: int) -> bool:
        return replica not in gone and (replica == departure.arriving or state.is_active(replica))

    def runs(replica: int) -> bool:
        return state.is_active(replica) and state.sessions.has_heartbeat(replica)

    records: list[MetadataRecord] = []
    for topic in state.image.topics.values():
        for index, partition in enumerate(topic.partitions):
            if not wanted(partition):
                continue
            change = partition_change(state, topic, index, alive=alive)
            rest = tuple(replica for replica in partition.isr if replica not in gone)
            # After a restart of the whole cluster the other members may be lost. If every broker that returns left the
            # ISR, only the lost one would remain in it.
            stays = departure.has_all_records and bool(rest) and not any(map(runs, rest))
            change.target_isr = partition.isr if stays else rest
            if departure.unclean is not None:
                change.unclean_shutdown = frozenset((departure.unclean,))
                change.empty_replica = departure.unclean if departure.has_no_records else None
            record = change.build()
            if record is not None:
                records.append(record)
    return records
