"""What is said of clusters that no test can have in a hurry: several brokers, some of them gone, a full disk."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest
from msgspec.structs import replace

from ottla.client import ErrorCode, KafkaError, PartitionMetadata, Reassignment, TopicMetadata
from ottla.client._admin.cluster import (
    BrokerDescription,
    ClusterDescription,
    FeatureDescription,
    LogDirDescription,
    QuorumDescription,
    QuorumReplica,
)
from ottla.client._admin.configs import ConfigResource, ConfigValue
from ottla.client._admin.groups import GroupListing
from ottla.model import TopicPartition, Uuid
from ottla.operations import cluster as calls
from ottla.operations import quorum_health
from ottla.operations.health import judge_cluster
from ottla.operations.rows import HealthRow
from ottla.wire.balancer import BalancerStatus, BrokerLoad

NOBODY = Uuid(bytes(16))


def partition(number: int, leader: int, replicas: Sequence[int], isr: Sequence[int]) -> PartitionMetadata:
    return PartitionMetadata(
        partition=number, leader=leader, leader_epoch=1, replicas=tuple(replicas), isr=tuple(isr), offline=()
    )


def ring(start: int) -> tuple[int, ...]:
    """Return the three brokers; partition ``start`` prefers the leader ``start + 1``."""
    return tuple((start + step) % 3 + 1 for step in range(3))


def topic(name: str, *partitions: PartitionMetadata) -> TopicMetadata:
    return TopicMetadata(
        name=name, topic_id=NOBODY, internal=False, partitions={one.partition: one for one in partitions}
    )


def replica(node_id: int, at_ms: int) -> QuorumReplica:
    return QuorumReplica(
        node_id=node_id, directory_id=NOBODY, log_end_offset=9, last_fetch_at=at_ms, last_caught_up_at=at_ms
    )


class Cluster:
    """Answers as an ``Admin`` and its ``Connection`` would: three healthy brokers, until a test changes something."""

    def __init__(self) -> None:
        now_ms = int(time.time() * 1000)
        self.brokers = {
            number: BrokerDescription(node_id=number, host=f"h{number}", port=9092, rack=None, fenced=False)
            for number in (1, 2, 3)
        }
        self.controller = 1
        self.bootstrap = "h1:9092"
        self.cluster_ids = {f"h{number}:9092": "c" for number in self.brokers}
        """The addresses that answer."""
        self.topics = [
            topic("orders", *(partition(number, number + 1, ring(number), (1, 2, 3)) for number in range(3)))
        ]
        self.quorum = QuorumDescription(
            leader=1,
            leader_epoch=4,
            high_watermark=9,
            voters=tuple(replica(number, now_ms) for number in (1, 2, 3)),
            observers=(),
        )
        self.quorum_error: KafkaError | None = None
        self.features = {"metadata.version": FeatureDescription(level=30, lowest=7, highest=30)}
        self.directories: dict[int, list[LogDirDescription] | KafkaError] = {
            number: self.directory("/data", 50) for number in self.brokers
        }
        self.groups: list[GroupListing] = []
        self.min_isr = 2
        self.moves: dict[TopicPartition, Reassignment] = {}
        self.throttled = ""
        self.balancer: BalancerStatus | None = None
        self.refused: KafkaError | None = None

    @staticmethod
    def directory(path: str, free: int, error: KafkaError | None = None) -> list[LogDirDescription]:
        return [LogDirDescription(path=path, error=error, total_bytes=100, usable_bytes=free, replicas={})]

    def at(self, address: str) -> SimpleNamespace:
        @asynccontextmanager
        async def connect() -> AsyncIterator[SimpleNamespace]:
            if address not in self.cluster_ids:
                raise ConnectionRefusedError
            yield SimpleNamespace(cluster_id=self.cluster_ids[address])

        return SimpleNamespace(cluster=connect)

    async def describe_cluster(self, *, fenced: bool = False) -> ClusterDescription:
        return ClusterDescription(cluster_id="c", controller=self.controller, brokers=tuple(self.brokers.values()))

    async def describe_topics(self, names: set[str]) -> list[TopicMetadata]:
        return [found for found in await self.list_topics(internal=True) if found.name in names]

    async def list_topics(self, *, internal: bool) -> list[TopicMetadata]:
        assert internal
        return self.topics

    async def describe_tiered_storage(self, *, brokers: list[int], probe: bool) -> dict[int, object]:
        return {}

    async def describe_quorum(self) -> QuorumDescription:
        if self.quorum_error is not None:
            raise self.quorum_error
        return self.quorum

    async def describe_log_dirs(self, *, brokers: object) -> Mapping[int, object]:
        return self.directories

    async def describe_features(self) -> dict[str, FeatureDescription]:
        return self.features

    async def describe_configs(self, resources: Sequence[ConfigResource], *, names: Sequence[str]) -> dict[Any, Any]:
        throttle = "throttled" in names[0]
        value = self.throttled if throttle else str(self.min_isr)
        found = ConfigValue(name=names[0], value=value, source=1 if throttle else 5, read_only=False, sensitive=False)
        return {one: [] if throttle and not self.throttled else [found] for one in resources}

    async def describe_balancer(self) -> BalancerStatus | None:
        return self.balancer

    async def list_reassignments(self) -> dict[TopicPartition, Reassignment]:
        return self.moves

    async def list_offsets(self, specs: Mapping[Any, Any]) -> dict[Any, Any]:
        return {}

    async def list_groups(self, *, states: Sequence[str], types: Sequence[str]) -> list[GroupListing]:
        if self.refused is not None:
            raise self.refused
        return self.groups

    async def describe_producers(self, places: Sequence[Any]) -> dict[Any, Any]:
        return {place: [] for place in places}


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quorum_health, "POLL_SECONDS", 0.001)
    monkeypatch.setattr(quorum_health, "VOTER_SECONDS", 0.05)


def judged(cluster: Cluster) -> list[HealthRow]:
    return asyncio.run(judge_cluster(cast(Any, cluster), cast(Any, cluster), deep=True)).checks


def found(cluster: Cluster) -> tuple[str, str]:
    """The one thing that is wrong: its check, and finding and fix."""
    rows = [row for row in judged(cluster) if row.severity != "ok"]
    assert len(rows) == 1, rows
    assert rows[0].fix
    return f"{rows[0].severity} {rows[0].check}", f"{rows[0].finding} | {rows[0].fix}"


def test_good_order() -> None:
    rows = judged(Cluster())
    assert {row.severity for row in rows} == {"ok"}, rows
    assert len({row.check for row in rows}) == len(rows) == 14


def test_brokers_and_controller() -> None:
    cluster = Cluster()
    cluster.brokers[2] = replace(cluster.brokers[2], fenced=True)
    check, text = found(cluster)
    assert check == "error brokers"
    assert text.startswith("fenced: 2 | start it, or check its log: it cannot reach the controller. ")
    assert text.endswith("permanently gone: `ottla cluster decommission 2`.")
    cluster = Cluster()
    cluster.controller = -1
    assert found(cluster)[0] == "error controller"
    cluster = Cluster()
    cluster.directories = {**cluster.directories, 3: KafkaError(ErrorCode.NETWORK_EXCEPTION, "refused")}
    assert found(cluster) == (
        "error brokers",
        "3 does not respond: refused | check that the broker is running and reachable.",
    )


def test_no_majority_of_the_controllers(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster()

    async def wait() -> QuorumDescription:
        await asyncio.Event().wait()
        raise AssertionError

    monkeypatch.setattr(quorum_health, "QUORUM_SECONDS", 0.01)
    monkeypatch.setattr(cluster, "describe_quorum", wait)
    check, text = found(cluster)
    assert check == "error controller"
    assert text.startswith("no controller with a majority responds | a majority of the voters must be running")
    assert [row.severity for row in judged(cluster) if row.check == "controller"] == ["error"]


def described(*fetches_ms: int, leader: int = 1) -> QuorumDescription:
    """Return a quorum with the last fetch of each voter, and with an observer that keeps fetching."""
    voters = tuple(replica(number, at_ms) for number, at_ms in enumerate(fetches_ms, start=1))
    observers = (replica(9, max(fetches_ms)),)
    return QuorumDescription(leader=leader, leader_epoch=leader, high_watermark=9, voters=voters, observers=observers)


def in_turn(responses: Sequence[QuorumDescription | KafkaError]) -> Callable[[], Awaitable[QuorumDescription]]:
    """Return a ``describe_quorum`` that gives these responses, and then repeats the last."""
    remaining = iter(responses)

    async def describe() -> QuorumDescription:
        response = next(remaining, responses[-1])
        if isinstance(response, KafkaError):
            raise response
        return response

    return describe


RESIGNED = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)


@pytest.mark.parametrize(
    ("responses", "severity"),
    [
        pytest.param([described(500)], "ok", id="the only voter"),
        pytest.param([described(-1, -1, -1)], "ok", id="a version without times"),
        pytest.param([described(500, 400, 400), described(900, 800, 400)], "ok", id="two of three"),
        pytest.param([described(500, 400, 400), described(900, 400, 400)], "error", id="one of three"),
        pytest.param([described(500, 400, 400, 400), described(900, 800, 400, 400)], "error", id="two of four"),
        pytest.param([described(500, 400, 400), RESIGNED], "error", id="no new leader"),
        pytest.param(
            [described(500, 400, 400), RESIGNED, described(10, 20, 10, leader=2), described(10, 40, 30, leader=2)],
            "ok",
            id="a new leader whose clock is behind",
        ),
    ],
)
def test_a_majority_must_fetch_during_the_check(
    monkeypatch: pytest.MonkeyPatch, responses: list[QuorumDescription | KafkaError], severity: str
) -> None:
    cluster = Cluster()
    monkeypatch.setattr(quorum_health, "QUORUM_SECONDS", 0.1 if severity == "error" else 60)
    monkeypatch.setattr(cluster, "describe_quorum", in_turn(responses))
    assert [row.severity for row in judged(cluster) if row.check == "controller"] == [severity]


@pytest.mark.parametrize(
    ("before_ms", "after_ms", "finding"),
    [
        (59_900, 60_400, "leader 1, 3 voters, 1 observer"),
        (59_900, 59_900, "no fetch during the check: voter 3"),
        (-1, -1, "not caught up with the current leader: voter 3"),
    ],
)
def test_the_check_waits_for_the_last_voter(
    monkeypatch: pytest.MonkeyPatch, before_ms: int, after_ms: int, finding: str
) -> None:
    cluster = Cluster()
    responses = [described(60_000, 60_000, before_ms), described(60_500, 60_500, after_ms)]
    monkeypatch.setattr(quorum_health, "VOTER_SECONDS", 0.05 if before_ms == after_ms else 60)
    monkeypatch.setattr(cluster, "describe_quorum", in_turn(responses))
    assert [row.finding for row in judged(cluster) if row.check == "quorum"] == [finding]


def test_a_broker_that_is_fenced_while_the_check_waits_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Cluster()

    async def cluster_ids(*_: object) -> dict[str, str]:
        cluster.brokers[2] = replace(cluster.brokers[2], fenced=True)
        return {"h1:9092": "c"}

    monkeypatch.setattr(calls, "cluster_ids", cluster_ids)
    assert found(cluster)[1].startswith("fenced: 2")


@pytest.mark.parametrize(
    ("leader", "error", "shown", "findings"),
    [
        (3, None, 3, ["broker 3"]),
        (9, None, 9, ["node 9"]),
        (3, ErrorCode.UNSUPPORTED_VERSION, 1, ["broker 1"]),
        (3, ErrorCode.CLUSTER_AUTHORIZATION_FAILED, -1, []),
        (3, ErrorCode.REQUEST_TIMED_OUT, -1, ["no controller with a majority responds"]),
    ],
)
def test_the_controller_is_the_leader_of_the_quorum(
    leader: int, error: ErrorCode | None, shown: int, findings: list[str]
) -> None:
    cluster = Cluster()
    cluster.quorum = replace(cluster.quorum, leader=leader)
    cluster.quorum_error = None if error is None else KafkaError(error)
    assert [row.finding for row in judged(cluster) if row.check == "controller"] == findings
    info = asyncio.run(calls.cluster_info(cast(Any, cluster)))
    assert info.controller == shown
    assert [broker.controller for broker in info.brokers] == [number == shown for number in (1, 2, 3)]


def test_addresses_of_another_cluster() -> None:
    cluster = Cluster()
    cluster.bootstrap = "h1:9092,[::1]:9092,down:9092"
    cluster.cluster_ids |= {"[::1]:9092": "x", "h3:9092": "y"}
    check, text = found(cluster)
    assert check == "error cluster id"
    assert text.startswith("h1:9092, h2:9092 has c, but [::1]:9092 has x, h3:9092 has y | clients reach different")


def test_a_silent_observer_counts_only_while_its_broker_is_awaited() -> None:
    cluster = Cluster()
    now_ms = cluster.quorum.voters[0].last_fetch_at
    silent = replica(4, now_ms - 60_000)

    def finding(*observers: QuorumReplica) -> str:
        cluster.quorum = replace(cluster.quorum, observers=observers)
        return next(f"{row.severity}: {row.finding}" for row in judged(cluster) if row.check == "quorum")

    assert finding(silent) == "ok: leader 1, 3 voters, 0 observers"
    # A controller that is not yet a voter is no broker either.
    assert finding(replace(silent, last_fetch_at=now_ms)) == "error: lagging for more than 10 s: observer 4"
    cluster.brokers[4] = replace(cluster.brokers[3], node_id=4)
    assert finding(silent) == "error: lagging for more than 10 s: observer 4"
    with_new_disk = replace(replica(4, now_ms), directory_id=Uuid(b"another-disk-001"))
    assert finding(silent, with_new_disk) == "ok: leader 1, 3 voters, 1 observer"


def test_racks() -> None:
    cluster = Cluster()
    for number, rack in ((1, "a"), (2, "a"), (3, "b")):
        cluster.brokers[number] = replace(cluster.brokers[number], rack=rack)
    assert "ok" in {row.severity for row in judged(cluster) if row.check == "racks"}
    cluster.topics = [topic("orders", partition(0, 1, (1, 2), (1, 2)), partition(1, 3, (3, 2), (3, 2)))]
    check, text = found(cluster)
    assert check == "warning racks"
    assert text.startswith(
        "1 have all replicas in one rack and go offline if it fails: orders-0 | `ottla partition balance`"
    )


def test_partitions() -> None:
    cluster = Cluster()
    cluster.topics = [topic("orders", partition(0, -1, (1, 2), ()), partition(1, 1, (1, 2), (1, 2)))]
    rows = {row.check: row.finding for row in judged(cluster) if row.severity == "error"}
    assert rows == {
        "partitions": "1 without a leader: orders-0",
        "writing": "1 are under min ISR and reject acks=all: orders-0",
    }
    cluster.topics = [topic("orders", partition(0, 1, (1, 2, 3), (1, 3)))]
    check, text = found(cluster)
    assert check == "error partitions"
    assert (
        "under-replicated: orders-0 | these brokers are down, slow, or have a full or offline log directory: 2;" in text
    )
    cluster.topics = [topic("orders", partition(0, 1, (1,), (1,)))]
    cluster.min_isr = 1
    assert found(cluster)[0] == "warning replication"


def test_quorum_and_clock() -> None:
    cluster = Cluster()
    now_ms = cluster.quorum.voters[0].last_fetch_at
    cluster.quorum = replace(
        cluster.quorum, voters=(replica(1, now_ms), replica(2, now_ms - 60_000), replica(3, now_ms))
    )
    check, text = found(cluster)
    assert (check, "lagging for more than 10 s: voter 2" in text) == ("error quorum", True)
    cluster.quorum = replace(cluster.quorum, voters=(replica(1, now_ms), replica(2, now_ms)))
    assert found(cluster)[0] == "warning quorum"
    cluster.quorum = replace(cluster.quorum, leader=-1)
    assert found(cluster)[0] == "error quorum"
    for shift_ms, word in ((3_600_000, "ahead of"), (-3_600_000, "behind")):
        voters = tuple(replica(number, now_ms + shift_ms) for number in (1, 2, 3))
        cluster.quorum = replace(Cluster().quorum, voters=voters)
        check, text = found(cluster)
        assert (check, f"s {word} this machine" in text, "NTP" in text) == ("warning clock", True, True)


def test_disks_and_versions() -> None:
    cluster = Cluster()
    cluster.directories[3] = cluster.directory("/full", 2)
    check, text = found(cluster)
    assert (check, "/full of broker 3 is nearly full" in text) == ("error log directories", True)
    cluster.directories[3] = cluster.directory("/gone", -1, KafkaError(ErrorCode.KAFKA_STORAGE_ERROR))
    assert "/gone of broker 3 is offline" in found(cluster)[1]
    cluster = Cluster()
    cluster.features["metadata.version"] = FeatureDescription(level=25, lowest=7, highest=30)
    assert "below the supported level: metadata.version 25 of 30" in found(cluster)[1]
    assert "`ottla cluster upgrade" in found(cluster)[1]
    cluster.features["metadata.version"] = FeatureDescription(level=30, lowest=7, highest=33)
    (row,) = (row for row in judged(cluster) if row.check == "versions")
    assert (row.severity, row.finding) == ("ok", "metadata.version 30, `ottla cluster upgrade` can raise it to 33")


def test_leaders_and_groups() -> None:
    cluster = Cluster()
    cluster.topics = [topic("orders", *(partition(number, 1, (1, 2, 3), (1, 2, 3)) for number in range(20)))]
    assert "broker 1 leads all 20 partitions | `ottla partition balance`" in found(cluster)[1]
    cluster.topics = [topic("orders", *(partition(number, 2, (1, 2, 3), (1, 2, 3)) for number in range(20)))]
    assert "20 are not led by their preferred replica: orders-0" in found(cluster)[1]
    leaders = [1] * 28 + [2, 3]
    cluster.topics = [
        topic("orders", *(partition(one, led, ring(led - 1), (1, 2, 3)) for one, led in enumerate(leaders)))
    ]
    assert "unbalanced: 28 on one broker, 1 on another" in found(cluster)[1]
    cluster = Cluster()
    cluster.groups = [GroupListing(group_id="g", type="consumer", protocol_type="consumer", state="Reconciling")]
    assert "1 of 1 are rebalancing: g" in found(cluster)[1]


def test_moves() -> None:
    cluster = Cluster()
    cluster.throttled = "*"
    assert "Add --keep-other-throttles if you intend that of orders" in found(cluster)[1]
    cluster.throttled = "0:02"
    assert "--keep-other-throttles" not in found(cluster)[1]
    assert "replication is still throttled | `ottla partition wait`" in found(cluster)[1]
    place = TopicPartition("orders", 0)
    cluster.moves = {place: Reassignment(replicas=(1, 2, 3), adding=(3,), removing=(2,))}
    assert {row.severity for row in judged(cluster)} == {"ok"}
    cluster.moves = {place: Reassignment(replicas=(1, 2, 3), adding=(3,), removing=(3,))}
    assert (
        "cannot complete, because they wait for replicas that they also remove: orders-0 | `ottla partition cancel`"
        in found(cluster)[1]
    )


@pytest.mark.parametrize(
    ("code", "severity"),
    [
        (ErrorCode.COORDINATOR_NOT_AVAILABLE, "error"),
        (ErrorCode.GROUP_AUTHORIZATION_FAILED, "warning"),
        (ErrorCode.UNSUPPORTED_VERSION, "ok"),
    ],
)
def test_a_question_that_is_refused(code: ErrorCode, severity: str) -> None:
    """The others are asked all the same; an old broker and a missing permission are not faults of the cluster."""
    cluster = Cluster()
    cluster.refused = KafkaError(code)
    rows = {row.check: row for row in judged(cluster)}
    assert rows["groups"].severity == severity
    assert rows["transactions"].severity == "ok"
    assert severity == "ok" or rows["groups"].fix


def test_a_replica_that_is_being_copied_is_not_missing() -> None:
    cluster = Cluster()
    cluster.topics.append(topic("moving", partition(0, 1, (1, 3, 2), (1, 2))))
    assert found(cluster)[0] == "error partitions"
    cluster.moves = {TopicPartition("moving", 0): Reassignment(replicas=(1, 3, 2), adding=(3,), removing=(2,))}
    assert {row.severity for row in judged(cluster)} == {"ok"}


def test_the_balancer() -> None:
    cluster = Cluster()
    cluster.balancer = BalancerStatus(state="waiting", waiting_for="broker 2, which is down")
    assert [row.finding for row in judged(cluster) if row.check == "balancer"] == [
        "waiting for broker 2, which is down"
    ]
    cluster.balancer = BalancerStatus(state="blocked", problems=["no room"])
    assert found(cluster)[1].startswith("the balancer is blocked: no room | add a broker")
    silent = BrokerLoad(broker=3, state="no report", size=0, capacity=0, bytes_per_second=0, replicas=0, leaders=0)
    cluster.balancer = BalancerStatus(state="waiting", brokers=[silent])
    assert found(cluster)[1].startswith("these brokers send the balancer no report: 3 | ")
