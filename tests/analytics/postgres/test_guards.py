"""The login, the sandbox, the limits, and the ways in which a statement is ended."""

import struct
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

import pytest

from analytics.postgres.serving import ENDLESS, fails_with, psycopg
from harness.http_stub import Reply, http_stub
from harness.processes import wait_until
from ottla.analytics import connect
from ottla.analytics.postgres import Gateway, GatewaySettings

ENDLESS_ROWS = "SELECT range, repeat('x', 100) FROM range(1_000_000_000_000_000)"


def can_connect(served):
    with suppress(psycopg.OperationalError), served.connect():
        return True
    return False


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"password": "wrong"}, "password authentication failed"),
        ({"user": "other"}, "password authentication failed"),
        ({"dbname": "other"}, 'database "other" does not exist'),
        ({"sslmode": "require"}, "does not support SSL"),
        ({"options": "-c work_mem=1GB"}, "unrecognized configuration parameter"),
    ],
)
def test_a_login_is_refused(served, options, message):
    with pytest.raises(psycopg.OperationalError, match=message):
        served.connect(**options)


def test_a_password_is_normalized_as_by_the_client(serve):
    password = "cafe\u0301\u00a0\u2168"
    with serve(password=password) as served:
        served.connect(password=password).close()


def test_a_password_and_a_sandbox_are_required(ottla_bootstrap):
    with pytest.raises(ValueError, match="password"):
        GatewaySettings(password="")
    gateway = Gateway(partial(connect, ottla_bootstrap), GatewaySettings(password="x", port=0))
    with pytest.raises(ValueError, match="sandboxed"), gateway:
        pass


def test_encryption_and_newer_protocols_are_declined_and_no_query_precedes_the_login(served):
    with served.wire(logged_in=False) as wire:
        for code in (5680, 5679):
            wire.send(b"", struct.pack("!hh", 1234, code))
            assert wire.read(1) == b"N"
        wire.send(b"", struct.pack("!hh", 3, 2) + b"user\0ottla\0_pq_.x\0on\0\0")
        assert wire.receive() == (b"v", struct.pack("!hhi", 3, 0, 1) + b"_pq_.x\0")
        assert b"SCRAM-SHA-256" in wire.receive()[1]
        wire.send(b"Q", b"SELECT 1\0")
        assert wire.until_ready() == [(b"E", b"08P01")]


@pytest.mark.parametrize(("kind", "size"), [(b"", 10_001), (b"", 0), (b"Q", 5 << 20), (b"Q", -1), (b"?", 4)])
def test_an_invalid_header_ends_the_connection(served, kind, size):
    with served.wire(logged_in=bool(kind)) as wire:
        wire.socket.sendall(kind + struct.pack("!i", size))
        assert wire.until_ready() == [(b"E", b"08P01")]


def test_an_unfinished_login_is_closed(serve):
    with serve(login_timeout_ms=1) as served, served.wire(logged_in=False) as wire:
        assert wire.until_ready() == []


def test_pending_logins_are_limited(serve, monkeypatch):
    monkeypatch.setattr("ottla.analytics.postgres.gateway.LOGINS_MAX", 2)
    with serve(connections_max=1, login_timeout_ms=600_000) as served:
        with ExitStack() as sockets:
            *admitted, refused = [sockets.enter_context(served.wire(logged_in=False)) for _ in range(4)]
            assert refused.until_ready() == []
            for wire in admitted:
                wire.send(b"", struct.pack("!hh", 1234, 5679))
                assert wire.read(1) == b"N"
        wait_until(partial(can_connect, served), seconds=60, what="a free connection")


@pytest.mark.parametrize(
    ("statement", "state"),
    [
        ("CREATE TABLE t AS SELECT 1", "25006"),
        ("SELECT 1; DROP SCHEMA latest CASCADE", "25006"),
        ("EXPLAIN ANALYZE CREATE TABLE t AS SELECT 1", "25006"),
        ("WITH gone AS (DELETE FROM _types RETURNING 1) FROM pg_type", "25006"),
        ("PRAGMA memory_limit = '1TB'", "25006"),
        ("FROM enable_logging()", "42501"),
        ("DESCRIBE FROM query('SELECT 1')", "42501"),
        ("SELECT json_serialize_plan('FROM duckdb_settings()')", "42501"),
        ("SET enable_external_access = true", "42704"),
        ("SET statement_timeout = 0", "22023"),
        ("SET statement_timeout = '1d'", "22023"),
        ("BEGIN READ WRITE", "0A000"),
    ],
)
def test_only_queries_run(client, statement, state):
    with fails_with(state):
        client.execute(statement)


def test_files_and_the_network_are_out_of_reach(client, tmp_path):
    private = tmp_path / "private.csv"
    private.write_text("a\n1\n")
    with http_stub(Reply(200, b"a\n1\n")) as stub:
        for statement in (
            f"FROM '{private}'",
            f"FROM read_text('{private}')",
            f"FROM pg_class, '{private}'",
            f"COPY (SELECT 1) TO '{tmp_path}/copy.csv'",
            f"ATTACH '{tmp_path}/new.db'",
            f"FROM '{stub.url}/a.csv'",
            f"INSTALL '{stub.url}/a.duckdb_extension'",
        ):
            with pytest.raises(psycopg.DatabaseError):
                client.execute(statement)
    assert stub.connections == 0
    assert list(tmp_path.iterdir()) == [private]


def test_memory_is_limited(serve):
    with serve(connections_max=4, memory_bytes_max=512 << 20) as served, served.connect() as client:
        with fails_with("53200"):
            client.execute("SELECT len(list(range)) FROM range(12_000_000)")
        client.execute(f"BEGIN; DECLARE c CURSOR FOR {ENDLESS_ROWS}")
        assert client.execute("FETCH 2 c").rowcount == 2
        assert client.execute("SELECT 1").fetchone() == (1,)
        with fails_with("53200", match="two connections"):
            client.execute("FETCH 2 c")


@pytest.mark.parametrize("query", [ENDLESS, ENDLESS_ROWS, f"{ENDLESS}, pg_namespace"])
def test_time_is_limited(client, query):
    with fails_with("57014", match="statement timeout"):
        client.execute(f"SET statement_timeout = 100; {query}")
    assert client.execute("SELECT count(*) FROM pg_namespace").fetchone() == (4,)


def test_a_cancel_request_ends_only_the_running_statement(client):
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(client.execute, ENDLESS)
        wait_until(lambda: client.cancel_safe() or running.done(), seconds=60, what="the cancellation")
    with fails_with("57014", match="user request"):
        running.result()
    client.cancel_safe()
    assert client.execute("SELECT 1").fetchone() == (1,)


def test_a_cancel_request_needs_the_key(served, client):
    def cancel_without_key():
        with served.wire(logged_in=False) as wire:
            wire.send(b"", struct.pack("!hhi", 1234, 5678, client.info.backend_pid) + bytes(4))
            wire.until_ready()
        return running.done()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(client.execute, f"SET statement_timeout = 300; {ENDLESS}")
        wait_until(cancel_without_key, seconds=60, what="the timeout")
    with fails_with("57014", match="statement timeout"):
        running.result()


def test_a_client_that_leaves_during_a_query_frees_its_connection(serve):
    with serve(connections_max=1) as served:
        with served.wire() as wire:
            wire.send(b"Q", ENDLESS.encode() + b"\0")
            with pytest.raises(psycopg.OperationalError, match="too many connections"):
                served.connect()
        wait_until(partial(can_connect, served), seconds=60, what="a free connection")


def test_the_gateway_ends_although_clients_are_busy_or_do_not_read(serve):
    with ExitStack() as clients:
        with serve() as served:
            busy = clients.enter_context(served.wire())
            busy.send(b"Q", ENDLESS.encode() + b"\0")
            stalled = clients.enter_context(served.wire())
            stalled.send(b"Q", ENDLESS_ROWS.encode() + b"\0")
            assert [stalled.receive()[0] for _ in range(2)] == [b"T", b"D"]
        assert busy.until_ready() == []
