"""The records that a change of settings would destroy. The console and the command show this before they ask.

A change can lose records if it makes a topic that has records keep less than before. The numbers are upper bounds:
brokers delete whole segments, and an offset need not hold a record.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct

from ottla.client import Admin, KafkaError, TopicPartition
from ottla.model.counts import count_text
from ottla.operations.changes.backlogs import backlog_warnings
from ottla.operations.changes.inheritance import Changes, Effects, Transition, effects_of_default, effects_on_topic
from ottla.operations.changes.policy import BROKER_KEYS, TOPIC_KEYS
from ottla.operations.changes.units import binary_size_text, duration_text
from ottla.operations.configs import alter_config
from ottla.operations.partitions import replica_sizes
from ottla.operations.tiering import partition_tiers

_DECIDING_KEYS: Final = {"topic": tuple(TOPIC_KEYS), "broker": BROKER_KEYS}


class Loss(Struct, frozen=True, kw_only=True):
    """One way in which a topic loses records. ``message`` consists of whole sentences."""

    topic: str
    message: str


class LossPreview(Struct, frozen=True, kw_only=True):
    """``inheriting`` has the topics, also empty ones, whose retention or cleanup follows a changed broker setting."""

    losses: list[Loss]
    inheriting: list[str]


class _Contents(Struct, frozen=True, kw_only=True):
    """What partitions hold now. One that does not answer is left out."""

    starts: Mapping[TopicPartition, int]
    ends: Mapping[TopicPartition, int]

    def count(self, partitions: Sequence[TopicPartition], limits: Mapping[TopicPartition, int]) -> int | None:
        """Return the number of offsets below the limits, or None if it is unknown. A negative limit means the end."""
        total = 0
        for partition in partitions:
            if partition not in self.starts or partition not in self.ends or partition not in limits:
                return None
            limit = limits[partition] if limits[partition] >= 0 else self.ends[partition]
            total += max(0, min(limit, self.ends[partition]) - self.starts[partition])
        return total


def can_lose_records(kind: str, changes: Changes) -> bool:
    """Return True if one of the settings decides which records a topic keeps."""
    return any(key in changes for key in _DECIDING_KEYS.get(kind, ()))


async def preview_losses(admin: Admin, kind: str, name: str, changes: Changes) -> LossPreview:
    """Validate ``changes``, and return what they would destroy. The empty broker name means the cluster's default."""
    await alter_config(admin, kind, name, changes, dry_run=True)
    deciding = {key: value for key, value in changes.items() if key in _DECIDING_KEYS.get(kind, ())}
    if not deciding:
        return LossPreview(losses=[], inheriting=[])
    try:
        effects = await (effects_on_topic if kind == "topic" else effects_of_default)(admin, name, deciding)
        losses = await _losses(admin, effects)
    except (KafkaError, OSError, ValueError) as error:
        # The brokers accept the change, so a failed preview must neither prevent it nor pass for a harmless one.
        subject = name if kind == "topic" else "all topics"
        unknown = Loss(topic=subject, message=f"Records may be deleted. The effect is unknown: {error}")
        return LossPreview(losses=[unknown], inheriting=[])
    inheriting = {transition.topic.name for transition in effects.transitions} if kind == "broker" else set()
    return LossPreview(losses=losses, inheriting=sorted(inheriting))


async def _losses(admin: Admin, effects: Effects) -> list[Loss]:
    led = {partition for transition in effects.transitions for partition in _led(transition)}
    contents = _Contents(
        starts=await _offsets(admin, dict.fromkeys(led, "earliest")),
        ends=await _offsets(admin, dict.fromkeys(led, "latest")),
    )
    occupied = [change for change in effects.transitions if contents.count(change.partitions, contents.ends) != 0]
    losses = [
        *await _losses_by_age(admin, occupied, contents),
        *await _losses_by_size(admin, occupied),
        *await _losses_of_remote_storage(admin, occupied, contents),
        *(Loss(topic=change.topic.name, message=text) for change in occupied for text in _risks(change, contents)),
    ]
    unknown = "Records may be deleted. The effect is unknown, because the settings that decide it cannot be read."
    losses += [Loss(topic=topic, message=unknown) for topic in effects.unknown]
    backlogs = await backlog_warnings(admin, {loss.topic for loss in losses})
    losses += [Loss(topic=topic, message=message) for topic, message in backlogs]
    return sorted(dict.fromkeys(losses), key=lambda loss: loss.topic)


async def _losses_by_age(admin: Admin, transitions: Sequence[Transition], contents: _Contents) -> list[Loss]:
    by_limit: dict[int, list[Transition]] = {}
    for transition in transitions:
        after_ms = transition.after.retention_ms
        if _is_stricter(transition.before.retention_ms, after_ms):
            by_limit.setdefault(after_ms, []).append(transition)
    losses = []
    for limit_ms, shortened in by_limit.items():
        oldest_kept_ms = max(0, time.time_ns() // 1_000_000 - limit_ms)
        led = [partition for transition in shortened for partition in _led(transition)]
        first_kept = await _offsets(admin, dict.fromkeys(led, oldest_kept_ms))
        for transition in shortened:
            expired = contents.count(transition.partitions, first_kept)
            if expired == 0:
                effect = "Retention deletes none yet."
            else:
                effect = f"The next retention check deletes {_records_of(expired)}."
            message = f"Records older than {duration_text(limit_ms)} will be deleted. {effect}"
            losses.append(Loss(topic=transition.topic.name, message=message))
    return losses


async def _losses_by_size(admin: Admin, transitions: Sequence[Transition]) -> list[Loss]:
    limits = []
    for transition in transitions:
        after_bytes = transition.after.retention_bytes
        if _is_stricter(transition.before.retention_bytes, after_bytes):
            limits.append((transition, after_bytes))
    led = [partition for transition, _ in limits for partition in _led(transition)]
    local_sizes: dict[TopicPartition, int] = {}
    for (partition, _), size in (await replica_sizes(admin, led) if led else {}).items():
        local_sizes[partition] = max(size, local_sizes.get(partition, 0))
    losses = []
    for transition, limit in limits:
        sizes = await _tiered_sizes(admin, transition) if transition.after.remote_storage_enable else local_sizes
        if any(partition not in sizes for partition in transition.partitions):
            effect = "The brokers do not report the present size."
        elif surplus := sum(max(0, sizes[partition] - limit) for partition in transition.partitions):
            effect = f"The next retention check deletes up to {binary_size_text(surplus)}."
        else:
            effect = "No partition is that large yet."
        message = f"The oldest records of a partition with more than {binary_size_text(limit)} will be deleted."
        losses.append(Loss(topic=transition.topic.name, message=f"{message} {effect}"))
    return losses


async def _tiered_sizes(admin: Admin, transition: Transition) -> dict[TopicPartition, int]:
    """Return an upper bound for the bytes in both tiers: an uploaded segment that is still local counts twice."""
    topic = transition.topic
    return {
        TopicPartition(topic.name, tiers.partition): tiers.remote_bytes + tiers.local_bytes
        for tiers in await partition_tiers(admin, topic.name, len(topic.partitions))
    }


async def _losses_of_remote_storage(admin: Admin, transitions: Sequence[Transition], contents: _Contents) -> list[Loss]:
    losses = []
    for transition in transitions:
        if transition.before.remote_storage_enable and not transition.after.remote_storage_enable:
            local_starts = await _offsets(admin, dict.fromkeys(_led(transition), "earliest_local"))
            only_remote = contents.count(transition.partitions, local_starts)
            if only_remote == 0:
                effect = "The brokers' disks still have all records."
            else:
                effect = f"It has the only copy of {_records_of(only_remote)}."
            message = f"The topic's data in remote storage will be deleted. {effect}"
            losses.append(Loss(topic=transition.topic.name, message=message))
    return losses


def _risks(transition: Transition, contents: _Contents) -> Iterator[str]:
    """Yield the losses whose extent depends on the keys of the records, or on a later failure."""
    before = transition.before
    after = transition.after
    if after.compact and not before.compact:
        held = contents.count(transition.partitions, contents.ends)
        yield (
            "Compaction will keep only the latest record of each key, and remove records without a key. "
            f"This affects {_records_of(held)}."
        )
    elif after.compact:
        if after.min_compaction_lag_ms < before.min_compaction_lag_ms:
            yield (
                f"Compaction can remove the earlier records of a key after {duration_text(after.min_compaction_lag_ms)}"
                f" instead of {duration_text(before.min_compaction_lag_ms)}."
            )
        if after.delete_retention_ms < before.delete_retention_ms:
            yield (
                f"Tombstones will be removed after {duration_text(after.delete_retention_ms)}. "
                "A consumer that is further behind misses these deletions."
            )
    is_replicated = any(len(partition.replicas) > 1 for partition in transition.topic.partitions.values())
    if is_replicated and after.unclean_leader_election_enable and not before.unclean_leader_election_enable:
        yield "If no in-sync replica is available, another one becomes leader, and the records that it lacks are lost."


def _is_stricter(before: int, after: int) -> bool:
    """Compare two limits. A negative one means unlimited."""
    return after >= 0 and (before < 0 or after < before)


def _records_of(offsets: int | None) -> str:
    if offsets is None:
        return "an unknown number of records (a partition does not answer)"
    return f"the records of up to {count_text(offsets, 'offset')}"


def _led(transition: Transition) -> list[TopicPartition]:
    """Return the partitions that have a leader. A request for another one would wait for its election."""
    metadata = transition.topic.partitions
    return [partition for partition in transition.partitions if metadata[partition.partition].leader >= 0]


async def _offsets(
    admin: Admin, positions: Mapping[TopicPartition, int | Literal["earliest", "latest", "earliest_local"]]
) -> dict[TopicPartition, int]:
    listed = await admin.list_offsets(positions) if positions else {}
    return {partition: result.offset for partition, result in listed.items() if not isinstance(result, KafkaError)}
