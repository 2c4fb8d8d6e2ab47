"""Today's connectors resume from the offsets of a release, which has copied the numbers 1 to 3.

`tools/release_fixture/connectors.py` shows what is in the archives. A stub is the HTTP API and Elasticsearch.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import pytest

from harness.http_stub import Stub, http_stub
from harness.processes import free_port, wait_until
from harness.started import ask, started
from ottla.client import TopicPartition
from ottla.client.sync import Admin
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.connectors import SOURCE_TOPICS, add_input, respond, write_places
from release_fixture.topics import committed_offsets, read

NEW = [4, 5, 6, 7]
ALL = [1, 2, 3, *NEW]


@dataclass(frozen=True, kw_only=True)
class Resumed:
    directory: Path
    bootstrap: str
    connect: str
    stub: Stub


@pytest.fixture(scope="module", params=archives_of("connectors"), ids=name_of)
def resumed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Resumed]:
    directory = tmp_path_factory.mktemp("release")
    unpack(request.param, directory)
    port = free_port()
    options = ("--config", "server.properties", "--port", str(port), "--services", "connect:0")
    with http_stub(respond) as stub:
        write_places(directory, f"127.0.0.1:{port}", stub.url)
        rewind_iceberg_sink(directory)
        with started(directory, *options, lines=2, cwd=directory) as (_, addresses):
            add_input(directory, addresses["bootstrap"], NEW)
            datagen = f"{addresses['connect']}/connectors/datagen"
            wait_until(lambda: is_running_here(datagen, addresses["connect"]), seconds=60, what="the worker to join")
            ask(f"{datagen}/config", ask(f"{datagen}/config") | {"iterations": str(len(ALL))}, method="PUT")
            yield Resumed(directory=directory, stub=stub, **addresses)


def rewind_iceberg_sink(directory: Path) -> None:
    """Rewind the Iceberg sink, so that only the offsets in its table keep it from repeating records."""
    with (
        started(directory, "--config", "server.properties", lines=1, cwd=directory) as (_, addresses),
        Admin(addresses["bootstrap"]) as admin,
    ):
        assert list(admin.alter_group_offsets("connect-iceberg", {TopicPartition("numbers", 0): 0}).values()) == [None]


def is_running_here(connector: str, worker: str) -> bool:
    status = ask(f"{connector}/status")["connector"]
    return status["state"] == "RUNNING" and worker.endswith(status["worker_id"])


def once_it_has(last: int, numbers: Callable[[], list[int]]) -> list[int]:
    wait_until(lambda: last in numbers(), seconds=60, what=f"the number {last}", pause=0.1)
    return numbers()


@pytest.mark.parametrize("topic", SOURCE_TOPICS)
def test_a_source_neither_repeats_nor_skips(resumed: Resumed, topic: str) -> None:
    def numbers() -> list[int]:
        values = [json.loads(record.value) for record in read(resumed.bootstrap, topic)]
        return [int(value.get("payload", value)["id"]) for value in values]

    assert once_it_has(7, numbers) == ALL


def test_the_mirror_translates_offsets_of_records_that_the_release_has_copied(resumed: Resumed) -> None:
    copy = TopicPartition("old.numbers", 0)
    with Admin(resumed.bootstrap) as admin:
        admin.alter_group_offsets("reader", {TopicPartition("numbers", 0): 2})
        wait_until(lambda: copy in committed_offsets(admin, "reader"), seconds=60, what="the translation", pause=0.1)
        translated = committed_offsets(admin, "reader")[copy]
    skipped = [record for record in read(resumed.bootstrap, copy.topic) if record.offset < translated]
    # The translation may be too low, but never too high.
    assert [json.loads(record.value)["id"] for record in skipped] in ([1], [1, 2])


def test_the_jdbc_sink_inserts_only_new_rows(resumed: Resumed) -> None:
    def numbers() -> list[int]:
        with closing(sqlite3.connect(resumed.directory / "sink.db", timeout=60)) as database:
            return [number for (number,) in database.execute("SELECT id FROM copy ORDER BY rowid")]

    assert once_it_has(7, numbers) == ALL


def test_the_object_sink_has_each_record_in_one_object(resumed: Resumed) -> None:
    def numbers() -> list[int]:
        objects = sorted(resumed.directory.glob("folder/lake/topics/numbers/*/numbers+*.json"))
        return [json.loads(line)["id"] for path in objects for line in path.read_text().splitlines()]

    # Objects have two records, so the last one may stay in the buffer.
    assert once_it_has(6, numbers) in (ALL, ALL[:-1])


def test_the_http_sink_sends_only_new_records(resumed: Resumed) -> None:
    def numbers() -> list[int]:
        bodies = [request.body for request in resumed.stub.requests if request.target == "/hook"]
        return [row["id"] for body in bodies for row in json.loads(body)]

    assert once_it_has(7, numbers) == NEW


def test_the_elasticsearch_sink_sends_only_new_documents(resumed: Resumed) -> None:
    def numbers() -> list[int]:
        bodies = [request.body for request in resumed.stub.requests if request.target.startswith("/_bulk")]
        return [json.loads(line)["id"] for body in bodies for line in body.splitlines()[1::2]]

    assert sorted(once_it_has(7, numbers)) == NEW


def test_the_iceberg_sink_skips_the_records_that_its_table_has(
    resumed: Resumed, monkeypatch: pytest.MonkeyPatch
) -> None:
    sql = pytest.importorskip("pyiceberg.catalog.sql", reason="the iceberg extra is not installed")
    monkeypatch.chdir(resumed.directory)  # The table's metadata has relative paths.
    catalog = sql.SqlCatalog("iceberg", uri="sqlite:///catalog.db")

    def numbers() -> list[int]:
        return sorted(catalog.load_table("lake.numbers").scan().to_arrow()["id"].to_pylist())

    with closing(catalog):
        assert once_it_has(7, numbers) == ALL
