"""`ottla work` as a process. tests/chaos/test_queues.py runs it under faults."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness import clusters, names
from harness.command import Ottla
from harness.processes import children, end, free_port, is_running, spawn, wait_until
from ottla.client.sync import Admin, Consumer, Producer

HANDLERS = """
import asyncio, ctypes, os, pathlib, subprocess, time

class Unpicklable(Exception):
    def __init__(self, what, why):
        super().__init__(f"{what} is {why}")

def begin(job):
    with open("begun", "a") as file:
        file.write(job + "\\n")

def blocking(job: str):
    begin(job)
    if job == "raise":
        raise Unpicklable("the shelf", "full")
    if job == "die":
        os.kill(os.getpid(), 9)
    if job == "hang":
        pathlib.Path("grandchild").write_text(f"{subprocess.Popen(['sleep', '600']).pid}\\n")
        ctypes.PyDLL(None).sleep(600)  # With the interpreter's lock.
    while job == "wait" and not os.path.exists("go"):
        time.sleep(0.01)
    print("done", job)

def counting(job: int):
    begin(str(job))

async def waiting(job: str):
    await asyncio.to_thread(blocking, job)
"""


class Queue:
    def __init__(self, ottla: Ottla, admin: Admin, directory: Path) -> None:
        self._ottla = ottla
        self._admin = admin
        self.directory = directory
        self.topic = admin.create_topic(names.unique("jobs"), partitions=1).name
        self.group = names.unique("workers")
        (directory / "handlers.py").write_text(HANDLERS)

    def send(self, *jobs: str | bytes) -> None:
        with Producer(self._ottla.bootstrap) as producer:
            for job in jobs:
                producer.send(self.topic, job.encode() if isinstance(job, str) else job)

    @contextmanager
    def worker(self, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
        command = [*clusters.ottla_command(), "work", *arguments, "-t", self.topic, "-g", self.group]
        process = spawn(command, stderr=self.directory / "log", env=self._ottla.environment, cwd=self.directory)
        try:
            yield process
        finally:
            end(process, signal.SIGKILL)
            print(self.text("log"))

    def text(self, name: str) -> str:
        path = self.directory / name
        return path.read_text() if path.exists() else ""

    def wait_for(self, name: str, text: str) -> None:
        wait_until(lambda: text in self.text(name), seconds=90, what=f"{text!r} in {name}")

    def lag(self) -> int | None:
        progress = self._admin.share_group_offsets(self.group)
        return next(known.lag for partition, known in progress.items() if partition.topic == self.topic)


@pytest.fixture
def queue(ottla: Ottla, tmp_path: Path) -> Iterator[Queue]:
    with Admin(ottla.bootstrap) as admin:
        yield Queue(ottla, admin, tmp_path)


@pytest.mark.parametrize(
    ("arguments", "number"),
    [
        (["handlers:blocking"], signal.SIGINT),
        (["handlers.py:waiting"], signal.SIGTERM),
        (["handlers:waiting", "--processes", "1"], signal.SIGTERM),
    ],
    ids=["threads", "asyncio", "processes"],
)
def test_a_job_from_before_the_first_worker_is_finished_after_a_signal(
    queue: Queue, arguments: list[str], number: int
) -> None:
    queue.send("wait")
    with queue.worker(*arguments) as process:
        queue.wait_for("begun", "wait")
        # As systemd does it.
        for pid in (process.pid, *children(process.pid)):
            os.kill(pid, number)
        queue.wait_for("log", "stopping when the running jobs have finished")
        (queue.directory / "go").touch()
        assert process.communicate(timeout=60)[0] == b"done wait\n"
        assert process.returncode == 0
    wait_until(lambda: queue.lag() == 0, seconds=60, what="the acknowledgement")


@pytest.mark.parametrize("options", [[], ["--processes=1"]], ids=["threads", "processes"])
def test_a_job_that_needs_an_unreachable_registry_spends_no_attempt(queue: Queue, options: list[str]) -> None:
    queue.send("first", b"\0\0\0\0\1\2a", "second")
    registry = f"--registry=http://127.0.0.1:{free_port()}"
    with queue.worker("handlers:blocking", registry, "--max-attempts=1", *options):
        queue.wait_for("log", "schema cannot be fetched")
        queue.send("third")
        queue.wait_for("begun", "third")
        assert "gave up" not in queue.text("log")
        assert queue.lag()


def test_a_child_fails_only_its_own_job(ottla: Ottla, queue: Queue) -> None:
    queue.send("wait", "die", "first", "raise", "second", "die", "third")
    topic = f"dlq.{queue.topic}"
    with queue.worker(
        "handlers:blocking", "--processes=2", "--max-attempts=1", f"--dead-letter-topic={topic}"
    ) as process:
        queue.wait_for("begun", "third")
        with Consumer(ottla.bootstrap, topics=[topic], auto_offset_reset="earliest") as consumer:
            letters = []
            wait_until(lambda: letters.extend(consumer.get_many()) or len(letters) == 3, seconds=90, what="letters")
        (queue.directory / "go").touch()
        process.terminate()
        printed = process.communicate(timeout=60)[0].decode()
    assert sorted(printed.replace("done", "").split()) == ["first", "second", "third", "wait"]
    assert queue.text("begun").count("wait") == 1
    errors = {letter.value: b" ".join(value or b"" for _, value in letter.headers).decode() for letter in letters}
    assert "killed by signal 9" in errors[b"die"]
    for text in (errors[b"raise"], queue.text("log")):
        assert "Unpicklable: the shelf is full" in text
        assert 'raise Unpicklable("the shelf", "full")' in text


def test_a_job_that_kills_its_child_is_given_up_without_other_jobs(queue: Queue) -> None:
    queue.send("die")
    with queue.worker("handlers:blocking", "--processes=1", "--retry-backoff=10ms"):
        queue.wait_for("log", "gave up")
    assert queue.text("begun") == "die\n" * 5


@pytest.mark.parametrize("options", [[], ["--processes=1"]], ids=["threads", "processes"])
def test_a_wrong_annotation_costs_no_job_and_a_malformed_job_is_rejected(queue: Queue, options: list[str]) -> None:
    words = ["one", "two", "three", "four", "five"]
    queue.send(*words)
    with queue.worker("handlers:counting", *options) as process:
        wait_until(lambda: re.search("all jobs are failing|gave up", queue.text("log")), seconds=90, what="a verdict")
        process.terminate()
        process.communicate(timeout=60)
    assert "gave up" not in queue.text("log")
    assert re.search("all jobs are failing.*the value is not a valid int", queue.text("log"))
    with queue.worker("handlers:blocking", *options):
        for word in words:
            queue.wait_for("begun", word)
        queue.send(b"\xff", "six")  # Only now is it certain that the annotation is right.
        queue.wait_for("log", "at offset 5 after attempt 1 (RejectRecord: the value is not a valid str")


@pytest.mark.parametrize("options", [[], ["--processes=1"]], ids=["threads", "processes"])
def test_the_tombstone_of_an_erasure_is_no_job(ottla: Ottla, queue: Queue, options: list[str]) -> None:
    topic = f"dlq.{queue.topic}"
    with Producer(ottla.bootstrap) as producer:
        producer.send(queue.topic, None, key=b"ann", headers={"ottla.erased": b"true"})
    queue.send("1", "2", "3")
    with queue.worker("handlers:counting", f"--dead-letter-topic={topic}", *options):
        queue.wait_for("begun", "3")
        wait_until(lambda: queue.lag() == 0, seconds=60, what="the acknowledgements")
    assert sorted(queue.text("begun").split()) == ["1", "2", "3"]
    with Admin(ottla.bootstrap) as admin:
        assert admin.list_dead_letters(topic=topic) == []


def test_a_child_that_hangs_is_killed_at_the_time_limit(queue: Queue) -> None:
    queue.send("hang", "next")
    with queue.worker("handlers:blocking", "--processes=1", "--time-limit=500ms"):
        queue.wait_for("log", "exceeded the time limit of 500 ms")
        queue.wait_for("begun", "next")


def test_no_process_outlives_a_killed_worker(queue: Queue) -> None:
    queue.send("hang")
    with queue.worker("handlers:blocking", "--processes=2") as process:
        queue.wait_for("grandchild", "\n")
        pids = [*children(process.pid), int(queue.text("grandchild"))]
    assert len(pids) == 3
    wait_until(lambda: not any(map(is_running, pids)), seconds=60, what="the end of all children")


def test_a_missing_topic_is_an_error(ottla: Ottla, queue: Queue) -> None:
    refused = ottla("work", "handlers:blocking", "-t", "no-such-jobs", "-g", queue.group, cwd=queue.directory, code=1)
    assert b"no-such-jobs" in refused.stderr
    assert b"ottla topic" in refused.stderr
