"""With a process for each session, the limits hold for statements that DuckDB does not end, and the session goes on."""

import logging
import os
import pickle
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from analytics.postgres.serving import ENDLESS, fails_with, psycopg
from harness.clusters import ottla_command
from harness.processes import end, first_line, is_running, spawn, usage, wait_until
from ottla.analytics import connect
from ottla.analytics.postgres.processes.state import pickled_connect
from ottla.analytics.statement_thread import StatementThread
from ottla.analytics.watchdog import GracePeriod
from ottla.client import Plain
from ottla.formats.registry_client import RegistryClient

IGNORES_INTERRUPTS = "SELECT generate_series(timestamp '2000-01-01', timestamp '2026-01-01', interval '1 ms')"
HUGE_VALUE = "SELECT range(300_000_000)"


@pytest.fixture(scope="module")
def served(serve):
    with serve(in_processes=True) as served:
        yield served


def test_a_session_keeps_its_state_across_a_timeout(served, orders):
    prepared = f"SELECT id, NULL, address, price FROM {orders} WHERE paid = %s"
    with served.connect() as client:
        client.execute("SET TimeZone = 'Asia/Tokyo'")
        before = client.execute(prepared, [True], prepare=True).fetchall()
        client.execute("SELECT count(*) FROM pg_namespace", prepare=True)
        client.execute("BEGIN; SET application_name = 'kept'; SAVEPOINT a; SET statement_timeout = 1000")
        with fails_with("57014", match="statement timeout"):
            client.execute(IGNORES_INTERRUPTS)
        with fails_with("25P02"):
            client.execute("SELECT 1")
        # psycopg would forget its prepared statements at a ROLLBACK that it sees.
        client.pgconn.exec_(b"ROLLBACK TO a; COMMIT")
        assert client.execute(prepared, [True], prepare=True).fetchall() == before
        assert client.execute("SELECT count(*) FROM pg_namespace", prepare=True).fetchone()[0] > 0
        assert client.execute("SHOW application_name").fetchone() == ("kept",)
        assert client.execute("SELECT hour(timestamptz '2026-01-01 00:00:00+00')").fetchone() == (9,)


def test_a_statement_is_left_to_the_watchdog_after_its_grace_period(monkeypatch):
    """If the session gave it up first, it would go on with a connection that is still busy."""
    monkeypatch.setattr(GracePeriod, "is_over", lambda _: True)
    interrupts = threading.Semaphore(0)
    thread = StatementThread(interrupts.release)
    thread.may_abandon = False

    def ignore_interrupts() -> bool:
        thread.interrupt()
        return all(interrupts.acquire(timeout=60) for _ in range(3))

    assert thread.run(ignore_interrupts)


def test_memory_is_limited_in_the_catalog_too_and_later_messages_are_kept(served):
    with served.wire() as wire:
        wire.send(b"P", f"\0{HUGE_VALUE} FROM pg_namespace\0\0\0".encode())
        wire.send(b"B", bytes(8))
        wire.send(b"E", bytes(5))
        wire.send(b"S")
        wire.send(b"Q", b"SELECT 4711\0")
        assert [body for kind, body in wire.until_ready() if kind in b"EZ"] == [b"53200", b"I"]
        assert (b"C", b"SELECT 1\0") in wire.until_ready()


def test_a_cancel_request_reaches_the_process(served):
    with served.connect() as client, ThreadPoolExecutor(1) as pool:
        for statement in (IGNORES_INTERRUPTS, ENDLESS):
            running = pool.submit(client.execute, statement)
            wait_until(lambda: client.cancel_safe() or running.done(), seconds=120, what="the cancellation", pause=0.3)  # noqa: B023
            with fails_with("57014", match="user request"):
                running.result()
        client.cancel_safe()
        assert client.execute("SELECT 1").fetchone() == (1,)


def test_a_program_may_have_a_default_timeout_for_sockets(serve):
    socket.setdefaulttimeout(300)
    try:
        with serve(in_processes=True) as served, served.connect() as client:
            assert client.execute("SELECT 1").fetchone() == (1,)
    finally:
        socket.setdefaulttimeout(None)


@pytest.mark.soak
def test_no_process_and_no_file_outlives_a_killed_gateway(ottla_bootstrap, registry_url, tmp_path):
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    command = [*ottla_command(), "query", "--serve", "--port", "0", "-b", ottla_bootstrap, "--registry", registry_url]
    gateway = spawn(command, stderr=tmp_path / "log", env={"OTTLA_QUERY_PASSWORD": "x", "TMPDIR": str(temporary)})
    try:
        url = first_line(gateway, seconds=120).removeprefix("ready query=")
        with closing(psycopg.connect(url, password="x", autocommit=True)) as client:
            lists = Path(f"/proc/{gateway.pid}/task").glob("*/children")
            processes = sorted(int(child) for path in lists for child in path.read_text().split())
            assert len(processes) == 2
            before = usage(processes[0]).cpu_seconds
            client.pgconn.send_query(IGNORES_INTERRUPTS.encode())
            wait_until(
                lambda: usage(processes[0]).cpu_seconds > before + 0.3,
                seconds=120,
                what="the statement",
            )
            end(gateway, signal.SIGKILL)
            wait_until(lambda: not any(map(is_running, processes)), seconds=120, what="the end of the processes")
    finally:
        end(gateway, signal.SIGKILL)
    assert not any(temporary.iterdir())


def test_only_data_goes_to_another_process(serve, caplog):
    registry = RegistryClient("http://127.0.0.1:1", {"max.retries": 0})
    copy = pickle.loads(pickled_connect(partial(connect, "a:1", registry=registry, sasl=Plain("ann", "x"))))
    assert copy.keywords["sasl"] == Plain("ann", "x")
    assert pickled_connect(partial(connect, "a:1", config={"oauth_cb": fails_with})) is None
    with caplog.at_level(logging.WARNING), serve():
        assert "sessions run in this process" in caplog.text


def test_a_session_logs_through_the_handlers_and_levels_of_the_program(served, orders, caplog):
    def of_sessions():
        return [record for record in caplog.records if record.process != os.getpid()]

    with served.connect() as client:
        client.execute(f"SELECT id FROM {orders}")
    assert not of_sessions()
    with caplog.at_level(logging.DEBUG), served.connect() as client:
        client.execute(f"SELECT id FROM {orders}")
        wait_until(of_sessions, seconds=60, what="a record of the session's process")
