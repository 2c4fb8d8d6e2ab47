"""Health checks show an application that has failed, is stalled or is gone, although it has no port and no setting.

Covers: streams/health, monitoring/observers/applications.
"""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from harness.clusters import Cluster
from harness.streams import create, read_values, run
from ottla.client import Admin, Producer, TopicPartition
from ottla.client._internal import ClusterProbe
from ottla.monitoring.jobs import JobStatus
from ottla.monitoring.observers import applications
from ottla.monitoring.observers.cluster import ObservedCluster
from ottla.operations.applications.reports import status_topic
from ottla.streams import App, RecordError
from ottla.streams.health import reporter
from ottla.streams.task import wall_clock_ms

pytestmark = pytest.mark.timeout(200)


@pytest.fixture(autouse=True)
def quick_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reporter, "OBSERVE_SECONDS", 0.1)
    monkeypatch.setattr(reporter, "SETTLED_SECONDS", 0.5)
    monkeypatch.setattr(reporter, "WRITE_SECONDS", 30.0)


class Inverting:
    """An application that divides by its input, and waits at the number 7 until ``gate`` is set."""

    def __init__(self, name: str, bootstrap: str) -> None:
        self.name = name
        self.bootstrap = bootstrap
        self.input = TopicPartition(f"{name}-in", 0)
        self.gate = threading.Event()

    def app(self, on_error: str = "stop") -> App:
        app = App(self.name, self.bootstrap, exactly_once=True, on_error=on_error)
        app.stream(self.input.topic, value=dict).map(self._invert).to(f"{self.name}-out", value=dict)
        return app

    async def send(self, *numbers: int, transactional_id: str | None = None) -> None:
        async with Producer(self.bootstrap, transactional_id=transactional_id) as producer:
            if transactional_id is not None:
                await producer.begin_transaction()
            for number in numbers:
                await producer.send(self.input.topic, json.dumps({"n": number}).encode())
            if transactional_id is not None:
                await producer.commit_transaction()

    async def status(self, is_wanted: Callable[[JobStatus], object]) -> JobStatus:
        """Wait until health checks find the application in some condition."""
        clients = {"bootstrap.servers": self.bootstrap}
        async with Admin(self.bootstrap) as admin:
            probe = ClusterProbe(admin)
            while True:
                snapshot = await probe.snapshot()
                cluster = ObservedCluster(admin=admin, clients=clients, snapshot=snapshot, now_ms=wall_clock_ms())
                for job in await applications.observe(cluster):
                    if job.name == self.name and is_wanted(job):
                        return job
                await asyncio.sleep(0.1)

    def _invert(self, value: dict[str, int]) -> dict[str, float]:
        if value["n"] == 7:
            self.gate.wait(120)
        return {"n": 1 / value["n"]}


@pytest.fixture
def inverting(cluster: Cluster, unique: Callable[[str], str]) -> Inverting:
    inverting = Inverting(unique("inverting"), cluster.bootstrap)
    run(create(cluster.bootstrap, {inverting.input.topic: 1}))
    return inverting


def test_a_failure_is_shown_with_its_cause_until_an_instance_works_again(inverting: Inverting) -> None:
    async def main() -> None:
        await inverting.send(0)
        with pytest.raises(RecordError):
            async with inverting.app().running() as instance:
                await instance.wait()
        failed = await inverting.status(lambda job: job.state == "failed")
        assert f"{inverting.input.topic}-0, offset 0: ZeroDivisionError" in (failed.failure or "")
        assert "division by zero" not in (failed.failure or ""), "the text of an exception may quote the record"
        assert failed.drops is None
        async with inverting.app(on_error="skip").running():
            recovered = await inverting.status(lambda job: job.state == "running" and job.drops)
        assert recovered.drops is not None
        assert recovered.drops.by_reason == {"failed": 1}

    run(main())


def test_a_pattern_does_not_select_the_status_topic(inverting: Inverting) -> None:
    app = App(inverting.name, inverting.bootstrap)
    app.stream(pattern=f"{inverting.name}-.*", value=dict).to("results")
    topics = [inverting.input.topic, status_topic(inverting.name), status_topic(f"{inverting.name}-other")]
    assert list(app.topology.matches(topics, ()).values()) == [(inverting.input.topic,)]


def test_a_function_that_hangs_is_a_stall(inverting: Inverting, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reporter, "STALL_SECONDS", 0.5)

    async def main() -> None:
        await inverting.send(7)
        async with inverting.app().running():
            try:
                await inverting.status(
                    lambda job: job.stall and job.stall.reason == "one of its functions has not returned"
                )
            finally:
                inverting.gate.set()
            await inverting.status(lambda job: job.state == "running" and job.stall is None)

    run(main())


def test_a_stopped_application_is_stalled_only_if_records_wait(inverting: Inverting) -> None:
    async def main() -> None:
        await inverting.send(1)
        async with inverting.app().running():
            await read_values(inverting.bootstrap, f"{inverting.name}-out", 1)
        await inverting.status(lambda job: job.state == "paused" and job.stall is None)
        await inverting.send(2, 3)
        gone = await inverting.status(lambda job: job.stall)
        assert gone.stall is not None
        assert gone.stall.reason == "no instance is running, and its inputs have a backlog of 2 offsets"
        async with Admin(inverting.bootstrap) as admin:
            await admin.delete_records({inverting.input: 2})
            overtaken = await inverting.status(lambda job: job.stall and job.stall.reason.endswith("of 1 offset"))
            assert overtaken.warnings == (), "the check of consumer groups reports it"
            assert not await admin.find_topics([status_topic(inverting.name)]), "a healthy instance writes nothing"

            # A transaction's marker is no backlog.
            await inverting.send(4, transactional_id=f"{inverting.name}-source")
            committed = (await admin.group_offsets(inverting.name))[inverting.input]
            await admin.alter_group_offsets(inverting.name, {inverting.input: replace(committed, offset=4)})
        await inverting.status(lambda job: job.state == "paused")

    run(main())
