"""Starts and cancels reassignments.

A throttle is set as Apache Kafka's own tool sets it: a rate on the live brokers, and the throttled replicas on the
topics. It is removed when none of these replicas is being added any more.

These settings have no owner. So Ottla writes its rates and broker ids with a leading zero, as in ``050000000`` and
``7:03``. Brokers read the same numbers, and keep the text. Any later run can then tell these settings from the user's,
and a rate that the user overwrites becomes the user's.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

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
from ottla.settings.values import parse_list
from ottla.wire.balancer import BalancerStatus

RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
ALL_REPLICAS: Final = "*"
Changes = dict[ConfigResource, dict[str, str | ConfigChange | None]]
Settings = dict[tuple[ConfigResource, str], str]
"""Values by their resource and name."""


class ThrottledTopics(NamedTuple):
    by_ottla: list[str]
    by_others: list[str]
    """By the user, by Apache Kafka's tool, or by Ottla 0.4.0 and earlier."""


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
        await set_rate(admin, await throttle_replicas(admin, picture, plan), throttle, warn, replaces_own=True)
    if moving := [partition for partition in plan if partition in picture.moves]:
        # Apache Kafka 4.3.1 never ends a move whose new target is the old place, so the first move is taken back.
        await admin.alter_reassignments(dict.fromkeys(moving))
    outcomes = await admin.alter_reassignments(plan)
    return {str(partition): error for partition, error in outcomes.items() if error is not None}


async def balancer_status(admin: Admin) -> BalancerStatus | None:
    """Return the status of the continuous balancer; None if it is off, or if this user or cluster cannot tell."""
    try:
        status = await admin.describe_balancer()
    except KafkaError, ConnectionError:
        return None
    return None if status is None or status.state == "off" else status


async def cancel(admin: Admin, partitions: Sequence[TopicPartition], warn: Warn) -> dict[str, KafkaError | None]:
    """Cancel moves, and remove their throttle. Return the outcome for each partition."""
    outcomes = await admin.alter_reassignments(dict.fromkeys(partitions))
    ended = ErrorCode.NO_REASSIGNMENT_IN_PROGRESS
    await remove_throttle(admin, warn)
    return {
        str(partition): None if error is None or error.code is ended else error for partition, error in outcomes.items()
    }


async def throttle_replicas(admin: Admin, picture: ClusterSnapshot, plan: Plan) -> set[int]:
    """List the replicas that a plan copies as throttled. Return the live brokers that need a rate for that."""
    added: defaultdict[tuple[ConfigResource, str], list[str]] = defaultdict(list)
    brokers: set[int] = set()
    for partition, replicas in sorted(plan.items()):
        senders = picture.partitions[partition].replicas
        if receivers := [replica for replica in replicas if replica not in senders]:
            brokers.update(senders, receivers)
            for name, listed in zip(THROTTLED_REPLICAS, (senders, receivers), strict=True):
                setting = ConfigResource("topic", partition.topic), name
                added[setting] += [_entry(partition.partition, broker) for broker in listed]
    lists = await _throttled_replicas(admin)
    changes: Changes = {}
    for (topic, name), entries in added.items():
        if ALL_REPLICAS not in parse_list(lists.get((topic, name), "")):
            changes.setdefault(topic, {})[name] = ConfigChange("append", ",".join(entries))
    if changes:
        raise_first(await admin.alter_configs(changes))
    return brokers & picture.racks.keys()


async def set_rate(admin: Admin, brokers: Collection[int], rate: int, warn: Warn, *, replaces_own: bool) -> None:
    """Set the rates of these brokers. ``replaces_own`` decides about a rate that a broker has from the user."""
    rates = await _rates(admin)
    changes: Changes = {}
    for broker in (ConfigResource("broker", str(broker_id)) for broker_id in sorted(brokers)):
        for name in RATES:
            present = rates.get((broker, name))
            if present is not None and not _is_ottlas(present):
                if not replaces_own:
                    warn(f"broker {broker.name} keeps its own {name}={present}")
                    continue
                warn(
                    f"the throttle replaces a rate of broker {broker.name}; after the move, set it again with "
                    f"`ottla config set broker {broker.name} {name}={present}`"
                )
            changes.setdefault(broker, {})[name] = f"0{rate}"
    await _alter(admin, changes, warn)


async def remove_throttle(admin: Admin, warn: Warn) -> bool:
    """Remove what Ottla has set for the moves that have ended. Return True if there was anything."""
    lists = await _throttled_replicas(admin)
    moves = await moves_in_progress(admin)
    moving = {(partition.topic, str(partition.partition)) for partition in _throttled(moves, lists)}
    changes: Changes = {}
    for (topic, name), text in lists.items():
        entries = parse_list(text)
        ended = [entry for entry in _ottlas_entries(text) if (topic.name, entry.partition(":")[0]) not in moving]
        if ended:
            is_all = len(ended) == len(entries)
            changes.setdefault(topic, {})[name] = None if is_all else ConfigChange("subtract", ",".join(ended))
    if not moving:
        for (broker, name), rate in (await _rates(admin)).items():
            if _is_ottlas(rate):
                changes.setdefault(broker, {})[name] = None
    await _alter(admin, changes, warn)
    return bool(changes)


async def remove_all_throttles(admin: Admin, warn: Warn) -> bool:
    """Remove the user's throttles too, if no move needs any. Return True if there were any."""
    lists = await _throttled_replicas(admin)
    if not lists:  # Rates alone limit nothing, so the user's stay.
        return await remove_throttle(admin, warn)
    if _throttled(await moves_in_progress(admin), lists):
        return False
    changes: Changes = {}
    for resource, name in lists | await _rates(admin):
        changes.setdefault(resource, {})[name] = None
    await _alter(admin, changes, warn)
    return bool(changes)


async def is_throttling(admin: Admin, moves: Mapping[TopicPartition, Reassignment]) -> bool:
    """Return True if Kafka's throttle covers any of these moves."""
    return bool(_throttled(moves, await _throttled_replicas(admin)))


async def throttled_topics(admin: Admin) -> ThrottledTopics:
    """Return the topics with throttled replicas. Without these, a broker's rate limits nothing."""
    by_ottla, by_others = set(), set()
    for (topic, _), text in (await _throttled_replicas(admin)).items():
        ottlas = _ottlas_entries(text)
        if ottlas:
            by_ottla.add(topic.name)
        if len(ottlas) < len(parse_list(text)):
            by_others.add(topic.name)
    return ThrottledTopics(sorted(by_ottla), sorted(by_others))


def _throttled(moves: Mapping[TopicPartition, Reassignment], lists: Settings) -> list[TopicPartition]:
    """Return the moves that add a throttled replica. The continuous balancer may move other replicas of the same
    topics, with a throttle of its own."""
    listed: defaultdict[str, set[str]] = defaultdict(set)
    for (topic, _), text in lists.items():
        listed[topic.name].update(re.sub(r"\b0+(?=\d)", "", entry) for entry in parse_list(text))
    return [
        partition
        for partition, move in moves.items()
        for broker in move.adding
        if not listed[partition.topic].isdisjoint((ALL_REPLICAS, f"{partition.partition}:{broker}"))
    ]


def _entry(partition: int, broker: int) -> str:
    return f"{partition}:0{broker}"


def _ottlas_entries(text: str) -> list[str]:
    return [entry for entry in parse_list(text) if _is_ottlas(entry.partition(":")[2])]


def _is_ottlas(number: str) -> bool:
    return number.startswith("0") and number != "0"


async def _throttled_replicas(admin: Admin) -> Settings:
    topics = [ConfigResource("topic", topic.name) for topic in await admin.list_topics(internal=True)]
    return _own(await admin.describe_configs(topics, names=THROTTLED_REPLICAS), "topic") if topics else {}


async def _rates(admin: Admin) -> Settings:
    """Return the rates that are set on single brokers. A broker that does not answer is left out."""
    found: Settings = {}
    for broker in (await admin.describe_cluster()).brokers:
        with suppress(ConnectionError):
            rates = await admin.describe_configs([ConfigResource("broker", str(broker.node_id))], names=RATES)
            found |= _own(rates, "broker")
    return found


async def _alter(admin: Admin, changes: Changes, warn: Warn) -> None:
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
    return {
        (resource, entry.name): _as_written(entry)
        for resource, entries in configs.items()
        if not isinstance(entries, KafkaError)
        for entry in entries
        if entry.source_name == source and entry.value
    }


def _as_written(entry: ConfigValue) -> str:
    """Return the first synonym, because a broker may show the value itself as a parsed number."""
    return (entry.synonyms[0].value if entry.synonyms else entry.value) or ""
