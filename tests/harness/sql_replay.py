"""Repeats the transcript of a SQL case against a real server, from outside: REST, and third-party Kafka clients.

The sinks must get the bytes, timestamps and headers of the transcript. Only schema ids differ, since the registry is
shared. All cases use the same names, so each one also tests that its predecessor has left nothing behind.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import replace
from typing import Any
from urllib.parse import quote

import confluent_kafka
import pytest
from kafka import KafkaProducer
from kafka.serializer import Serializer

from harness.processes import wait_until
from harness.sql_server import Refused, SqlClient
from harness.sql_transcript import Input, Message, Pace, Pull, Registration, Selection, Statement, Topic, Transcript
from harness.started import ask
from ottla.client import TopicMetadata, TopicPartition
from ottla.client.sync import Admin

QUERY_PREFIX = "_confluent-ksql-default_query_"
UNKNOWN_ID = 1 << 30
"""Added to the ids that a case uses without a schema."""
_SCHEMA_ID = re.compile(r"(SCHEMA_ID *= *'?)(\d+)", re.IGNORECASE)
_VARIABLE = re.compile(r"\d+")
"""In the text of an error, the ids of queries and schemas differ."""
_SERVICE_TOPIC = re.compile(r"__.*|_schemas|.*_command_topic|default_ksql_processing_log")


class _MessageValue(Serializer):  # type: ignore[misc, unused-ignore]
    """Takes the value from a message. Given directly, kafka-python refuses a null value with a null key."""

    def serialize(self, _topic: str, _headers: object, message: Message) -> bytes | None:
        return message.value


class Replay:
    """One run of a transcript. Topics that the server does not create get ``partitions``."""

    def __init__(self, transcript: Transcript, addresses: dict[str, str], admin: Admin, partitions: int = 1) -> None:
        self._transcript = transcript
        self._bootstrap, self._registry = addresses["bootstrap"], addresses["registry"]
        self._sql = SqlClient(addresses["sql"])
        self._admin = admin
        self._partitions = partitions
        self._ids: dict[int, int] = {}
        """The registry's id for each id of the transcript."""
        self._expected: list[Message] = []
        self._sources: dict[str, set[str]] = {}
        """The topics that each query reads."""
        self._earlier_groups = {group.group_id for group in admin.list_groups()}
        """What another case has left has failed that case."""
        self._is_settled = True
        self._clients = ExitStack()
        self._producer: Any = None

    def run(self, pace: Pace) -> None:
        """Raise ``AssertionError`` if the server differs from the transcript."""
        steps = self._transcript.steps
        if pace == "backlog":
            steps = sorted(steps, key=lambda step: isinstance(step, Pull) or getattr(step, "plan", None) is not None)
        with self._clients:
            self._clients.callback(self._clean_up)
            for step in steps:
                match step:
                    case Registration():
                        self._register(step)
                    case Statement():
                        self._execute(step, "earliest" if pace == "backlog" or not self._expected else "latest")
                    case Input():
                        self._produce(step)
                        if pace == "stepwise":
                            self._settle()
                    case Pull():
                        self._settle()
                        assert len(self._sql.rows(f"SELECT * FROM `{step.table}`;")) == step.rows
                    case Topic():
                        self._create_topics([step.name])
                    case Selection():
                        self._select(step)
            self._settle()
            self._check_topics()

    def _register(self, step: Registration) -> None:
        schema, subject = step.schema, quote(step.subject, safe="")
        body = {"schema": schema.text, "schemaType": schema.type}
        # The versions of a case need not be compatible with each other. Those of the server must be.
        ask(f"{self._registry}/config/{subject}", {"compatibility": "NONE"}, method="PUT")
        self._ids[schema.id] = ask(f"{self._registry}/subjects/{subject}/versions", body)["id"]
        ask(f"{self._registry}/config/{subject}", method="DELETE")

    def _execute(self, step: Statement, offset_reset: str) -> None:
        self._settle()
        text = _SCHEMA_ID.sub(lambda match: f"{match[1]}{self._registry_id(int(match[2]))}", step.text)
        if step.error is not None:
            with pytest.raises(Refused, match=_VARIABLE.sub(r".+", re.escape(step.error))):
                self._sql.run(text, step.properties)
            return
        self._create_topics(step.source_topics)
        for entity in self._sql.run(text, step.properties | {"auto.offset.reset": offset_reset}):
            if step.plan is not None:
                self._is_settled = not self._expected
                self._sources[entity["commandStatus"]["queryId"]] = {source.topic for source in step.plan.sources}

    def _create_topics(self, names: list[str]) -> None:
        for topic in set(names) - self._topics().keys():
            self._admin.create_topic(topic, partitions=self._partitions)

    def _select(self, step: Selection) -> None:
        self._settle()
        if step.error is None:
            lines: list[Any] = self._sql.rows(step.text)
            if step.has_logged_errors and lines and isinstance(lines[-1], dict):
                assert "the result is incomplete" in lines.pop()["message"]
            assert len(lines) == step.rows, lines
            return
        with pytest.raises(Refused, match=re.escape(step.error)):
            self._raise_error_of(step.text)

    def _raise_error_of(self, query: str) -> None:
        """Raise ``Refused`` also if a query fails after its response has begun: the error is then its last line."""
        lines: list[Any] = self._sql.rows(query)
        if lines and isinstance(lines[-1], dict):
            raise Refused(200, lines[-1])

    def _produce(self, step: Input) -> None:
        if self._producer is None:
            # confluent-kafka cannot produce the timestamp 0.
            producer = KafkaProducer(bootstrap_servers=self._bootstrap, value_serializer=_MessageValue())
            self._producer = self._clients.enter_context(closing(producer))
        message = self._with_registry_ids(step.message)
        partition = 0 if message.key is None else None
        headers = list(message.headers)
        self._producer.send(message.topic, message, message.key, headers, partition, message.timestamp).get(30)
        self._expected += [step.message, *step.outputs]
        self._is_settled = False

    def _settle(self) -> None:
        """Wait until each query has committed all of its input, and its output can be read."""
        if self._is_settled:
            return
        query_ids = [query["id"] for query in self._sql.run("SHOW QUERIES;")[0]["queries"]]
        ends = self._ends()

        def is_settled() -> bool:
            nonlocal ends
            if not all(self._has_committed(query_id, ends) for query_id in query_ids):
                return False
            before, ends = ends, self._ends()
            return before == ends and self._are_stable(ends)

        wait_until(is_settled, seconds=30, what="the queries to commit their input", pause=0.05)
        self._is_settled = True

    def _has_committed(self, query_id: str, ends: Mapping[TopicPartition, int]) -> bool:
        prefix = QUERY_PREFIX + re.sub(r"[^\w.-]", "-", query_id, flags=re.ASCII)
        groups = [group.group_id for group in self._admin.list_groups() if group.group_id.startswith(prefix)]
        offsets = self._admin.group_offsets(groups[0]) if groups else {}
        return all(
            getattr(offsets.get(partition), "offset", 0) >= end
            for partition, end in ends.items()
            if partition.topic in self._sources[query_id] or partition.topic.startswith(prefix)
        )

    def _are_stable(self, ends: Mapping[TopicPartition, int]) -> bool:
        """Return False while a commit marker is missing. The one for the group's offsets can be written first."""
        stable = self._admin.list_offsets(dict.fromkeys(ends, "latest"), read_committed=True)
        return all(getattr(stable[partition], "offset", 0) >= end for partition, end in ends.items())

    def _check_topics(self) -> None:
        """Compare the records of each topic in order; with several partitions, those of each key."""

        def order(message: Message) -> tuple[str, str]:
            return message.topic, "" if self._partitions == 1 else repr(message.key or message)

        expected = sorted(map(self._with_registry_ids, self._expected), key=order)
        if self._transcript.catalog.earlier_selections:  # No input offset shows that a table's rows are rewritten.
            wait_until(lambda: len(list(self._consume())) >= len(expected), seconds=30, what="the rewritten rows")
        found = sorted(self._consume(), key=order)
        assert found == expected, "\n".join(map(str, ["found:", *found, "expected:", *expected]))

    def _consume(self) -> Iterator[Message]:
        partitions = [
            confluent_kafka.TopicPartition(*partition, 0)
            for partition, end in self._ends().items()
            if end and not partition.topic.startswith(QUERY_PREFIX)
        ]
        if not partitions:
            return
        config = {
            "group.id": "replay",
            "auto.offset.reset": "error",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
        }
        with closing(confluent_kafka.Consumer({"bootstrap.servers": self._bootstrap, **config})) as consumer:
            consumer.assign(partitions)
            unfinished = len(partitions)
            while unfinished:
                record: Any = consumer.poll(30)
                if record.error():
                    assert record.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, record.error()
                    unfinished -= 1
                else:
                    headers = tuple(record.headers() or ())
                    yield Message(record.topic(), record.key(), record.value(), record.timestamp()[1], headers)

    def _with_registry_ids(self, message: Message) -> Message:
        def translated(part: str, data: bytes | None) -> bytes | None:
            if (message.topic, part) not in self._transcript.framed or not data or data[0] or len(data) < 5:
                return data
            return b"\0" + self._registry_id(int.from_bytes(data[1:5])).to_bytes(4) + data[5:]

        return replace(message, key=translated("key", message.key), value=translated("value", message.value))

    def _registry_id(self, number: int) -> int:
        """Return the registry's id of a schema of the transcript. The server must have registered those of sinks."""
        local = self._transcript.registry
        subjects = [subject for subject, numbers in local.subjects.items() if number in numbers]
        if subjects and number not in self._ids:
            body = {"schema": local.schema(number).text, "schemaType": local.schema(number).type}
            self._ids[number] = ask(f"{self._registry}/subjects/{quote(subjects[0], safe='')}?deleted=true", body)["id"]
        return self._ids.get(number, number | UNKNOWN_ID)

    def _topics(self) -> dict[str, TopicMetadata]:
        return {topic.name: topic for topic in self._admin.list_topics() if not _SERVICE_TOPIC.fullmatch(topic.name)}

    def _ends(self) -> dict[TopicPartition, int]:
        return {
            TopicPartition(name, number): end
            for name, topic in self._topics().items()
            if not name.endswith("-changelog")
            for number, (_, end) in self._admin.offsets(topic).items()
        }

    def _clean_up(self) -> None:
        """Drop everything. The server must delete the internal topics and the groups of its queries."""
        listings = self._sql.run("TERMINATE ALL; SHOW STREAMS; SHOW TABLES;")
        relations = listings[1]["streams"] + listings[2]["tables"]
        drops = [f"DROP {relation['type']} `{relation['name'].replace('`', '``')}`;" for relation in relations]
        self._sql.run("".join(drops + [f"DROP TYPE IF EXISTS `{name}`;" for name in self._transcript.catalog.types]))
        topics, groups = list(self._topics()), [group.group_id for group in self._admin.list_groups()]
        if topics:
            self._admin.delete_topics(topics)
        for subject in ask(f"{self._registry}/subjects"):
            ask(f"{self._registry}/subjects/{quote(subject, safe='')}", method="DELETE")
        left_topics = [name for name in topics if name.startswith(QUERY_PREFIX)]
        left_groups = [name for name in groups if name.startswith(QUERY_PREFIX) and name not in self._earlier_groups]
        assert not left_topics + left_groups, f"terminated queries left topics {left_topics} and groups {left_groups}"
