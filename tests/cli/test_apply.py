"""`ottla plan`, `apply` and `export` against one cluster with all services, which each test finds empty."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest

from harness import clusters, names, seeds
from harness.processes import wait_until
from harness.secured import AUTHORIZER
from harness.services import serving
from harness.started import ask
from ottla.cli.main import run
from ottla.client.sync import Admin, Consumer, Producer

pytest.importorskip("confluent_kafka")
pytest.importorskip("yaml")
from harness import manifests

PASSWORD = "planted-hunter2"
PROVIDER = ("-c", "config.providers=env", "-c", "config.providers.env.class=EnvVarConfigProvider")
RECORD = '{"type": "record", "name": "R", "fields": [{"name": "a", "type": "%s"}%s]}'
OPTIONAL = ', {"name": "b", "type": "int", "default": 0}'
SOURCE = "CREATE STREAM s (k STRING KEY, n INT%s) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"


class Platform(NamedTuple):
    node: clusters.OttlaNode | clusters.ApacheNode
    urls: dict[str, str]
    directory: Path


class Commands:
    """Runs the commands in this process."""

    def __init__(self, platform: Platform, directory: Path, capture: pytest.CaptureFixture[str]) -> None:
        self.node, self.urls, self.files = platform
        self.directory = directory
        self._capture = capture
        self.out = self.err = ""

    def __call__(self, *arguments: str | Path, code: int = 0) -> str:
        status = run(list(map(str, arguments)))
        self.out, self.err = self._capture.readouterr()
        assert status == code, (arguments, self.out, self.err)
        assert PASSWORD not in self.out + self.err
        return self.out

    def write(self, **document: Any) -> Path:
        path = self.directory / "manifest.yaml"
        path.write_text(json.dumps(document))
        return path

    def changes(self, path: Path) -> list[str]:
        plan = json.loads(self("plan", path, "-o", "json"))
        return [f"{change['action']} {change['kind']} {change['name']}" for change in plan["changes"]]

    def apply(self, path: Path, *options: str) -> None:
        """Apply a file, whose second plan has to be empty."""
        self("apply", path, *options)
        assert self("plan", path, "--check") == "no changes\n"

    def export(self, *options: str) -> Path:
        path = self.directory / f"export.{options[-1] if options else 'toml'}"
        path.write_text(self("export", *options))
        assert self("plan", path, "--check") == "no changes\n"
        return path

    def empty(self) -> None:
        self.wait_for_switch()
        registry = {"compatibility": "BACKWARD", "mode": "READWRITE"}
        self.apply(self.write(owns=manifests.OWNS, registry=registry), "--allow-losses")

    def sql(self, text: str) -> Any:
        return ask(f"{self.urls['sql']}/ksql", {"ksql": text})

    def wait_for_switch(self) -> None:
        wait_until(
            lambda: "CATCHING_UP" not in str(self.sql("SHOW QUERIES;")), seconds=120, what="the switch", pause=0.2
        )

    def produce(self, topic: str, value: bytes = b'{"n": 1}', key: bytes = b"k") -> None:
        with Producer(self.node.bootstrap) as producer:
            producer.send(topic, value, key=key)

    def topics(self) -> set[str]:
        with Admin(self.node.bootstrap) as admin:
            return {topic.name for topic in admin.list_topics() if not topic.name.startswith(("_", "connect-"))}


@pytest.fixture(scope="module")
def platform(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    home = tmp_path_factory.mktemp("apply")
    quick = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
    node = clusters.make_node(
        cluster_kind, home / "data", config=AUTHORIZER | quick | {"auto.create.topics.enable": "false"}
    )
    node.start()
    with ExitStack() as running:
        running.callback(node.stop)
        urls = {"registry": running.enter_context(serving("registry", node.bootstrap, home)).url}
        options = {
            "connect": (*PROVIDER, "-c", f"ottla.connect.allowed.directories={home}"),
            "sql": ("-c", f"ksql.schema.registry.url={urls['registry']}"),
        }
        for name, own in options.items():
            urls[name] = running.enter_context(serving(name, node.bootstrap, home, *own)).url
        yield Platform(node, urls, home)


@pytest.fixture
def commands(
    platform: Platform, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Commands:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("KAFKA_BOOTSTRAP_SERVERS", platform.node.bootstrap)
    variables = {"registry": "SCHEMA_REGISTRY_URL", "connect": "KAFKA_CONNECT_URL", "sql": "OTTLA_SQL_SERVER"}
    for service, variable in variables.items():
        monkeypatch.setenv(variable, platform.urls[service])
    commands = Commands(platform, tmp_path, capsys)
    commands.empty()
    return commands


def check_history(commands: Commands, seed: int, rounds: int, *, services: bool) -> None:
    random, layout = Random(seed), manifests.Layout()
    prefix = names.unique("g").replace("-", "_")
    urls = commands.urls if services else {}
    for _ in range(rounds):
        layout = manifests.next_layout(layout, random, prefix, urls=urls)
        commands.apply(
            manifests.write_manifest(layout, random, prefix, commands.directory, services=services), "--allow-losses"
        )
        commands.wait_for_switch()
        assert manifests.observed(commands.node, urls, prefix) == layout, seed
    exported = commands.export("--format", random.choice(["toml", "yaml"]))
    commands.empty()
    assert manifests.observed(commands.node, urls, prefix) == manifests.Layout(), seed
    commands.apply(exported)
    assert manifests.observed(commands.node, urls, prefix) == layout, seed
    commands.empty()


def test_generated_files_for_the_brokers(commands: Commands) -> None:
    check_history(commands, seeds.seed(), 4, services=False)


@pytest.mark.soak
@pytest.mark.parametrize("number", range(9))
def test_generated_files_for_all_services(commands: Commands, number: int) -> None:
    check_history(commands, seeds.seed(number), 5, services=True)


def test_a_loss_needs_the_flag_and_blocks_all_other_changes(commands: Commands) -> None:
    commands.apply(commands.write(topics={"a": {"partitions": 1, "config": {"retention.ms": -1}}, "other": {}}))
    commands.produce("a")
    for topics, loss in (
        ({"a": {"partitions": 2, "config": {"retention.ms": -1}}}, "50% of the keys"),
        ({"a": {}}, "Records older than 7 days will be deleted"),
        ({}, "All its records are deleted: 1 offset in 1 partition"),
    ):
        path = commands.write(topics={"new": {}, **topics}, owns={"topics": "a*"})
        assert loss in commands("plan", path, "--check", code=5)
        assert loss in commands("apply", path, code=1)
        assert "--allow-losses" in commands.err
        assert commands.topics() == {"a", "other"}
    commands.apply(path, "--allow-losses")
    assert commands.topics() == {"new", "other"}


def test_all_problems_are_reported_before_the_first_change(commands: Commands) -> None:
    subject = names.unique("subject")
    commands.apply(commands.write(topics={"s": {"partitions": 2}}, schemas={subject: {"schema": RECORD % ("int", "")}}))
    path = commands.write(
        topics={"fine": {}, "s": {"partitions": 1}, "typo": {"config": {"retention.millis": 1}}},
        groups={"g": {"config": {"share.auto.offset.reset": "sometimes"}}},
        schemas={
            subject: {"schema": RECORD % ("boolean", "")},
            "part": {"schema": RECORD % ("int", "")},
            "whole": {"schema": '["null", "Missing"]', "references": [{"name": "R", "subject": "part"}]},
        },
        connectors={
            "c": {"config": {"connector.class": "FileStreamSinkConnector"}},
            "d": {"config": {"connector.class": "Nope"}},
        },
        sql={
            "statements": SOURCE % "" + "\nCREATE STREAM t AS SELECT k, nn FROM s;\nCREATE STREAM u AS SELECT * FROM t;"
        },
    )
    commands("apply", path, code=1)
    subjects = [
        line.removeprefix("error: ").partition(": ")[0]
        for line in commands.err.splitlines()
        if line.startswith("error")
    ]
    assert sorted(set(subjects)) == [
        str(path) + ", line 1", "connector c", "connector d", "group g", f"subject {subject}", "subject whole",
        "topic s has 2 partitions, and Kafka cannot reduce them to 1", "topic typo",
    ], commands.err  # fmt: skip
    assert "line 2: stream T: unknown column 'NN'" in commands.err
    assert "stream U" not in commands.err
    assert commands.topics() == {"s"}


def test_a_run_that_fails_halfway_says_so_and_the_next_one_finishes(commands: Commands) -> None:
    topic = names.unique("inferred")
    statement = f"CREATE STREAM i WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO');"
    path = commands.write(topics={topic: {}}, sql={"statements": statement})
    report = json.loads(commands("apply", path, "-o", "json", code=1))
    assert [change["applied"] for change in report["changes"]] == [True, False]
    assert "stopped at `create stream I`, after 1 of 2 changes" in commands.err
    ask(f"{commands.urls['registry']}/subjects/{topic}-value/versions", {"schema": RECORD % ("int", "")})
    assert commands.changes(path) == ["create stream I"]
    commands.apply(path)


def test_versions_of_schemas(commands: Commands) -> None:
    subject = names.unique("subject")
    first, second, other = RECORD % ("int", ""), RECORD % ("int", OPTIONAL), RECORD % ("boolean", "")
    commands.apply(commands.write(schemas={subject: {"versions": [{"schema": first}, {"schema": second}]}}))
    assert commands.changes(commands.write(schemas={subject: {"schema": first}})) == []
    assert "is its version 1, but the latest is 2" in commands.err
    commands("plan", commands.write(schemas={subject: {"schema": other, "compatibility": "FULL"}}), code=1)
    commands.apply(commands.write(schemas={subject: {"schema": other, "compatibility": "NONE"}}))
    contract = {"metadata": '{"properties": {"owner": "me"}}', "schema": other, "compatibility": "FULL"}
    user = {"schema": '["null", "R"]', "references": [{"name": "R", "subject": subject, "version": 2}]}
    commands.apply(commands.write(schemas={subject: contract, f"{subject}-user": user}))
    # The history contradicts the level, and the numbers of an emptied registry go on.
    exported = commands.export()
    commands.empty()
    commands.apply(exported)
    registry = f"{commands.urls['registry']}/subjects/{subject}"
    assert ask(f"{registry}/versions") == [5, 6, 7, 8]
    assert ask(f"{registry}/versions/latest")["metadata"]["properties"] == {"owner": "me"}
    assert ask(f"{registry}-user/versions/latest")["references"][0]["version"] == 6


def test_a_removed_level_leaves_the_other_settings_of_a_subject(commands: Commands) -> None:
    subject, schema = names.unique("subject"), {"schema": RECORD % ("int", "")}
    commands.apply(commands.write(schemas={subject: schema | {"compatibility": "FULL"}}))
    url = f"{commands.urls['registry']}/config/{subject}"
    ask(url, {"normalize": True}, method="PUT")
    commands.apply(commands.write(schemas={subject: schema}))
    assert ask(url) == {"normalize": True}


def test_the_global_settings_of_the_registry(commands: Commands) -> None:
    subject, url = names.unique("subject"), commands.urls["registry"]
    commands.apply(commands.write(schemas={subject: {"schema": RECORD % ("int", "")}}))
    incompatible = {subject: {"schema": RECORD % ("boolean", "")}}
    commands.apply(commands.write(schemas=incompatible, registry={"compatibility": "none", "mode": "READONLY"}))
    commands("plan", commands.write(owns={"schemas": "*"}), code=1)
    assert 'declare registry.mode = "READWRITE"' in commands.err
    ask(f"{url}/mode/{subject}", {"mode": "READWRITE"}, method="PUT")
    ask(f"{url}/config/{subject}", {"normalize": True}, method="PUT")
    text = commands("export")
    assert f"settings of subject {subject}, which are left out: mode, normalize" in commands.err
    commands.empty()
    (path := commands.directory / "export.toml").write_text(text)
    commands.apply(path)
    assert ask(f"{url}/config") | ask(f"{url}/mode") == {"compatibilityLevel": "NONE", "mode": "READONLY"}


def test_default_formats_are_exported_and_compared(commands: Commands) -> None:
    commands.sql(
        "SET 'ksql.persistence.default.format.key'='json'; SET 'ksql.persistence.default.format.value'='DELIMITED';"
        "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', PARTITIONS=1);"
    )
    exported = commands.export()
    commands.empty()
    commands.apply(exported)
    assert commands.err == ""
    described = commands.sql("DESCRIBE s;")[0]["sourceDescription"]
    assert (described["keyFormat"], described["valueFormat"]) == ("JSON", "DELIMITED")
    exported.write_text(exported.read_text().replace("DELIMITED", "JSON"))
    commands("plan", exported, code=1)
    assert "value format" in commands.err


def test_a_plan_checks_a_stream_whose_schema_is_only_in_the_registry(commands: Commands) -> None:
    topic = names.unique("registered")

    def layout(selected: str) -> Path:
        statements = (
            f"CREATE STREAM r WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO');"
            f"CREATE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT {selected} FROM r;"
        )
        return commands.write(topics={topic: {}}, sql={"statements": statements})

    versions = f"{commands.urls['registry']}/subjects/{topic}-value/versions"
    ask(versions, {"schema": RECORD % ("int", "")})
    commands("plan", layout("b"), code=1)
    assert "unknown column 'B'" in commands.err
    commands.apply(layout("a"))
    # A producer's new field changes neither the plan nor the columns of an export.
    ask(versions, {"schema": RECORD % ("int", OPTIONAL)})
    assert commands.changes(layout("a")) == []
    assert "CREATE STREAM `R` (`A` INT" in commands.export().read_text()


def test_a_stream_follows_its_declared_schema(commands: Commands) -> None:
    topic = names.unique("evolving")

    def layout(field: str, selected: str) -> Path:
        statements = (
            f"CREATE STREAM e WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO');"
            f"CREATE STREAM copy WITH (VALUE_FORMAT='JSON') AS SELECT {selected} FROM e;"
        )
        schemas = {f"{topic}-value": {"schema": RECORD % ("int", field)}}
        return commands.write(topics={topic: {}}, schemas=schemas, sql={"statements": statements})

    commands("apply", layout("", "a, b"), code=1)
    assert "unknown column 'B'" in commands.err
    assert commands.topics() == set()
    commands.apply(layout("", "a"))
    path = layout(OPTIONAL, "a, b")
    assert commands.changes(path) == [f"update subject {topic}-value", "update stream E", "update stream COPY"]
    commands.apply(path)


def test_secrets_of_connectors(commands: Commands) -> None:
    def sink(password: str, **others: str) -> Path:
        config = {"connector.class": "HttpSinkConnector", "topics": "idle", "http.api.url": commands.urls["registry"]}
        login = {"auth.type": "BASIC", "connection.user": "me", "connection.password": password}
        return commands.write(connectors={"c": {"config": config | login | others}})

    commands.apply(sink(PASSWORD))
    assert "has a secret in connection.password" in commands.err
    commands.apply(sink(f"{PASSWORD}-rotated"))
    with Consumer(commands.node.bootstrap, topics=["connect-configs"], auto_offset_reset="earliest") as consumer:
        values = (record.value or b"" for _ in range(100) for batch in consumer.poll(0.2) for record in batch)
        assert any(b"-rotated" in value for value in values)
    commands.apply(sink(PASSWORD, **{"batch.max.size": "2"}))
    hidden = commands.export()
    assert commands.changes(sink("${env:PATH}", **{"batch.max.size": "2"})) == ["update connector c"]
    commands.apply(sink("${env:PATH}"))
    assert "${env:PATH} -> ${env:HOME}" in commands("plan", sink("${env:HOME}"))
    referenced = commands.export("--format", "yaml")
    commands.empty()
    commands("apply", hidden, code=1)
    assert "provide the actual value" in commands.err
    commands.apply(referenced)


def test_a_query_is_replaced_or_recomputed(commands: Commands) -> None:
    def chain(column: str, selected: str, total: str, topic: str = "t") -> Path:
        statements = (
            f"{SOURCE % column} CREATE STREAM f AS SELECT k, n{selected} FROM s;"
            f"CREATE TABLE t WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO') AS "
            f"SELECT k, {total} AS total FROM f GROUP BY k;"
        )
        return commands.write(topics={"s": {}}, sql={"statements": statements}, owns={"topics": "*"})

    commands.apply(chain("", "", "COUNT(*)"))
    commands.produce("s", b'{"n": 3, "m": 4}')
    path = chain(", m INT", ", m", "SUM(m)", "t2")
    assert commands.changes(path) == ["update stream S", "update stream F", "recompute table T"]
    assert "Consumers and sinks of t keep getting the old results" in commands("apply", path, code=1)
    commands.apply(path, "--allow-losses")
    commands.wait_for_switch()
    # The reader has to give up the column first.
    path = chain(", m INT", "", "SUM(n)", "t2")
    assert commands.changes(path) == [
        "recompute table T", "recompute stream F", "delete query of topic t2_v2", "delete topic t2_v2",
        "delete subject t2_v2-value",
    ]  # fmt: skip
    commands.apply(path, "--allow-losses")
    commands.wait_for_switch()
    assert commands.changes(path) == []
    assert "still writes the old results to t:" in commands.err
    assert "t2_v2" not in commands.err
    assert commands.topics() == {"s", "F", "F_v2", "t", "t2", "t2_v3"}
    assert "t2_v2-value" not in ask(f"{commands.urls['registry']}/subjects")
    assert commands("sql", "-o", "ndjson", "-e", "SELECT total FROM t;") == '{"TOTAL":3}\n'
    commands.export()


def test_an_unchecked_change_is_recomputed_only_with_consent(commands: Commands) -> None:
    topic = names.unique("unchecked")

    def layout(total: str, option: str = "") -> Path:
        statements = (
            f"CREATE STREAM u (k STRING KEY) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='PROTOBUF'{option});"
            f"CREATE TABLE v WITH (VALUE_FORMAT='JSON') AS SELECT k, {total} AS n FROM u GROUP BY k;"
        )
        return commands.write(topics={topic: {"partitions": 1}}, sql={"statements": statements})

    schema = {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message R { int32 a = 1; }'}
    ask(f"{commands.urls['registry']}/subjects/{topic}-value/versions", schema)
    commands.apply(layout("COUNT(*)"))
    # The columns of a changed stream are inferred again, which for Protobuf only the server can do.
    path = layout("SUM(a)", ", PARTITIONS=1")
    assert "loss" not in commands("plan", path).replace("--allow-losses", "")
    commands("apply", path, code=1)
    assert "with --allow-losses" in commands.err
    assert commands.topics() == {topic, "V"}
    commands.apply(path, "--allow-losses")


def test_a_plan_names_a_failed_sink(commands: Commands) -> None:
    name = names.unique("failing")
    config = {"connector.class": "FileStreamSink", "topics": "s", "file": str(commands.files / name)}
    path = commands.write(topics={"s": {}}, connectors={name: {"config": config}})
    commands.apply(path)
    commands.produce("s")
    status = f"{commands.urls['connect']}/connectors/{name}/status"
    wait_until(lambda: "FAILED" in str(ask(status)), seconds=60, what="the failure", pause=0.2)
    assert commands.changes(path) == []
    assert f"connector {name} has failed" in commands.err
    [failure] = json.loads(commands("plan", path, "--check", "-o", "json", code=6))["failures"]
    assert name in failure
    commands(
        "plan", commands.write(topics={"s": {}, "new": {}}, connectors={name: {"config": config}}), "--check", code=5
    )


def test_an_export_has_what_later_statements_have_changed(commands: Commands) -> None:
    commands.sql(
        "CREATE TYPE point AS STRUCT<x DECIMAL(4, 1), tags MAP<STRING, ARRAY<INT>>>;"
        "CREATE STREAM a (k INT KEY, p point, h BYTES HEADER('it''s')) "
        "WITH (KAFKA_TOPIC='a', FORMAT='JSON', PARTITIONS=1);"
        "CREATE STREAM b (k INT KEY, n INT) WITH (KAFKA_TOPIC='b', FORMAT='JSON', PARTITIONS=1);"
        "ALTER STREAM a ADD COLUMN n INT; SET 'commit.interval.ms'='500'; INSERT INTO b SELECT k, n FROM a;"
    )
    commands("topic", "add-partitions", "b", "--to", "2")
    commands("topic", "create", "captured")
    commands.produce("captured", b'{"op": "c", "before": null, "after": {"id": 1, "n": 2}}', key=b'{"id": 1}')
    commands.sql("CREATE TABLE captured WITH (KAFKA_TOPIC='captured', ENVELOPE='DEBEZIUM');")
    exported = commands.export()
    text = exported.read_text()
    assert "SET 'commit.interval.ms'='500';" in text
    commands.empty()
    commands.apply(exported)
    assert commands("export") == text
    exported.write_text(text.replace("SELECT k, n FROM", "SELECT k, n + 1 AS n FROM"))
    assert commands.changes(exported) == ["delete insert into B", "create insert into B"]


def test_a_stream_waits_for_the_topic_of_a_source_which_is_never_deleted(commands: Commands) -> None:
    (commands.files / "lines.txt").write_text("one\n")
    name = names.unique("lines")
    config = {
        "connector.class": "FileStreamSourceConnector",
        "file": str(commands.files / "lines.txt"),
        "topic": "lines",
    }
    config |= {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
    statement = "CREATE STREAM lines (line STRING) WITH (KAFKA_TOPIC='lines', VALUE_FORMAT='KAFKA');"
    commands.apply(commands.write(connectors={name: {"config": config}}, sql={"statements": statement}))
    assert commands.changes(commands.write(owns={"topics": "*", "sql": "*"})) == ["delete stream LINES"]


@pytest.mark.soak
def test_a_renamed_source_keeps_its_topics(commands: Commands) -> None:
    with closing(sqlite3.connect(commands.files / "shop.db")) as database:
        database.executescript("CREATE TABLE orders (id INTEGER PRIMARY KEY); INSERT INTO orders VALUES (1);")
    config = {"connector.class": "JdbcSource", "connection.url": f"jdbc:sqlite:{commands.files}/shop.db"}
    config |= {"mode": "incrementing", "incrementing.column.name": "id", "topic.prefix": "shop."}
    config |= {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
    old, new = names.unique("old"), names.unique("new")
    commands.apply(commands.write(topics={"shop.other": {}}, connectors={old: {"config": config}}))
    url = f"{commands.urls['connect']}/connectors/{old}/topics"
    wait_until(lambda: ask(url)[old]["topics"] == ["shop.orders"], seconds=60, what="the first record")
    path = commands.write(connectors={new: {"config": config}}, owns={"topics": "*", "connectors": "*"})
    assert commands.changes(path) == [f"delete connector {old}", f"create connector {new}", "delete topic shop.other"]
