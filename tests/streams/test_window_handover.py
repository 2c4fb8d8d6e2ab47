"""A stopped Kafka Streams application with windowed state is continued by Ottla, and the reverse."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.event_time.brokers import read_all, recent_hour_ms, wait_drained, write_zones
from harness.streams import create, read_values, run, running
from harness.streams_oracle import java_application
from harness.streams_oracle.functions import add, group, initial, join
from ottla.client import Producer
from ottla.streams import App, Table, Tumbling
from ottla.streams.event_time.stamps import HEADER

pytestmark = [pytest.mark.interop, pytest.mark.usefixtures("java_topologies"), pytest.mark.timeout(200)]

RETENTION_MS = 3_600_000
WINDOWS = {"size_ms": 10, "retention_ms": RETENTION_MS}
TURNS = [
    ([("a", 1), ("b", 11), ("c", 12)], ["0+a"]),
    ([("late", 2), ("d", 13), ("e", 21)], ["0+b+c+d"]),
    ([("f", 22), ("g", 31)], ["0+e+f"]),
]
"""The records of each run and its results. A window that is emitted again would come before these."""
SUPPRESSED_TURNS = [
    ([("a", 1), ("b", 11), ("c", 12)], ["0+a+b"]),
    ([("X", 22), ("Y", 23)], ["0+a+b+c"]),
    ([("d", 32)], ["0+X+Y"]),
]
"""Upper-case values have another key, so that each run emits a change from the buffer of the previous one."""
JOIN_TURNS = [
    ([("left", "lone", "b", 1), ("left", "key", "a", 2), ("right", "key", "x", 3)], ["a&x"]),
    ([("right", "key", "y", 4), ("left", "lone", "c", 9), ("left", "key", "d", 13)], ["a&y", "b&null", "d&x", "d&y"]),
    ([("right", "key", "z", 14), ("right", "key", "w", 22)], ["d&z", "c&null", "d&w"]),
]
"""Topics, keys, values and timestamps. Each run finds a match, and an unmatched record, of the previous one."""


@asynccontextmanager
async def taking_turn(
    turn: int, app: App, topology: str, parameters: dict[str, Any], directory: Path
) -> AsyncIterator[None]:
    """Run Ottla's application in the second turn, and Java's, without local state, in the others."""
    if turn == 1:
        async with running(app):
            yield
    else:
        with java_application(topology, app.name, app.config["bootstrap.servers"], directory / str(turn), **parameters):
            yield


@pytest.mark.parametrize(
    ("topology", "parameters", "turns"),
    [
        ("tumbling", {**WINDOWS, "emit": "close"}, TURNS),
        ("tumbling", {**WINDOWS, "emit": "suppress"}, TURNS[:2]),
        ("aggregate", {"time_limit_ms": 10}, SUPPRESSED_TURNS),
    ],
    ids=["on window close", "until window closes", "until time limit"],
)
def test_java_and_ottla_take_turns(
    cluster: Cluster,
    unique: Callable[[str], str],
    tmp_path: Path,
    *,
    topology: str,
    parameters: dict[str, Any],
    turns: list[tuple[list[tuple[str, int]], list[str]]],
) -> None:
    name, bootstrap = unique("handover"), cluster.bootstrap
    app = App(name, bootstrap, exactly_once=True)
    grouped = app.stream(f"{name}-input", key=str, value=str).group_by_key()
    result: Table[Any, str]
    if topology == "tumbling":
        result = grouped.window(Tumbling(10, retention=RETENTION_MS)).aggregate(initial, add, value=str, name="result")
    else:
        result = grouped.aggregate(initial, add, value=str, name="result").suppress(10, name="suppress")
    result.to_stream(emit="final" if topology == "tumbling" else None).to(f"{name}-output")

    async def main() -> None:
        await create(bootstrap, {f"{name}-input": 1, f"{name}-output": 1})
        origin = time.time_ns() // 10**7 * 10  # The changelog's retention would delete older windows.
        expected: list[bytes] = []
        for turn, (records, results) in enumerate(turns):
            async with Producer(bootstrap, transactional_id=name) as producer, producer.transaction():
                for value, timestamp in records:
                    key = b"upper" if value.isupper() else b"lower"
                    await producer.send(f"{name}-input", value.encode(), key=key, timestamp_ms=origin + timestamp)
            expected += [value.encode() for value in results]
            async with taking_turn(turn, app, topology, parameters, tmp_path):
                assert await read_values(bootstrap, f"{name}-output", len(expected)) == expected

    run(main(), 180)


def test_java_and_ottla_take_turns_in_a_join(cluster: Cluster, unique: Callable[[str], str], tmp_path: Path) -> None:
    name, bootstrap = unique("handover"), cluster.bootstrap
    app, parameters = App(name, bootstrap, exactly_once=True), {"kind": "left", "before_ms": 10, "after_ms": 10}
    left, right = (app.stream(f"{name}-{side}", key=str, value=str) for side in ("left", "right"))
    left.left_join(right, join, within=10, name="join", value=str).to(f"{name}-output")

    async def main() -> None:
        await create(bootstrap, {f"{name}-{topic}": 1 for topic in ("left", "right", "output")})
        origin = time.time_ns() // 10**6
        expected: list[bytes] = []
        for turn, (records, results) in enumerate(JOIN_TURNS):
            async with Producer(bootstrap) as producer:
                for side, key, value, offset_ms in records:
                    await producer.send(
                        f"{name}-{side}", value.encode(), key=key.encode(), timestamp_ms=origin + offset_ms
                    )
            expected += [value.encode() for value in results]
            async with taking_turn(turn, app, "stream_stream_join", parameters, tmp_path):
                assert await read_values(bootstrap, f"{name}-output", len(expected)) == expected

    run(main(), 180)


def test_each_continues_with_the_disordered_records_that_the_other_has_repartitioned(
    cluster: Cluster, unique: Callable[[str], str], tmp_path: Path
) -> None:
    name, bootstrap, origin = unique("handover"), cluster.bootstrap, recent_hour_ms()
    source, repartition, output = f"{name}-input", f"{name}-groups-repartition", f"{name}-output"
    app = App(name, bootstrap, exactly_once=True)
    grouped = app.stream(source, key=str, value=str).group_by(group, key=str, name="groups")
    totals = grouped.window(Tumbling(10, retention=RETENTION_MS)).aggregate(initial, add, value=str, name="result")
    totals.to_stream(emit="final").to(output)

    async def write(*times: int) -> None:
        await write_zones(bootstrap, source, 0, [(f"g:{time_ms}", origin + time_ms) for time_ms in times])

    @asynccontextmanager
    async def blocked_readers() -> AsyncIterator[None]:
        """An open transaction keeps the records that follow it in the repartition topic."""
        with suppress(InterruptedError):
            async with Producer(bootstrap, transactional_id=name) as producer, producer.transaction():
                for partition in range(2):
                    await producer.send(repartition, b"aborted", key=b"g", partition=partition)
                await producer.flush()
                yield
                raise InterruptedError

    async def leave_over(blocking: AsyncExitStack, *times: int) -> None:
        await blocking.enter_async_context(blocked_readers())
        await write(*times)
        await wait_drained(bootstrap, name, [source])

    async def main() -> None:
        await create(bootstrap, {source: 2, output: 1})
        # Kafka Streams writes no order times, so Ottla sorts what it has left over by timestamp.
        expected = [b"0+g:5+g:3", b"0+g:12+g:18+g:14", b"0+g:21+g:24+g:28"]
        await write(5, 3, 12)
        async with AsyncExitStack() as blocking, running(app):
            assert await read_values(bootstrap, output, 1) == expected[:1]
            await leave_over(blocking, 18, 14, 21)
        assert [key for key, _ in (await read_all(bootstrap, repartition))[-2].headers] == [HEADER]
        async with AsyncExitStack() as blocking:
            with java_application("tumbling", name, bootstrap, tmp_path, regroup=True, emit="close", **WINDOWS):
                assert await read_values(bootstrap, output, 2) == expected[:2]
                await leave_over(blocking, 28, 24, 31)
        async with running(app):
            assert await read_values(bootstrap, output, len(expected)) == expected

    run(main(), 180)
