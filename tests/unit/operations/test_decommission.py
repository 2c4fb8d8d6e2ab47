"""The checks, the plan and the steps of a decommissioning. Covers: operations/membership/decommission."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from random import Random
from typing import Any

from harness.memberships import member, membership
from harness.tables import each_row
from ottla.balancing.cluster import broker_with
from ottla.model import TopicPartition
from ottla.model.decommissioned import decommission_key
from ottla.operations.membership.decommission import AUTO_JOIN, Departure, Step, check_departure, drain_plan, next_step
from ottla.operations.membership.members import Member
from ottla.operations.partitions import ClusterSnapshot
from ottla.operations.reassignment_plan import Placement
from ottla.wire.balancer import DirectoryLoad

GIB = 1024**3
JOINS = {AUTO_JOIN: "true"}


def departure(
    members: Sequence[Member],
    replicas: Iterable[tuple[int, ...]] = (),
    *,
    is_recorded: bool = False,
    features: Mapping[str, int] | None = None,
    usable_gib: Mapping[int, float] = {},
    draining: frozenset[int] = frozenset(),
    **given: Any,
) -> Departure:
    """Return the departure of the first member. Each partition has 1 GiB, and each known disk 100 GiB."""
    brokers = {node.node_id: node.broker.rack for node in members if node.broker and node.is_running}
    partitions = {
        TopicPartition("orders", index): Placement(replicas=ids, isr=tuple(set(ids) & set(brokers)), size=GIB)
        for index, ids in enumerate(replicas)
    }
    offline = frozenset(partition for partition, placed in partitions.items() if not placed.isr)
    defaults = [decommission_key(members[0].node_id)] if is_recorded else []
    disks = {
        node_id: broker_with(
            [DirectoryLoad(total_bytes=100 * GIB, usable_bytes=int(gib * GIB), sizes={})], rack=brokers[node_id]
        )
        for node_id, gib in usable_gib.items()
    }
    return Departure(
        node=members[0],
        cluster=membership(members, defaults=defaults, features=features),
        snapshot=ClusterSnapshot(
            partitions=partitions, racks=brokers, moves={}, offline=offline, brokers=disks, draining=draining
        ),
        **given,
    )


def findings(leaving: Departure, severity: str = "error") -> str:
    rows = check_departure(leaving, drain_plan(leaving))
    return "; ".join(f"{row.check}: {row.finding}" for row in rows if row.severity == severity)


THREE = [member(1), member(2), member(3)]
RACKED = [member(1, rack="a"), member(2, rack="b"), member(3, rack="b")]


@each_row(
    ("leaving", "expected"),
    [
        (departure(THREE, [(1, 2, 3)]), "2 brokers would remain, too few for the replicas of orders"),
        (departure(THREE, [(1, 2, 3)], min_isr={"orders": 3}), "min.insync.replicas is above 2 for orders"),
        (departure(THREE, [(1, 2)], draining=frozenset({3})), "1 broker would remain"),
        (departure([member(1), member(2, roles="controller")]), "no other broker"),
        (departure([member(1), member(2, roles="broker")]), "only voter"),
        (departure(THREE, features={"kraft.version": 0}), "static"),
        (departure([member(1, is_running=False), *THREE[1:]], [(1,)]), "no leader to copy from: orders-0"),
        (departure(RACKED, [(1, 2)]), "fewer racks: orders-0"),
        (departure(THREE, [(1, 2)] * 2, usable_gib={3: 3.2}), "do not fit on the disks of broker 3"),
        (departure(THREE, denied_topics=["secret"]), "may not describe secret"),
        (departure([member(1, "kafka", file=JOINS), member(2, "kafka")]), "would become a voter again"),
        (departure([member(1, "kafka", "controller"), member(2)], has_rejoined=True), "would become a voter again"),
    ],
)
def test_a_departure_that_would_harm_the_cluster_is_refused(leaving: Departure, expected: str) -> None:
    assert expected in findings(leaving)


@each_row(
    "leaving",
    [
        departure(THREE, [(1, 2)] * 2, usable_gib={3: 3.3}),
        departure(THREE, [(1,)] * 8, usable_gib={2: 2.5, 3: 9}),
        departure([*RACKED, member(4, rack="a")], [(1, 2)], usable_gib={3: 90, 4: 3}),
        departure([member(1, is_running=False), *THREE[1:]], [(1, 2)]),
        departure([member(4, roles="broker"), *THREE], [(4, 1, 2)], features={"kraft.version": 0}),
        departure([*RACKED, member(4, rack="a")], [(1, 2)]),
        departure([member(1, "kafka", file=JOINS), member(2)]),
    ],
)
def test_other_departures_are_allowed(leaving: Departure) -> None:
    assert findings(leaving) == ""


def test_a_vote_is_removed_only_if_most_remaining_voters_run() -> None:
    for count in range(1, 6):
        for running in product((True, False), repeat=count):
            others = [member(node_id, roles="controller", is_running=runs) for node_id, runs in enumerate(running, 2)]
            refused = findings(departure([member(1, roles="controller"), *others]))
            assert bool(refused) == (2 * sum(running) <= count), running


def test_settings_that_need_the_node_are_named() -> None:
    strict = member(2, file={"offsets.topic.replication.factor": "3"})
    assert "offsets.topic.replication.factor=3" in findings(departure([member(1), strict, member(3)]), "warning")
    stranded = member(4, "kafka", "broker", file={"controller.quorum.bootstrap.servers": "host-1:9093"})
    assert "bootstrap.servers of broker 4" in findings(departure([*THREE, stranded]), "warning")


def test_every_replica_moves_to_a_running_broker_that_stays() -> None:
    for seed in range(20):
        rng = Random(seed)
        nodes = [member(node_id, is_running=node_id != 2) for node_id in range(1, 8)]
        replicas = [tuple(rng.sample(range(1, 8), rng.randint(2, 4))) for _ in range(20)]
        leaving = departure(nodes, replicas, draining=frozenset({3}), preferred=[6, 7])
        plan = drain_plan(leaving)
        assert {partition.partition for partition in plan} == {index for index, ids in enumerate(replicas) if 1 in ids}
        for partition, after in plan.items():
            before = set(replicas[partition.partition])
            (added,) = set(after) - before
            assert before - set(after) == {1}
            assert added in ({6, 7} - before or {4, 5})


@each_row(
    ("node", "expected"),
    [
        (member(1, replicas=1), Step.DRAIN),
        (member(1), Step.REMOVE_VOTE),
        (member(1, "kafka"), Step.REMOVE_VOTE),
        (member(1, "kafka", file=JOINS), Step.STOP),
        (member(1, "kafka", file=JOINS, is_running=False), Step.REMOVE_VOTE),
        (member(1, roles="broker"), Step.STOP),
        (member(1, roles="broker", is_running=False), Step.UNREGISTER),
    ],
)
def test_the_next_step_follows_from_the_cluster(node: Member, expected: Step) -> None:
    nodes = [node, member(2, "kafka"), member(3, "kafka")]
    assert next_step(departure(nodes)) is Step.RECORD
    assert next_step(departure(nodes, is_recorded=True)) is expected
