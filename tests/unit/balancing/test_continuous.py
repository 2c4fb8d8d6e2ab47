"""The balancer with a real controller, and simulated brokers and time. Covers: balancing/moves, survey, history."""

from collections import Counter, deque
from collections.abc import Callable
from random import Random

import pytest

from harness import seeds
from harness.pure_controller import Cluster
from ottla.balancing.config import BalancerConfig
from ottla.balancing.continuous import Balancer
from ottla.metadata.controller.configs import ConfigChange, ConfigOperation
from ottla.metadata.controller.isr import IsrProposal
from ottla.metadata.controller.reassignments import Reassignment
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.image import CLUSTER_DEFAULT, PartitionImage
from ottla.model.decommissioned import decommission_key
from ottla.wire.balancer import DirectoryLoad, ReplicaMove

GB = 10**9
STEP_MS = 10_000
MINUTE = 6
"""In steps."""


class Simulation:
    """One topic. In each step the brokers copy and report, and the balancer acts. No step may shrink an ISR."""

    def __init__(self, brokers: int = 3, partitions: int = 12, replicas: int = 2, **settings: str) -> None:
        self.cluster = Cluster(broker_session_timeout_ms=10**12)
        self.cluster.join(*range(1, brokers + 1))
        assignments = tuple(
            (index, tuple((index + place) % brokers + 1 for place in range(replicas))) for index in range(partitions)
        )
        topic = NewTopic(name="t", assignments=assignments)
        self.cluster.take(self.cluster.controller.create_topics(CreateTopics(topics=(topic,))))
        self.sizes = [GB] * partitions
        self.other_files: Counter[int] = Counter()
        self.copies = True
        self.events: list[ReplicaMove] = []
        self.balancer = Balancer(self.config(**settings))

    @staticmethod
    def config(**settings: str) -> BalancerConfig:
        named = {key.replace("_", "."): value for key, value in settings.items()}
        return BalancerConfig.resolve({"confluent.balancer.enable": "true", **named})

    @property
    def partitions(self) -> tuple[PartitionImage, ...]:
        return self.cluster.image.topics["t"].partitions

    def stored(self) -> dict[int, int]:
        found: Counter[int] = Counter()
        for partition, size in zip(self.partitions, self.sizes, strict=True):
            found.update(dict.fromkeys(partition.replicas, size))
        return dict(found)

    def started(self) -> list[ReplicaMove]:
        return [move for move in self.events if move.state == "copying"]

    def adding(self) -> list[int]:
        return [broker for partition in self.partitions for broker in partition.adding_replicas]

    def listed(self) -> list[str]:
        return [name for settings in self.cluster.image.configs.values() for name in settings if "balancer" in name]

    def kill(self, broker: int) -> None:
        self.cluster.take(self.cluster.controller.fence_crashed(broker, self.cluster.epochs[broker]))

    def run(self, steps: int, before_each: Callable[[], None] = lambda: None) -> None:
        cluster = self.cluster
        for _ in range(steps):
            before_each()
            in_sync = [min(len(one.isr), len(one.replicas) - len(one.adding_replicas)) for one in self.partitions]
            cluster.now_ms += STEP_MS
            if self.copies:
                self._copy()
            self._report()
            if self.balancer.is_plan_due(cluster.image, cluster.now_ms):
                deque(self.balancer.plan(cluster.image, cluster.now_ms), maxlen=0)
            decision = self.balancer.moves.decide(cluster.controller.state, self.balancer.config, cluster.now_ms)
            self.events += cluster.take(decision)
            assert all(len(one.isr) >= count for one, count in zip(self.partitions, in_sync, strict=True))

    def _copy(self) -> None:
        cluster = self.cluster
        for index, partition in enumerate(self.partitions):
            isr = [broker for broker in partition.replicas if cluster.controller.state.is_active(broker)]
            if partition.leader >= 0 and set(isr) != set(partition.isr):
                proposal = IsrProposal(
                    topic_id=cluster.image.topics["t"].topic_id,
                    partition=index,
                    leader_epoch=partition.leader_epoch,
                    partition_epoch=partition.partition_epoch,
                    new_isr=tuple((broker, -1) for broker in isr),
                )
                epoch = cluster.epochs[partition.leader]
                cluster.take(
                    cluster.controller.alter_partition(
                        broker_id=partition.leader, broker_epoch=epoch, proposals=[proposal]
                    )
                )

    def _report(self) -> None:
        image, now_ms = self.cluster.image, self.cluster.now_ms
        self.balancer.survey.record_image(image, now_ms)
        for broker in (registration.broker_id for registration in image.active_brokers()):
            sizes = {index: self.sizes[index] for index, one in enumerate(self.partitions) if broker in one.isr}
            usable = 100 * GB - sum(sizes.values()) - self.other_files[broker]
            directory = DirectoryLoad(total_bytes=100 * GB, usable_bytes=usable, sizes={"t": sizes})
            self.balancer.survey.record_report(broker, [directory], image, self.balancer.config, now_ms)


def test_a_new_broker_is_filled_a_few_replicas_at_a_time() -> None:
    simulation = Simulation(partitions=24)
    simulation.run(2)
    assert (simulation.events, simulation.balancer.status().state) == ([], "balanced")
    simulation.cluster.join(4)
    simulation.run(1)
    assert simulation.adding() == [4] * 5
    assert simulation.balancer.status().state == "moving"
    simulation.run(6)
    assert simulation.stored() == dict.fromkeys((1, 2, 3, 4), 12 * GB)
    assert [move.reason for move in simulation.started()] == ["uneven bytes"] * 12
    assert all(partition.leader == partition.replicas[0] for partition in simulation.partitions)
    assert (simulation.listed(), simulation.balancer.status().state) == ([], "balanced")


def test_a_broker_is_replaced_only_after_the_threshold_and_nothing_moves_meanwhile() -> None:
    simulation = Simulation(brokers=4, confluent_balancer_heal_broker_failure_threshold_ms="100000")
    simulation.kill(2)
    simulation.cluster.join(5)
    simulation.run(10)
    assert (simulation.events, simulation.balancer.status().waiting_for) == ([], "broker 2, which is down")
    simulation.run(6)
    assert simulation.stored() == dict.fromkeys((1, 3, 4, 5), 6 * GB)
    assert {move.reason for move in simulation.started()} == {"broker is lost"}


def test_a_lost_broker_without_a_replacement_is_reported() -> None:
    simulation = Simulation(replicas=3, confluent_balancer_heal_broker_failure_threshold_ms="0")
    simulation.kill(3)
    simulation.run(2)
    assert simulation.balancer.status().problems == ["no other broker can take 12 replicas of the lost broker 3"]
    simulation.cluster.join(4)
    simulation.run(6)
    assert (sorted(simulation.stored()), simulation.balancer.status().problems) == ([1, 2, 4], [])


@pytest.mark.parametrize(("free", "replaced"), [(12, 12), (8, 4), (2, 0)])
def test_a_nearly_full_disk_replaces_lost_replicas_that_nothing_else_can_take(free: int, replaced: int) -> None:
    """The disk has 100 GB, and its reserve is 1 GiB. A repair stops halfway from the warning level to that."""
    simulation = Simulation(replicas=3, confluent_balancer_heal_broker_failure_threshold_ms="0")
    simulation.sizes = [GB // 2] * 12
    simulation.other_files[4] = (100 - free) * GB
    simulation.kill(3)
    simulation.cluster.join(4)
    simulation.run(15 * MINUTE)
    assert sum(4 in partition.replicas for partition in simulation.partitions) == replaced
    assert [move.state for move in simulation.events if move.state != "copying"] == ["completed"] * replaced


def test_a_filling_disk_is_relieved_and_not_filled_again() -> None:
    simulation = Simulation()
    simulation.other_files[1] = 83 * GB
    simulation.run(15 * MINUTE)
    assert simulation.stored()[1] == 4 * GB
    assert [move.source for move in simulation.started()] == [1] * 4


def test_a_relieved_disk_with_room_again_waits_and_is_then_filled() -> None:
    simulation = Simulation()
    simulation.other_files[1] = 92 * GB
    simulation.run(4 * MINUTE)
    assert 1 not in simulation.stored()
    simulation.other_files[1] = 0
    simulation.run(MINUTE)
    status = simulation.balancer.status()
    assert status.state == "waiting"
    assert "moved too recently" in str(status.waiting_for)
    simulation.run(20 * MINUTE)
    assert simulation.balancer.status().state == "balanced"
    assert simulation.stored() == dict.fromkeys((1, 2, 3), 8 * GB)


def test_small_logs_are_balanced_on_disks_that_other_files_have_nearly_filled() -> None:
    simulation = Simulation()
    simulation.sizes = [GB // 100] * 12
    simulation.other_files.update(dict.fromkeys((1, 2, 3, 4), 95 * GB))
    simulation.cluster.join(4)
    simulation.run(MINUTE)
    assert simulation.stored() == dict.fromkeys((1, 2, 3, 4), 6 * GB // 100)
    assert simulation.balancer.status().state == "balanced"


def decommission(simulation: Simulation) -> None:
    change = ConfigChange(name=decommission_key(4), operation=ConfigOperation.SET, value="true")
    simulation.cluster.take(simulation.cluster.controller.incremental_alter_configs([(CLUSTER_DEFAULT, [change])]))


def turn_off(simulation: Simulation) -> None:
    simulation.balancer.config = simulation.config(confluent_balancer_enable="false")


@pytest.mark.parametrize(
    ("event", "detail"),
    [
        (lambda simulation: simulation.kill(4), "broker 4 is down"),
        (lambda simulation: simulation.other_files.update({4: 98 * GB}), "broker 4 is nearly full"),
        (
            lambda simulation: simulation.cluster.take(simulation.cluster.controller.unregister_broker(4)),
            "unregistered",
        ),
        (decommission, "broker 4 is draining"),
        (turn_off, "turned off"),
    ],
)
def test_a_new_controller_cancels_the_moves_that_cannot_end(event: Callable[[Simulation], None], detail: str) -> None:
    simulation = Simulation()
    before = simulation.stored()
    simulation.copies = False
    simulation.cluster.join(4)
    simulation.run(1)
    simulation.balancer = Balancer(simulation.balancer.config)
    event(simulation)
    simulation.run(MINUTE + 3)
    assert [detail in (move.detail or "") for move in simulation.events[5:]] == [True] * 5
    assert (simulation.stored(), simulation.listed()) == (before, [])


def test_the_reassignments_of_users_are_left_alone() -> None:
    simulation = Simulation()
    simulation.copies = False
    simulation.cluster.join(4, 5)
    wanted = Reassignment(topic="t", partition=0, replicas=(1, 5))
    simulation.cluster.take(simulation.cluster.controller.alter_partition_reassignments([wanted]))
    simulation.run(2)
    assert simulation.balancer.status().waiting_for == "1 reassignment that the balancer did not start"
    simulation.kill(5)
    simulation.run(12 * MINUTE)
    assert (simulation.events, simulation.adding()) == ([], [5])


def test_excluded_topics_stay() -> None:
    simulation = Simulation(confluent_balancer_exclude_topic_prefixes="s,t")
    simulation.cluster.join(4)
    simulation.run(3)
    assert simulation.events == []


@pytest.mark.slow
def test_retention_and_noisy_traffic_cause_no_moves_once_the_load_is_known() -> None:
    for seed in seeds.several(4):
        random = Random(seed)
        simulation = Simulation(brokers=4, partitions=16)
        rates = [random.uniform(0.5, 3) * 10**6 for _ in simulation.sizes]
        simulation.sizes = [int(GB * random.uniform(0.5, 1.5)) for _ in rates]

        def write(simulation: Simulation = simulation, rates: list[float] = rates, random: Random = random) -> None:
            """Let each log swing between half a segment and one and a half."""
            for index, rate in enumerate(rates):
                size = simulation.sizes[index] + int(rate * STEP_MS / 1000 * random.uniform(0.2, 1.8))
                simulation.sizes[index] = size - GB if size > 1.5 * GB else size

        simulation.run(90 * MINUTE, write)
        simulation.events.clear()
        simulation.run(180 * MINUTE, write)
        assert simulation.events == [], seed


@pytest.mark.slow
def test_any_history_of_brokers_and_controllers_ends_balanced() -> None:
    for seed in seeds.several(15):
        random = Random(seed)
        simulation = Simulation(4, 60, 3, confluent_balancer_heal_broker_failure_threshold_ms="60000")
        simulation.sizes = [int(GB * random.uniform(0.1, 1)) for _ in simulation.sizes]
        for new in range(5, 11):
            alive = [broker.broker_id for broker in simulation.cluster.image.active_brokers()]
            victim = random.choice(alive)
            if len(alive) > 3 and random.random() < 0.5 and all(one.isr != (victim,) for one in simulation.partitions):
                simulation.kill(victim)
            else:
                simulation.cluster.join(new)
            if random.random() < 0.3:
                simulation.balancer = Balancer(simulation.balancer.config)
            simulation.run(random.randint(1, 10))
        simulation.run(15 * MINUTE)
        stored = simulation.stored()
        assert set(stored) == {broker.broker_id for broker in simulation.cluster.image.active_brokers()}, seed
        assert max(stored.values()) < 1.15 * min(stored.values()), seed
        assert all(len(one.replicas) == len(one.isr) == 3 for one in simulation.partitions), seed
        assert (simulation.listed(), simulation.balancer.status().state) == ([], "balanced"), seed
