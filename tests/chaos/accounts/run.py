"""Twenty writers race on 100 accounts on three brokers. Each round changes the leaders and kills one.

Others append to two keys at once in the same topic, and to people who are erased meanwhile (``people``).
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from random import Random

from chaos.accounts.people import JOINT_ACCOUNTS, PairWriter, People
from chaos.accounts.writers import THINK_SECONDS_MAX, TOPIC, Client, ConfluentClient, StoreClient, Writer
from harness.accounts import Journal, Stored, violations
from harness.clusters import OttlaNode
from harness.erasures import SHORT_DEADLINE, files_with, wait_erased
from harness.key_histories import INDEXED, SECONDS, SMALL_BUFFER, Histories, histories, index_files, move, scan
from harness.processes import wait_until
from harness.several import OttlaCluster, wait_in_sync
from ottla.client.sync import Admin, EventStore

ACCOUNTS = [b"account-%d" % number for number in range(100)]
PARTITIONS = 3
RIVALS = 2
"""So many writers in a row get the same account."""
BROKER_CONFIG = {**SMALL_BUFFER, "auto.leader.rebalance.enable": "false", "transaction.state.log.num.partitions": "3"}
TOPIC_CONFIG = {**INDEXED, **SHORT_DEADLINE, "min.insync.replicas": "2", "internal.segment.bytes": "8000"}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


class Race:
    def __init__(
        self, brokers: OttlaCluster, admin: Admin, writers: Sequence[Writer | PairWriter], people: People, rng: Random
    ) -> None:
        self._brokers = brokers
        self._admin = admin
        self._writers = writers
        self._people = people
        self._rng = rng
        self._running: list[Future[None]] = []

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Write during the block. Afterwards every writer must still succeed."""
        stopping = threading.Event()
        accounts = itertools.cycle([account for account in ACCOUNTS for _ in range(RIVALS)])
        with ThreadPoolExecutor(len(self._writers)) as pool, ExitStack() as stack:
            stack.callback(stopping.set)
            self._running = [pool.submit(writer.run, accounts, stopping) for writer in self._writers]
            self._wait_for_appends(len(ACCOUNTS) // 2)
            yield
            before = {writer: writer.acknowledged for writer in self._writers}
            self._wait(lambda: all(writer.acknowledged > before[writer] for writer in before), "all writers")
        for running in self._running:
            running.result()

    def round(self, number: int) -> None:
        nodes = self._brokers.nodes
        replicas = [self._rng.sample(list(nodes), len(nodes)) for _ in range(PARTITIONS)]
        move(self._admin, TOPIC, replicas)
        self._wait_for_appends(10)
        node_ids = self._rng.choice(replicas)
        leader, *followers = (nodes[node_id] for node_id in node_ids)
        # The kill comes during a rewrite, and the next erasure while the broker is away.
        self._people.erase_one()
        self._kill_during_appends(leader, self._rng.choice(followers))
        self._people.erase_one()
        if number % 3 == 0:
            self._damage_index(leader)
        if number % 2 == 0:
            self._wait_for_appends(10)
        if number % 4 == 0:
            self._wait(partial(self._is_overdue_only_on, node_ids[0]), "the erasures of the other replicas")
        leader.start()
        wait_in_sync(self._admin, TOPIC)

    def _is_overdue_only_on(self, node_id: int) -> bool:
        """If so, the others have removed the tombstones, and that broker will never see the key again."""
        statuses = self._admin.describe_erasures(TOPIC)
        return {status.broker for status in statuses} == {node_id} and any(status.overdue_ms for status in statuses)

    def _kill_during_appends(self, leader: OttlaNode, follower: OttlaNode) -> None:
        """Kill a leader with appends that one follower lacks. The election decides whether they are truncated."""
        follower.pause()
        try:
            time.sleep(self._rng.uniform(0, THINK_SECONDS_MAX))
            assert leader.running(), leader.log_text()[-3000:]
            leader.kill()
        finally:
            follower.resume()

    def _damage_index(self, node: OttlaNode) -> None:
        for path in index_files(node.data, TOPIC):
            content = bytearray(path.read_bytes())
            position = self._rng.randrange(len(content))
            match self._rng.choice(("delete", "truncate", "flip", "keep")):
                case "delete":
                    path.unlink()
                case "truncate":
                    path.write_bytes(content[:position])
                case "flip":
                    content[position] ^= 1
                    path.write_bytes(content)

    def _wait_for_appends(self, count: int) -> None:
        goal = self._acknowledged() + count
        self._wait(lambda: self._acknowledged() >= goal, f"{count} acknowledged appends")

    def _acknowledged(self) -> int:
        return sum(writer.acknowledged for writer in self._writers)

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        def is_met() -> bool:
            for running in self._running:
                if running.done():
                    running.result()
            return condition()

        wait_until(is_met, seconds=SECONDS, what=what)


def run(directory: Path, *, kills: int, seed: int, launcher: Sequence[str] = ()) -> tuple[list[str], Counter[str]]:
    """Return the violations, and the number of appends by client and outcome."""
    brokers = OttlaCluster(directory, config=BROKER_CONFIG)
    for node in brokers.nodes.values():
        node.launcher = list(launcher or node.launcher)
    journal = Journal([*ACCOUNTS, *JOINT_ACCOUNTS])
    with ExitStack() as stack:
        stack.callback(brokers.kill)
        brokers.start()
        admin = stack.enter_context(Admin(brokers.bootstrap))
        admin.create_topic(TOPIC, partitions=PARTITIONS, replication_factor=3, config=TOPIC_CONFIG)
        wait_in_sync(admin, TOPIC)
        stores = [stack.enter_context(EventStore(brokers.bootstrap, TOPIC, compression=codec)) for codec in CODECS]
        people = People(stores[0])
        pair_writers = [PairWriter(f"pair-{number}", stores[number], people, journal, seed) for number in (1, 2, 3)]
        writers = _open_writers(stack, brokers.bootstrap, stores, journal, seed)
        race = Race(brokers, admin, [*writers, *pair_writers], people, Random(seed))
        with race.writing():
            for number in range(kills):
                race.round(number)
        people.erase_all()
        wait_erased(admin, TOPIC)
        scanned = scan(brokers.bootstrap, TOPIC)
        differences = list(_compare_replicas(admin, list(brokers.nodes), scanned))
        differences += [f"not-erased: {path} has an erased key" for path in files_with(directory, people.erased)]
    assert all(index_files(node.data, TOPIC) for node in brokers.nodes.values()), "the index never reached the disk"
    log = {
        account: [Stored.decode(row.offset, row.value) for row in rows]
        for account, rows in scanned.items()
        if account not in people.erased
    }
    return violations(journal, log) + differences + people.violations, _count_outcomes(journal, log)


def _open_writers(
    stack: ExitStack, bootstrap: str, stores: Sequence[EventStore[bytes]], journal: Journal, seed: int
) -> list[Writer]:
    """Return ten writers of each library. Six share a client, in which a conflict must not fail another append."""
    ours = [StoreClient(store) for store in stores]
    theirs = [
        stack.enter_context(closing(ConfluentClient(bootstrap, codec, idempotent=number < 3)))
        for number, codec in enumerate(CODECS)
    ]
    clients: list[Client] = [*ours, *theirs, *5 * [ours[0], theirs[0]]]
    return [
        Writer(f"writer-{number}", client, stores[number % len(stores)], journal, seed)
        for number, client in enumerate(clients)
    ]


def _compare_replicas(admin: Admin, nodes: list[int], scanned: Histories) -> Iterator[str]:
    for leader in nodes:
        followers = [node for node in nodes if node != leader]
        move(admin, TOPIC, PARTITIONS * [[leader, *followers]])
        indexed = histories(admin, TOPIC, ACCOUNTS + JOINT_ACCOUNTS)
        for account in ACCOUNTS + JOINT_ACCOUNTS:
            if indexed.get(account) != scanned.get(account):
                yield f"wrong-history: the history on broker {leader} differs from the scan ({account.decode()})"


def _count_outcomes(journal: Journal, log: dict[bytes, list[Stored]]) -> Counter[str]:
    written = {stored.entry.append for history in log.values() for stored in history}
    counts = Counter[str]()
    for append in journal.all_appends():
        counts[f"{append.client}: {append.outcome}"] += 1
        if append.outcome != "acknowledged" and append.name in written:
            counts[f"{append.client}: {append.outcome}, but written"] += 1
    return counts
