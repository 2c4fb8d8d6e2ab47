"""The producers of other libraries append conditionally with a header, and go on after a conflict.

With idempotence, two libraries need a new producer after any rejected batch: kafka-python 3.0 repeats the error for all
later records, and aiokafka 0.15 skips the batch's sequence numbers. confluent-kafka is in tests/chaos/test_accounts.py.
"""

from __future__ import annotations

import subprocess
from collections import Counter
from contextlib import closing
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

import oracle
from harness import seeds
from harness.accounts import EXPECTED_OFFSET, NO_RECORD
from harness.clusters import TOOL_FLAGS, Cluster
from harness.key_histories import INDEXED, SECONDS, scan
from ottla.client.sync import Admin
from ottla.model.murmur2 import murmur2
from ottla.wire.errors import ErrorCode

PARTITIONS = 3
Answer = int | str
"""The offset of a record, or the text of its error."""


class Step(NamedTuple):
    key: bytes
    value: bytes
    expected: int
    actual: int
    offset: int | None
    """None for a conflict."""

    @property
    def headers(self) -> list[tuple[str, bytes]]:
        return [(EXPECTED_OFFSET, b"%d" % self.expected)]


class Script:
    """Generated appends to a new topic, with their outcomes. The first one is a conflict."""

    def __init__(self, bootstrap: str, topic: str, rng: Random) -> None:
        self.bootstrap = bootstrap
        self.topic = topic
        self.steps: list[Step] = []
        latest: dict[bytes, int] = {}
        ends = Counter[int]()
        for number in range(20):
            key = b"key-%d" % rng.randrange(6)
            value = b"value-%d" % number
            actual = latest.get(key, NO_RECORD)
            if number % 10 in (0, 5, 6):
                wrong = rng.choice([offset for offset in range(NO_RECORD, actual + 2) if offset != actual])
                self.steps.append(Step(key, value, wrong, actual, None))
            else:
                partition = (murmur2(key) & 0x7FFFFFFF) % PARTITIONS
                latest[key] = ends[partition]
                ends[partition] += 1
                self.steps.append(Step(key, value, actual, actual, latest[key]))

    def split_after_conflicts(self) -> list[list[Step]]:
        parts: list[list[Step]] = [[]]
        for step in self.steps:
            parts[-1].append(step)
            if step.offset is None:
                parts.append([])
        return parts

    def check(self, answers: list[Answer], conflict: str = "Offset conflict: expected {}, actual {}") -> None:
        for step, answer in zip(self.steps, answers, strict=True):
            if step.offset is None:
                assert conflict.format(step.expected, step.actual) in str(answer), answers
            else:
                assert answer == step.offset, answers
        scanned = scan(self.bootstrap, self.topic)
        stored = {(key, row.offset, row.value, row.headers) for key, rows in scanned.items() for row in rows}
        assert stored == {(step.key, step.offset, step.value, ()) for step in self.steps if step.offset is not None}


@pytest.fixture
def script(cluster: Cluster, topic: str) -> Script:
    if cluster.kind != "ottla":
        pytest.skip("Apache Kafka has no conditional append")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic, partitions=PARTITIONS, config=INDEXED)
    return Script(cluster.bootstrap, topic, Random(seeds.seed()))


@pytest.mark.usefixtures("apache_kafka")
@pytest.mark.parametrize("idempotence", ["true", pytest.param("false", marks=pytest.mark.soak)])
def test_java(script: Script, idempotence: str) -> None:
    class_path = oracle.compiled(Path(__file__).with_name("ConditionalProducer.java"))
    command = [oracle.require_java(), *TOOL_FLAGS, "-cp", class_path, "ConditionalProducer"]
    command += [script.bootstrap, script.topic, idempotence]
    lines = b"".join(b"%b %d %b\n" % (step.key, step.expected, step.value) for step in script.steps)
    done = subprocess.run(command, input=lines, capture_output=True, timeout=SECONDS, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    script.check([int(line) if line.isdecimal() else line for line in done.stdout.decode().splitlines()])


def test_confluent_kafka_continues_with_its_next_transaction(script: Script) -> None:
    confluent = pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")
    settings = {"transactional.id": script.topic, "partitioner": "murmur2_random", "retry.backoff.ms": 5}
    producer = confluent.Producer({"bootstrap.servers": script.bootstrap, **settings})
    producer.list_topics(script.topic, SECONDS)
    producer.init_transactions(SECONDS)
    outcomes = []
    # A conflict as the producer's first batch, and two in a row.
    for expected in (7, NO_RECORD, NO_RECORD, NO_RECORD, 1):
        producer.begin_transaction()
        producer.produce(script.topic, b"", b"key", headers=[(EXPECTED_OFFSET, b"%d" % expected)])
        try:
            producer.commit_transaction(SECONDS)
            outcomes.append(ErrorCode.NONE)
        except confluent.KafkaException as error:
            outcomes.append(error.args[0].code())
            producer.abort_transaction(SECONDS)
    assert [ErrorCode(code).name for code in outcomes] == ["INVALID_RECORD", "NONE", *["INVALID_RECORD"] * 2, "NONE"]


# The client leaves sockets of its background threads to the garbage collector.
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning", "ignore::ResourceWarning")
@pytest.mark.parametrize("idempotence", [True, False])
def test_kafka_python(script: Script, idempotence: bool) -> None:
    kafka = pytest.importorskip("kafka", reason="kafka-python is not installed (extra `interop`)")
    answers: list[Answer] = []
    for steps in script.split_after_conflicts() if idempotence else [script.steps]:
        producer = kafka.KafkaProducer(bootstrap_servers=script.bootstrap, enable_idempotence=idempotence)
        with closing(producer):
            for step in steps:
                try:
                    answers.append(producer.send(script.topic, step.value, step.key, step.headers).get(SECONDS).offset)
                except kafka.errors.InvalidRecordError as error:
                    answers.append(repr(error))
    script.check(answers)


@pytest.mark.parametrize("idempotence", [True, False])
async def test_aiokafka(script: Script, idempotence: bool) -> None:
    aiokafka = pytest.importorskip("aiokafka", reason="aiokafka is not installed (extra `interop`)")
    # Version 0.15 does not know this code, and raises UnknownError.
    invalid_record = aiokafka.errors.for_code(ErrorCode.INVALID_RECORD)
    answers: list[Answer] = []
    for steps in script.split_after_conflicts() if idempotence else [script.steps]:
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=script.bootstrap, enable_idempotence=idempotence)
        async with producer:
            for step in steps:
                try:
                    stored = await producer.send_and_wait(script.topic, step.value, step.key, headers=step.headers)
                    answers.append(stored.offset)
                except invalid_record:
                    answers.append("rejected")
    script.check(answers, conflict="rejected")
