"""Keeps a restored cluster from moving a delayed job again whose copy is restored too.

The offsets of a delay topic's movers are cut before the topics that they write, so those can have the copies of later
moves. Each move was committed before its copies were written (``model/delay_moves``). The restored offset gets these
moves as an unfinished one, and the first mover looks for the copies, as it does after a kill.
"""

from collections.abc import Mapping

from ottla.groups.records import NO_LEADER_EPOCH, CommittedOffset, OffsetKey
from ottla.model import TopicPartition
from ottla.model.delay_moves import ALL_PARTITIONS, Move, decode_move, encode_move
from ottla.model.delays import CLOCK_PARTITION, is_delay_topic, target_of

Offsets = Mapping[OffsetKey, CommittedOffset]


def add_commit(moves: dict[OffsetKey, CommittedOffset], key: OffsetKey, committed: CommittedOffset) -> None:
    """Join the move of a commit, if it has one, to those of its level. The level keeps its first offset."""
    if key.group_id != key.topic or not is_delay_topic(key.topic) or (move := decode_move(committed.metadata)) is None:
        return
    first = moves.get(key, committed)
    moves[key] = first._replace(metadata=encode_move(move.joined(decode_move(first.metadata))))


def any_moves(starts: Mapping[TopicPartition, int], moment_ms: int) -> dict[OffsetKey, CommittedOffset]:
    """Return moves that cover whole topics, for a backup that lacks the commits."""
    move = Move(stop=2**63 - 1, levels=dict.fromkeys(range(CLOCK_PARTITION), 0), target={ALL_PARTITIONS: 0})
    return {
        OffsetKey(name, name, level): CommittedOffset(start, NO_LEADER_EPOCH, encode_move(move), moment_ms)
        for (name, level), start in starts.items()
        if is_delay_topic(name) and level < CLOCK_PARTITION
    }


def with_moves(
    offsets: Offsets, later: Offsets, ends: Mapping[TopicPartition, int]
) -> dict[OffsetKey, CommittedOffset]:
    """Return the restored offsets with those of the ``later`` moves whose records and copies may be below ``ends``."""
    restored = dict(offsets)
    names = {partition.topic for partition in ends}
    for key, commit in later.items():
        committed = offsets.get(key, commit._replace(metadata=""))
        move = decode_move(commit.metadata)
        assert move is not None
        stop = min(move.stop, ends.get(TopicPartition(key.topic, key.partition), 0))
        levels = _below(move.levels, key.topic, ends)
        target = _below(move.target, target_of(key.topic, names), ends)
        if committed.offset < stop and (levels or target):
            joined = Move(stop=stop, levels=levels, target=target).joined(decode_move(committed.metadata))
            restored[key] = committed._replace(metadata=encode_move(joined))
    return restored


def _below(starts: Mapping[int, int], topic: str, ends: Mapping[TopicPartition, int]) -> dict[int, int]:
    return {
        number: start
        for number, start in starts.items()
        if number == ALL_PARTITIONS or start < ends.get(TopicPartition(topic, number), 0)
    }
