"""`examples/event_sourcing.py` overdraws no account, and continues a topic that has no key index yet."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from docs.test_examples import EXAMPLES
from harness.command import Ottla
from ottla.client.sync import Admin
from ottla.testing import KafkaBroker

TOPIC = "account-events"
PROGRAM = str(EXAMPLES / "event_sourcing.py")
# Runs the example, which waits after each load until its stdin is closed.
PAUSED_AFTER_LOAD = """
import runpy, sys
from ottla.client.sync import EventStore

def load_and_wait(store, key, load=EventStore.load):
    history = load(store, key)
    print("loaded", flush=True)
    sys.stdin.read()
    return history

EventStore.load = load_and_wait
runpy.run_path(sys.argv.pop(1), run_name="__main__")
"""


@pytest.fixture
def bootstrap(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    with KafkaBroker() as broker:
        monkeypatch.setitem(os.environ, "KAFKA_BOOTSTRAP_SERVERS", broker.bootstrap_servers)
        yield broker.bootstrap_servers


def run(*arguments: str, code: int = 0) -> str:
    done = subprocess.run([sys.executable, PROGRAM, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return done.stderr if code else done.stdout


def test_processes_that_all_saw_enough_money_do_not_overdraw(bootstrap: str) -> None:
    with Admin(bootstrap) as admin:
        admin.create_topic(TOPIC, partitions=3, config={"ottla.key.index": "true", "retention.ms": "-1"})
    run("deposit", "ann", "100")
    command = [sys.executable, "-c", PAUSED_AFTER_LOAD, PROGRAM, "withdraw", "ann", "30"]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with ExitStack() as stack:
        writers = [stack.enter_context(subprocess.Popen(command, text=True, **pipes)) for _ in range(5)]
        for writer in writers:
            assert writer.stdout.readline() == "loaded\n"
        for writer in writers:
            writer.stdin.close()
        outcomes = sorted((writer.stderr.read(), writer.wait()) for writer in writers)
    assert outcomes == [("", 0)] * 3 + [("refused: ann has only 10\n", 1)] * 2
    assert run("balances") == "ann 10\n"


def test_a_topic_without_an_index_works_after_the_command_in_the_message(bootstrap: str, tmp_path: Path) -> None:
    ottla = Ottla(bootstrap, tmp_path)
    assert run("withdraw", "ann", "1", code=1).startswith("the balance is unknown")
    ottla("produce", TOPIC, "-k", "ann", stdin=b'{"account":"ann","kind":"deposited","amount":100}')
    run("deposit", "ann", "5")
    advice = run("withdraw", "ann", "101", code=1)
    ottla(*advice.partition(": ottla ")[2].split())
    run("withdraw", "ann", "101")
    assert run("balances") == "ann 4\n"
