"""One run: the shop opens, suffers one fault after another under traffic, and is compared with the journal."""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

from harness.processes import wait_until
from harness.shop import resources
from harness.shop.application import PERMISSIONS, Shop, new_database, new_shop
from harness.shop.cleanup import shorten_segments
from harness.shop.faults import REPEATABLE, SMALL_DISK_NODE, Fault, Faults
from harness.shop.health import PATIENCE_SECONDS
from harness.shop.journal import Journal
from harness.shop.oracle import Results
from harness.shop.resources import SAMPLE_SECONDS
from harness.shop.restore import Moment, run_drill, take_moment, wait_for_backup
from harness.shop.results import check_final_results, read_topic
from harness.shop.workload import Workload, fill_catalog
from harness.small_disks import SmallDisk

DISK_BYTES = 2**30
DISK_BYTES_PER_SECOND = 2**19
"""The small disk is larger in a long run, because the shop keeps all records."""
SAMPLES_MIN = 120
"""A shorter time without faults says nothing about leaks."""


@dataclass(frozen=True, kw_only=True)
class Settings:
    seed: int
    faults: Sequence[Fault]
    """Each happens at least once."""
    fault_seconds: float = 0
    """Until then, those that can be are repeated."""
    calm_seconds: float = 0
    """The traffic after the last fault."""
    service_nodes: Sequence[int] = (1, 2)
    waits_for_health: bool = True
    """Otherwise a fault may hit a shop that is still recovering, and health need be clean only at the end."""
    restores: bool = True


def run_shop(settings: Settings, home: Path, postgres: Path, say: Callable[[str], None]) -> tuple[Journal, Results]:
    """Return the journal and the results, which agree. Raises `AssertionError` or `TimeoutError` otherwise."""
    random = Random(settings.seed)
    with (
        new_database(postgres) as database,
        new_shop(home, database, voters=3, service_nodes=settings.service_nodes) as shop,
    ):
        journal = fill_catalog(shop, random)
        capacity = DISK_BYTES + round(DISK_BYTES_PER_SECOND * (settings.fault_seconds + settings.calm_seconds))
        disk = SmallDisk(shop.cluster.data(SMALL_DISK_NODE), capacity)
        shop.cluster.start({SMALL_DISK_NODE: disk.launcher} if Faults.fill_disk in settings.faults else {})
        say("the cluster runs")
        _open(shop, journal)
        say("the shop is open")

        workload = Workload(shop, journal, random)
        faults = Faults(shop=shop, workload=workload, journal=journal, disk=disk, random=random, say=say)
        with workload.running():
            moment = _inflict(faults, settings)
            if settings.restores:
                wait_for_backup(shop, moment)  # Before short segments let compaction remove what it needs.
            growth = _watch_resources(shop, workload, settings.calm_seconds, say)
        for breach in growth:
            say(breach)
        say(f"{len(journal.changes)} changes, {len(journal.clicks)} clicks and {len(journal.purchases)} purchases")
        assert journal.purchases, "every purchase was refused"
        results = check_final_results(shop, journal)
        shop.cluster.admin.run("plan", shop.files / "shop.toml", "--check")
        say("the results are equal, health is clean, and the cluster matches the manifest")
        if settings.restores:
            shop.kill()
            run_drill(shop, journal, moment, random, say=say)
            say("the restored results are equal, and health is clean")
    assert not growth, "\n".join(growth)
    return journal, results


def _open(shop: Shop, journal: Journal) -> None:
    shop.cluster.admin.run("apply", PERMISSIONS)
    shop.apply()
    for program in (*shop.workers, shop.backup):
        program.start()

    def has_snapshot() -> bool:
        return len(read_topic(shop, "shop.public.products")) == len(journal.catalog)

    # From then on, each change is an event of its own.
    wait_until(has_snapshot, seconds=PATIENCE_SECONDS, what="the snapshot of the products", pause=0.5)


def _inflict(faults: Faults, settings: Settings) -> Moment:
    """Run the faults one after another. Return the moment at which the middle one ended."""
    moments = []
    for fault in _schedule(settings, faults.random):
        time.sleep(faults.random.uniform(2, 6))
        faults.say(fault.__name__)
        fault(faults)
        moments.append(take_moment(faults.shop, faults.journal))
        if settings.waits_for_health:
            faults.shop.health.wait_until_clean()
        faults.workload.check()
    return moments[len(moments) // 2]


def _schedule(settings: Settings, random: Random) -> Iterator[Fault]:
    deadline = time.monotonic() + settings.fault_seconds
    yield from random.sample(settings.faults, len(settings.faults))
    repeatable = [fault for fault in settings.faults if fault in REPEATABLE]
    while repeatable and time.monotonic() < deadline:
        yield random.choice(repeatable)


def _watch_resources(shop: Shop, workload: Workload, seconds: float, say: Callable[[str], None]) -> list[str]:
    """Let the traffic go on without faults. Return what does not level off."""
    history = defaultdict(list)
    if seconds:
        shorten_segments(shop)
    for count in range(round(seconds / SAMPLE_SECONDS)):
        time.sleep(SAMPLE_SECONDS)
        shop.check_alive()
        workload.check()
        samples = resources.take_samples(shop)
        for name, sample in samples.items():
            history[name].append(sample)
        if count % 12 == 0:
            say(resources.describe(samples))
    if seconds < SAMPLES_MIN * SAMPLE_SECONDS:
        say("the time without faults is too short to judge memory, descriptors and disk")
        return []
    rules = (resources.growth_breaches, resources.leaks)
    return [breach for name, samples in history.items() for rule in rules for breach in rule(name, samples)]
