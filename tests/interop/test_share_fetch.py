"""Apache Kafka and Ottla answer ShareFetch and ShareAcknowledge alike. Ottla has its default feature levels."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import oracle
from harness import share_requests, twins
from harness.clusters import make_node
from harness.differential import share_fetch, topics
from harness.differential.fresh_node import prepare
from harness.recordings import Recording, fingerprint
from harness.twins import Case, Twin, differences, run

CONFIG = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
DELIBERATE = {
    r"no bytes\.responses": "Ottla returns one batch, as for Fetch; with Apache Kafka the consumer never gets a record",
    r"after a deletion\[0\]": "Apache Kafka delivers the deleted records of the batch with the log's start",
    r"released by the \w+\.responses.*delivery_count": "on Ottla a clean close does not count as a delivery",
    r"(still full|redelivers|accepts the start|continues)\..*": "Ottla limits locks, not the distance from the start",
    r".*error_message": "Ottla's messages name the cause",
    r"read_\w+ markers": "Ottla archives markers itself; Apache Kafka lets a member report them as gaps",
}


def running(kind: str, directory: Path) -> Iterator[Twin]:
    node = make_node(kind, directory / kind, config=CONFIG)
    try:
        node.start()
        twin = Twin(node, set())
        prepare(twin)
        yield twin
    finally:
        node.kill()


@pytest.fixture(scope="module")
def ottla_twin(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twin]:
    yield from running("ottla", tmp_path_factory.mktemp("shares"))


@pytest.fixture(scope="module")
def apache_twin(apache_kafka: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Twin]:
    yield from running("apache", tmp_path_factory.mktemp("shares"))


@pytest.mark.parametrize("case", share_fetch.CASES)
def test_answers_as_apache_kafka_does(
    ottla_twin: Twin, recording: Recording, case: Case, request: pytest.FixtureRequest
) -> None:
    sources = [Path(str(module.__file__)) for module in (share_fetch, share_requests, topics, twins)]
    program = fingerprint(oracle.KAFKA_VERSION, sources)
    apache = recording.answer(program, CONFIG, lambda: run(case, request.getfixturevalue("apache_twin")))
    found = [
        f"{path}: Apache {one!r}, Ottla {other!r}"
        for path, one, other in differences(apache, run(case, ottla_twin))
        if not any(re.fullmatch(known, path[1:]) for known in DELIBERATE)
    ]
    assert not found, "\n".join(found)
