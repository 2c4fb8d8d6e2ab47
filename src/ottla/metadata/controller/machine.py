"""The interface of the controller: a method for each command, ``apply_all`` and ``next_deadline``.

A command returns the records to write, and the answer to send when they are committed. Except for the sessions of
brokers, it changes no state.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial, wraps
from random import Random
from typing import TYPE_CHECKING, Concatenate

from msgspec.structs import replace

from ottla.metadata.controller import brokers, configs, directories, features, isr, partitions, producer_ids, topics
from ottla.metadata.controller.activation import decide_activation
from ottla.metadata.controller.assignment import completed_reductions
from ottla.metadata.controller.sessions import LastContact
from ottla.metadata.controller.state import Charge, ControllerSettings, ControllerState, MetadataDecision
from ottla.metadata.image import ClusterImage, ConfigResource, ControllerRegistration
from ottla.metadata.record import MetadataRecord
from ottla.metadata.transaction import TransactionTracker
from ottla.model import Decision, TopicPartition
from ottla.security.quotas.mutations import Mutator
from ottla.wire.messages.no_op_record import NoOpRecord

if TYPE_CHECKING:
    from ottla.metadata.controller.leadership import Election
    from ottla.metadata.controller.reassignments import Reassignment

type _Command[**P] = Callable[Concatenate["Controller", P], MetadataDecision]


def _changes_partitions[**P](command: _Command[P]) -> _Command[P]:
    """Mark a command that changes leaders, ISRs or directories, and so can complete a reassignment (``leadership``).

    If that leaves a topic with fewer replicas, the same decision ends its growth.
    """

    @wraps(command)
    def decide(controller: "Controller", /, *args: P.args, **kwargs: P.kwargs) -> MetadataDecision:
        decision = command(controller, *args, **kwargs)
        reduced = completed_reductions(controller.image, decision.records)
        if not reduced:
            return decision
        from ottla.metadata.controller import growth  # noqa: PLC0415 - only with several brokers

        return replace(decision, records=(*decision.records, *growth.decide_end_of_growth(controller.state, reduced)))

    return decide


class Controller:
    """Exists while this node is the leader of the quorum."""

    def __init__(
        self, settings: ControllerSettings, image: ClusterImage, *, rng: Random, transaction: TransactionTracker
    ) -> None:
        self.state = ControllerState(settings, image, rng=rng)
        self._transaction = transaction
        self._before_transaction = image

    @property
    def image(self) -> ClusterImage:
        """The image with all appended records, including those that are not committed yet."""
        return self.state.image

    # --- the driver's side ------------------------------------------------------------------------------------------

    def activate(self, now_ms: int, former_leader: LastContact | None = None) -> MetadataDecision:
        """Take the first decision of a new leader. Every broker that is unfenced or in an ISR gets a new session.

        The broker of this node is the exception. Only this process can hold the node's directories, so the incarnation
        that the log contains has ended. The session of the former leader's broker counts from the last contact with
        that node, so the election does not add to the time for which its partitions have no leader.
        """
        state = self.state
        state.last_append_ms = now_ms
        state.next_rebalance_ms = now_ms + state.settings.leader_rebalance_interval_ms
        self.state.expect_growth(now_ms)
        in_sync = {one for topic in state.image.topics.values() for part in topic.partitions for one in part.isr}
        for broker in state.image.brokers.values():
            if (not broker.fenced or broker.broker_id in in_sync) and broker.broker_id != state.settings.node_id:
                state.sessions.touch(broker.broker_id, broker.epoch, now_ms)
        if former_leader is not None:
            state.sessions.backdate(former_leader)
        return decide_activation(state, in_transaction=self._transaction.is_open)

    def apply(self, record: MetadataRecord, offset: int) -> None:
        """Apply one record that was written at ``offset``."""
        self.apply_all((record,), offset)

    def apply_all(self, records: tuple[MetadataRecord, ...], base_offset: int) -> None:
        """Apply the records of a decision that were written from ``base_offset`` on."""
        run: list[MetadataRecord] = []
        for offset, record in enumerate(records, base_offset):
            verdict = self._transaction.observe(record)
            run.append(record)
            if verdict.begins:
                self._before_transaction = self.state.image
            if verdict.aborts:
                self.state.image = self._before_transaction
                self.state.skip_to(offset + 1)
                run.clear()
        if run:
            self.state.apply_all(tuple(run), base_offset + len(records) - len(run))

    def next_deadline(self) -> int | None:
        """Return the time at which ``on_deadline`` is due."""
        state, settings = self.state, self.state.settings
        deadlines = [state.sessions.next_expiry(), state.next_growth_ms]
        if settings.idle_record_interval_ms > 0:
            deadlines.append(state.last_append_ms + settings.idle_record_interval_ms)
        if settings.leader_rebalance_interval_ms > 0 and len(state.image.brokers) > 1:
            deadlines.append(state.next_rebalance_ms)
        if state.image.delegation_tokens:
            deadlines.append(state.next_token_sweep_ms)
        return min((deadline for deadline in deadlines if deadline is not None), default=None)

    @_changes_partitions
    def on_deadline(self, now_ms: int, *, is_disk_full: bool = False) -> MetadataDecision:
        """Do one due task: fence a broker, elect leaders, grow internal topics, remove tokens, or write a NoOp.

        ``is_disk_full`` is for a node without a broker, whose heartbeats would say so.
        """
        state, settings = self.state, self.state.settings
        expiry = state.sessions.next_expiry()
        if expiry is not None and now_ms >= expiry:
            return brokers.decide_fence_expired(state, now_ms)
        rebalance = settings.leader_rebalance_interval_ms > 0 and len(state.image.brokers) > 1
        if rebalance and now_ms >= state.next_rebalance_ms:
            from ottla.metadata.controller import elections  # noqa: PLC0415 - only with several brokers

            decision = elections.decide_rebalance(state)
            complete = len(decision.records) < elections.ELECTIONS_PER_REBALANCE_MAX
            state.next_rebalance_ms = now_ms + settings.leader_rebalance_interval_ms if complete else now_ms
            return decision
        if state.next_growth_ms is not None and now_ms >= state.next_growth_ms:
            from ottla.metadata.controller import growth  # noqa: PLC0415 - only with several brokers

            return growth.decide_growth(state, now_ms)
        if state.image.delegation_tokens and now_ms >= state.next_token_sweep_ms:
            from ottla.metadata.security.delegation_tokens import decide_sweep  # noqa: PLC0415 - only with tokens

            return decide_sweep(state, now_ms)
        idle_ms = settings.idle_record_interval_ms
        if idle_ms > 0 and now_ms >= state.last_append_ms + idle_ms:
            state.last_append_ms = now_ms
            # These records would use up the last space of a full disk, on which an idle node can otherwise stay.
            if not is_disk_full and not state.sessions.has_full_dirs():
                return Decision(records=(MetadataRecord(NoOpRecord(), 0),))
        return Decision()

    # --- commands ---------------------------------------------------------------------------------------------------

    def charge_to(self, mutator: Mutator, now_ms: int) -> Charge:
        """Return the function that applies a client's ``controller_mutation_rate`` to a command."""
        return partial(self.state.mutations.charge, self.image.client_quotas, mutator, now_ms)

    def create_topics(self, command: topics.CreateTopics, charge: Charge | None = None) -> MetadataDecision:
        return topics.decide_create_topics(self.state, command, charge)

    def delete_topics(self, asked: Sequence[topics.TopicRef], charge: Charge | None = None) -> MetadataDecision:
        return topics.decide_delete_topics(self.state, asked, charge)

    def create_partitions(
        self, wanted: Sequence[partitions.MorePartitions], charge: Charge | None = None, *, validate_only: bool = False
    ) -> MetadataDecision:
        return partitions.decide_create_partitions(self.state, wanted, charge, validate_only=validate_only)

    def alter_partition_reassignments(
        self, wanted: Sequence["Reassignment"], *, allow_replication_factor_change: bool = True
    ) -> MetadataDecision:
        from ottla.metadata.controller import reassignments  # noqa: PLC0415 - rare

        return reassignments.decide_alter_reassignments(
            self.state, wanted, allow_replication_factor_change=allow_replication_factor_change
        )

    @_changes_partitions
    def elect_leaders(self, election: "Election", asked: Sequence[TopicPartition] | None) -> MetadataDecision:
        from ottla.metadata.controller import elections  # noqa: PLC0415 - rare

        return elections.decide_elect_leaders(self.state, election, asked)

    def incremental_alter_configs(
        self, changes: configs.ResourceChanges, *, validate_only: bool = False
    ) -> MetadataDecision:
        return configs.decide_incremental_alter(self.state, changes, validate_only=validate_only)

    def legacy_alter_configs(
        self, settings: Sequence[tuple[ConfigResource, Mapping[str, str]]], *, validate_only: bool = False
    ) -> MetadataDecision:
        return configs.decide_legacy_alter(self.state, settings, validate_only=validate_only)

    def update_features(
        self,
        updates: Sequence[features.FeatureUpdate],
        *,
        validate_only: bool = False,
        kraft_version: int = 0,
        voters: Sequence[int] = (),
    ) -> MetadataDecision:
        return features.decide_update_features(
            self.state, updates, validate_only=validate_only, kraft_version=kraft_version, voters=voters
        )

    def register_controller(self, registration: ControllerRegistration) -> MetadataDecision:
        return brokers.decide_register_controller(self.state, registration)

    @_changes_partitions
    def register_broker(self, registration: brokers.Registration, now_ms: int) -> MetadataDecision:
        return brokers.decide_register_broker(self.state, registration, now_ms)

    @_changes_partitions
    def heartbeat(self, heartbeat: brokers.Heartbeat, now_ms: int) -> MetadataDecision:
        decision = brokers.decide_heartbeat(self.state, heartbeat, now_ms)
        if decision.records:
            self.state.expect_growth(now_ms)
        return decision

    @_changes_partitions
    def fence_crashed(self, broker_id: int, broker_epoch: int) -> MetadataDecision:
        return brokers.decide_fence_crashed(self.state, broker_id, broker_epoch)

    @_changes_partitions
    def unregister_broker(self, broker_id: int) -> MetadataDecision:
        return brokers.decide_unregister_broker(self.state, broker_id)

    def unregister_controller(self, controller_id: int) -> MetadataDecision:
        return brokers.decide_unregister_controller(self.state, controller_id)

    def allocate_producer_ids(self, *, broker_id: int, broker_epoch: int) -> MetadataDecision:
        return producer_ids.decide_allocate_producer_ids(self.state, broker_id=broker_id, broker_epoch=broker_epoch)

    @_changes_partitions
    def alter_partition(
        self, *, broker_id: int, broker_epoch: int, proposals: Sequence[isr.IsrProposal]
    ) -> MetadataDecision:
        return isr.decide_alter_partition(
            self.state, broker_id=broker_id, broker_epoch=broker_epoch, proposals=proposals
        )

    @_changes_partitions
    def assign_replicas_to_dirs(
        self, *, broker_id: int, broker_epoch: int, assignments: Sequence[directories.DirectoryAssignment]
    ) -> MetadataDecision:
        return directories.decide_assign_replicas_to_dirs(
            self.state, broker_id=broker_id, broker_epoch=broker_epoch, assignments=assignments
        )
