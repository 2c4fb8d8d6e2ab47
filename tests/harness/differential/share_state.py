"""Requests to the share coordinator of a single broker, and the records that they leave in its log."""

from contextlib import closing
from random import Random

import msgspec

from harness import wire
from harness.processes import wait_until
from harness.share_progress import topic_id_of
from harness.share_state import StateModel
from ottla.broker.coordinators.share.remote import request_of
from ottla.client.sync import Admin
from ottla.model import Uuid
from ottla.records.reader import read_all_records
from ottla.shares.coordinator.commands import Delete, Initialize, Read, ReadSummary
from ottla.shares.state import SharePartitionKey, StateUpdate
from ottla.wire.messages.find_coordinator_request import FindCoordinatorRequest

STATE_PARTITIONS = 3
CONFIG = {
    "share.coordinator.state.topic.num.partitions": str(STATE_PARTITIONS),
    "share.coordinator.snapshot.update.records.per.snapshot": "4",
}
OTHER_ID = Uuid(b"no topic has it.")


def answers(node) -> list:
    """Return a label and the response for each request, without the id of the topic."""
    with Admin(node.bootstrap) as admin:
        admin.create_topic("shared", partitions=2)
    with closing(node.connect()) as connection:
        topic_id = topic_id_of(connection, "shared")
        _wait_for_coordinators(connection, topic_id)
        found = list(_lookups(connection))
        for label, request in (*_odd_requests(topic_id), *_random_requests(topic_id)):
            response = wire.call(connection, request, request.HIGHEST_VERSION)
            assert {topic.topic_id for topic in response.results} <= {topic.topic_id for topic in request.topics}
            found.append([label, [msgspec.to_builtins(topic.partitions) for topic in response.results]])
    return found


def stored_records(node) -> list[tuple[int, bytes, bytes | None]]:
    """Return the partition, key and value of the records of a stopped node."""
    return [
        (index, record.key, record.value)
        for index in range(STATE_PARTITIONS)
        for segment in sorted((node.data / f"__share_group_state-{index}").glob("*.log"))
        for record in read_all_records(segment.read_bytes())
    ]


def _wait_for_coordinators(connection, topic_id):
    def are_loaded():
        wire.call(connection, FindCoordinatorRequest(key_type=2, coordinator_keys=[f"g:{topic_id}:0"]), 6)
        requests = (request_of({SharePartitionKey(f"g{number}", topic_id, 0): ReadSummary()}) for number in range(40))
        return not any(wire.call(connection, request, 0).results[0].partitions[0].error_code for request in requests)

    wait_until(are_loaded, seconds=60, what="the share coordinators", pause=0.1)


def _lookups(connection):
    for key in ("g:ID:0", "g:h:ID:7", "g:ID:-1", "", "g", ":ID:0", " :ID:0", "g:ID", "g:ID:x", "g:short:0"):
        request = FindCoordinatorRequest(key_type=2, coordinator_keys=[key.replace("ID", str(OTHER_ID))])
        (found,) = wire.call(connection, request, 6).coordinators
        yield [f"find {key}", [found.error_code, found.node_id]]


def _odd_requests(topic_id):
    keys = {
        "valid": SharePartitionKey("odd", topic_id, 0),
        "no group": SharePartitionKey("", topic_id, 0),
        "unknown topic": SharePartitionKey("odd", OTHER_ID, 0),
        "unknown partition": SharePartitionKey("odd", topic_id, 2),
        "negative partition": SharePartitionKey("odd", topic_id, -1),
    }
    commands = [
        *(Initialize(state_epoch=epoch, start_offset=3) for epoch in (-1, 0)),
        *(Read(leader_epoch=epoch) for epoch in (-1, 0)),
        *(
            StateUpdate(state_epoch=state, leader_epoch=leader, start_offset=5, delivery_complete_count=0)
            for state in (-1, 0)
            for leader in (-1, 0)
        ),
        ReadSummary(),
        Delete(),
    ]
    for command in commands:
        for name, key in keys.items():
            yield f"{name}: {command}", request_of({key: command})
        yield (
            f"two partitions: {command}",
            request_of({SharePartitionKey("two", topic_id, index): command for index in (0, 2)}),
        )
        request = request_of({keys["valid"]: command})
        request.topics[0].partitions = []
        yield f"no partitions: {command}", request
        yield f"no topics: {command}", msgspec.structs.replace(request, topics=[])


def _random_requests(topic_id):
    rng = Random(1)
    models = {SharePartitionKey(group, topic_id, index): StateModel() for group in ("a", "b:ü") for index in range(2)}
    for key in rng.choices(list(models), k=600):
        model = models[key]
        command = model.random_command(rng)
        if isinstance(command, Initialize) and model.exists:
            is_retry = command == Initialize(state_epoch=model.state_epoch, start_offset=-1)
            if is_retry or model.leader_epoch > 0:
                continue  # The handler's docstring lists these two deviations.
        model.run(command)
        yield f"{key.group_id} {key.partition}: {command}", request_of({key: command})
