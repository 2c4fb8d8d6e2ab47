"""`ottla connect start` as a process that can be killed and started again at its address."""

from __future__ import annotations

import json
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.clusters import ottla_command
from harness.processes import end, first_line, free_port, spawn, wait_until
from ottla.client import TopicPartition
from ottla.client.sync import Consumer

START_SECONDS = 60.0


@contextmanager
def connect_cluster(
    bootstrap: str, home: Path, name: str, shared: Mapping[str, str]
) -> Iterator[Callable[..., ConnectWorker]]:
    """Yield a function that starts a worker of a Connect cluster with topics and a group of its own."""
    settings = {
        "group.id": name,
        "session.timeout.ms": "6000",
        "heartbeat.interval.ms": "500",
        "config.storage.topic": f"{name}-configs",
        "offset.storage.topic": f"{name}-offsets",
        "status.storage.topic": f"{name}-status",
        **shared,
    }
    workers: list[ConnectWorker] = []

    def start(more: Mapping[str, str] | None = None) -> ConnectWorker:
        workers.append(ConnectWorker(bootstrap, home, {**settings, **(more or {})}))
        workers[-1].start()
        return workers[-1]

    try:
        yield start
    finally:
        for worker in workers:
            worker.kill()


def committed_records(client: Mapping[str, str], topic: str) -> list[tuple[bytes | None, bytes | None]]:
    """Return the keys and values in the first partition of a topic, once the transactions that are open have ended."""
    partition = TopicPartition(topic, 0)
    with Consumer.from_config({**client, "isolation.level": "read_uncommitted"}, dialect="java") as consumer:
        end_offset = consumer.end_offsets([partition])[partition]
    records: list[tuple[bytes | None, bytes | None]] = []
    with Consumer.from_config({**client, "isolation.level": "read_committed"}, dialect="java") as consumer:
        consumer.assign({partition: 0})

        def has_read_all() -> bool:
            records.extend((record.key, record.value) for record in consumer.get_many(seconds=0.05))
            return consumer.position(partition) >= end_offset

        wait_until(has_read_all, seconds=START_SECONDS, what=f"the records of {topic}")
    return records


class ConnectWorker:
    """One worker of a Connect cluster."""

    def __init__(self, bootstrap: str, home: Path, settings: Mapping[str, str]) -> None:
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.talk = home / f"worker-{self.port}.stderr"
        self._file = home / f"worker-{self.port}.properties"
        self.settings = {"bootstrap.servers": bootstrap, "listeners": self.url, **settings}
        self._file.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def start(self) -> None:
        self._process = spawn([*ottla_command(), "connect", "start", "--config", str(self._file)], stderr=self.talk)
        line = first_line(self._process, seconds=START_SECONDS)
        assert line == f"ready connect={self.url}", (line, self.log_text())

    def stop(self) -> int:
        """SIGTERM; the exit status."""
        assert self._process is not None
        return end(self._process)

    def kill(self) -> None:
        """kill -9."""
        if self._process is not None:
            end(self._process, signal.SIGKILL)

    def log_text(self) -> str:
        return self.talk.read_text(errors="replace") if self.talk.exists() else ""

    def ask(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """The status and the JSON of an answer."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                status, text = answer.status, answer.read()
        except urllib.error.HTTPError as error:
            with error:
                status, text = error.code, error.read()
        return status, json.loads(text) if text else None

    def state(self, connector: str) -> str:
        """The state of a connector's task."""
        tasks = self.ask("GET", f"/connectors/{connector}/status")[1]["tasks"]
        return str(tasks[0]["state"]) if tasks else "STOPPED"
