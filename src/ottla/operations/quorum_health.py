"""The checks of the metadata quorum: its leader, the replicas that follow it, and its clock."""

import asyncio
import time
from typing import Final

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.model.counts import count_text
from ottla.operations.cluster import describe_quorum
from ottla.operations.findings import TOO_OLD, ok, problem, shown_names, warning
from ottla.operations.rows import ClusterInfo, HealthRow, Quorum, QuorumReplica

QUORUM_SILENCE_MS: Final = 10_000
QUORUM_SECONDS: Final = 10.0
POLL_SECONDS: Final = 0.1
CLOCK_SKEW_MS: Final = 5_000


async def check_quorum(admin: Admin, info: ClusterInfo) -> list[HealthRow]:
    """Return the rows about the controller, which is the quorum's leader, and about the quorum."""
    try:
        async with asyncio.timeout(QUORUM_SECONDS):
            quorum = await _confirmed_quorum(admin)
    except (TimeoutError, KafkaError) as error:
        if isinstance(error, KafkaError) and error.code is ErrorCode.UNSUPPORTED_VERSION:
            # With ZooKeeper, brokers name the real controller.
            return [_controller(info.controller, info), ok("quorum", TOO_OLD)]
        if isinstance(error, KafkaError) and error.code is not ErrorCode.REQUEST_TIMED_OUT:
            raise
        fix = "a majority of the voters must be running: start the missing ones. Metadata cannot change until then."
        return [problem("controller", "no controller responds", fix)]
    if quorum.leader < 0:
        return [problem("quorum", "no leader", "a majority of the voters must be running.")]
    return [_controller(quorum.leader, info), *_replicas(quorum, info), *_clock(quorum, int(time.time() * 1000))]


async def _confirmed_quorum(admin: Admin) -> Quorum:
    """Describe the quorum once a majority of the voters has fetched from its leader during this call.

    A leader that has lost its majority can commit nothing, but responds as the leader until it resigns some seconds
    later. A running voter fetches at least every 500 ms.
    """
    first = quorum = await _ask_leader(admin)
    while quorum.leader >= 0 and not _has_majority_fetched(quorum, since_ms=_described_at_ms(first)):
        await asyncio.sleep(POLL_SECONDS)
        quorum = await _ask_leader(admin)
        if quorum.leader_epoch != first.leader_epoch:
            # The times of a new leader come from another clock.
            first = quorum
    return quorum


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


def _has_majority_fetched(quorum: Quorum, *, since_ms: int) -> bool:
    voters = [replica for replica in quorum.replicas if replica.role != "observer"]
    fetching = [voter for voter in voters if voter.role == "leader" or (voter.last_fetch_ms or 0) >= since_ms]
    return len(fetching) > len(voters) // 2


def _controller(node_id: int, info: ClusterInfo) -> HealthRow:
    if min(node_id, info.controller) < 0:
        return problem(
            "controller",
            "no active controller",
            "a majority of the controllers must be running: `ottla cluster quorum`.",
        )
    is_broker = any(broker.node_id == node_id for broker in info.brokers)
    return ok("controller", f"{'broker' if is_broker else 'node'} {node_id}")


def _replicas(quorum: Quorum, info: ClusterInfo) -> list[HealthRow]:
    """Find voters and observers that do not keep up with the metadata log."""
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
    silent = [
        f"{replica.role} {replica.node_id}"
        for replica in replicas
        if replica.role != "leader" and newest - (replica.last_caught_up_ms or 0) > QUORUM_SILENCE_MS
    ]
    if silent:
        fix = "check these nodes: they are not fetching the metadata log."
        behind = f"lagging for more than {QUORUM_SILENCE_MS // 1000} s: {shown_names(silent)}"
        return [problem("quorum", behind, fix)]
    counts = f"{count_text(len(voters), 'voter')}, {count_text(len(replicas) - len(voters), 'observer')}"
    rows = [ok("quorum", f"leader {quorum.leader}, {counts}")]
    if len(voters) == 2:
        rows.append(warning("quorum", "two voters tolerate no failure", "run one voter, or three."))
    return rows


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
