"""The group's epoch and its target assignment.

The epoch grows when an input of the assignor changes: the members, the topics, or the group's settings. The assignment
epoch catches up when the next target assignment is computed.
"""

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from ottla.config.groups.streams import StreamsGroupConfig
from ottla.groups.group import Step
from ottla.groups.streams import records
from ottla.groups.streams.assignor import MemberSpec, assign
from ottla.groups.streams.group import NO_OFFSETS, NO_TOPOLOGY_EPOCH, StreamsGroup, StreamsMember, TaskOffsets
from ottla.groups.streams.tasks import Tasks
from ottla.groups.streams.topology import ConfiguredTopology
from ottla.wire.messages.streams_group_metadata_value import LastAssignmentConfig


class Rebalance:
    """Writes the records for one group in one step."""

    def __init__(
        self, group: StreamsGroup, configured: ConfiguredTopology, config: StreamsGroupConfig, step: Step
    ) -> None:
        self._group = group
        self._configured = configured
        self._config = config
        self._step = step
        self.epoch = group.metadata.epoch

    @property
    def needs_target(self) -> bool:
        return self.epoch > self._group.assignment_epoch

    def update_epoch(self, *, members_changed: bool) -> None:
        configured = self._configured
        stored = self._group.metadata
        settings = {"num.standby.replicas": str(self._config.standby_replicas)}
        if self._config.rack_aware_tags:
            settings["rack.aware.assignment.tags"] = ",".join(self._config.rack_aware_tags)
        validated_epoch = configured.topology.epoch if configured.problem is None else NO_TOPOLOGY_EPOCH
        if (
            members_changed
            or configured.metadata_hash != stored.metadata_hash
            or validated_epoch != stored.validated_topology_epoch
            or settings != {row.key: row.value for row in stored.last_assignment_configs or ()}
        ):
            self.epoch += 1
            metadata = replace(
                stored,
                epoch=self.epoch,
                metadata_hash=configured.metadata_hash,
                validated_topology_epoch=validated_epoch,
                last_assignment_configs=[LastAssignmentConfig(key=key, value=value) for key, value in settings.items()],
            )
            self._step.write(records.group_metadata(self._group.group_id, metadata))

    def update_target(
        self, members: Collection[StreamsMember], offsets: Mapping[str, TaskOffsets]
    ) -> Mapping[str, Tasks]:
        """Compute the target assignment, write the targets that change, and return all."""
        group_id = self._group.group_id
        targets = assign(
            {member.member_id: self._spec(member, offsets.get(member.member_id, NO_OFFSETS)) for member in members},
            tasks=self._configured.tasks(),
            stateful=self._configured.tasks(only_stateful=True),
            standby_replicas=self._config.standby_replicas,
        )
        for member in members:
            if targets[member.member_id] != member.target:
                self._step.write(records.target_assignment(group_id, member.member_id, targets[member.member_id]))
        self._step.write(records.assignment_epoch(group_id, self.epoch, self._step.now_ms))
        return targets

    def _spec(self, member: StreamsMember, reported: TaskOffsets) -> MemberSpec:
        tags = member.metadata.client_tags
        return MemberSpec(
            process_id=member.metadata.process_id,
            assigned=member.current.assigned,
            offsets=reported.offsets,
            tags=frozenset((tag.key, tag.value) for tag in tags if tag.key in self._config.rack_aware_tags),
        )


def remove_member(group: StreamsGroup, member: StreamsMember, step: Step) -> None:
    """Remove a member that leaves or is fenced. Its tasks are free at once."""
    epoch = group.metadata.epoch + 1
    step.records += records.member_tombstones(group.group_id, member.member_id)
    step.write(records.group_metadata(group.group_id, replace(group.metadata, epoch=epoch)))
    if len(group.members) == 1:
        step.write(records.assignment_epoch(group.group_id, epoch, timestamp_ms=0))
    group.task_offsets.pop(member.member_id, None)
    if member.metadata.user_endpoint is not None:
        group.endpoints_epoch += 1
