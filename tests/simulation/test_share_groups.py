"""A share group under faults: seeds that must pass, and bugs that must be found. Also its administration."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count
from typing import Any

import pytest

from harness import seeds
from ottla.broker.coordinators.share.persister import Persister
from ottla.model import Uuid
from ottla.shares.state import SharePartitionKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.alter_share_group_offsets_request import AlterShareGroupOffsetsRequest
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.delete_share_group_offsets_request import DeleteShareGroupOffsetsRequest
from ottla.wire.messages.describe_share_group_offsets_request import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.wire.messages.share_fetch_request import AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest
from ottla.wire.messages.share_group_describe_request import ShareGroupDescribeRequest
from ottla.wire.messages.share_group_heartbeat_request import ShareGroupHeartbeatRequest
from ottla.wire.messages.update_features_request import FeatureUpdateKey, UpdateFeaturesRequest
from simulation.bugs import SHARE_BUGS
from simulation.cluster import Cluster, running
from simulation.machines import Machine
from simulation.requests import Requests, requests_to
from simulation.run import Plan, run
from simulation.share_group import ACCEPT

pytestmark = pytest.mark.timeout(600)  # The test may get a fraction of a core.

SEEDS = 100
SEEDS_IN_CI = 2
SAFE_DOWNGRADE = 2
JOIN = ShareGroupHeartbeatRequest(group_id="g", member_id="m", subscribed_topic_names=["jobs"])
LEAVE = ShareGroupHeartbeatRequest(group_id="g", member_id="m", member_epoch=-1)


@pytest.mark.parametrize(
    "number", [pytest.param(number, marks=pytest.mark.soak if number >= SEEDS_IN_CI else ()) for number in range(SEEDS)]
)
def test_every_record_is_delivered_and_none_after_its_acknowledgement(number: int) -> None:
    outcome = run(Plan(seed=seeds.seed(number), share_group=True))
    assert outcome.kept, outcome.report


def test_one_node_keeps_acknowledgements_through_power_cuts() -> None:
    outcome = run(Plan(seed=seeds.seed(), nodes=1, faults=("power", "slow_disk"), share_group=True))
    assert outcome.kept, outcome.report


@pytest.mark.parametrize("name", SHARE_BUGS)
def test_a_planted_bug_is_found(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bug = SHARE_BUGS[name]
    bug.plant(monkeypatch)
    outcomes = (
        run(Plan(seed=seed, seconds=15, nodes=bug.nodes, faults=bug.faults, share_group=True)) for seed in range(20)
    )
    assert any(bug.assertion in outcome.report for outcome in outcomes)


class Coordinator:
    """The coordinator of the group ``g``, in a cluster with the topic ``jobs``."""

    def __init__(self, cluster: Cluster, client: Requests) -> None:
        self.world = cluster.world
        self.client = client
        self.cluster = cluster
        client.create("jobs", [cluster.only_broker, *cluster.voters[:2]])
        while (found := client.ask(cluster.only_broker, FindCoordinatorRequest(key="g"), 3)).error_code:
            self.world.run(1)
        self._machine = cluster.machines[found.node_id - 1]
        self.world.run(1)

    def ask(self, request: Any) -> Any:
        return self.client.ask(self._machine, request, request.HIGHEST_VERSION)

    def is_assigned_within(self, seconds: float) -> bool:
        deadline = self.world.now + seconds
        while self.world.now < deadline:
            response = self.ask(JOIN)
            if response.assignment.topic_partitions:
                return True
            self.world.run(response.heartbeat_interval_ms / 1000)
        return False

    def delete_group(self) -> ErrorCode:
        return ErrorCode(self.ask(DeleteGroupsRequest(groups_names=["g"])).results[0].error_code)


@pytest.fixture
def coordinator(request: pytest.FixtureRequest) -> Iterator[Coordinator]:
    settings = {"share.coordinator.state.topic.num.partitions": "2"}
    with running(getattr(request, "param", 0), settings) as cluster, requests_to(cluster) as client:
        yield Coordinator(cluster, client)


def test_a_group_remains_until_its_state_is_deleted(coordinator: Coordinator, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    assert coordinator.is_assigned_within(2)
    coordinator.ask(LEAVE)
    with monkeypatch.context() as patch:
        patch.setattr(Persister, "delete", refuse)
        assert coordinator.delete_group() is ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert coordinator.delete_group() is ErrorCode.NONE
    assert coordinator.delete_group() is ErrorCode.GROUP_ID_NOT_FOUND


def test_state_that_a_deleted_group_left_behind_is_replaced(
    coordinator: Coordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def leave_behind(persister: Persister, key: SharePartitionKey) -> None:
        await persister.initialize(key, state_epoch=1000, start_offset=0)

    monkeypatch.setattr(Persister, "delete", leave_behind)
    assert coordinator.is_assigned_within(2)
    coordinator.ask(LEAVE)
    assert coordinator.delete_group() is ErrorCode.NONE
    assert coordinator.is_assigned_within(10)


def test_the_apis_need_the_feature(coordinator: Coordinator) -> None:
    update = FeatureUpdateKey(feature="share.version", max_version_level=0, upgrade_type=SAFE_DOWNGRADE)
    assert coordinator.ask(UpdateFeaturesRequest(feature_updates=[update])).error_code == ErrorCode.NONE
    coordinator.world.run(1)
    offsets = DescribeShareGroupOffsetsRequest(groups=[DescribeShareGroupOffsetsRequestGroup(group_id="g")])
    answers = [
        coordinator.ask(JOIN),
        coordinator.ask(ShareGroupDescribeRequest(group_ids=["g"])).groups[0],
        coordinator.ask(offsets).groups[0],
        coordinator.ask(AlterShareGroupOffsetsRequest(group_id="g")),
        coordinator.ask(DeleteShareGroupOffsetsRequest(group_id="g")),
    ]
    assert {answer.error_code for answer in answers} == {ErrorCode.UNSUPPORTED_VERSION}


# The seeds decide whether the paused broker is also the share coordinator.
@pytest.mark.parametrize("coordinator", range(6), indirect=True)
def test_a_paused_leader_does_not_deliver_a_record_that_its_successor_has_completed(coordinator: Coordinator) -> None:
    cluster, client = coordinator.cluster, coordinator.client
    former = cluster.only_broker
    assert coordinator.is_assigned_within(2)
    topic_id = coordinator.ask(JOIN).assignment.topic_partitions[0].topic_id
    at_former = Session(client, former, topic_id)
    assert at_former.fetch() == []
    assert client.produce(former, "jobs", acks=-1) is ErrorCode.NONE

    assert former.process is not None
    former.process.pause()
    assert cluster.is_fenced_within(20, former)
    cluster.world.run(0.3)
    at_successor = Session(client, cluster.voters[0], topic_id)
    assert any(at_successor.fetch() == [0] for _ in range(100))
    at_successor.fetch(AcknowledgementBatch(first_offset=0, last_offset=0, acknowledge_types=[ACCEPT]))

    # The request is waiting when the former leader resumes, so it comes before the new metadata.
    cluster.world.after(0.01, former.process.resume)
    assert at_former.fetch() == []


class Session:
    """A share session for the first partition of a topic."""

    def __init__(self, client: Requests, machine: Machine, topic_id: Uuid) -> None:
        self._client = client
        self._wire = client.run(lambda: client.connect(machine))
        self._topic_id = topic_id
        self._epochs = count()

    def fetch(self, *acknowledgements: AcknowledgementBatch) -> list[int]:
        """Return the first offset of each acquired range."""
        wanted = FetchPartition(acknowledgement_batches=list(acknowledgements))
        request = ShareFetchRequest(
            group_id="g",
            member_id="m",
            share_session_epoch=next(self._epochs),
            max_wait_ms=100,
            max_records=1,
            batch_size=1,
            topics=[FetchTopic(topic_id=self._topic_id, partitions=[wanted])],
        )
        response = self._client.run(lambda: self._wire.call(request, 2))
        partitions = [partition for topic in response.responses for partition in topic.partitions]
        assert response.error_code == ErrorCode.NONE
        assert not any(partition.acknowledge_error_code for partition in partitions)
        return [acquired.first_offset for partition in partitions for acquired in partition.acquired_records]
