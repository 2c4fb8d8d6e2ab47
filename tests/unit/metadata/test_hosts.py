"""Which brokers share a host."""

import pytest

from ottla.metadata.hosts import brokers_on_host_of
from ottla.metadata.image import BrokerRegistration, ClusterImage, Endpoint
from ottla.model import Uuid


def registration(broker_id: int, addresses: str) -> BrokerRegistration:
    parts = (address.rpartition(":") for address in addresses.split())
    endpoints = tuple(Endpoint(name="PLAINTEXT", host=host, port=int(port)) for host, _, port in parts)
    return BrokerRegistration(broker_id=broker_id, epoch=1, incarnation_id=Uuid.ONE, endpoints=endpoints)


@pytest.mark.parametrize(
    ("first", "second", "shared"),
    [
        ("127.0.0.1:9092", "127.0.0.1:9093", True),
        ("127.0.0.1:9092", "127.0.0.2:9092", True),
        ("localhost:9092", "::1:9093", True),
        ("Kafka:9092", "kafka:9093", True),
        ("kafka-1:9092", "kafka-2:9092", False),
        ("kafka-1:9092 localhost:19092", "kafka-2:9092 localhost:29092", True),
        ("kafka-1:9092 localhost:9099", "kafka-2:9092 localhost:9099", False),
    ],
)
def test_addresses_show_a_shared_host(first: str, second: str, shared: bool) -> None:
    image = ClusterImage(brokers={1: registration(1, first), 2: registration(2, second)})
    assert brokers_on_host_of(image, 1) == ({1, 2} if shared else {1})
