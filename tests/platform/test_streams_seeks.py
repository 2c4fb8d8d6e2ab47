"""Results stay right after the offsets of an application were moved, by ``ottla group seek`` or by another tool.

Covers: operations/applications/seek_metadata, streams/stores/history, streams/runtime/keyed_inputs.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence

import pytest

from harness.clusters import Cluster
from harness.sql_log import CommandLog
from harness.streams import create, keys_of_partition, read_records, read_values, run, running
from ottla.client import Admin, Producer, TopicPartition
from ottla.operations import offset_reset
from ottla.sql.operators.environment import Environment
from ottla.sql.operators.topology import build_query
from ottla.streams import App

pytestmark = pytest.mark.timeout(120)

START = 1_700_000_000_000
TOOLS = ["ottla", "another tool"]


def query_app(name: str, bootstrap: str, statements: str) -> App:
    """Return an application that runs the only query of some statements."""
    (query,) = CommandLog(statements).catalog.queries.values()
    app = App(name, bootstrap, commit_interval_ms=20)
    build_query(query, app.topology, Environment())
    return app


async def send(bootstrap: str, place: TopicPartition, records: Sequence[tuple[bytes, bytes | None, int]]) -> None:
    async with Producer(bootstrap) as producer:
        for key, value, time in records:
            await producer.send(place.topic, value, key=key, partition=place.partition, timestamp_ms=START + time)


async def wait_committed(admin: Admin, group: str, ends: Mapping[TopicPartition, int]) -> None:
    while True:
        offsets = await admin.group_offsets(group)
        if all(getattr(offsets.get(place), "offset", 0) == end for place, end in ends.items()):
            return
        await asyncio.sleep(0.02)


async def seek(admin: Admin, tool: str, group: str, offsets: Mapping[TopicPartition, int]) -> None:
    if tool == "ottla":
        rows = await offset_reset.plan(admin, group, offset_reset.ResetTarget(offsets=offsets), (), pytest.fail)
        await offset_reset.carry_out(admin, group, rows)
    else:
        assert not any((await admin.alter_group_offsets(group, offsets)).values())


@pytest.mark.parametrize("tool", TOOLS)
def test_a_join_finds_the_earlier_versions_of_its_table(
    cluster: Cluster, unique: Callable[[str], str], tool: str
) -> None:
    bootstrap = cluster.bootstrap
    name = unique("seek")
    prices = TopicPartition(f"{name}.prices", 0)
    orders = TopicPartition(f"{name}.orders", 0)
    app = query_app(
        name,
        bootstrap,
        f"""
        CREATE TABLE prices (k STRING PRIMARY KEY, price STRING) WITH (KAFKA_TOPIC='{prices.topic}', FORMAT='KAFKA');
        CREATE STREAM orders (k STRING KEY, n STRING) WITH (KAFKA_TOPIC='{orders.topic}', FORMAT='KAFKA');
        CREATE STREAM priced WITH (KAFKA_TOPIC='{name}.out') AS
            SELECT o.k, IFNULL(price, 'none') AS price
            FROM orders o LEFT JOIN prices p ON o.k = p.k;
        """,
    )
    month = 30 * 86_400_000
    changes: list[tuple[bytes, bytes | None, int]] = [(b"tea", b"1", 0), (b"milk", b"5", 20), (b"milk", b"late", 15)]
    changes += [(b"tea", b"2", month), (b"jam", b"3", month), (b"tea", b"4", month + 20), (b"jam", None, month + 30)]

    async def main() -> None:
        await create(bootstrap, {prices.topic: 1, orders.topic: 1, f"{name}.out": 1})
        await send(bootstrap, prices, [(b"expired", b"0", -20), *changes])
        await send(bootstrap, orders, [(b"tea", b"", -10), (b"tea", b"", 10), (b"milk", b"", 30)])
        async with Admin(bootstrap) as admin:
            await admin.delete_records({prices: 1})
            async with running(app):
                await wait_committed(admin, name, {prices: 8, orders: 3})
            await send(bootstrap, prices, [(b"skipped", b"0", month + 30)])
            await send(bootstrap, orders, [(key, b"", month + 10) for key in (b"skipped", b"tea", b"jam")])
            await seek(admin, tool, name, {prices: 9, orders: 4})
            async with running(app):
                await wait_committed(admin, name, {orders: 6})
            assert await read_values(bootstrap, f"{name}.out", 5) == [b"none", b"1", b"5", b"2", b"3"]

            await seek(admin, tool, name, {prices: 1, orders: 0})
            async with running(app):
                replayed = (await read_values(bootstrap, f"{name}.out", 11))[5:]
            assert replayed == [b"none", b"1", b"5", b"none", b"2", b"3"]

    run(main())


@pytest.mark.parametrize(("tool", "key_count"), [("ottla", 1), ("another tool", 20), ("another tool", 1)])
def test_a_misplaced_key_meets_its_state_or_is_reported(
    cluster: Cluster, unique: Callable[[str], str], tool: str, key_count: int
) -> None:
    """The records that have built the state are deleted, so they cannot show how it is placed."""
    bootstrap = cluster.bootstrap
    name = unique("seek")
    keys = {TopicPartition(f"{name}.in", number): keys_of_partition(number, 2, key_count) for number in range(2)}
    first, second = keys
    app = App(name, bootstrap, commit_interval_ms=20)
    app.stream(first.topic, key=str).group_by_key().count(name="counts").to_stream().to(f"{name}.out", value=int)

    async def main() -> None:
        await create(bootstrap, {first.topic: 2, f"{name}.out": 1})
        for place, own in keys.items():
            await send(bootstrap, place, [(key, b"", 0) for key in own])
        async with Admin(bootstrap) as admin:
            async with running(app):
                await wait_committed(admin, name, dict.fromkeys(keys, key_count))
            for place, own in keys.items():
                await send(bootstrap, place, [(own[0], b"skipped", 0)])
            await seek(admin, tool, name, dict.fromkeys(keys, key_count + 1))
            await admin.delete_records(dict.fromkeys(keys, key_count + 1))
        await send(bootstrap, second, [(keys[first][0], b"", 0)])
        async with running(app) as worker:
            *_, last = await read_records(bootstrap, f"{name}.out", 2 * key_count + 1)
            warnings = worker.inspector.warnings()
        if tool == "ottla" or key_count > 1:
            assert (int.from_bytes(last.value or b""), warnings) == (2, [])
        else:
            assert warnings[0].startswith(f"equal keys of {first.topic} are in different partitions")

    run(main())
