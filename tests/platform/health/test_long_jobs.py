"""A queue whose jobs take long is not stalled. Its slow and given-up jobs are named."""

import json
import re
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.command import Ottla
from ottla.client import RejectRecord, ShareRecord
from ottla.client._share import schedule
from ottla.client._share.jobs import Job
from ottla.client.sync import Producer, ShareConsumer
from ottla.model.delays import retry_topic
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


def test_jobs_that_wait_for_a_group_without_members_are_named_until_a_worker_runs(tmp_path: Path) -> None:
    done: list[ShareRecord] = []
    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        send(ottla.bootstrap, "jobs", 1)
        with working(ottla.bootstrap, done.append):
            until(lambda: len(done) == 1, "the first job")
        with Producer(ottla.bootstrap) as producer:
            producer.send("jobs", b"job", timestamp_ms=round(time.time() * 1000) - 3_600_000)
        assert "share group workers" not in health(ottla, "2h")
        finding = "share group workers: it has no members, although jobs wait from offset 1 of jobs-0 on"
        until(lambda: finding in health(ottla, "30m"), "the finding")
        with working(ottla.bootstrap, done.append):
            until(lambda: len(done) == 2, "the second job")
        assert "share group workers" not in health(ottla, "30m")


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
    assert sorted(calls) == [0, 1, 2]  # A job whose thread does not start within the limit is retried later.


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


def test_an_outage_is_a_stall_while_the_workers_hold_all_jobs_and_after_their_handover(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    restored = threading.Event()
    handed_over = set()
    tries: Counter[int] = Counter()

    def handle(job: ShareRecord) -> None:
        tries[job.offset] += 1
        if job.retry is not None:
            handed_over.add(job.offset)
        if not restored.is_set():
            raise ConnectionError("the database is down")

    def is_stalled(seconds: float) -> bool:
        return "share group workers is stalled" in health(ottla, f"{int(seconds)}s")

    def is_better_stored(_schedule: schedule.Schedule, job: Job, _now: float) -> bool:
        return job.record.retry is None

    with KafkaBroker(config={"group.share.min.record.lock.duration.ms": "1000"}) as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        send(broker.bootstrap_servers, "jobs", 4)
        # The locks are renewed within the test.
        ottla("config", "set", "group", "workers", "share.record.lock.duration.ms=6000")
        with working(ottla.bootstrap, handle, retry_backoff_max_ms=100):
            until(lambda: len(tries) == 4 and min(tries.values()) > 5, "the probes")
            began = time.monotonic()
            until(lambda: is_stalled(8), "the stall")
            monkeypatch.setattr(schedule.Schedule, "_is_better_stored", is_better_stored)
            before_handover = time.monotonic()
            until(lambda: len(handed_over) == 4, "the handover")
            until(lambda: "keeps failing" in health(ottla, "1s"), "the header of a retry")
            assert before_handover - began > 2
            assert is_stalled(time.monotonic() - began)
            restored.set()
            until(lambda: "share group workers" not in health(ottla, "1s"), "the recovery")


@pytest.mark.parametrize("is_moved", [False, True])
def test_a_retry_that_no_member_reads_is_reported_until_a_worker_takes_it(tmp_path: Path, is_moved: bool) -> None:
    seen: list[bytes] = []
    retries = retry_topic("workers", "jobs")
    finding = "no member of the share group workers reads them"

    def reject(job: ShareRecord) -> None:
        raise RejectRecord("refused")

    with KafkaBroker() as broker:
        ottla = Ottla(broker.bootstrap_servers, tmp_path)
        ottla("topic", "create", "jobs")
        ottla("produce", "jobs", stdin=b"job\n")
        with working(ottla.bootstrap, reject, dead_letter_topic="dlq.jobs"):
            until(lambda: b"refused" in ottla.run("dead-letters", "list", "workers").stdout, "the dead letter")
            if is_moved:
                assert not ottla("dead-letters", "redrive", "workers", "--to", "retry").stderr
                until(lambda: b"refused" in ottla.run("dead-letters", "list", "workers").stdout, "the next one")
        with ShareConsumer(ottla.bootstrap, group="workers", topics=["jobs"]) as other:
            other.get_many(seconds=0.5)
            if is_moved:
                with Producer(ottla.bootstrap) as producer:
                    producer.send(retries, b"job")
            else:
                redriven = ottla("dead-letters", "redrive", "workers", "--to", "retry")
                assert f"has members, but none reads {retries}" in redriven.stderr.decode()
            until(lambda: finding in health(ottla, "1s"), "the finding")
            with working(ottla.bootstrap, lambda job: seen.append(job.value)):
                until(lambda: seen == [b"job"], "the job")
                assert finding not in health(ottla, "1s")
