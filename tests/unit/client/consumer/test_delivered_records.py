"""The committed offsets are those of the records that the program was given, however it takes them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from harness.scripted import TOPIC, ScriptedCluster
from ottla.client import Consumer, DeserializationError, TopicPartition, sync
from ottla.client.sync._portal import Portal
from ottla.runtime import loop
from ottla.wire.apis import ApiKey
from ottla.wire.messages.offset_commit_response import (
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)

PARTITION = TopicPartition(TOPIC, 0)
BATCHES = (1, 4, 2, 7, 1, 1, 5, 3, 6)
END = sum(BATCHES)
BATCHES_AN_ANSWER = 3

Read = Callable[[Any, int], Iterable[int]]
"""Take some records, by a number that says how many, and give their offsets."""


class Log(ScriptedCluster):
    """A broker with a few batches of records, each of which holds its offset, and the offset of a group."""

    def __init__(self, unreadable: frozenset[int]) -> None:
        super().__init__()
        self.answer_seconds = 0.0
        self.committed = 0
        self.given = 0
        """The end of the records that the program was given so far."""
        self.too_far: list[int] = []
        """Commits of records that the program had not been given."""
        self._starts = [(0, 0)]
        for size in BATCHES:
            values = [b"?" if offset in unreadable else b"%d" % offset for offset in range(self.end, self.end + size)]
            self.append(*values)
            self._starts.append((self.end, len(self.log)))
        self.handlers |= {ApiKey.FETCH: self._fetch, ApiKey.OFFSET_COMMIT: self._commit}

    async def _fetch(self, node: int, request: Any) -> Any:
        offset = request.topics[0].partitions[0].fetch_offset
        if offset >= self.end:
            await asyncio.sleep(0.01)
        first = max(index for index, (start, _) in enumerate(self._starts) if start <= offset)
        last = min(first + BATCHES_AN_ANSWER, len(BATCHES))
        answer = self.fetch(node, request, records=self.log[self._starts[first][1] : self._starts[last][1]])
        # Without a session each request names the partition.
        answer.session_id = 0
        return answer

    def _commit(self, _node: int, request: Any) -> OffsetCommitResponse:
        self.committed = request.topics[0].partitions[0].committed_offset
        if self.committed > self.given:
            self.too_far.append(self.committed)
        done = OffsetCommitResponseTopic(
            name=TOPIC, topic_id=request.topics[0].topic_id, partitions=[OffsetCommitResponsePartition()]
        )
        return OffsetCommitResponse(topics=[done])


def iterate(consumer: sync.Consumer, count: int) -> Iterator[int]:
    return (record.offset for record in islice(consumer, count))


def get_many(consumer: sync.Consumer, count: int) -> Iterable[int]:
    return [record.offset for record in consumer.get_many(count)]


def poll(consumer: sync.Consumer, _: int) -> Iterable[int]:
    return [record.offset for batch in consumer.poll(1.0) for record in batch]


def one_batch(consumer: sync.Consumer, _: int) -> Iterator[int]:
    return (record.offset for batch in islice(consumer.batches(), 1) for record in batch)


class Asynchronous:
    """The asynchronous client with the face of the blocking one, so that one program tries both."""

    def __init__(self, bootstrap: str, **options: Any) -> None:
        self._portal = Portal("test")
        self._client = Consumer(bootstrap, **options)

    def __enter__(self) -> Asynchronous:  # noqa: PYI034 - it has no subclasses
        self._portal.run(self._client.__aenter__())
        return self

    def __exit__(self, *error: object) -> None:
        self._portal.finish(self._client.__aexit__(*error))

    def __iter__(self) -> Iterator[Any]:
        return self._portal.iterate(aiter(self._client))

    def batches(self) -> Iterator[Any]:
        return self._portal.iterate(self._client.batches())

    def __getattr__(self, name: str) -> Callable[..., Any]:
        async def called(*args: Any) -> Any:
            outcome = getattr(self._client, name)(*args)
            return await outcome if asyncio.iscoroutine(outcome) else outcome

        return lambda *args: self._portal.run(called(*args))


def consume(log: Log, consumer: Any, steps: list[tuple[Any, int]]) -> int:
    """Take the steps; the offset of the first record that was not handed out."""
    following = 0
    for step, number in steps:
        if step == "seek":
            following = min(following, number)
            consumer.seek({PARTITION: following})
        elif step == "pause":
            consumer.pause()
            consumer.resume()
        elif step == "commit":
            consumer.commit()
            assert log.committed == following
        elif following < END:
            try:
                for offset in step(consumer, min(number, END - following)):
                    assert offset == following
                    following += 1
                    log.given = max(log.given, following)
            except DeserializationError as error:
                told = error.topic, error.partition, error.offset, type(error.__cause__)
                assert told == (TOPIC, 0, following, ValueError)
                following += 1
                log.given = max(log.given, following)
                consumer.seek({PARTITION: following})
        assert consumer.position(PARTITION) == following
    return following


STEPS = st.tuples(
    st.sampled_from((iterate, get_many, poll, one_batch, "seek", "pause", "commit")), st.integers(1, 2 * max(BATCHES))
)


@settings(max_examples=50, deadline=None)
@given(
    st.sampled_from((sync.Consumer, Asynchronous)),
    st.lists(STEPS, max_size=12),
    st.frozensets(st.integers(0, END - 1), max_size=2),
)
def test_the_next_run_begins_with_the_first_record_that_was_not_handed_out(
    client: Any, steps: list[tuple[Any, int]], unreadable: frozenset[int]
) -> None:
    async def main() -> None:
        async with Log(unreadable) as log:

            def program() -> int:
                options = {"group": "g", "value_deserializer": int, "auto_commit_interval_ms": 2}
                with client(log.bootstrap, **options) as consumer:
                    consumer.assign({PARTITION: 0})
                    return consume(log, consumer, steps)

            assert await asyncio.to_thread(program) == log.committed
            assert log.too_far == []

    loop.run(main())
