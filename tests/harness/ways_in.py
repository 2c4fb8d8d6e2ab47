"""The ways by which a user's record gets into a topic, on `ottla start --secure` with all services.

Each way writes one record for the user `ann`, and gives a function that returns all that `ann` is told about a
failure, or None while there is none. `ann` may do everything with the topics `team.*` and `in.*`.
"""

from __future__ import annotations

import base64
import io
import json
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, redirect_stderr
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import Flag, auto
from functools import partial
from pathlib import Path
from typing import Any

from harness.secured_services import User
from ottla.cli.main import run as run_command
from ottla.client import ConfigResource, ConsumerRecord, KafkaError, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer, ShareConsumer

Failure = Callable[[], str | None]


class Choice(Flag):
    """The parts of a record that the user of a way decides."""

    NONE = 0
    VALUE = auto()
    TIMESTAMP = auto()
    CONDITION = auto()
    ALL = VALUE | TIMESTAMP | CONDITION


@dataclass(frozen=True)
class Record:
    value: bytes
    key: bytes | None = b"k"
    headers: Mapping[str, bytes] = field(default_factory=dict)
    age_ms: int = 0

    @property
    def timestamp_ms(self) -> int:
        return time.time_ns() // 1_000_000 - self.age_ms


@dataclass(frozen=True)
class Platform:
    """`login` has the client settings of `ann`, and `root` those of the administrator."""

    urls: Mapping[str, str]
    files: Path
    login: Mapping[str, str]
    root: Mapping[str, str]
    admin: Admin
    ann: User

    def stored(self, topic: str) -> list[ConsumerRecord]:
        """Return the committed records of a topic."""
        place = TopicPartition(topic, 0)
        if self.admin.offsets(self.admin.find_topics([topic])[topic])[0][1] == 0:
            return []
        with Consumer.from_config({**self.root, "isolation.level": "read_committed"}) as consumer:
            return [record for batch in consumer.read_ranges([place], seconds=60) for record in batch]

    def input_of(self, topic: str, *records: Record) -> str:
        """Create a topic without guards, from which a way copies `records` to `topic`. Return its name."""
        name = topic.partition(".")[2]
        self.admin.create_topic(name, partitions=1)
        with Producer.from_config(self.root) as producer:
            for record in records:
                producer.send(name, record.value, key=record.key, timestamp_ms=record.timestamp_ms)
        return name

    def sql(self, text: str) -> str | None:
        reply = self.ann.sql(self.urls["sql"], text)
        return None if reply.status == 200 else reply.text


@dataclass(frozen=True)
class Way:
    """`sources` are the files below `src/ottla` that have its producer."""

    write: Callable[[Platform, str, Record], AbstractContextManager[Failure]]
    choices: Choice
    sources: tuple[str, ...] = ()


def at_once(write: Callable[..., str | None]) -> Callable[..., AbstractContextManager[Failure]]:
    """Adapt a way whose outcome is known when it returns."""

    @contextmanager
    def way(*arguments: Any, **options: Any) -> Iterator[Failure]:
        failure = write(*arguments, **options)
        yield lambda: failure

    return way


# Clients and commands


@at_once
def produce(platform: Platform, topic: str, record: Record, **options: Any) -> str | None:
    try:
        with Producer.from_config(platform.login, **options) as producer:
            if "transactional_id" in options:
                producer.begin_transaction()
            producer.send(topic, record.value, key=record.key, headers=record.headers, timestamp_ms=record.timestamp_ms)
            if "transactional_id" in options:
                producer.commit_transaction()
    except KafkaError as error:
        return " ".join([str(error), *(named.reason for named in getattr(error, "rejected", ()))])
    return None


def run_as_ann(platform: Platform, *arguments: str) -> str | None:
    login = (f"-X{key}={value}" for key, value in platform.login.items())
    with redirect_stderr(io.StringIO()) as printed:
        code = run_command([*arguments, *login])
    return printed.getvalue() if code else None


@at_once
def produce_command(platform: Platform, topic: str, record: Record) -> str | None:
    file = platform.files / topic
    file.write_bytes(record.value)
    options = [
        f"--timestamp={record.timestamp_ms}",
        *(f"-H{key}={text.decode()}" for key, text in record.headers.items()),
    ]
    if record.key is not None:
        options.append(f"--key={record.key.decode()}")
    return run_as_ann(platform, "produce", topic, str(file), "--format=lines", *options)


@at_once
def query_command(platform: Platform, topic: str, record: Record) -> str | None:
    options = ("--to-topic", topic, "--value-format=json", "--registry", platform.urls["registry"])
    return run_as_ann(platform, "query", f"SELECT '{record.value.hex()}' AS v", *options)


@at_once
def console(platform: Platform, topic: str, record: Record) -> str | None:
    sent = {
        "key": record.key and record.key.decode(),
        "value": _base64(record.value),
        "headers": {key: text.decode() for key, text in record.headers.items()},
        "timestamp": record.timestamp_ms,
    }
    body = {"records": [sent], "value_format": "base64"}
    reply = platform.ann.ask(platform.urls["console"], f"/api/v1/topics/{topic}/records", body)
    return None if reply.status == 200 else reply.text


@at_once
def rest_v3(platform: Platform, topic: str, record: Record) -> str | None:
    (cluster,) = platform.ann.ask(platform.urls["rest"], "/v3/clusters").json["data"]
    body = {
        "key": record.key and {"type": "BINARY", "data": _base64(record.key)},
        "value": {"type": "BINARY", "data": _base64(record.value)},
        "headers": [{"name": name, "value": _base64(content)} for name, content in record.headers.items()],
        "timestamp": datetime.fromtimestamp(record.timestamp_ms // 1000, UTC).isoformat(),
    }
    path = f"/v3/clusters/{cluster['cluster_id']}/topics/{topic}/records"
    reply = platform.ann.ask(platform.urls["rest"], path, body)
    return None if reply.status == 200 else reply.text


# The broker


@contextmanager
def share_dead_letter(platform: Platform, topic: str, record: Record) -> Iterator[Failure]:
    source = platform.input_of(topic, record)
    group = f"team.{source}"
    settings = {
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": topic,
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    with Admin.from_config(platform.login) as admin:
        (refusal,) = admin.alter_configs({ConfigResource("group", group): settings}).values()
        if refusal is None:
            reject(platform, group, source)

        def failure() -> str | None:
            waiting = admin.share_group_dead_letter_errors(group, [TopicPartition(source, 0)]).values()
            omitted = (dict(letter.headers).get("__dlq.errors.copy.omitted") for letter in platform.stored(topic))
            return " ".join([*waiting, *(reason.decode() for reason in omitted if reason)]) or None

        yield failure if refusal is None else partial(str, refusal)


def reject(platform: Platform, group: str, source: str) -> None:
    """Reject the next record of a share group, whether or not its dead letter can be written."""
    config = {**platform.login, "group.id": group, "share.acknowledgement.mode": "explicit"}
    try:
        with ShareConsumer.from_config(config, topics=[source]) as consumer:
            consumer.acknowledge(next(iter(consumer)), "reject")
            consumer.commit()
    except KafkaError as error:
        if "cannot be written" not in str(error):
            raise


# SQL


def _stream_over(platform: Platform, topic: str) -> str:
    name = topic.replace(".", "_")
    refusal = platform.sql(f"CREATE STREAM {name} (k BYTES KEY, v BYTES) WITH (KAFKA_TOPIC='{topic}', FORMAT='KAFKA');")
    assert refusal is None, refusal
    return name


@at_once
def sql_insert(platform: Platform, topic: str, record: Record) -> str | None:
    key, value = ("NULL" if data is None else f"TO_BYTES('{data.hex()}', 'hex')" for data in (record.key, record.value))
    stream = _stream_over(platform, topic)
    return platform.sql(f"INSERT INTO {stream} (ROWTIME, k, v) VALUES ({record.timestamp_ms}, {key}, {value});")


@at_once
def sql_insert_stream(platform: Platform, topic: str, record: Record) -> str | None:
    row = {"ROWTIME": record.timestamp_ms, "k": record.key and _base64(record.key), "v": _base64(record.value)}
    lines = "".join(f"{json.dumps(line)}\n" for line in ({"target": _stream_over(platform, topic)}, row))
    reply = platform.ann.ask(platform.urls["sql"], "/inserts-stream", lines.encode())
    return None if reply.status == 200 and '"ok"' in reply.text else reply.text


@contextmanager
def _persistent_query(platform: Platform, statement: str) -> Iterator[Failure]:
    reply = platform.ann.sql(platform.urls["sql"], statement)
    if reply.status != 200:
        yield lambda: reply.text
        return
    query = reply.json[0]["commandStatus"]["queryId"]

    def failure() -> str | None:
        explained = platform.ann.sql(platform.urls["sql"], f"EXPLAIN {query};")
        return explained.text if explained.json[0]["queryDescription"]["queryErrors"] else None

    try:
        yield failure
    finally:
        platform.sql(f"TERMINATE {query};")


def sql_query(platform: Platform, topic: str, record: Record) -> AbstractContextManager[Failure]:
    source = _stream_over(platform, platform.input_of(topic, record))
    return _persistent_query(platform, f"INSERT INTO {_stream_over(platform, topic)} SELECT * FROM {source};")


def sql_late_row(platform: Platform, topic: str, record: Record) -> AbstractContextManager[Failure]:
    late = Record(record.value, age_ms=record.age_ms + 600_000)
    name = platform.input_of(topic, Record(b"on time"), late)
    source = _stream_over(platform, name)
    return _persistent_query(
        platform,
        f"CREATE TABLE {source}_n WITH (KAFKA_TOPIC='{name}.counts', VALUE_FORMAT='JSON', LATE_TOPIC='{topic}') AS "
        f"SELECT k, COUNT(v) AS n FROM {source} WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS) GROUP BY k;",
    )


# Connect


@contextmanager
def _connector(platform: Platform, topic: str, settings: Mapping[str, str]) -> Iterator[Failure]:
    ask = partial(platform.ann.ask, platform.urls["connect"])
    path = f"/connectors/team.{topic}"
    config = {
        "key.converter": "ByteArrayConverter",
        "value.converter": "ByteArrayConverter",
        "ottla.client.sasl.username": platform.login["sasl.username"],
        "ottla.client.sasl.password": platform.login["sasl.password"],
        **settings,
    }
    created = ask(f"{path}/config", config, method="PUT")
    assert created.status == 201, created

    def failure() -> str | None:
        status = ask(f"{path}/status")
        return status.text if status.status == 200 and '"trace"' in status.text else None

    try:
        yield failure
    finally:
        ask(path, method="DELETE")


def connect_source(platform: Platform, topic: str, record: Record) -> AbstractContextManager[Failure]:
    """A mirror is the source that can write any record."""
    settings = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.alias": topic.partition(".")[0],
        "topics": platform.input_of(topic, record),
        "offsets.storage.topic": "team.offsets",
        "emit.offset-syncs.enabled": "false",
        "sync.topic.acls.enabled": "false",
        "sync.topic.configs.enabled": "false",
        **{f"source.cluster.{key}": value for key, value in platform.login.items()},
    }
    return _connector(platform, topic, settings)


def connect_dead_letter(platform: Platform, topic: str, record: Record) -> AbstractContextManager[Failure]:
    settings = {
        "connector.class": "FileStreamSink",
        "file": str(platform.files / topic),
        "topics": platform.input_of(topic, record),
        "value.converter": "IntegerConverter",
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": topic,
    }
    return _connector(platform, topic, settings)


def connect_report(platform: Platform, topic: str, record: Record) -> AbstractContextManager[Failure]:
    settings = {
        "connector.class": "HttpSinkConnector",
        "http.api.url": platform.urls["stub"],
        "topics": platform.input_of(topic, Record(b"{}", key=None)),
        "value.converter": "StringConverter",
        "reporter.result.topic.name": topic,
        "reporter.error.topic.name": "",
    }
    return _connector(platform, topic, settings)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


_COPIED = Choice.VALUE | Choice.TIMESTAMP
WAYS: Mapping[str, Way] = {
    "plain": Way(partial(produce, idempotent=False), _COPIED),
    "idempotent": Way(produce, Choice.ALL, ("broker/handlers/produce.py", "client/_history/event_store.py")),
    "compressed": Way(partial(produce, compression="zstd"), Choice.ALL),
    "transactional": Way(partial(produce, transactional_id="team.writer"), Choice.ALL),
    "produce_command": Way(produce_command, Choice.ALL, ("cli/commands/produce.py", "cli/connection.py")),
    "query_command": Way(query_command, Choice.NONE, ("analytics/writing/writer.py",)),
    "console": Way(console, Choice.ALL, ("console/backends.py", "console/routes/records.py")),
    "rest": Way(rest_v3, Choice.ALL, ("rest_proxy/clients.py", "rest_proxy/produce/sending.py")),
    "share_dead_letter": Way(
        share_dead_letter,
        Choice.VALUE,
        (
            "broker/cluster/broker_producer.py",
            "broker/handlers/table.py",
            "broker/shares/delivery/archiver.py",
            "broker/shares/delivery/dead_letter_topics.py",
        ),
    ),
    "sql_insert": Way(sql_insert, _COPIED, ("sql/execution/engine.py",)),
    "sql_insert_stream": Way(sql_insert_stream, Choice.VALUE),
    "sql_query": Way(sql_query, _COPIED, ("streams/runtime/writer.py",)),
    "sql_late_row": Way(sql_late_row, Choice.TIMESTAMP),
    "connect_source": Way(connect_source, _COPIED, ("connect/tasks/source.py",)),
    "connect_dead_letter": Way(connect_dead_letter, _COPIED, ("connect/tasks/sink.py",)),
    "connect_report": Way(connect_report, Choice.NONE, ("connect/connectors/http/reporter.py",)),
}
