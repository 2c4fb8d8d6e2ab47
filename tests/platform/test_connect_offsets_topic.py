"""Sources with an offsets topic of their own (KIP-618): each line of a file reaches its topic exactly once."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.clusters import Cluster
from harness.connect_workers import ConnectWorker, committed_records, connect_cluster
from harness.names import unique
from harness.processes import wait_until
from ottla.client.sync import Admin, Producer
from ottla.services.health_path import HEALTH_PATH

pytestmark = [pytest.mark.apache, pytest.mark.timeout(240)]

SECONDS = 90.0


class Lines:
    """A file of numbers, and its source connector."""

    def __init__(self, worker: ConnectWorker, bootstrap: str, file: Path) -> None:
        self.worker, self.file = worker, file
        self.client = {"bootstrap.servers": bootstrap}
        self.name = unique("lines")
        self.offsets_topic = f"{self.name}-offsets"
        self.count = 0
        file.touch()

    def configure(self, offsets_topic: str | None) -> None:
        config = {"connector.class": "FileStreamSource", "file": str(self.file), "topic": self.name, "batch.size": "5"}
        own = {} if offsets_topic is None else {"offsets.storage.topic": offsets_topic}
        self.ask("PUT", "/config", config | own)

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        status, answer = self.worker.ask(method, f"/connectors/{self.name}{path}", body)
        assert status < 300, answer
        return answer

    def append(self, count: int) -> None:
        with self.file.open("a") as file:
            file.writelines(f"{number}\n" for number in range(self.count, self.count + count))
        self.count += count

    def positions(self) -> list[int]:
        return [entry["offset"]["position"] for entry in self.ask("GET", "/offsets")["offsets"]]

    def wait_for(self, position: int) -> None:
        """Wait for as long as the position advances: a backlog takes a transaction for every five lines."""
        while (reached := sum(self.positions())) < position:
            step = min(reached + 1000, position)
            wait_until(lambda step=step: sum(self.positions()) >= step, seconds=SECONDS, what=f"position {step}")

    def delivered(self) -> list[int]:
        """Return the topic's numbers once the whole file is committed."""
        self.wait_for(self.file.stat().st_size)
        return [int(value or b"") for _, value in committed_records(self.client, self.name)]

    def stop(self) -> None:
        self.ask("PUT", "/stop")
        wait_until(lambda: self.worker.state(self.name) == "STOPPED", seconds=SECONDS, what="the stop")


@pytest.fixture(scope="module")
def worker(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConnectWorker]:
    home = tmp_path_factory.mktemp("worker")
    settings = {
        "value.converter": "StringConverter",
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        "config.providers.file.param.allowed.paths": str(tmp_path_factory.getbasetemp()),
    }
    with connect_cluster(cluster.bootstrap, home, unique("connect"), settings) as start:
        yield start()


@pytest.fixture
def lines(worker: ConnectWorker, cluster: Cluster, tmp_path: Path) -> Iterator[Lines]:
    source = Lines(worker, cluster.bootstrap, tmp_path / "lines")
    yield source
    source.ask("DELETE", "")


def test_a_source_continues_when_its_offsets_move_between_topics(lines: Lines) -> None:
    first, second = f"{lines.offsets_topic}-1", lines.offsets_topic
    for offsets_topic in (None, first, second, first, None, first):
        lines.configure(offsets_topic)
        lines.append(10)
        lines.ask("PUT", "/resume")
        assert lines.delivered() == list(range(lines.count))
        lines.stop()
    key, value = committed_records(lines.client, lines.offsets_topic)[-1]
    assert json.loads(key or b"") == [lines.name, {"filename": str(lines.file)}]
    assert json.loads(value or b"")["position"] == len("".join(f"{number}\n" for number in range(30)))


def test_a_reset_outlasts_the_return_to_an_earlier_topic(lines: Lines) -> None:
    lines.append(3)
    lines.configure(lines.offsets_topic)
    lines.delivered()
    lines.stop()
    lines.configure(None)
    lines.ask("DELETE", "/offsets")
    lines.configure(lines.offsets_topic)
    assert lines.positions() == []


def test_a_running_source_changes_its_topic_only_if_no_offsets_have_to_move(lines: Lines) -> None:
    def change(offsets_topic: str | None) -> tuple[int, Any]:
        return lines.worker.ask("PATCH", f"/connectors/{lines.name}/config", {"offsets.storage.topic": offsets_topic})

    for offsets_topic in (None, lines.offsets_topic):
        lines.configure(offsets_topic)
        lines.append(10)
        assert lines.delivered() == list(range(lines.count))
    status, refusal = change(None)
    assert (status, "stop the connector" in refusal["message"]) == (400, True)
    lines.stop()
    lines.configure(None)
    lines.append(10)
    lines.ask("PUT", "/resume")
    assert lines.delivered() == list(range(lines.count))


def test_the_offsets_move_when_only_the_value_of_a_config_provider_changes(lines: Lines, tmp_path: Path) -> None:
    first, second = f"{lines.offsets_topic}-1", lines.offsets_topic
    provided = tmp_path / "topic.properties"
    reference = f"${{file:{provided}:topic}}"
    provided.write_text(f"topic={first}")
    for spelling in (first, reference):
        lines.configure(spelling)
        lines.append(5)
        assert lines.delivered() == list(range(lines.count))
    for topic in (second, first):
        provided.write_text(f"topic={topic}")
        # Until the configuration is stored again, a task that starts keeps its topic.
        lines.stop()
        lines.append(5)
        lines.ask("PUT", "/resume")
        assert lines.delivered() == list(range(lines.count))
        status, refusal = lines.worker.ask("PATCH", f"/connectors/{lines.name}/config", {})
        assert (status, "stop the connector" in refusal["message"]) == (400, True)
        lines.stop()
        lines.configure(reference)
        assert json.loads(committed_records(lines.client, topic)[-1][1] or b"")["position"] == lines.file.stat().st_size
    assert lines.ask("GET", "/config")["offsets.storage.topic"] == reference


@pytest.mark.parametrize("is_worker_down", [True, False])
def test_a_source_from_an_earlier_release_keeps_its_topic(lines: Lines, tmp_path: Path, is_worker_down: bool) -> None:
    provided = tmp_path / "topic.properties"
    provided.write_text(f"topic={lines.offsets_topic}")
    lines.configure(f"${{file:{provided}:topic}}")
    stored = json.dumps({"properties": lines.ask("GET", "/config")}).encode()
    config_topic, key = lines.worker.settings["config.storage.topic"], f"connector-{lines.name}".encode()
    lines.stop()
    if is_worker_down:
        lines.worker.stop()
    with Producer.from_config(lines.client) as producer:
        producer.send(config_topic, stored, key=key)
    if is_worker_down:
        lines.worker.start()
    else:  # In a rolling upgrade, an older worker has stored it.
        wait_until(
            lambda: committed_records(lines.client, config_topic)[-1] != (key, stored), seconds=SECONDS, what="the pin"
        )

    provided.write_text(f"topic={lines.offsets_topic}-new")
    lines.append(5)
    lines.ask("PUT", "/resume")
    assert lines.delivered() == list(range(5))
    assert committed_records(lines.client, lines.offsets_topic)

    def trace() -> str:
        return str(lines.ask("GET", "/status")["tasks"][0].get("trace", ""))

    wait_until(lambda: "config provider" in trace(), seconds=SECONDS, what="the warning")
    assert lines.offsets_topic not in trace()
    (job,) = (job for job in lines.worker.ask("GET", HEALTH_PATH)[1]["jobs"] if job["name"] == lines.name)
    assert job["warnings"] == [trace()]
    lines.stop()
    lines.ask("PATCH", "/config", {})
    lines.ask("PUT", "/resume")
    assert "config provider" not in trace()
    assert committed_records(lines.client, f"{lines.offsets_topic}-new")


@pytest.mark.parametrize("leaves_topic", [False, True])
def test_its_own_topic_outranks_a_copy_that_lags(lines: Lines, leaves_topic: bool) -> None:
    lines.append(10)
    lines.configure(lines.offsets_topic)
    lines.delivered()
    lines.stop()
    with Producer.from_config(lines.client) as producer:
        key, value = committed_records(lines.client, lines.offsets_topic)[0]
        producer.send(lines.worker.settings["offset.storage.topic"], value, key=key)
    if leaves_topic:
        lines.configure(None)
    lines.append(1)
    lines.ask("PUT", "/resume")
    assert lines.delivered() == list(range(11))


def test_offsets_are_altered_and_reset_in_both_topics(lines: Lines) -> None:
    lines.append(4)
    lines.configure(lines.offsets_topic)
    lines.delivered()
    lines.stop()
    entry = {"partition": {"filename": str(lines.file)}, "offset": {"position": 4}}
    lines.ask("PATCH", "/offsets", {"offsets": [entry]})
    assert lines.positions() == [4]
    lines.ask("PUT", "/resume")
    assert lines.delivered() == [0, 1, 2, 3, 2, 3]
    lines.stop()
    lines.ask("DELETE", "/offsets")
    assert lines.positions() == []
    lines.ask("PUT", "/resume")
    assert lines.delivered()[6:] == [0, 1, 2, 3]


def test_a_topic_whose_retention_would_delete_offsets_is_refused(lines: Lines) -> None:
    with Admin.from_config(lines.client) as admin:
        admin.create_topic(lines.offsets_topic)
    lines.configure(lines.offsets_topic)
    wait_until(lambda: lines.worker.state(lines.name) == "FAILED", seconds=SECONDS, what="the failure")
    assert "set cleanup.policy=compact" in lines.ask("GET", "/status")["tasks"][0]["trace"]


@pytest.mark.parametrize("kills", [2, pytest.param(20, marks=[pytest.mark.soak, pytest.mark.timeout(900)])])
def test_no_line_is_lost_or_repeated_when_the_worker_is_killed(lines: Lines, kills: int) -> None:
    rng = random.Random(kills)
    lines.configure(lines.offsets_topic)
    for _ in range(kills):
        committed = sum(lines.positions())
        lines.append(400)
        lines.wait_for(committed + rng.randrange(1, 400))
        lines.worker.kill()
        lines.worker.start()
    assert lines.delivered() == list(range(lines.count))
