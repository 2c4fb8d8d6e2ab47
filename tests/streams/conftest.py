"""Differential tests of `ottla.streams`, with Kafka Streams as the oracle (see harness/streams_oracle)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

import oracle
from harness.recordings import Recording
from harness.streams_oracle.jvm import DriverServer, StreamsOracle, class_path


@pytest.fixture(scope="session")
def java_topologies(apache_kafka: Path) -> None:
    """Compile the Java topologies, or skip with the reason."""
    try:
        class_path()
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))


@pytest.fixture(scope="session")
def driver_server(java_topologies: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[DriverServer]:
    """Kafka Streams' test driver, in one JVM for each test process."""
    with closing(DriverServer(tmp_path_factory.mktemp("streams-oracle"))) as server:
        yield server


@pytest.fixture
def streams_oracle(recording: Recording, request: pytest.FixtureRequest) -> StreamsOracle:
    """Kafka Streams' answers. The JVM starts only if they are not replayed (see harness/recordings.py)."""
    return StreamsOracle(recording, lambda: request.getfixturevalue("driver_server"))
