"""Transactions: all or nothing, fencing, offsets with the records, on version 1 and version 2 of the protocol."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import OttlaNode
from ottla.client import (
    Admin,
    Consumer,
    ErrorCode,
    FencedError,
    KafkaError,
    OffsetAndMetadata,
    Producer,
    TopicPartition,
)
from ottla.client._cluster.coordinator_lookup import CoordinatorKind, CoordinatorLink
from ottla.client._cluster.topic_lookup import TopicLookup
from ottla.client._producer.transactions import Transactions
from ottla.wire.apis import ApiKey
from ottla.wire.messages.offset_fetch_request import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)

Run = Callable[[Awaitable[Any]], Any]


@pytest.fixture(params=["v2", "v1"])
def version(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Both protocols, on one cluster: a client that considers the feature absent uses version 1."""
    if request.param == "v1":
        monkeypatch.setattr(Transactions, "_speaks_v2", lambda _self: False)
    return str(request.param)


async def markers_written(bootstrap: str) -> None:
    """A commit is answered when it is decided; readers see it when its markers are written, some time later."""
    async with Admin(bootstrap) as admin, asyncio.timeout(30):
        while await admin.list_transactions(states=["PrepareCommit", "PrepareAbort"]):
            await asyncio.sleep(0.01)


async def committed_values(bootstrap: str, topic: str, *, isolation: Any = "read_committed") -> list[bytes | None]:
    await markers_written(bootstrap)
    async with Consumer(bootstrap, topics=[topic], auto_offset_reset="earliest", isolation_level=isolation) as consumer:
        ends = await consumer.end_offsets()
        values: list[bytes | None] = []
        while any(consumer.position(place) < end for place, end in ends.items()):
            values += [record.value for batch in await consumer.poll(1.0) for record in batch]
        return values


def test_commit_and_abort(bootstrap: str, make_topic: Callable[..., str], run: Run, version: str) -> None:
    topic = make_topic(partitions=2)

    async def main() -> None:
        async with Admin(bootstrap) as admin:
            level = (await admin.describe_features())["transaction.version"].level
        async with Producer(bootstrap, transactional_id=topic) as producer:
            for number in range(6):
                try:
                    async with producer.transaction():
                        for part in range(2):
                            await producer.send_soon(topic, b"%d" % number, partition=part)
                        if number % 2:
                            raise ZeroDivisionError
                except ZeroDivisionError:
                    pass
            assert producer._transactions is not None
            assert producer._transactions._v2 is (version == "v2" and level >= 2)
            with pytest.raises(RuntimeError, match="no transaction is open"):
                await producer.send(topic, b"outside")
        assert sorted(await committed_values(bootstrap, topic)) == sorted([b"0", b"2", b"4"] * 2)
        everything = await committed_values(bootstrap, topic, isolation="read_uncommitted")
        assert set(everything) >= {b"0", b"2", b"4"}

    run(main())


def test_a_transaction_that_begins_during_an_outage_takes_in_no_record_of_the_next(tmp_path: Path, run: Run) -> None:
    """If both had one epoch, a record that overtakes the first one's marker would be committed with it."""
    node, partition = OttlaNode(tmp_path / "data"), TopicPartition("orders", 0)

    async def main() -> None:
        async with Producer(node.bootstrap, transactional_id="shop") as producer, Admin(node.bootstrap) as admin:

            async def epoch() -> int:
                states = (await admin.describe_producers([partition]))[partition]
                assert not isinstance(states, KafkaError)
                return states[0].producer_epoch

            async with producer.transaction():
                await producer.send("orders", b"before", partition=0)
            await asyncio.to_thread(node.kill)
            await producer.begin_transaction()
            await asyncio.to_thread(node.start)
            await producer.send("orders", b"during", partition=0)
            first_epoch = await epoch()
            await producer.commit_transaction()

            await producer.begin_transaction()
            await producer.send("orders", b"aborted", partition=0)
            second_epoch = await epoch()
            await producer.abort_transaction()
        assert await committed_values(node.bootstrap, "orders") == [b"before", b"during"]
        assert second_epoch > first_epoch

    node.start()
    try:
        run(main())
    finally:
        node.kill()


def test_nothing_sent_is_nothing_to_end(bootstrap: str, unique: Callable[[str], str], run: Run, version: str) -> None:
    async def main() -> None:
        async with Producer(bootstrap, transactional_id=unique("txn")) as producer:
            for _ in range(3):
                async with producer.transaction():
                    pass
            await producer.begin_transaction()
            with pytest.raises(RuntimeError, match="still open"):
                await producer.begin_transaction()
            await producer.abort_transaction()

    run(main())


def test_the_younger_producer_fences_the_older(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    topic = make_topic()

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic) as older:
            await older.begin_transaction()
            await older.send(topic, b"lost")
            async with Producer(bootstrap, transactional_id=topic) as younger:
                async with younger.transaction():
                    await younger.send(topic, b"kept")
                with pytest.raises(FencedError, match="another producer with transactional_id="):
                    await older.commit_transaction()
                with pytest.raises(FencedError) as failure:
                    await older.begin_transaction()
                assert failure.value.fatal
        assert await committed_values(bootstrap, topic) == [b"kept"]

    run(main())


def test_offsets_are_committed_with_the_records(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    topic = make_topic()
    group = f"group-{topic}"
    place = TopicPartition(topic, 0)

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic) as producer:
            async with producer.transaction():
                await producer.send(topic, b"a")
                await producer.send_offsets({place: OffsetAndMetadata(7, "seven")}, group)
            assert await committed_offset(producer, group, place) == (7, "seven")
            async with producer.transaction():
                await producer.send_offsets({}, group)
            await producer.begin_transaction()
            await producer.send_offsets({place: 9}, group)
            await producer.abort_transaction()
            assert (await committed_offset(producer, group, place))[0] == 7
            async with producer.transaction():
                await producer.send_offsets({place: 11}, group)
            assert (await committed_offset(producer, group, place))[0] == 11

    run(main())


def test_a_failed_record_fails_the_transaction_and_an_abort_heals_it(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    topic = make_topic(config={"max.message.bytes": "1000"})

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic) as producer:
            await producer.begin_transaction()
            await producer.send(topic, b"first")
            await producer.send_soon(topic, b"x" * 5000)
            with pytest.raises(KafkaError, match="MESSAGE_TOO_LARGE"):
                await producer.commit_transaction()
            await producer.abort_transaction()
            for number in range(3):
                async with producer.transaction():
                    await producer.send(topic, b"%d" % number)
        assert await committed_values(bootstrap, topic) == [b"0", b"1", b"2"]

    run(main())


@pytest.mark.parametrize("ending", ["rejection", "abort", "next transaction"])
def test_a_record_that_waits_for_metadata_fails_with_its_transaction(
    bootstrap: str, make_topic: Callable[..., str], run: Run, monkeypatch: pytest.MonkeyPatch, ending: str
) -> None:
    small, slow = make_topic(config={"max.message.bytes": "1000"}), make_topic()
    asked, answered = asyncio.Event(), asyncio.Event()
    find = TopicLookup.find

    async def find_slowly(lookup: TopicLookup, name: str, seconds: float) -> Any:
        if name == slow:
            asked.set()
            await answered.wait()
        return await find(lookup, name, seconds)

    monkeypatch.setattr(TopicLookup, "find", find_slowly)

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=small) as producer, asyncio.timeout(30):
            await producer.begin_transaction()
            sending = asyncio.create_task(producer.send(slow, b"of the first transaction"))
            await asked.wait()
            if ending == "rejection":
                with pytest.raises(KafkaError, match="MESSAGE_TOO_LARGE"):
                    await producer.send(small, b"x" * 5000)
            else:
                await producer.abort_transaction()
            if ending == "next transaction":
                await producer.begin_transaction()
            answered.set()
            with pytest.raises(KafkaError, match="MESSAGE_TOO_LARGE" if ending == "rejection" else "has ended"):
                await sending
            if ending != "abort":
                await producer.abort_transaction()
            async with producer.transaction():
                await producer.send(slow, b"of the last transaction")
        assert await committed_values(bootstrap, slow) == [b"of the last transaction"]

    run(main())


def test_an_abort_does_not_wait_for_a_batch_that_has_to_be_sent_again(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    topic = make_topic(config={"max.message.bytes": "1000"})

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic, linger_ms=0) as producer, asyncio.timeout(30):
            await producer.begin_transaction()
            await producer.send(topic, b"first")
            # The batch is in flight when the abort begins, and comes back to be split.
            delivery = await producer.send_many(topic, [b"x" * 600] * 2)
            await producer.abort_transaction()
            assert delivery.pending == 0
            async with producer.transaction():
                await producer.send(topic, b"second")
        assert await committed_values(bootstrap, topic) == [b"second"]

    run(main())


def test_a_group_that_fenced_its_member_refuses_the_offsets(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    class Gone:
        group_id = f"gone-{version}"
        generation_id = 7
        member_id = "never-was"
        group_instance_id = None

    topic = make_topic()

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic) as producer:
            with pytest.raises(KafkaError) as failure:
                async with producer.transaction():
                    await producer.send_offsets({TopicPartition(topic, 0): 1}, Gone())
            assert failure.value.abortable
            async with producer.transaction():
                await producer.send(topic, b"after")
        assert await committed_values(bootstrap, topic) == [b"after"]

    run(main())


def test_a_transaction_that_takes_too_long_is_over(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    topic = make_topic()

    async def main() -> None:
        async with Producer(bootstrap, transactional_id=topic, transaction_timeout_ms=1000) as producer:
            await producer.begin_transaction()
            await producer.send(topic, b"late")
            async with Admin(bootstrap) as admin:
                for _ in range(600):
                    listed = await admin.describe_transactions([topic])
                    if listed[topic].state in ("CompleteAbort", "Empty"):
                        break
                    await asyncio.sleep(0.1)
            with pytest.raises(KafkaError, match="longer than transaction_timeout_ms=1000") as failure:
                await producer.commit_transaction()
            assert failure.value.fatal == (version == "v1")
            if not failure.value.fatal:
                await producer.abort_transaction()
                async with producer.transaction():
                    await producer.send(topic, b"again")
        assert await committed_values(bootstrap, topic) == ([] if version == "v1" else [b"again"])

    run(main())


def test_a_producer_that_the_coordinator_has_forgotten_goes_on_after_an_abort(run: Run, version: str) -> None:
    from ottla.testing import KafkaBroker

    config = {
        "transactional.id.expiration.ms": "2000",
        "transaction.remove.expired.transaction.cleanup.interval.ms": "100",
    }

    async def main(bootstrap: str) -> None:
        async with Producer(bootstrap, transactional_id="rare") as producer, Admin(bootstrap) as admin:
            async with producer.transaction():
                await producer.send("t", b"first")
            while await admin.list_transactions():
                await asyncio.sleep(0.02)
            with pytest.raises(KafkaError, match="INVALID_PRODUCER_ID_MAPPING") as failure:
                async with producer.transaction():
                    await producer.send("t", b"lost")
            assert not failure.value.fatal
            async with producer.transaction():
                await producer.send("t", b"second")
        assert await committed_values(bootstrap, "t") == [b"first", b"second"]

    with KafkaBroker(config=config) as broker:
        run(main(broker.bootstrap_servers))


async def committed_offset(producer: Producer, group: str, place: TopicPartition) -> tuple[int, str | None]:
    request = OffsetFetchRequest(
        groups=[
            OffsetFetchRequestGroup(
                group_id=group,
                topics=[OffsetFetchRequestTopics(name=place.topic, partition_indexes=[place.partition])],
            )
        ],
        require_stable=True,
    )
    link = CoordinatorLink(producer._cluster, CoordinatorKind.GROUP, group)
    response = await link.ask(
        ApiKey.OFFSET_FETCH,
        lambda peer: (request, min(9, peer.version_of(ApiKey.OFFSET_FETCH))),
        lambda answer: answer.groups[0].error_code or answer.groups[0].topics[0].partitions[0].error_code,
        seconds=30,
        again=frozenset((ErrorCode.UNSTABLE_OFFSET_COMMIT,)),
    )
    (partition,) = response.groups[0].topics[0].partitions
    return partition.committed_offset, partition.metadata


def test_read_process_write_exactly_once(
    bootstrap: str, make_topic: Callable[..., str], run: Run, version: str
) -> None:
    """The loop that transactions are for: a crash in the middle is as if it had not begun."""
    source, target = make_topic(partitions=2), make_topic()

    async def work(group: str, crash_after: int | None, wanted: int = 100) -> None:
        async with (
            Producer(bootstrap, transactional_id=target) as producer,
            Consumer(
                bootstrap, group=group, topics=[source], auto_offset_reset="earliest", enable_auto_commit=False
            ) as consumer,
        ):
            done = 0
            while done < wanted:
                batches = await consumer.poll(1.0)
                async with producer.transaction():
                    offsets: dict[TopicPartition, int] = {}
                    for batch in batches:
                        for record in batch:
                            await producer.send_soon(target, record.value)
                            offsets[TopicPartition(record.topic, record.partition)] = record.offset + 1
                            done += 1
                            if done == crash_after:
                                raise ZeroDivisionError
                    if offsets:
                        await producer.send_offsets(offsets, consumer.group_metadata())

    async def main() -> None:
        async with Producer(bootstrap, batch_size=500) as producer:
            await (await producer.send_many(source, [(b"%d" % number, b"%03d" % number) for number in range(100)]))
        group = f"group-{target}"
        with pytest.raises(ZeroDivisionError):
            await work(group, 60)
        async with Admin(bootstrap) as admin:
            already = sum(one.offset for one in (await admin.group_offsets(group)).values())  # type: ignore[union-attr]
        assert already < 100
        done = await committed_values(bootstrap, target)
        assert len(done) == already, "records and offsets are committed together"
        await work(group, None, wanted=100 - already)
        assert sorted(await committed_values(bootstrap, target)) == [b"%03d" % number for number in range(100)]

    run(main())
