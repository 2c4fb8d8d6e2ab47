"""Reads the tasks of a group's members from their assignments, in Ottla's format and in that of Kafka Streams."""

import struct
from collections.abc import Iterable
from contextlib import suppress
from io import BytesIO
from typing import Final

import msgspec
from msgspec import Struct

from ottla.client import GroupDescription, MemberDescription
from ottla.client._internal import decode_assignment_user_data
from ottla.model import TopicPartition
from ottla.streams.runtime.assignor import GroupAssignment, TaskId
from ottla.wire import DecodeError

LIBRARIES: Final = {"ottla-streams": "ottla", "stream": "kafka-streams"}
"""By the name of their assignor."""
_JAVA_VERSIONS: Final = range(3, 12)
"""Of Kafka Streams' ``AssignmentInfo``, from 2.0 on."""
_NAMED_TOPOLOGIES_VERSION: Final = 10


class Instance(Struct, kw_only=True):
    """One process of an application."""

    name: str
    host: str
    application_server: str | None = None
    partitions: set[TopicPartition] = set()
    standby: set[TaskId] = set()
    subtopologies: dict[str, int] = {}
    """The sub-topology of each topic, as far as the assignment tells."""


def instances_of(group: GroupDescription) -> list[Instance]:
    """Return the instances of an application, by name. Each thread of Kafka Streams is a member of its own."""
    instances: dict[str, Instance] = {}
    read = _read_java if LIBRARIES.get(group.assignor) == "kafka-streams" else _read_ottla
    for member in group.members:
        client, thread, _ = member.client_id.rpartition("-StreamThread-")
        name = client if thread else member.instance_id or member.member_id
        instance = instances.setdefault(f"{name} {member.host}", Instance(name=name, host=member.host.lstrip("/")))
        instance.partitions.update(member.assignment)
        # An assignment has no user data during a rebalance, and in older releases.
        with suppress(DecodeError, ValueError, struct.error):
            read(decode_assignment_user_data(member.raw_assignment) or b"", member, instance)
    return [instances[key] for key in sorted(instances)]


def task_names(tasks: Iterable[TaskId]) -> list[str]:
    return [f"{subtopology}_{partition}" for subtopology, partition in sorted(tasks)]


def _read_ottla(data: bytes, _member: MemberDescription, instance: Instance) -> None:
    with suppress(msgspec.DecodeError):
        assignment = msgspec.msgpack.decode(data, type=GroupAssignment)
        instance.application_server = assignment.own.application_server
        instance.standby.update(assignment.own.standby)
        instance.subtopologies |= assignment.subtopologies


def _read_java(data: bytes, member: MemberDescription, instance: Instance) -> None:
    """Read the start of an ``AssignmentInfo``: two versions, the task of each sorted partition, and standby tasks."""
    stream = BytesIO(data)

    def integer(layout: str = ">i") -> int:
        return int(struct.unpack(layout, stream.read(struct.calcsize(layout)))[0])

    def task() -> TaskId:
        task_id = integer(), integer()
        if version >= _NAMED_TOPOLOGIES_VERSION:
            stream.read(2 * integer())
        return task_id

    version, _supported_version = integer(), integer()
    if version not in _JAVA_VERSIONS:
        return
    active = [task() for _ in range(integer())]
    for partition, (subtopology, _) in zip(sorted(member.assignment), active, strict=True):
        instance.subtopologies[partition.topic] = subtopology
    for _ in range(integer()):
        instance.standby.add(task())
        for _ in range(integer()):
            stream.read(integer(">H") + 4)  # A topic and a partition.
