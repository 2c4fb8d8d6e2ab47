"""`--at` gives each moment of generated histories (`harness.moments`), or names the topics for which it cannot."""

import asyncio
import os
import shutil
from pathlib import Path
from random import Random

import pytest

from harness import seeds
from harness.backup_copies import Backup
from harness.clusters import ApacheNode, OttlaNode
from harness.moments.history import History
from harness.moments.restored import read_restored
from harness.moments.rules import Case, judge
from ottla.backup.restore.run import Request, prepare_restore
from ottla.client import Admin, Producer
from ottla.storage.disk import UnsyncedDisk

STEPS = 7
SMALL = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
SOAK_CASES = int(os.environ.get("OTTLA_MOMENT_CASES", "10"))
TRIMMED_BEFORE_FIRST_COPY = 51
"""The seed of a history in which a partition is created, written and trimmed between two restore points."""


async def no_sample() -> None:
    pass


async def check_history(bootstrap: str, home: Path, seed: int) -> None:
    """Odd seeds have the samples of `create --follow`."""
    backup = Backup(home / "backup", bootstrap)
    is_sampled = seed % 2 == 1
    rng = Random(seed)
    async with (
        Admin(bootstrap) as admin,
        Producer(bootstrap, transactional_id="sum") as query,
        Producer(bootstrap, transactional_id="alert") as alerter,
    ):
        history = History(bootstrap, admin, query, alerter, rng)
        await history.open_shop()
        await backup.create()
        for _ in range(2):
            async with backup.creator(is_full=rng.random() < 0.3) as creator:
                await history.run(STEPS, sample=creator.sampler.sample if is_sampled else no_sample)
                await creator.create_point()
    for moment in history.moments:
        with backup.store() as store:
            request = Request(data=str(home / "restored"), at_ms=moment.state.time_ms)
            restore = await prepare_restore(store, request, disk=UnsyncedDisk())
            report = await restore.run()
        assert (report.moment_ms, report.deviations) == (request.at_ms, restore.deviations)
        named = {topic for deviation in restore.deviations for topic in deviation.topics}
        case = Case(moment=moment, restored=read_restored(home / "restored"), named=named, is_sampled=is_sampled)
        breaches = judge(case)
        assert not breaches, "\n".join(map(str, (*breaches, request.at_ms, *history.steps, *report.deviations)))
        shutil.rmtree(home / "restored")


@pytest.mark.parametrize(
    ("node_class", "seed"),
    [
        *((OttlaNode, seed) for seed in (0, 1, TRIMMED_BEFORE_FIRST_COPY)),
        *(pytest.param(OttlaNode, seed + 2, marks=pytest.mark.soak) for seed in seeds.several(SOAK_CASES)),
        *(pytest.param(ApacheNode, seed, marks=pytest.mark.soak) for seed in seeds.several(2)),
    ],
)
def test_each_moment_is_restored(node_class: type[OttlaNode | ApacheNode], seed: int, tmp_path: Path) -> None:
    node = node_class(tmp_path / "source", config=SMALL)
    node.start()
    try:
        asyncio.run(check_history(node.bootstrap, tmp_path, seed))
    finally:
        node.kill()
