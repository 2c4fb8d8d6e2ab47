"""A share group on three brokers, whose consumers and brokers are killed while records are produced."""

from __future__ import annotations

import itertools
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random

from chaos.shares.consumer import CLIENTS, GROUP, TOPIC
from chaos.shares.journal import Event, Job, read_events
from harness.processes import end, spawn, wait_until
from harness.several import OttlaCluster, wait_in_sync
from ottla.client import ConfigResource, KafkaError
from ottla.client.sync import Admin, Producer
from ottla.operations.errors import raise_first

TESTS = Path(__file__).resolve().parents[2]
PARTITIONS = 3
SECONDS = 120.0
BROKER_CONFIG = {
    "offsets.topic.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "share.coordinator.snapshot.update.records.per.snapshot": "20",
    "share.coordinator.state.topic.prune.interval.ms": "2000",
    "group.share.min.heartbeat.interval.ms": "300",
    "group.share.heartbeat.interval.ms": "300",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.session.timeout.ms": "3000",
    "group.share.session.timeout.ms": "3000",
    "group.share.min.record.lock.duration.ms": "3000",
    "group.share.record.lock.duration.ms": "3000",
    "group.share.max.delivery.count.limit": "25",
}
# A record that reaches the delivery limit is dropped by design. This is the highest limit.
GROUP_CONFIG = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": "25"}


class Member:
    """A consumer that gets a new process and a new journal after each kill. It must not exit by itself."""

    def __init__(self, library: str, bootstrap: str, prefix: Path, seed: int) -> None:
        self._command = [sys.executable, "-m", "chaos.shares.consumer", library, bootstrap]
        self._prefix = prefix
        self._seed = seed
        self.journals: list[Path] = []
        self.start()

    def start(self) -> None:
        journal = Path(f"{self._prefix}-{len(self.journals)}.jsonl")
        journal.touch()
        self.journals.append(journal)
        command = [*self._command, str(journal), f"{self._seed} {journal.stem}"]
        self._process = spawn(command, stderr=journal.with_suffix(".log"), cwd=TESTS)

    def check(self) -> None:
        assert self._process.poll() is None, self.journals[-1].with_suffix(".log").read_text()[-3000:]

    def kill(self) -> None:
        end(self._process, signal.SIGKILL)

    def restart(self) -> None:
        self.check()
        self.kill()
        self.start()

    def has_confirmed(self, since_ns: int) -> bool:
        events = read_events(self.journals[-1])
        return any(event.kind == "confirmed" and event.time_ns > since_ns for event in events)


class Run:
    def __init__(self, brokers: OttlaCluster, admin: Admin, members: Sequence[Member], random: Random) -> None:
        self._brokers = brokers
        self._admin = admin
        self._members = members
        self._random = random
        self._producer: Future[None] = Future()
        self.produced: list[Job] = []

    @contextmanager
    def producing(self) -> Iterator[None]:
        """Produce during the block. Afterwards wait until the group has no backlog."""
        stopping = threading.Event()
        with ThreadPoolExecutor(1) as pool, ExitStack() as stack:
            stack.callback(stopping.set)
            self._producer = pool.submit(self._produce, stopping)
            self._wait_for_confirmations(all)
            yield
        self._producer.result()
        self._wait(self._has_no_backlog, "the end of the backlog")

    def kill_consumer(self) -> None:
        self._random.choice(self._members).restart()
        self._wait_for_confirmations(any)

    def kill_broker(self) -> None:
        """Kill a leader. It returns at once, or after the group has continued without it."""
        (topic,) = self._admin.describe_topics([self._random.choice((TOPIC, TOPIC, "__share_group_state"))])
        state = topic.partitions[self._random.randrange(PARTITIONS)]
        node = self._brokers.nodes[state.leader if state.leader >= 0 else state.replicas[0]]
        print(f"{time.monotonic():.3f}: killing {node.data.name}")
        node.kill()
        if self._random.random() < 0.3:
            # Only a new process proves that the last acknowledgements before a kill were lost.
            for member in self._members:
                member.restart()
        if self._random.random() < 0.5:
            self._wait_for_confirmations(any)
        node.start()
        for name in (TOPIC, "__share_group_state", "__consumer_offsets"):
            wait_in_sync(self._admin, name)
        self._wait_for_confirmations(all)

    def restart_everything(self) -> None:
        """Leave only the stored state. Whatever it lacks is delivered to processes that are new."""
        for member in self._members:
            member.check()
            member.kill()
        assert all(node.running() for node in self._brokers.nodes.values()), self._brokers.log_text()
        self._brokers.kill()
        self._brokers.start()
        for member in self._members:
            member.start()
        self._wait_for_confirmations(all)

    def _produce(self, stopping: threading.Event) -> None:
        with Producer(self._brokers.bootstrap) as producer:
            while not stopping.wait(0.05):
                first = len(self.produced)
                sent = {
                    str(number): producer.send_soon(TOPIC, b"%d" % number, partition=number % PARTITIONS)
                    for number in range(first, first + 5 * PARTITIONS)
                }
                for value, delivery in sent.items():
                    stored = delivery.result()
                    self.produced.append(Job(stored.partition, stored.offset, value))

    def _has_no_backlog(self) -> bool:
        progress = self._admin.share_group_offsets(GROUP)
        return len(progress) == PARTITIONS and all(
            not isinstance(known, KafkaError) and known.lag == 0 for known in progress.values()
        )

    def _wait_for_confirmations(self, quantifier: Callable[[Iterator[bool]], bool]) -> None:
        now_ns = time.monotonic_ns()
        self._wait(
            lambda: quantifier(member.has_confirmed(now_ns) for member in self._members),
            f"confirmed acknowledgements at {quantifier.__name__} of the consumers",
        )

    def _wait(self, condition: Callable[[], bool], what: str) -> None:
        def is_met() -> bool:
            for member in self._members:
                member.check()
            if self._producer.done():
                self._producer.result()
            return condition()

        wait_until(is_met, seconds=SECONDS, what=what, pause=0.2)


def run(directory: Path, *, kills: int, seed: int, launcher: Sequence[str] = ()) -> tuple[list[Job], list[Event]]:
    """Kill brokers and consumers in turns. Return the produced records, and the events of all consumers."""
    brokers = OttlaCluster(directory / "brokers", config=BROKER_CONFIG)
    for node in brokers.nodes.values():
        node.launcher = list(launcher or node.launcher)
    with ExitStack() as stack:
        stack.callback(brokers.kill)
        brokers.start()
        admin = stack.enter_context(Admin(brokers.bootstrap))
        raise_first(admin.alter_configs({ConfigResource("group", GROUP): GROUP_CONFIG}))
        admin.create_topic(TOPIC, partitions=PARTITIONS, replication_factor=3, config={"min.insync.replicas": "2"})
        members = []
        for library, letter in itertools.product(CLIENTS, "ab"):
            members.append(Member(library, brokers.bootstrap, directory / f"{library}-{letter}", seed))
            stack.callback(members[-1].kill)
        group = Run(brokers, admin, members, Random(seed))
        with group.producing():
            for kill in itertools.islice(itertools.cycle((group.kill_broker, group.kill_consumer)), kills):
                kill()
            group.restart_everything()
    return group.produced, [event for member in members for path in member.journals for event in read_events(path)]
