"""Takes a node out of its cluster, for `ottla cluster decommission` and `ottla cluster migrate`.

Before each step it reads the cluster and repeats the checks of ``operations.membership.decommission``.
"""

import asyncio
import time
from collections.abc import Collection
from typing import Final, assert_never

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.calls import reassignment_progress
from ottla.cli.output.printing import count_text, say, size_text
from ottla.client import Admin, AuthorizationError, ConfigResource, ErrorCode, KafkaError
from ottla.client._internal import is_retriable
from ottla.model.decommissioned import REDIRECT_SECONDS, decommission_key
from ottla.operations import reassignment
from ottla.operations.draining import ALL_BROKERS, CORDONED
from ottla.operations.errors import OperationError, raise_first
from ottla.operations.membership.decommission import (
    OVERRIDABLE,
    Departure,
    Step,
    bytes_to_copy,
    check_departure,
    drain_plan,
    next_step,
)
from ottla.operations.membership.members import Member, Membership, read_membership
from ottla.operations.partitions import min_isr, picture
from ottla.operations.reassignment_plan import Plan
from ottla.operations.rows import HealthRow

POLL_SECONDS: Final = 0.3
RETRY_SECONDS: Final = 60.0
"""How long a step may fail. The controller and the brokers that answer change during a decommissioning."""
REJOIN_SECONDS: Final = 5.0
"""A removed voter with auto-join asks for its vote again within controller.quorum.fetch.timeout.ms, by default 2 s."""
OWN_STOP_SECONDS: Final = REDIRECT_SECONDS + 10.0
"""Ottla stops by itself within this time."""
CORDON_SINCE: Final = 30
UNREGISTER_CONTROLLER_SINCE: Final = 33
_OUTDATED: Final = (ErrorCode.VOTER_NOT_FOUND, ErrorCode.BROKER_ID_NOT_REGISTERED, ErrorCode.NOT_LEADER_OR_FOLLOWER)
"""The errors of a step that was chosen from the metadata of a broker that lags."""


class Options(Struct, frozen=True, kw_only=True):
    throttle: int
    force: bool = False
    wait: bool = True
    """False: return when only an operator can stop the node."""


class Assessment(Struct, frozen=True, kw_only=True):
    departure: Departure
    plan: Plan
    checks: list[HealthRow]

    @property
    def failures(self) -> list[HealthRow]:
        return [row for row in self.checks if not row.healthy]

    def preview(self) -> list[str]:
        """Return the steps that remain, as phrases."""
        node = self.departure.node
        steps = []
        if node.replicas:
            size = sum(bytes_to_copy(self.departure.snapshot, self.plan).values())
            steps.append(f"move {count_text(node.replicas, 'replica')} to other brokers ({size_text(size)} to copy)")
        if node.vote is not None:
            steps.append("remove its vote")
        if node.is_running:
            steps.append("stop it" if node.product == "ottla" else "wait until it is stopped")
        if node.broker is not None:
            steps.append("unregister it")
        return steps


class Decommissioning:
    """``preferred`` are the brokers that get the node's replicas where possible."""

    def __init__(self, admin: Admin, node_id: int, options: Options, *, preferred: Collection[int] = ()) -> None:
        self._admin = admin
        self._node_id = node_id
        self._options = options
        self._preferred = preferred
        self._is_throttle_removed = False
        self._is_vote_removed = False
        self._stop_awaited_since: float | None = None
        self._has_asked_to_stop = False
        self._is_unregistered = False

    async def assess(self, cluster: Membership) -> Assessment:
        node = cluster.members.get(self._node_id, Member(node_id=self._node_id, is_running=False))
        if self._is_unregistered:
            # The quorum lists it for some seconds after its last fetch.
            node = replace(node, is_running=False)
        snapshot = await picture(self._admin)
        departure = Departure(
            node=node,
            cluster=cluster,
            snapshot=snapshot,
            denied_topics=await _denied(self._admin, snapshot.unlisted_topics),
            preferred=self._preferred,
            has_rejoined=node.vote is not None and self._is_vote_removed,
        )
        if topics := sorted({partition.topic for partition in departure.partitions}):
            departure = replace(departure, min_isr=await min_isr(self._admin, topics))
        plan = drain_plan(departure)
        return Assessment(
            departure=departure, plan=plan, checks=[self._overridden(row) for row in check_departure(departure, plan)]
        )

    async def run(self) -> bool:
        """Take the remaining steps. Return False if the node has to be stopped first, and the options say not to wait
        for that. Raises ``OperationError`` if a check keeps failing."""
        failing_since = None
        while True:
            try:
                is_done = await self._step()
            except (KafkaError, ConnectionError, TimeoutError, OperationError) as error:
                failing_since = failing_since or time.monotonic()
                if not _may_pass(error) or time.monotonic() - failing_since > RETRY_SECONDS:
                    raise
            else:
                if is_done or (self._has_asked_to_stop and not self._options.wait):
                    return is_done
                failing_since = None
            await asyncio.sleep(POLL_SECONDS)

    def _overridden(self, row: HealthRow) -> HealthRow:
        if self._options.force and not row.healthy and row.check in OVERRIDABLE:
            return replace(row, healthy=True, severity="warning", fix=None)
        return row

    async def _step(self) -> bool:
        """Take one step. Return True if it was the last one."""
        assessment = await self.assess(await read_membership(self._admin))
        for failure in assessment.failures:
            raise OperationError(f"node {self._node_id} cannot leave: {failure.finding}", failure.fix)
        departure = assessment.departure
        step = next_step(departure)
        if step not in (Step.RECORD, Step.DRAIN) and not self._is_throttle_removed:
            await reassignment.remove_throttle(self._admin, say)
            self._is_throttle_removed = True
        match step:
            case Step.RECORD:
                await self._cordon(departure)
                raise_first(await self._admin.alter_configs({ALL_BROKERS: {decommission_key(self._node_id): "true"}}))
            case Step.DRAIN:
                await self._drain(departure, assessment.plan)
            case Step.REMOVE_VOTE:
                await self._remove_vote(departure.node)
            case Step.STOP:
                self._await_stop(departure.node)
            case Step.UNREGISTER:
                return await self._unregister(departure)
            case _:
                assert_never(step)
        return False

    async def _cordon(self, departure: Departure) -> None:
        """Keep a controller of Apache Kafka from placing new replicas on the node. Ottla cordons itself."""
        can_cordon = departure.cluster.features.get("metadata.version", 0) >= CORDON_SINCE
        if can_cordon and departure.node.product == "kafka":
            resource = ConfigResource("broker", str(self._node_id))
            raise_first(await self._admin.alter_configs({resource: {CORDONED: "*"}}))

    async def _drain(self, departure: Departure, plan: Plan) -> None:
        snapshot = departure.snapshot
        moving = [partition for partition, move in snapshot.moves.items() if self._node_id in move.replicas]
        self._is_throttle_removed = False
        if plan:
            say(f"moving {count_text(len(plan), 'replica')} off broker {self._node_id}")
            await self._set_rate(await reassignment.throttle_replicas(self._admin, snapshot, plan))
            raise_first(await reassignment.start(self._admin, snapshot, plan, None, say))
        elif moving:
            say(f"waiting for {count_text(len(moving), 'replica')} to move off broker {self._node_id}")
            # The moves of the continuous balancer have their own rate, and nothing would remove this one.
            if await reassignment.is_throttling(self._admin, snapshot.moves):
                await self._set_rate(snapshot.racks)
        else:
            return
        await reassignment_progress.follow(self._admin, {*plan, *moving})
        # The next step reads a broker's metadata, which follows the controller's.
        await reassignment_progress.not_moved(self._admin, plan)

    async def _set_rate(self, brokers: Collection[int]) -> None:
        await reassignment.set_rate(self._admin, brokers, self._options.throttle, say, replaces_own=False)

    async def _remove_vote(self, node: Member) -> None:
        assert node.vote is not None
        await self._admin.remove_voter(node.node_id, node.vote.directory_id)
        self._is_vote_removed = True
        say(f"removed node {node.node_id} from the voters")
        if node.is_running and node.product is None:
            # Its settings are not known. If it were stopped just after it has rejoined, a majority might be lost.
            await asyncio.sleep(REJOIN_SECONDS)

    def _await_stop(self, node: Member) -> None:
        if self._stop_awaited_since is None:
            self._stop_awaited_since = time.monotonic()
            if node.is_running and node.broker is not None:
                say(f"node {node.node_id} redirects its clients for {REDIRECT_SECONDS:g} s")
        patience = REDIRECT_SECONDS if node.product == "kafka" else OWN_STOP_SECONDS
        if time.monotonic() - self._stop_awaited_since > patience and not self._has_asked_to_stop:
            self._has_asked_to_stop = True
            then = "waiting for that" if self._options.wait else "then run this command again"
            say(f"stop node {node.node_id} now, as usual with SIGTERM; {then}")

    async def _unregister(self, departure: Departure) -> bool:
        """Return True once the node is gone from the metadata of the broker that answers."""
        if departure.node.broker is not None:
            await self._admin.unregister_broker(self._node_id)
            self._is_unregistered = True
            return False
        if departure.cluster.features.get("metadata.version", 0) >= UNREGISTER_CONTROLLER_SINCE:
            try:
                await self._admin.unregister_controller(self._node_id)
            except KafkaError as error:
                if error.code is not ErrorCode.CONTROLLER_ID_NOT_REGISTERED:
                    raise
        say(f"decommissioned node {self._node_id}")
        return True


async def recommission(admin: Admin, cluster: Membership, node_id: int) -> bool:
    """Let the node take replicas and vote again. Return False if nothing kept it from that."""
    is_recorded = node_id in cluster.decommissioned
    if is_recorded:
        raise_first(await admin.alter_configs({ALL_BROKERS: {decommission_key(node_id): None}}))
        await reassignment.remove_throttle(admin, say)
    node = cluster.members.get(node_id)
    is_cordoned = node is not None and node.product == "kafka" and node.setting(CORDONED) == "*"
    if is_cordoned:
        raise_first(await admin.alter_configs({ConfigResource("broker", str(node_id)): {CORDONED: None}}))
    return is_recorded or is_cordoned


async def _denied(admin: Admin, topics: Collection[str]) -> list[str]:
    described = await admin.describe_configs([ConfigResource("topic", name) for name in topics]) if topics else {}
    return [resource.name for resource, found in described.items() if isinstance(found, AuthorizationError)]


def _may_pass(error: Exception) -> bool:
    return not isinstance(error, KafkaError) or error.code in _OUTDATED or is_retriable(error)
