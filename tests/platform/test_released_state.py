"""Today's code opens what a release has stored, and continues its work.

`tools/release_fixture/services.py` shows what is in the archives.
"""

from __future__ import annotations

import json
import shutil
import sqlite3
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest

from harness.processes import end, spawn, wait_until
from harness.started import ask, started
from ottla.client import ConfigResource, TopicPartition
from ottla.client.sync import Admin, Producer
from ottla.formats import SchemaDeserializer
from release_fixture.archives import ARCHIVES, archives_of, name_of, unpack
from release_fixture.topics import read

TIMEOUT_SECONDS = 60


@dataclass(frozen=True, kw_only=True)
class Upgraded:
    """Today's `ottla start` in the working directory of a release."""

    directory: Path
    bootstrap: str
    registry: str
    connect: str
    sql: str
    responses: dict[str, dict[str, Any]]
    """What the release answered, by service and path."""

    def read(self, topic: str, decode: Callable[[bytes], Any] = bytes.decode) -> list[tuple[str | None, Any]]:
        """Return the keys and values of all committed records of a topic."""
        records = read(self.bootstrap, topic, key_deserializer=bytes.decode, value_deserializer=decode)
        return [(record.key, record.value) for record in records]

    def values(self, topic: str, decode: Callable[[bytes], Any] = bytes.decode) -> list[Any]:
        return [value for _, value in self.read(topic, decode)]


@pytest.fixture(scope="module", params=[ARCHIVES / "8a9a541.tar.xz", *archives_of("services")], ids=name_of)
def upgraded(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Upgraded]:
    directory = tmp_path_factory.mktemp("release")
    unpack(request.param, directory)
    responses = json.loads((directory / "responses.json").read_text())
    options = ("--config", "server.properties", "--services", "registry,connect,sql")
    with started(directory, *options, lines=4, cwd=directory) as (_, addresses):
        yield Upgraded(directory=directory, responses=responses, **addresses)


def eventually(condition: Callable[[], bool], what: str) -> None:
    wait_until(condition, seconds=TIMEOUT_SECONDS, what=what, pause=0.1)


def test_the_registry_has_the_same_subjects_ids_and_settings(upgraded: Upgraded) -> None:
    expected = upgraded.responses["registry"]
    assert {path: ask(upgraded.registry + path) for path in expected} == expected


def test_the_registry_does_not_reuse_the_id_of_a_deleted_schema(upgraded: Upgraded) -> None:
    soft_deleted = upgraded.responses["registry"]["/subjects/history/versions/2?deleted=true"]["id"]
    permanently_deleted = soft_deleted + 1
    with pytest.raises(HTTPError, match="404") as raised:
        ask(f"{upgraded.registry}/schemas/ids/{permanently_deleted}")
    raised.value.close()
    registered = ask(f"{upgraded.registry}/subjects/new/versions", {"schema": '"double"'})
    for query in ("", "?permanent=true"):
        ask(f"{upgraded.registry}/subjects/new{query}", method="DELETE")
    assert registered["id"] == permanently_deleted + 1


@pytest.mark.parametrize("topic", ["avro", "json", "protobuf"])
def test_a_schema_keeps_its_id_and_decodes_its_records(upgraded: Upgraded, topic: str) -> None:
    stored = upgraded.responses["registry"][f"/subjects/{topic}-value/versions/latest"]
    schema = {key: stored[key] for key in ("schemaType", "schema", "references") if key in stored}
    assert ask(f"{upgraded.registry}/subjects/{topic}-value/versions", schema)["id"] == stored["id"]
    values = upgraded.values(topic, SchemaDeserializer(upgraded.registry))
    assert values == [{"name": "Ann", "address": {"city": "Oslo"}}]


def test_connectors_keep_their_configs_and_target_states(upgraded: Upgraded) -> None:
    def states() -> dict[str, str]:
        connectors = ask(f"{upgraded.connect}/connectors?expand=status")
        return {name: connector["status"]["connector"]["state"] for name, connector in connectors.items()}

    expected = upgraded.responses["connect"]
    assert {path: ask(upgraded.connect + path) for path in expected} == expected
    running = dict.fromkeys(("orders-in", "log-in", "log-out"), "RUNNING")
    eventually(lambda: states() == running | {"paused": "PAUSED"}, "the connectors' states")


def test_the_jdbc_source_resumes_after_its_last_row(upgraded: Upgraded) -> None:
    with closing(sqlite3.connect(upgraded.directory / "shop.db")) as database, database:
        database.execute("INSERT INTO orders (product) VALUES ('salt')")
    eventually(lambda: "salt" in upgraded.values("shop-orders")[-1], "the new row")
    assert [row["product"] for row in upgraded.values("shop-orders", json.loads)] == ["tea", "rice", "salt"]


def test_the_file_source_and_sink_resume_after_their_last_line(upgraded: Upgraded) -> None:
    with (upgraded.directory / "in.log").open("a") as log:
        log.write("third\n")
    output = upgraded.directory / "out.log"
    eventually(lambda: output.read_text().endswith("third\n"), "the new line")
    assert upgraded.values("log") == output.read_text().split() == ["first", "second", "third"]


def test_persistent_queries_continue_their_aggregates_and_joins(upgraded: Upgraded) -> None:
    def sold() -> list[Any]:
        return [row for product, row in upgraded.read("SOLD", json.loads) if product == "tea"]

    def prices() -> list[tuple[int, float]]:
        return sorted((row["ID"], row["PRICE"]) for row in upgraded.values("PRICED", avro))

    avro = SchemaDeserializer(upgraded.registry)
    [listing] = ask(f"{upgraded.sql}/ksql", {"ksql": "SHOW STREAMS;"})
    assert {stream["name"] for stream in listing["streams"]} == {"SALES", "PRICED"}
    ask(f"{upgraded.sql}/ksql", {"ksql": "INSERT INTO sales VALUES (4, 'tea', 8);"})
    eventually(lambda: sold()[-1]["LAST_ID"] == 4 and prices()[-1][0] == 4, "the results of the new sale")
    totals = {"TIMES": 3, "TOTAL": 15, "MEAN": 5.0, "LEAST": 3, "MOST": 8}
    assert sold()[2:] == [totals | {"FIRST_ID": 1, "LAST_ID": 4, "AMOUNTS": [3, 4, 8]}]
    assert prices() == [(1, 7.5), (2, 7.5), (3, 10.0), (4, 20.0)]


@pytest.fixture(scope="module")
def new_line(upgraded: Upgraded) -> None:
    with Producer(upgraded.bootstrap) as producer:
        producer.send("lines", b"tea rice salt")


@contextmanager
def word_count(upgraded: Upgraded, name: str) -> Iterator[None]:
    """Run the release's streams program on today's library."""
    log = upgraded.directory / f"{name}.log"
    process = spawn([sys.executable, "word_count.py", name, upgraded.bootstrap], stderr=log, cwd=upgraded.directory)
    try:
        yield
    finally:
        assert end(process) == 0, log.read_text()


def new_counts(upgraded: Upgraded, name: str) -> list[tuple[str | None, str]]:
    """Return the counts that a program writes for the new line."""
    topic = f"{name}-output"
    before = len(upgraded.read(topic))
    with word_count(upgraded, name):
        eventually(lambda: len(upgraded.read(topic)) >= before + 3, "the new counts")
    return sorted(upgraded.read(topic)[before:])


@pytest.mark.usefixtures("new_line")
def test_a_streams_program_restores_its_counts_from_the_changelog(upgraded: Upgraded) -> None:
    shutil.rmtree(upgraded.directory / "state" / "exactly-once")
    assert new_counts(upgraded, "exactly-once") == [("rice", "2"), ("salt", "1"), ("tea", "3")]


@pytest.mark.usefixtures("new_line")
def test_a_streams_program_continues_from_its_state_directory(upgraded: Upgraded) -> None:
    # With an empty changelog, the counts can only come from the directory.
    changelog = "at-least-once-counts-changelog"
    with Admin(upgraded.bootstrap) as admin:
        admin.alter_configs({ConfigResource("topic", changelog): {"cleanup.policy": "compact,delete"}})
        admin.delete_records({TopicPartition(changelog, partition): -1 for partition in (0, 1)})
    assert upgraded.read(changelog, bytes) == []
    assert new_counts(upgraded, "at-least-once") == [("rice", "2"), ("salt", "1"), ("tea", "3")]
