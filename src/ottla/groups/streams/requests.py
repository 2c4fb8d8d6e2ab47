"""Check a StreamsGroupHeartbeat request as far as possible without its group, and convert it to a command."""

from collections.abc import Iterable

from msgspec import convert

from ottla.groups.consumer.group import STATIC_LEAVE_EPOCH
from ottla.groups.heartbeats import check_not_blank
from ottla.groups.streams.commands import StreamsHeartbeat, Topology
from ottla.groups.streams.tasks import Task, Tasks
from ottla.groups.streams.topology import invalid_topology
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import streams_group_describe_response
from ottla.wire.messages.streams_group_heartbeat_request import StreamsGroupHeartbeatRequest, Subtopology, TaskOffset
from ottla.wire.messages.streams_group_member_metadata_value import Endpoint


def read_heartbeat(request: StreamsGroupHeartbeatRequest, *, client_id: str, client_host: str) -> StreamsHeartbeat:
    """Return the command. Raises INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY."""
    _check(request)
    topology = request.topology
    endpoint = request.user_endpoint
    tags = request.client_tags
    return StreamsHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        member_epoch=request.member_epoch,
        client_id=client_id,
        client_host=client_host,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topology=None if topology is None else convert(topology, Topology, from_attributes=True),
        owned=_owned(request),
        process_id=request.process_id,
        endpoint=None if endpoint is None else Endpoint(host=endpoint.host, port=endpoint.port),
        endpoints_epoch=request.endpoint_information_epoch,
        client_tags=None if tags is None else {tag.key: tag.value for tag in tags},
        task_offsets=_offsets(request.task_offsets),
        task_end_offsets=_offsets(request.task_end_offsets),
        shutdown_application=request.shutdown_application,
    )


def topic_names(subtopologies: Iterable[Subtopology | streams_group_describe_response.Subtopology]) -> list[str]:
    """Return each topic that a topology names, once."""
    names: list[str] = []
    for subtopology in subtopologies:
        names += subtopology.source_topics
        names += subtopology.repartition_sink_topics
        names += [topic.name for topic in subtopology.repartition_source_topics]
        names += [topic.name for topic in subtopology.state_changelog_topics]
    return list(dict.fromkeys(names))


def _check(request: StreamsGroupHeartbeatRequest) -> None:
    if request.topology and any(subtopology.source_topic_regex for subtopology in request.topology.subtopologies):
        raise _invalid("Regular expressions for source topics are not supported yet.")
    check_not_blank(
        {
            "MemberId": request.member_id,
            "GroupId": request.group_id,
            "InstanceId": request.instance_id,
            "RackId": request.rack_id,
        }
    )
    epoch = request.member_epoch
    if epoch == 0:
        _check_joining(request)
    elif epoch < STATIC_LEAVE_EPOCH:
        raise _invalid(f"MemberEpoch is {epoch}, but must be greater than or equal to {STATIC_LEAVE_EPOCH}.")
    elif epoch == STATIC_LEAVE_EPOCH and request.instance_id is None:
        raise _invalid("InstanceId can't be null.")
    elif request.topology is not None:
        raise _invalid("Topology can only be provided when (re-)joining.")


def _check_joining(request: StreamsGroupHeartbeatRequest) -> None:
    if request.rebalance_timeout_ms == -1:
        raise _invalid("RebalanceTimeoutMs must be provided in first request.")
    roles = {"Active": request.active_tasks, "Standby": request.standby_tasks, "Warmup": request.warmup_tasks}
    for role, rows in roles.items():
        if rows != []:
            raise _invalid(f"{role}Tasks must be empty when (re-)joining.")
    if request.topology is None:
        raise _invalid("Topology must be non-null when (re-)joining.")
    for subtopology in request.topology.subtopologies:
        for changelog in subtopology.state_changelog_topics:
            if changelog.partitions != 0:
                raise invalid_topology(
                    f"Changelog topic {changelog.name} must have an undefined partition count, but it is set to"
                    f" {changelog.partitions}."
                )


def _owned(request: StreamsGroupHeartbeatRequest) -> Tasks | None:
    roles = (request.active_tasks, request.standby_tasks, request.warmup_tasks)
    reported = [rows for rows in roles if rows is not None]
    if not reported:
        return None
    if len(reported) < len(roles):
        raise _invalid("If one task-type is non-null, all must be non-null.")
    return Tasks.from_rows(*reported)


def _offsets(rows: Iterable[TaskOffset] | None) -> dict[Task, int] | None:
    if rows is None:
        return None
    offsets = {}
    for row in rows:
        task = Task(row.subtopology_id, row.partition)
        if task in offsets:
            raise _invalid(
                f"Task offsets contain a duplicate entry for subtopology {row.subtopology_id} and partition"
                f" {row.partition}."
            )
        offsets[task] = row.offset
    return offsets


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)
