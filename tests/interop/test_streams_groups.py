"""Streams groups by raw requests: the same answers as Apache Kafka's, ACLs, and directories that change hands."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

import oracle
from harness import streams_group_model, twins
from harness.clusters import make_node, ottla
from harness.differential import streams_groups
from harness.differential.groups import _commit, ready
from harness.differential.streams_groups import CASES, CONFIG, Member, configure, described, owning, reading
from harness.differential.topics import make
from harness.processes import wait_until
from harness.recordings import Recording, fingerprint
from harness.secured import SecuredNode
from harness.twins import Case, Twin, differences, run
from ottla.client.sync import Admin
from ottla.security.acls.model import AclBinding, Operation, ResourceType
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.delete_groups_request import DeleteGroupsRequest
from ottla.wire.messages.streams_group_describe_request import StreamsGroupDescribeRequest
from ottla.wire.messages.streams_group_heartbeat_request import (
    Endpoint,
    KeyValue,
    StreamsGroupHeartbeatRequest,
    TopicInfo,
)

Compare = Callable[[Case], list[tuple[str, Any, Any]]]


@contextmanager
def running(node: Any) -> Iterator[Twin]:
    try:
        node.start()
        with closing(Twin(node, set())) as twin:
            ready(twin)
            yield twin
    finally:
        node.stop()


@pytest.fixture(scope="module")
def ottla_twin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twin]:
    with running(make_node("ottla", tmp_path_factory.mktemp("streams") / "ottla", config=CONFIG)) as twin:
        yield twin


@pytest.fixture(scope="module")
def apache_twin(apache_kafka: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twin]:
    """It starts only if its answers are not replayed."""
    with running(make_node("apache", tmp_path_factory.mktemp("streams") / "apache", config=CONFIG)) as twin:
        yield twin


@pytest.fixture
def compare(ottla_twin: Twin, recording: Recording, request: pytest.FixtureRequest) -> Compare:
    """Return the differences in the answers to a case: path, Apache Kafka's value, Ottla's value."""
    sources = [Path(module.__file__) for module in (streams_groups, streams_group_model, twins)]
    program = fingerprint(oracle.KAFKA_VERSION, sources)

    def run_on_both(case: Case) -> list[tuple[str, Any, Any]]:
        apache = recording.answer(program, case.__name__, lambda: run(case, request.getfixturevalue("apache_twin")))
        return list(differences(apache, run(case, ottla_twin)))

    return run_on_both


@pytest.mark.parametrize("case", CASES)
def test_answers_as_apache_kafka_does(compare: Compare, case: Case) -> None:
    found = compare(case)
    assert not found, "\n".join(f"{path}: Apache {theirs!r}, Ottla {ours!r}" for path, theirs, ours in found)


def test_only_ottla_repeats_the_assignment_of_a_lost_response(compare: Compare) -> None:
    assert compare(streams_groups.lost_response) == [
        (".repeated.active_tasks", None, [{"subtopology_id": "0", "partitions": [0]}]),
        (".repeated.standby_tasks", None, []),
        (".repeated.warmup_tasks", None, []),
    ]


def test_the_longest_member_id_does_not_break_the_responses_that_quote_it(ottla_twin: Twin) -> None:
    Member(ottla_twin, "long", "m" * 32_767).join(reading("absent"), shutdown_application=True)
    assert len(Member(ottla_twin, "long", "other").join(reading("absent"))["status"]) == 2


def test_internal_topics_are_created_with_the_permissions_of_the_member(tmp_path: Path) -> None:
    secured = SecuredNode(make_node("ottla", tmp_path / "data", config=CONFIG), ["app"])
    changelog = TopicInfo(name="store", topic_configs=[KeyValue(key="cleanup.policy", value="compact")])
    topology = reading("in", state_changelog_topics=[changelog])
    join = StreamsGroupHeartbeatRequest(
        group_id="app", member_id="a", rebalance_timeout_ms=1, topology=topology, **owning()
    )

    def grant(operation: Operation, resource_type: ResourceType, name: str) -> None:
        secured.grant(AclBinding(resource_type, name, "User:app", operation))

    with running(secured.node) as twin, Admin(secured.node.bootstrap) as admin:
        make(twin, "in", 2)
        assert secured.ask("app", join, 1).error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED
        grant(Operation.READ, ResourceType.GROUP, "app")
        grant(Operation.DESCRIBE, ResourceType.TOPIC, "in")
        assert secured.ask("app", join, 1).error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        grant(Operation.DESCRIBE, ResourceType.TOPIC, "store")
        [status] = secured.ask("app", join, 1).status
        assert status.status_detail == "Internal topics are missing: store; Unauthorized to CREATE on topics store."
        grant(Operation.CREATE, ResourceType.TOPIC, "store")
        assert "store" not in [topic.name for topic in admin.list_topics()]
        wait_until(lambda: bool(secured.ask("app", join, 1).active_tasks), seconds=60, what="the changelog topic")
        shown = ottla("topic", "describe", "store", "-b", secured.node.bootstrap)
        assert b"compact" in shown.stdout

        Member(twin, "hidden", "a").join(reading("secret"))
        grant(Operation.DESCRIBE, ResourceType.GROUP, "hidden")
        groups = secured.ask("app", StreamsGroupDescribeRequest(group_ids=["app", "hidden", "other"]), 1).groups
        assert [(found.error_code, found.topology is None) for found in groups] == [
            (ErrorCode.NONE, False),
            (ErrorCode.TOPIC_AUTHORIZATION_FAILED, True),
            (ErrorCode.GROUP_AUTHORIZATION_FAILED, True),
        ]


def test_the_protocol_can_be_turned_off(tmp_path: Path) -> None:
    config = CONFIG | {"group.coordinator.rebalance.protocols": "classic,consumer"}
    with running(make_node("ottla", tmp_path / "data", config=config)) as twin:
        assert Member(twin, "app", "a").join(reading("in"))["error_code"] == ErrorCode.UNSUPPORTED_VERSION
        assert described(twin, "app")["groups"][0]["error_code"] == ErrorCode.UNSUPPORTED_VERSION


@pytest.mark.soak
@pytest.mark.usefixtures("apache_kafka")
@pytest.mark.parametrize("kinds", [("ottla", "apache"), ("apache", "ottla")], ids="-then-".join)
def test_groups_continue_on_the_other_broker(kinds: tuple[str, str], tmp_path: Path) -> None:
    topology = reading("in", state_changelog_topics=[TopicInfo(name="store")])
    groups = ("revoking", "away", "left", "deleted")
    with running(make_node(kinds[0], tmp_path / "data", config=CONFIG)) as twin:
        make(twin, "in", 2)
        make(twin, "store", 2)
        configure(twin, "revoking", {"num.standby.replicas": "1"})
        first, second = (Member(twin, "revoking", name) for name in "ab")
        first.join(topology, user_endpoint=Endpoint(host="a", port=1), client_tags=[KeyValue(key="k", value="v")])
        second.join(topology)
        first.beat()
        for group, leave_epoch in (("away", -2), ("left", -1), ("deleted", -1)):
            for name, epoch in (("old", -2), ("new", leave_epoch)):
                member = Member(twin, group, name, instance_id="i")
                member.join(reading("in"), process_id="p")
                member.beat(member_epoch=epoch)
        twin.call(DeleteGroupsRequest(groups_names=["deleted"]), 2)
        before = described(twin, *groups)

    with running(make_node(kinds[1], tmp_path / "data", config=CONFIG)) as twin:
        first.twin = second.twin = twin
        assert second.beat()["active_tasks"] is None
        assert described(twin, *groups) == before, "the same topics and settings start no rebalance"
        assert first.beat(**owning(0, standby=(1,)))["member_epoch"] == 3
        assert second.beat()["active_tasks"] == [{"subtopology_id": "0", "partitions": [1]}]
        commit = _commit(9, "revoking", "in", twin, member_id="a", generation_id_or_member_epoch=2)
        assert twin.call(commit, 9).topics[0].partitions[0].error_code == ErrorCode.NONE
        back = Member(twin, "away", "back", instance_id="i").join(reading("in"), process_id="p")
        assert (back["member_epoch"], back["active_tasks"][0]["partitions"]) == (2, [0, 1])
        assert Member(twin, "left", "a").join(reading("in"))["member_epoch"] == 4
        assert Member(twin, "deleted", "a").join(topology)["member_epoch"] == 2
