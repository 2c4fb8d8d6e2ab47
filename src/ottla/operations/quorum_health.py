"""The checks of the metadata quorum: its leader, the replicas that follow it, and its clock."""

import asyncio
import time
from contextlib import suppress
from typing import Final

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.model.counts import count_text
from ottla.operations.cluster import describe_quorum
from ottla.operations.findings import TOO_OLD, ok, problem, shown_names, warning
from ottla.operations.rows import ClusterInfo, HealthRow, Quorum, QuorumReplica

QUORUM_SILENCE_MS: Final = 10_000
QUORUM_SECONDS: Final = 10.0
VOTER_SECONDS: Final = 3.0
"""How long the check waits for the other voters, once a majority has fetched."""
POLL_SECONDS: Final = 0.1
CLOCK_SKEW_MS: Final = 5_000


async def check_quorum(admin: Admin, info: ClusterInfo) -> list[HealthRow]:
    """Return the rows about the controller, which is the quorum's leader, and about the quorum."""
    try:
        observation = await _observe(admin)
    except (TimeoutError, KafkaError) as error:
        if isinstance(error, KafkaError) and error.code is ErrorCode.UNSUPPORTED_VERSION:
            # With ZooKeeper, brokers name the real controller.
            return [_controller(info.controller, info), ok("quorum", TOO_OLD)]
        if isinstance(error, KafkaError) and error.code is not ErrorCode.REQUEST_TIMED_OUT:
            raise
        fix = (
            "a majority of the voters must be running: start the missing ones, or check again after their election. "
            "Metadata cannot change until then."
        )
        return [problem("controller", "no controller with a majority responds", fix)]
    quorum = observation.quorum
    if quorum.leader < 0:
        return [problem("quorum", "no leader", "a majority of the voters must be running.")]
    return [_controller(quorum.leader, info), *_replicas(observation, info), *_clock(quorum, int(time.time() * 1000))]


async def live_quorum(admin: Admin) -> tuple[Quorum, frozenset[int]]:
    """Return the quorum, and the voters that do not fetch now. Raises ``TimeoutError`` unless a majority does."""
    observation = await _observe(admin, awaits_silent=False)
    return observation.quorum, frozenset(voter.node_id for voter in observation.absent_voters())


class _Observation:
    """The leader's latest description of the quorum, and the voters that have not fetched since its first one."""

    def __init__(self, quorum: Quorum) -> None:
        self.quorum = quorum
        self._since_ms = _described_at_ms(quorum)

    def record(self, quorum: Quorum) -> None:
        if quorum.leader_epoch != self.quorum.leader_epoch:
            # The times of a new leader come from another clock.
            self._since_ms = _described_at_ms(quorum)
        self.quorum = quorum

    def absent_voters(self) -> list[QuorumReplica]:
        followers = [replica for replica in self.quorum.replicas if replica.role == "voter"]
        return [replica for replica in followers if (replica.last_fetch_ms or 0) < self._since_ms]

    def is_silent(self, voter: QuorumReplica) -> bool:
        last_ms = voter.last_fetch_ms
        return last_ms is not None and _described_at_ms(self.quorum) - last_ms > VOTER_SECONDS * 1000

    def has_majority(self) -> bool:
        voters = [replica for replica in self.quorum.replicas if replica.role != "observer"]
        return len(self.absent_voters()) < len(voters) / 2


async def _observe(admin: Admin, *, awaits_silent: bool = True) -> _Observation:
    """Wait for the voters to fetch, as they do at least every 500 ms. Raises ``TimeoutError`` unless a majority does.

    One description is not enough: a leader that has lost its majority can commit nothing, but responds as the leader
    until it resigns some seconds later. Without ``awaits_silent``, do not wait for a voter that the leader has
    missed for ``VOTER_SECONDS`` already.
    """
    async with asyncio.timeout(QUORUM_SECONDS):
        observation = _Observation(await _ask_leader(admin))
        while observation.quorum.leader >= 0 and not observation.has_majority():
            await asyncio.sleep(POLL_SECONDS)
            observation.record(await _ask_leader(admin))
    with suppress(TimeoutError):
        async with asyncio.timeout(VOTER_SECONDS):
            while any(awaits_silent or not observation.is_silent(voter) for voter in observation.absent_voters()):
                await asyncio.sleep(POLL_SECONDS)
                observation.record(await _ask_leader(admin))
    return observation


async def _ask_leader(admin: Admin) -> Quorum:
    """Describe the quorum. Retry while the broker forwards the request to a leader that has resigned."""
    while True:
        try:
            return await describe_quorum(admin)
        except KafkaError as error:
            if error.code is not ErrorCode.NOT_LEADER_OR_FOLLOWER:
                raise
        await asyncio.sleep(POLL_SECONDS)


def _described_at_ms(quorum: Quorum) -> int:
    """Return the time on the leader's clock, which it reports as its own last fetch; 0 if it reports no times."""
    return max((replica.last_fetch_ms or 0 for replica in quorum.replicas), default=0)


def _controller(node_id: int, info: ClusterInfo) -> HealthRow:
    if min(node_id, info.controller) < 0:
        return problem(
            "controller",
            "no active controller",
            "a majority of the controllers must be running: `ottla cluster quorum`.",
        )
    is_broker = any(broker.node_id == node_id for broker in info.brokers)
    return ok("controller", f"{'broker' if is_broker else 'node'} {node_id}")


def _replicas(observation: _Observation, info: ClusterInfo) -> list[HealthRow]:
    """Find voters and observers that do not keep up with the metadata log."""
    quorum = observation.quorum
    newest = _described_at_ms(quorum)
    fetching = {
        replica.node_id for replica in quorum.replicas if newest - (replica.last_fetch_ms or 0) <= QUORUM_SILENCE_MS
    }
    awaited = {broker.node_id for broker in info.brokers} - fetching

    def has_left(replica: QuorumReplica) -> bool:
        """The leader lists an observer for five minutes after it was unregistered, or came back with a new disk."""
        is_silent = newest - (replica.last_fetch_ms or 0) > QUORUM_SILENCE_MS
        return replica.role == "observer" and is_silent and replica.node_id not in awaited

    replicas = [replica for replica in quorum.replicas if not has_left(replica)]
    voters = [replica for replica in replicas if replica.role != "observer"]
    lagging = [
        replica
        for replica in replicas
        if replica.role != "leader" and newest - (replica.last_caught_up_ms or 0) > QUORUM_SILENCE_MS
    ]
    if any(replica.last_caught_up_ms is None for replica in lagging):
        # The leader may have been elected a moment ago, so the duration is unknown.
        return [_behind("not caught up with the current leader", lagging)]
    if lagging:
        return [_behind(f"lagging for more than {QUORUM_SILENCE_MS // 1000} s", lagging)]
    if absent := observation.absent_voters():
        return [_behind("no fetch during the check", absent)]
    counts = f"{count_text(len(voters), 'voter')}, {count_text(len(replicas) - len(voters), 'observer')}"
    rows = [ok("quorum", f"leader {quorum.leader}, {counts}")]
    if len(voters) == 2:
        rows.append(warning("quorum", "two voters tolerate no failure", "run one voter, or three."))
    return rows


def _behind(finding: str, replicas: list[QuorumReplica]) -> HealthRow:
    names = shown_names([f"{replica.role} {replica.node_id}" for replica in replicas])
    return problem("quorum", f"{finding}: {names}", "check these nodes: they are not fetching the metadata log.")


def _clock(quorum: Quorum, now_ms: int) -> list[HealthRow]:
    """Compare the clock of this machine with that of the quorum's leader."""
    leader = next((replica for replica in quorum.replicas if replica.node_id == quorum.leader), None)
    if leader is None or leader.last_fetch_ms is None:
        return []
    ahead = leader.last_fetch_ms - now_ms
    if abs(ahead) <= CLOCK_SKEW_MS:
        return [ok("clock", "the controller and this machine are in sync")]
    said = f"the controller is {abs(ahead) / 1000:,.0f} s {'ahead of' if ahead > 0 else 'behind'} this machine"
    return [
        warning(
            "clock", said, "synchronize both with NTP: retention, timestamp lookups and tokens depend on the clock."
        )
    ]
