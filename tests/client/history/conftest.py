"""Ottla's broker behind a proxy, for the features that Apache Kafka lacks."""

from collections.abc import Callable, Iterator

import pytest

from harness.processes import free_port
from harness.proxy import Proxy
from ottla.testing import KafkaBroker


@pytest.fixture(scope="module")
def proxy() -> Iterator[Proxy]:
    port = free_port()
    with Proxy(port) as proxy:
        config = {
            "listeners": f"PLAINTEXT://127.0.0.1:{port}",
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{proxy.port}",
        }
        with KafkaBroker(config=config):
            yield proxy


@pytest.fixture
def bootstrap(proxy: Proxy) -> str:
    return f"127.0.0.1:{proxy.port}"


@pytest.fixture
def indexed_topic(make_topic: Callable[..., str]) -> Callable[..., str]:
    def make(partitions: int = 1, config: dict[str, str] | None = None) -> str:
        return make_topic(partitions, {"ottla.key.index": "true", "retention.ms": "-1", **(config or {})})

    return make


@pytest.fixture
def topic(indexed_topic: Callable[..., str]) -> str:
    return indexed_topic()
