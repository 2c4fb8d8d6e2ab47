"""Plays a history with real processes, and collects the evidence."""

from __future__ import annotations

import itertools
import json
import math
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import confluent_kafka

from harness import clusters
from harness.command import Ottla
from harness.processes import end, spawn
from harness.queues import worker
from harness.queues.checks import Event, Evidence, Record
from harness.queues.history import Fault, History, Job
from harness.queues.worker import DEAD_LETTER_TOPIC, GROUP, READY, TOPIC
from harness.several import OttlaCluster
from ottla.client.sync import Admin, Producer

QUICK_JOIN = {"group.share.min.heartbeat.interval.ms": "500", "group.share.heartbeat.interval.ms": "500"}
"""By default a new member may wait five seconds for its assignment."""
QUICK_EXPIRY = {"group.share.min.session.timeout.ms": "10000", "group.share.session.timeout.ms": "10000"}
"""On Apache Kafka a killed member keeps its partitions until its session expires, by default after 45 seconds."""
TRICKLE_SECONDS = 0.1
LAST = Job(name="last-poison", kind="raise", at=math.inf)
"""It comes when the queue is quiet, so no worker can tell it from an outage."""
RETRIES_SECONDS = 25
"""A poison job that has witnesses is given up sooner."""
_TICK_SECONDS = 0.05

Node = clusters.OttlaNode | clusters.ApacheNode


class Worker:
    """A worker under a process supervisor, which starts it again whenever it has ended."""

    def __init__(self, name: str, mode: str, ottla: Ottla, directory: Path, *, is_fixed: bool) -> None:
        self._name = name
        self._command = _command(mode, is_fixed=is_fixed)
        self._ottla = ottla
        self._directory = directory
        self._starts = itertools.count(1)
        self._process: subprocess.Popen[bytes] | None = None
        self._signal: int | None = None
        self._pause_seconds = 0.0
        self._starts_at = 0.0
        self._started_at = 0.0
        self._log = Path()

    @property
    def is_running(self) -> bool:
        return self._process is not None

    def is_ready(self) -> bool:
        return self.is_running and READY in self._log.read_text()

    def send(self, number: int, *, pause_seconds: float) -> bool:
        """Send a signal, and pause before the next start. Return False if the worker is starting or stopping."""
        if self._process is None or self._signal is not None or not self.is_ready():
            return False
        self._signal = number
        self._pause_seconds = pause_seconds
        self._process.send_signal(number)
        return True

    def retire(self) -> bool:
        """Stop the worker with SIGTERM and for ever. Return True when it has ended."""
        self._starts_at = self._pause_seconds = math.inf
        self.send(signal.SIGTERM, pause_seconds=math.inf)
        return not self.is_running

    def supervise(self, evidence: Evidence) -> None:
        if self._process is not None and self._process.poll() is not None:
            status = end(self._process)
            if not self._may_end_with(status, evidence):
                evidence.wrong_exits.append(f"{self._log.stem} ended with {status}: {self._log.read_text()[-1500:]}")
            self._starts_at = time.monotonic() + self._pause_seconds
            self._process = None
            self._signal = None
            self._pause_seconds = 0.0
        if self._process is None and time.monotonic() >= self._starts_at:
            self._log = self._directory / f"{self._name}-{next(self._starts)}.log"
            self._started_at = time.time()
            environment = self._ottla.environment | {"WORKER": self._log.stem}
            self._process = spawn(self._command, stderr=self._log, env=environment, cwd=self._directory)

    def close(self) -> None:
        if self._process is not None:
            end(self._process, signal.SIGKILL)

    def _may_end_with(self, status: int, evidence: Evidence) -> bool:
        if status == -signal.SIGKILL:
            journal = (self._directory / "journal").read_text().splitlines()
            has_crashed = any(f'"{self._log.stem}"' in line and '"crashed"' in line for line in journal)
            return self._signal == signal.SIGKILL or (has_crashed and "--processes" not in self._command)
        if status == 0:
            return self._signal is not None
        # Clients do not wait for a cluster at their start, unless they are told to.
        log = self._log.read_text()
        had_no_broker = any(self._started_at < back for _, back in evidence.broker_outages)
        return had_no_broker and READY not in log


def _command(mode: str, *, is_fixed: bool) -> list[str]:
    if not mode.startswith("work-"):
        return [sys.executable, "-P", worker.__file__, mode, *(["fixed"] if is_fixed else [])]
    function = ("fixed" if is_fixed else "handle") + ("_async" if mode == "work-asyncio" else "")
    options = ["-t", TOPIC, "-g", GROUP, "--dead-letter-topic", DEAD_LETTER_TOPIC]
    if mode == "work-processes":
        options += ["--processes", "2"]
    return [*clusters.ottla_command(), "work", f"{worker.__file__}:{function}", *options]


class Run:
    def __init__(self, history: History, nodes: Sequence[Node], directory: Path, stack: ExitStack) -> None:
        self._history = history
        self._nodes = nodes
        self._directory = directory
        self._stack = stack
        self._ottla = Ottla(",".join(node.bootstrap for node in nodes), directory)
        self._evidence = Evidence()
        self._workers: list[Worker] = []
        self._faults = list(history.faults)
        self._outage_ends_at = 0.0
        self._began_at = math.inf
        self._restart: Future[None] | None = None
        self._threads = stack.enter_context(ThreadPoolExecutor(2))
        self._is_over = threading.Event()
        stack.callback(self._is_over.set)
        (directory / "attempts").mkdir()
        (directory / "journal").touch()
        self._journal = stack.enter_context((directory / "journal").open())
        self._partial_line = ""

    def play(self, patience_seconds: float) -> Evidence:
        """Return the evidence. A step that takes longer than `patience_seconds` is the last one."""
        evidence = self._evidence
        history = self._history
        with Admin(self._ottla.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=history.partitions, replication_factor=len(self._nodes))
        producer = self._stack.enter_context(Producer(self._ottla.bootstrap))
        for job in history.jobs:
            if job.at < 0:
                self._send(producer, job)
        self._start_workers(history.modes, is_fixed=False)
        self._require(lambda: bool(evidence.events), patience_seconds, "the first job")
        self._began_at = time.monotonic()
        sending = self._threads.submit(self._send_jobs, producer)
        with closing(_Reader(self._ottla.bootstrap, DEAD_LETTER_TOPIC, 1)) as reader:

            def is_finished() -> bool:
                evidence.dead_letters += reader.read()
                return self._has_outcomes()

            def is_quiet() -> bool:
                evidence.dead_letters += reader.read()
                return sending.done() and self._is_calm() and all(job.is_poison for job in evidence.unfinished())

            last_at = max(step.at for step in (*history.jobs, *history.faults))
            if self._wait(is_quiet, last_at + patience_seconds):
                sending.result()
                self._send(producer, LAST)
                # Apache Kafka does not tell which records are locked.
                if isinstance(self._nodes[0], clusters.OttlaNode):
                    self._require_named(is_finished, patience_seconds)
                sending = self._threads.submit(self._send_witnesses, producer)
                self._wait(lambda: sending.done() or is_finished(), patience_seconds)
            self._is_over.set()
            sending.result()
            is_complete = self._has_outcomes() and self._wait(lambda: not evidence.unfinished(), patience_seconds)
            self._stop_workers(patience_seconds)
            evidence.dead_letters += reader.read_to_end()
        with closing(_Reader(self._ottla.bootstrap, TOPIC, history.partitions)) as reader:
            evidence.queued.update(record.value for record in reader.read_to_end())
        evidence.listed = self._listed()
        evidence.health = self._ottla.run("cluster", "health").stdout.decode()
        if is_complete:
            self._redrive(patience_seconds)
        return evidence

    def _require_named(self, is_finished: Callable[[], bool], patience_seconds: float) -> None:
        """Wait until the health check and the group's description each name a poison job that is still retried."""
        sent_at = time.monotonic()
        commands = [("group", "describe", GROUP), ("cluster", "health", "--stalled-after", "10s", "-o", "json")]

        def has_named() -> bool:
            # A job that is repeated after a kill can be a witness.
            if is_finished():
                return True
            waited_seconds = time.monotonic() - sent_at
            if waited_seconds < 10:
                return False
            # Only the oldest lock of a partition is named, and that may be of another poison job.
            jobs = self._evidence.unfinished() if waited_seconds > RETRIES_SECONDS else [LAST]
            named = self._named_by(commands[0])
            if any(job.value in named for job in jobs):
                del commands[0]
            return not commands

        self._require(has_named, patience_seconds, "the offset of a job that keeps failing")

    def _named_by(self, command: Sequence[str]) -> bytes:
        """Return the values of the jobs that a command names, as the commands in its output print them."""
        output = self._ottla.run(*command).stdout.decode()
        advised = re.findall(rf"offset \d+ of {TOPIC}-\d+ [^`]*`ottla (consume [^`]*) -f json`", output)
        return b"".join(self._ottla.run(*arguments.split()).stdout for arguments in advised)

    def _redrive(self, patience_seconds: float) -> None:
        poison = {job.name for job in self._evidence.sent if job.is_poison}
        self._start_workers(self._history.modes[-1:], is_fixed=True)
        if self._history.redrives_to_running_workers:
            self._require(lambda: all(map(Worker.is_ready, self._workers)), patience_seconds, "the fixed worker")
        self._ottla("dead-letters", "redrive", GROUP, "--yes")
        self._wait(lambda: poison <= self._evidence.jobs_with("fixed"), patience_seconds)
        self._stop_workers(patience_seconds)
        self._evidence.listed_after_redrive = self._listed()

    def _listed(self) -> list[dict[str, object]]:
        return self._ottla.json("dead-letters", "list", GROUP)

    def _send_jobs(self, producer: Producer) -> None:
        for job in self._history.jobs:
            if job.at >= 0 and not self._is_over.wait(self._began_at + job.at - time.monotonic()):
                self._send(producer, job)
        producer.flush()

    def _send_witnesses(self, producer: Producer) -> None:
        """Send healthy jobs. A worker can tell a poison job from an outage only if other jobs succeed."""
        for number in itertools.count():
            if self._is_over.wait(TRICKLE_SECONDS):
                break
            self._send(producer, Job(name=f"later-{number}", kind="healthy", at=math.inf))
        producer.flush()

    def _send(self, producer: Producer, job: Job) -> None:
        # The main thread iterates over the jobs that were sent.
        self._evidence.sent = self._evidence.sent | {job: time.time()}
        delay = {"delay_ms": job.delay_ms} if job.delay_ms else {}
        producer.send(TOPIC, job.value, key=job.key, **delay)

    def _has_outcomes(self) -> bool:
        """Return True if all jobs of the history are done or dead-lettered."""
        is_sent = all(job in self._evidence.sent for job in self._history.jobs)
        return is_sent and all(job.at == math.inf and not job.is_poison for job in self._evidence.unfinished())

    def _is_calm(self) -> bool:
        return not self._faults and self._restart is None and time.monotonic() > self._outage_ends_at

    def _start_workers(self, modes: Sequence[str], *, is_fixed: bool) -> None:
        self._workers = []
        for number, mode in enumerate(modes):
            name = f"{'fixed' if is_fixed else 'worker'}{number}-{mode}"
            self._workers.append(Worker(name, mode, self._ottla, self._directory, is_fixed=is_fixed))
            self._stack.callback(self._workers[-1].close)
            self._workers[-1].supervise(self._evidence)

    def _stop_workers(self, patience_seconds: float) -> None:
        self._faults.clear()
        self._require(lambda: all(list(map(Worker.retire, self._workers))), patience_seconds, "the end of the workers")

    def _require(self, condition: Callable[[], bool], seconds: float, what: str) -> None:
        if not self._wait(condition, seconds):
            raise TimeoutError(f"{what}: not after {seconds} s; {self._evidence.wrong_exits[:1]}")

    def _wait(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Supervise the workers and inject the faults that are due. Return False after `seconds`."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for member in self._workers:
                member.supervise(self._evidence)
            self._inject_faults()
            *lines, self._partial_line = (self._partial_line + self._journal.read()).split("\n")
            self._evidence.events += [Event(*json.loads(line)) for line in lines]
            if condition():
                return True
            time.sleep(_TICK_SECONDS)
        return False

    def _inject_faults(self) -> None:
        now = time.monotonic()
        if self._restart is not None and self._restart.done():
            self._restart.result()
            self._restart = None
        self._faults = [fault for fault in self._faults if now < self._began_at + fault.at or not self._inject(fault)]
        if now > self._outage_ends_at:
            (self._directory / "outage").unlink(missing_ok=True)

    def _inject(self, fault: Fault) -> bool:
        """Return False if the fault has to wait."""
        if fault.kind == "outage":
            (self._directory / "outage").touch()
            self._outage_ends_at = max(self._outage_ends_at, time.monotonic() + fault.seconds)
            return True
        if fault.kind == "kill-broker":
            if self._restart is not None:
                return False
            self._evidence.broker_outages.append((time.time(), math.inf))
            self._restart = self._threads.submit(self._kill_broker, fault)
            return True
        member = self._workers[fault.target % len(self._workers)]
        return member.send(signal.SIGKILL if fault.kind == "kill" else signal.SIGTERM, pause_seconds=fault.seconds)

    def _kill_broker(self, fault: Fault) -> None:
        node = self._nodes[fault.target % len(self._nodes)]
        node.kill()
        time.sleep(fault.seconds)
        node.start()
        killed_at, _ = self._evidence.broker_outages[-1]
        self._evidence.broker_outages[-1] = (killed_at, time.time())


class _Reader:
    """Reads a topic with another client than Ottla's."""

    def __init__(self, bootstrap: str, topic: str, partitions: int) -> None:
        config = {"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False, "log_level": 0}
        quick = {"reconnect.backoff.max.ms": 500, "fetch.wait.max.ms": 100, "auto.offset.reset": "earliest"}
        self._consumer = confluent_kafka.Consumer(config | quick)
        self._partitions = [confluent_kafka.TopicPartition(topic, number, 0) for number in range(partitions)]
        self._consumer.assign(self._partitions)
        self._count = 0

    def read(self, seconds: float = 0) -> list[Record]:
        records = []
        for message in self._consumer.consume(1000, seconds):
            if message.error() is None:
                headers = " ".join(f"{name}={(value or b'').decode()}" for name, value in message.headers() or ())
                records.append(Record(message.offset(), message.key(), message.value(), headers))
        self._count += len(records)
        return records

    def read_to_end(self) -> list[Record]:
        total = sum(self._consumer.get_watermark_offsets(partition, timeout=60)[1] for partition in self._partitions)
        records = []
        while self._count < total:
            records += self.read(0.1)
        return records

    def close(self) -> None:
        self._consumer.close()


def run(history: History, directory: Path, *, kind: str = "ottla", brokers: int = 1, patience: float = 180) -> Evidence:
    """Play a history on a new cluster. `directory` gets its data, the journal and the logs."""
    with ExitStack() as stack:
        if brokers == 1:
            config = QUICK_JOIN | QUICK_EXPIRY if kind == "apache" else QUICK_JOIN
            node = clusters.make_node(kind, directory / "broker", config=config)
            stack.callback(node.kill)
            node.start()
            nodes: list[Node] = [node]
        else:
            cluster = OttlaCluster(directory / "brokers", count=brokers, config=QUICK_JOIN)
            stack.callback(cluster.kill)
            cluster.start()
            nodes = list(cluster.nodes.values())
        return Run(history, nodes, directory, stack).play(patience)
