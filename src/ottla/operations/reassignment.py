"""Starts and cancels reassignments.

A throttle is set as Apache Kafka's own tool sets it: a rate on the live brokers, and the throttled replicas on the
topics. It is removed when none of these replicas is being added any more.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from ottla.balancing.cluster import Reason
from ottla.client import Admin, ConfigChange, ConfigResource, ConfigValue, ErrorCode, KafkaError, Reassignment
from ottla.model import TopicPartition
from ottla.model.incoming_replicas import THROTTLED_REPLICAS
from ottla.operations.errors import Warn, raise_first
from ottla.operations.partitions import ClusterSnapshot, moves_in_progress
from ottla.operations.reassignment_plan import Plan
from ottla.operations.rows import MoveRow
from ottla.settings.properties import decode_marked
from ottla.wire.balancer import BalancerStatus

RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
Changes = dict[ConfigResource, dict[str, str | ConfigChange | None]]
Settings = dict[ConfigResource, dict[str, str]]


class _Line(msgspec.Struct):
    topic: str
    partition: int
    replicas: list[int]
    log_dirs: list[str] = []


def read_plan(content: bytes) -> Plan:
    """Read a plan: the file of kafka-reassign-partitions, or what `ottla partition` prints. Raises ``ValueError``."""
    try:
        document: Any = msgspec.json.decode(decode_marked(content))
        if isinstance(document, dict) and "partitions" in document:
            document = document["partitions"]
        lines = msgspec.convert(document, list[_Line])
    except (UnicodeDecodeError, msgspec.MsgspecError) as error:
        raise ValueError(f"not a valid reassignment plan: {error}") from None
    plan: Plan = {}
    for line in lines:
        partition = TopicPartition(line.topic, line.partition)
        if partition in plan:
            raise ValueError(f"{partition} is in the file twice")
        if not line.replicas:
            raise ValueError(f"{partition} has no replicas in the file")
        if any(directory != "any" for directory in line.log_dirs):
            raise ValueError(f"{partition} specifies log directories; remove log_dirs, because the brokers choose them")
        plan[partition] = tuple(line.replicas)
    return plan


def write_plan(plan: Plan) -> bytes:
    """Return a plan in the format of kafka-reassign-partitions."""
    lines = [
        {"topic": partition.topic, "partition": partition.partition, "replicas": replicas}
        for partition, replicas in sorted(plan.items())
    ]
    return msgspec.json.format(msgspec.json.encode({"version": 1, "partitions": lines}), indent=2) + b"\n"


def rows_of(picture: ClusterSnapshot, plan: Plan, reasons: Mapping[TopicPartition, Reason] = {}) -> list[MoveRow]:
    """Return what a plan changes, and why."""
    return [
        MoveRow(
            topic=partition.topic,
            partition=partition.partition,
            before=list(placed.replicas),
            replicas=list(replicas),
            bytes_to_copy=placed.size * len(set(replicas) - set(placed.replicas)),
            reason=reasons.get(partition, Reason.REQUESTED).value,
        )
        for partition, replicas in sorted(plan.items())
        for placed in (picture.partitions[partition],)
    ]


async def start(
    admin: Admin, picture: ClusterSnapshot, plan: Plan, throttle: int | None, warn: Warn
) -> dict[str, KafkaError]:
    """Start the moves of a plan. Return the errors of the rejected partitions."""
    if throttle is not None:
        await alter_throttles(admin, _throttle(picture, plan, throttle), warn)
    if moving := [partition for partition in plan if partition in picture.moves]:
        # Apache Kafka 4.3.1 never ends a move whose new target is the old place, so the first move is taken back.
        await admin.alter_reassignments(dict.fromkeys(moving))
    outcomes = await admin.alter_reassignments(plan)
    return {str(partition): error for partition, error in outcomes.items() if error is not None}


async def balancer_status(admin: Admin) -> BalancerStatus | None:
    """Return the status of the continuous balancer; None if it is off, or if this user or cluster cannot tell."""
    try:
        status = await admin.describe_balancer()
    except (KafkaError, ConnectionError):
        return None
    return None if status is None or status.state == "off" else status


async def remove_throttle(admin: Admin, warn: Warn) -> bool:
    """Remove the throttles of all brokers and topics, if no move needs them. Return True if there were any."""
    changes = await throttles(admin)
    if not changes or await is_throttling(admin, await moves_in_progress(admin)):
        return False
    await alter_throttles(admin, changes, warn)
    return True


async def is_throttling(admin: Admin, moves: Mapping[TopicPartition, Reassignment]) -> bool:
    """Return True if Kafka's throttle covers any of these moves. The continuous balancer may move other replicas of the
    same topics, with a throttle of its own."""
    topics = {ConfigResource("topic", partition.topic) for partition in moves}
    described = await admin.describe_configs(topics, names=THROTTLED_REPLICAS) if topics else {}
    listed = {
        resource.name: {_plain(replica) for entry in entries for replica in (entry.value or "").split(",")}
        for resource, entries in described.items()
        if not isinstance(entries, KafkaError)
    }
    return any(
        not listed.get(partition.topic, set()).isdisjoint(("*", f"{partition.partition}:{broker}"))
        for partition, move in moves.items()
        for broker in move.adding
    )


def _plain(replica: str) -> str:
    """Return an entry of a list of throttled replicas without leading zeros (``membership.drain_throttle``)."""
    return re.sub(r"\b0+(?=\d)", "", replica.strip())


async def throttles(admin: Admin) -> Changes:
    """Return the changes that remove all throttles of moves.

    A rate without throttled replicas limits nothing, so brokers are asked only if there are such replicas.
    """
    found = await throttled_replicas(admin)
    if found:
        found |= await throttle_rates(admin)
    return {resource: dict.fromkeys(settings) for resource, settings in found.items()}


async def throttled_replicas(admin: Admin) -> Settings:
    """Return the lists of throttled replicas that topics have."""
    topics = [ConfigResource("topic", topic.name) for topic in await admin.list_topics(internal=True)]
    return _own(await admin.describe_configs(topics, names=THROTTLED_REPLICAS), "topic") if topics else {}


async def throttle_rates(admin: Admin) -> Settings:
    """Return the rates that are set on single brokers. A broker that does not answer is left out."""
    found: Settings = {}
    for broker in (await admin.describe_cluster()).brokers:
        with suppress(ConnectionError):
            rates = await admin.describe_configs([ConfigResource("broker", str(broker.node_id))], names=RATES)
            found |= _own(rates, "broker")
    return found


async def alter_throttles(admin: Admin, changes: Changes, warn: Warn) -> None:
    """Make the changes. Only a broker itself can change its rate, so one that does not answer is left out."""
    for resource, rates in changes.items():
        if resource.kind == "broker":
            try:
                raise_first(await admin.alter_configs({resource: rates}))
            except ConnectionError as error:
                warn(f"the throttle of broker {resource.name} is unchanged: {error}")
    if topics := {resource: replicas for resource, replicas in changes.items() if resource.kind == "topic"}:
        raise_first(await admin.alter_configs(topics))


def _own(configs: Mapping[ConfigResource, list[ConfigValue] | KafkaError], source: str) -> Settings:
    """Return the values that each resource has of its own, as they were written."""
    found = {
        resource: {entry.name: _as_written(entry) for entry in entries if entry.source_name == source and entry.value}
        for resource, entries in configs.items()
        if not isinstance(entries, KafkaError)
    }
    return {resource: values for resource, values in found.items() if values}


def _as_written(entry: ConfigValue) -> str:
    """Return the first synonym, because a broker may show the value itself as a parsed number."""
    return (entry.synonyms[0].value if entry.synonyms else entry.value) or ""


async def cancel(admin: Admin, partitions: Sequence[TopicPartition], warn: Warn) -> dict[str, KafkaError | None]:
    """Cancel moves, and remove their throttle. Return the outcome for each partition."""
    outcomes = await admin.alter_reassignments(dict.fromkeys(partitions))
    ended = ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
    # Any other throttle is the user's own.
    if await _is_any_listed(admin, partitions):
        await remove_throttle(admin, warn)
    return {
        str(partition): None if error is None or error.code is ended else error for partition, error in outcomes.items()
    }


async def _is_any_listed(admin: Admin, partitions: Sequence[TopicPartition]) -> bool:
    """Return True if a list of throttled replicas names one of these partitions. Ottla never writes ``*``."""
    listed = {
        (topic.name, _plain(entry).partition(":")[0])
        for topic, lists in (await throttled_replicas(admin)).items()
        for entry in ",".join(lists.values()).split(",")
    }
    return any((partition.topic, str(partition.partition)) in listed for partition in partitions)


def _throttle(picture: ClusterSnapshot, plan: Plan, rate: int) -> Changes:
    """Return the settings that limit the copying for a plan, and nothing else."""
    brokers: set[int] = set()
    sending: dict[str, list[str]] = {}
    receiving: dict[str, list[str]] = {}
    for partition, replicas in sorted(plan.items()):
        before = picture.partitions[partition].replicas
        new = [replica for replica in replicas if replica not in before]
        if new:
            brokers.update(before, new)
            sending.setdefault(partition.topic, []).extend(f"{partition.partition}:{broker_id}" for broker_id in before)
            receiving.setdefault(partition.topic, []).extend(f"{partition.partition}:{broker_id}" for broker_id in new)
    alive = sorted(brokers & picture.racks.keys())
    changes: Changes = {ConfigResource("broker", str(broker)): dict.fromkeys(RATES, str(rate)) for broker in alive}
    for topic, senders in sending.items():
        changes[ConfigResource("topic", topic)] = {
            name: ConfigChange("append", ",".join(replicas))
            for name, replicas in zip(THROTTLED_REPLICAS, (senders, receiving[topic]), strict=True)
        }
    return changes
