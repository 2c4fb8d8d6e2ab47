"""Generated applications and SQL queries on two processes that are killed in their backlog give the batch result.

Covers: streams/event_time, streams/runtime/watermarks.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from harness import seeds
from harness.clusters import Cluster
from harness.event_time.brokers import is_drained, read_all, recent_hour_ms, wait_drained, write_zones
from harness.event_time.cases import KINDS, Case
from harness.event_time.instances import Member, Sample
from harness.processes import end
from harness.streams import create, run
from ottla.client import Admin, Delivery, Producer

pytestmark = pytest.mark.timeout(240)

BATCH_BYTES = 1_000
"""A fetch returns at least one batch, so small fetches need small batches."""
KILLS = 3
IN_CI = (("windows", 3), ("stream_join", 3), ("sql_table_join", 5))
SEEDS_FOR_EACH_KIND = 4
SAMPLES = [
    *((kind, seeds.seed(seed)) for kind, seed in IN_CI),
    *(
        pytest.param(kind, seeds.seed(100 + number), marks=pytest.mark.soak)
        for number, kind in enumerate(KINDS * SEEDS_FOR_EACH_KIND)
    ),
]


async def write_backlog(bootstrap: str, case: Case) -> None:
    await create(bootstrap, {topic.name: topic.partitions for topic in case.topics})
    async with Producer(bootstrap, batch_size=BATCH_BYTES) as producer:
        delivery = Delivery()
        for event in case.events:
            record = (event.owner.encode(), event.value)
            await producer.send_many(
                event.topic, [record], partition=event.partition, timestamp_ms=event.time, delivery=delivery
            )
        await delivery


async def print_progress(members: list[Member], kills: int) -> None:
    """Show where an application is stuck."""
    print(f"{kills} kills", *(member.log.read_text() for member in members), sep="\n")
    async with asyncio.timeout(10), Admin(members[0].bootstrap) as admin:
        print(await admin.describe_groups([members[0].name]), await admin.group_offsets(members[0].name), sep="\n")


async def process_with_kills(members: list[Member], records: int, random: Random) -> int:
    """Run the members until their input is committed, and start killed ones again. Return the number of kills."""
    app = members[0].application()
    inputs = set(app.topology.readers())
    kills = 0

    def next_life(member: Member) -> Member:
        return replace(member, records_until_kill=random.randint(records // 8, records // 4) if kills < KILLS else None)

    processes = {member: next_life(member).start() for member in members}
    try:
        async with Admin(members[0].bootstrap) as admin:
            while not await is_drained(admin, app.name, inputs):
                for member, process in processes.items():
                    if (status := process.poll()) is not None:
                        assert status == -signal.SIGKILL, member.log.read_text()
                        end(process)
                        kills += 1
                        processes[member] = next_life(member).start()
                await asyncio.sleep(0.1)
    except asyncio.CancelledError:
        await print_progress(members, kills)
        raise
    finally:
        for process in processes.values():
            end(process)
    return kills


@pytest.mark.parametrize(("kind", "seed"), SAMPLES)
def test_the_result_equals_a_batch_computation(
    cluster: Cluster, unique: Callable[[str], str], tmp_path: Path, kind: str, seed: int
) -> None:
    name, bootstrap = unique("sample"), cluster.bootstrap
    sample = Sample(kind=kind, seed=seed, start_ms=recent_hour_ms())
    case = sample.case(name)
    members = [
        Member(name=name, bootstrap=bootstrap, directory=str(tmp_path / member), sample=sample)
        for member in ("first", "second")
    ]

    async def main() -> None:
        await create(bootstrap, {f"{name}-out": 2, f"{name}-late": 1})
        await write_backlog(bootstrap, case)
        kills = await process_with_kills(members, len(case.events), Random(seed))
        late = await read_all(bootstrap, f"{name}-late")
        actual = case.read([(record.key, record.value) for record in await read_all(bootstrap, f"{name}-out")])
        assert len(late) == 0, case.description
        assert dict(actual) == dict(case.expected), case.description
        assert kills >= 2

    run(main(), 200)


def test_moving_tasks_get_an_owner_after_a_static_member_is_killed_between_the_rounds_of_a_rebalance(
    cluster: Cluster, unique: Callable[[str], str], tmp_path: Path
) -> None:
    name, bootstrap, partitions = unique("moving"), cluster.bootstrap, 4
    first, second = (Member(name=name, bootstrap=bootstrap, directory=str(tmp_path / member)) for member in "ab")

    async def process_a_record_of_each_partition() -> None:
        for partition in range(partitions):
            await write_zones(bootstrap, f"{name}-in", partition, [("north", recent_hour_ms())])
        await wait_drained(bootstrap, name, set(first.application().topology.readers()))

    async def main() -> None:
        await create(bootstrap, {f"{name}-in": partitions, f"{name}-out": 1, f"{name}-late": 1})
        with ExitStack() as processes:
            owner = replace(first, dies_on_revocation=True).start()
            processes.callback(end, owner)
            await process_a_record_of_each_partition()
            processes.callback(end, second.start())
            assert await asyncio.to_thread(owner.wait) == -signal.SIGKILL
            processes.callback(end, first.start())
            await process_a_record_of_each_partition()

    run(main())
