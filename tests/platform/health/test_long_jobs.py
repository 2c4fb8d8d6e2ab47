"""A queue whose jobs take long is not stalled. Its slow and given-up jobs are named."""

import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.command import Ottla
from ottla.client import ShareRecord
from ottla.client._share import schedule
from ottla.client.sync import Producer, ShareConsumer
from ottla.testing import KafkaBroker

from .scenarios import send, until


def test_a_job_within_a_raised_lock_duration_is_no_stall(tmp_path: Path) -> None:
    with KafkaBroker(config={"group.share.max.record.lock.duration.ms": "300000"}) as broker, ExitStack() as workers:
        bootstrap = broker.bootstrap_servers
        ottla = Ottla(bootstrap, tmp_path)
        # Each worker is busy with the job of one partition, while that of the other one waits.
        ottla("topic", "create", "jobs", "--partitions", "2")
        for partition in ("0", "1"):
            ottla("produce", "jobs", "--partition", partition, stdin=b"job\n")
        # The group with the long jobs begins first, so it has waited longer when the other one is reported.
        for group, lock_ms in (("patient", 300_000), ("hung", 30_000)):
            settings = ("share.auto.offset.reset=earliest", f"share.record.lock.duration.ms={lock_ms}")
            ottla("config", "set", "group", group, *settings)
            worker = ShareConsumer(
                bootstrap, group=group, topics=["jobs"], acknowledgement_mode="explicit", max_poll_records=1
            )
            until(partial(workers.enter_context(worker).get_many, seconds=0.1), "a delivery")
        stalls: list[str] = []

        def has_stall() -> bool:
            report = json.loads(ottla.run("cluster", "health", "--stalled-after", "1s", "-o", "json").stdout)
            stalls.extend(row["finding"] for row in report["checks"] if " is stalled" in row["finding"])
            return bool(stalls)

        until(has_stall, "a stall")
        assert [finding.partition(" is stalled")[0] for finding in stalls] == ["share group hung"]


def test_a_slow_job_and_a_rejected_one_are_named_with_a_command_that_prints_them(tmp_path: Path) -> None:
    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        send(broker.bootstrap_servers, "jobs", 3)
        ottla("config", "set", "group", "workers", "share.auto.offset.reset=earliest")
        with ShareConsumer(
            ottla.bootstrap, group="workers", topics=["jobs"], acknowledgement_mode="explicit"
        ) as worker:
            records: list[ShareRecord] = []
            until(lambda: records.extend(worker.get_many(seconds=0.1)) or len(records) == 3, "the deliveries")
            for record, outcome in zip(records, ("renew", "accept", "reject"), strict=True):
                worker.acknowledge(record, outcome)
            worker.commit()
            warnings: list[str] = []

            def has_both() -> bool:
                worker.acknowledge(records[0], "renew")
                report = json.loads(ottla.run("cluster", "health", "--stalled-after", "1s", "-o", "json").stdout)
                rows = [row for row in report["checks"] if "share group workers" in row["finding"]]
                assert {row["severity"] for row in rows} == {"warning"}
                warnings[:] = [row["finding"] for row in rows]
                return len(warnings) == 2

            until(has_both, "the warnings")
        commands = re.findall(r"`ottla (consume .*?)`", "".join(warnings))
        assert sorted(json.loads(ottla(*command.split()).stdout)["offset"] for command in commands) == [0, 2]
        assert "(rejected: 1): offset 2 of jobs-0 was given up" in ottla("group", "describe", "workers").stdout.decode()


@contextmanager
def working(bootstrap: str, handler: Any, **options: Any) -> Iterator[None]:
    config = {"share.auto.offset.reset": "earliest"}
    with (
        ShareConsumer(bootstrap, group="workers", topics=["jobs"], group_config=config) as worker,
        ThreadPoolExecutor(1) as threads,
    ):
        running = threads.submit(worker.run, handler, **options)
        try:
            yield
        finally:
            worker.stop()
            running.result()


def health(ottla: Ottla, stalled_after: str) -> str:
    return ottla.run("cluster", "health", "--stalled-after", stalled_after, "-o", "json").stdout.decode()


def test_a_thread_that_hangs_past_its_time_limit_is_named(tmp_path: Path) -> None:
    released = threading.Event()
    calls = []

    def handle(job: ShareRecord) -> None:
        calls.append(job.offset)
        if job.offset == 1:
            released.wait()

    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        send(broker.bootstrap_servers, "jobs", 3)
        with working(ottla.bootstrap, handle, concurrency=1, time_limit_ms=10):
            try:
                until(lambda: 2 in calls, "the job behind it")
                until(lambda: "offset 1 of jobs-0 has been locked" in health(ottla, "1s"), "the finding")
            finally:
                released.set()
    assert calls == [0, 1, 2]


def test_a_job_that_keeps_failing_is_named_after_its_handover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def handle(job: ShareRecord) -> None:
        if job.delivery_count == 8:
            monkeypatch.setattr(schedule, "HELD_SECONDS_MAX", 0.0)
        elif job.retry is not None:
            monkeypatch.undo()
        raise KeyError("id")

    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        ottla("topic", "create", "jobs")
        with Producer(ottla.bootstrap) as producer:
            producer.send("jobs", b"poison", timestamp_ms=round(time.time() * 1000) - 3_600_000)
        with working(ottla.bootstrap, handle, retry_backoff_max_ms=100):
            # The lock does not get that old.
            until(lambda: "offset 0 of jobs-0 keeps failing" in health(ottla, "30m"), "the finding")
            described = ottla("group", "describe", "workers").stdout.decode()
            [command] = re.findall(r"warning: offset 0 of jobs-0 keeps failing.*`ottla (consume .*?)`", described)
            assert json.loads(ottla(*command.split()).stdout)["value"] == "poison"
