"""The faults and changes that the shop must survive. Each ends only by what systemd or its cause would do."""

import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from threading import Event

from harness.processes import descendants, wait_until
from harness.shop.application import Shop
from harness.shop.health import PATIENCE_SECONDS
from harness.shop.journal import Journal
from harness.shop.oracle import LARGE_CENTS
from harness.shop.program import Program
from harness.shop.workload import Workload
from harness.small_disks import FOREIGN_FILE, SmallDisk

SMALL_DISK_NODE = 3
FULL_SECONDS = 20.0
CRASH_SECONDS = 0.5
ADDED_NODE = 4
POOL_WORKER = "ottla.services.pool"
SERVICES_PROCESS = "ottla.cli.launch.services_process"


@dataclass(frozen=True, kw_only=True)
class Faults:
    shop: Shop
    workload: Workload
    journal: Journal
    disk: SmallDisk
    random: Random
    say: Callable[[str], None]

    def kill_broker(self) -> None:
        """Kill a node, and with it the services that it runs."""
        number = self.random.choice(list(self.shop.cluster.nodes))
        node = self.shop.cluster.nodes[number]
        self._kill_until_named(node, rf"^brokers: .*\b{number}\b")
        node.wait_for_output("ready bootstrap=")

    def kill_queue_worker(self) -> None:
        """Kill a worker that restarts at once, so that only its locked jobs are late."""
        worker = self.random.choice(self.shop.workers)
        worker.kill()
        worker.start()

    def lose_queue_worker(self) -> None:
        worker = self.random.choice(self.shop.workers)
        self._kill_until_named(worker, rf"share group {worker.name}: it has no members")

    def kill_backup(self) -> None:
        self._kill_until_named(self.shop.backup, r"^backups?: ")

    def kill_pool_worker(self) -> None:
        """Kill a process that runs queries and connectors. Ottla replaces it."""
        self._kill_child(POOL_WORKER)

    def kill_services(self) -> None:
        """Kill the process of a node's registry, Connect, SQL and REST proxy. Ottla replaces it."""
        self._kill_child(SERVICES_PROCESS)

    def crash_pool_workers(self) -> None:
        """Kill each replacement too. A single kill can be over before a health check has started."""
        number, _ = self._choose_child(POOL_WORKER)
        self._kill_children_until_named(number, POOL_WORKER, r"has failed.*: the worker process was killed by signal 9")

    def crash_services(self) -> None:
        number, _ = self._choose_child(SERVICES_PROCESS)
        url = re.escape(self.shop.cluster.url("registry", number))
        self._kill_children_until_named(number, SERVICES_PROCESS, rf"^schema registry: .*{url}")

    def kill_database(self) -> None:
        self.shop.database.kill()
        self._hold_until_named(r"connector shop-capture\b.*OperationalError")
        self.shop.database.start()

    def add_column(self) -> None:
        self.shop.database.value("ALTER TABLE orders ADD COLUMN channel text NOT NULL DEFAULT 'web'", "shop")

    def widen_column(self) -> None:
        self.shop.database.value("ALTER TABLE orders ALTER COLUMN cents TYPE bigint", "shop")
        self.workload.cents_max = 2**34

    def change_query(self) -> None:
        """Add an aggregate to the revenue, with a new topic for it and the sink, as docs/operate/apply.md says."""
        queries, manifest = self.shop.files / "queries.sql", self.shop.files / "shop.toml"
        large = f"SUM(CASE WHEN cents >= {LARGE_CENTS} THEN 1 ELSE 0 END) AS `large`"
        _edit(queries, " FROM sales GROUP BY", f", {large} FROM sales GROUP BY")
        _edit(queries, "KAFKA_TOPIC='revenue'", "KAFKA_TOPIC='revenue_by_size'")
        _edit(manifest, '"revenue,', '"revenue_by_size,')
        self.shop.apply("--allow-losses")
        self.journal.is_query_changed = True

    def fill_disk(self) -> None:
        """Take all but a part of the broker's reserve, so that it refuses records and keeps running."""
        self.disk.fill_until(free_bytes=self.disk.capacity // 25)
        self._hold_until_named(rf"^log directories: .* of broker {SMALL_DISK_NODE} is full")
        time.sleep(FULL_SECONDS)
        (self.disk.root / FOREIGN_FILE).unlink()

    def add_and_remove_broker(self) -> None:
        """Add a broker, wait until the balancer has given it replicas, and decommission it."""
        cluster = self.shop.cluster
        node = cluster.add_node(ADDED_NODE)
        node.wait_for_output("ready bootstrap=")

        def is_balanced() -> bool:
            has_replicas = bool(cluster.admin.json("partition", "list", "--broker", ADDED_NODE))
            return has_replicas and "completed" in cluster.admin.run("cluster", "balancer")

        wait_until(is_balanced, seconds=PATIENCE_SECONDS, what="the balancer", pause=3)
        cluster.admin.run("cluster", "decommission", ADDED_NODE, "--yes")
        assert node.process is not None
        assert node.process.wait(PATIENCE_SECONDS) == 0, node.describe_exit()
        cluster.nodes.pop(ADDED_NODE).kill()

    def _kill_until_named(self, program: Program, pattern: str) -> None:
        self.say(f"  {program.name}")
        program.kill()
        self._hold_until_named(pattern)
        program.start()

    def _hold_until_named(self, pattern: str) -> None:
        self.say(f"  health: {self.shop.health.wait_until_named(pattern)}")
        time.sleep(self.random.uniform(0, 10))
        self.shop.health.check_named(pattern)

    def _kill_children_until_named(self, number: int, module: str, pattern: str) -> None:
        is_named = Event()

        def keep_killing() -> None:
            while not is_named.wait(CRASH_SECONDS):
                for pid in self._children(number, module):
                    _kill(pid)

        with ThreadPoolExecutor(1) as pool:
            killing = pool.submit(keep_killing)
            try:
                self.say(f"  health: {self.shop.health.wait_until_named(pattern)}")
            finally:
                is_named.set()
        killing.result()

    def _kill_child(self, module: str) -> None:
        _, pid = self._choose_child(module)
        _kill(pid)

    def _choose_child(self, module: str) -> tuple[int, int]:
        """Return the number of a node, and one of its processes that run a module."""
        deadline, numbers = time.monotonic() + PATIENCE_SECONDS, self.shop.cluster.service_nodes
        while not (found := [(number, pid) for number in numbers for pid in self._children(number, module)]):
            assert time.monotonic() < deadline, f"no node runs {module}"
            time.sleep(1)
        number, pid = self.random.choice(found)
        self.say(f"  process {pid} of node-{number}")
        return number, pid

    def _children(self, number: int, module: str) -> Iterator[int]:
        process = self.shop.cluster.nodes[number].process
        assert process is not None
        for pid in descendants(process.pid):
            with suppress(FileNotFoundError, ProcessLookupError):
                if module in Path(f"/proc/{pid}/cmdline").read_text():
                    yield pid


Fault = Callable[[Faults], None]
QUICK: tuple[Fault, ...] = (Faults.kill_broker, Faults.kill_queue_worker, Faults.kill_pool_worker, Faults.kill_database)
REPEATABLE: tuple[Fault, ...] = (
    *QUICK,
    Faults.kill_services,
    Faults.crash_pool_workers,
    Faults.crash_services,
    Faults.lose_queue_worker,
    Faults.kill_backup,
    Faults.fill_disk,
)
ALL: tuple[Fault, ...] = (
    *REPEATABLE,
    Faults.add_column,
    Faults.widen_column,
    Faults.change_query,
    Faults.add_and_remove_broker,
)


def _kill(pid: int) -> None:
    with suppress(ProcessLookupError):  # An idle worker exits by itself.
        os.kill(pid, signal.SIGKILL)


def _edit(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert text.count(old) == 1, f"{file.name} no longer has {old!r}"
    file.write_text(text.replace(old, new))
