"""The schema registry of the fixture ``kafka``."""

from collections.abc import Iterator
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from ottla.client.sync import Consumer, Producer
from ottla.formats import AvroSerializer, SchemaDeserializer
from ottla.formats.registry_client import RegistryClient, RegistryClientError
from ottla.testing import KafkaBroker

ORDER = '{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}'


@pytest.fixture(scope="module")
def kafka() -> Iterator[KafkaBroker]:
    """Not the session's broker: its registry would keep fetching while later tests patch the client's classes."""
    with KafkaBroker() as broker:
        yield broker


def test_records_with_schemas(kafka: KafkaBroker) -> None:
    topic, registry = kafka.topic("orders"), RegistryClient(kafka.schema_registry_url)
    with Producer(kafka.bootstrap_servers) as producer:
        producer.send(topic, value=AvroSerializer(registry, ORDER, subject=f"{topic}-value")({"id": 7}))
    with Consumer(kafka.bootstrap_servers, topics=[topic], auto_offset_reset="earliest") as consumer:
        assert SchemaDeserializer(registry)(next(iter(consumer)).value) == {"id": 7}


def test_confluents_client_in_the_same_process(kafka: KafkaBroker) -> None:
    confluent = pytest.importorskip("confluent_kafka.schema_registry")
    with confluent.SchemaRegistryClient({"url": kafka.schema_registry_url}) as client:
        number = client.register_schema("theirs", confluent.Schema(ORDER, "AVRO"))
        assert client.get_schema(number).schema_str == ORDER


def test_a_reset_forgets_all_schemas_and_the_address_stays() -> None:
    with KafkaBroker() as kafka:
        url = kafka.schema_registry_url
        registry = RegistryClient(url)
        assert registry.register("a", ORDER) == 1
        kafka.reset()
        assert kafka.schema_registry_url == url
        with pytest.raises(RegistryClientError, match="Schema 1 not found"):
            RegistryClient(url).schema(1)
        assert RegistryClient(url).register("b", '"string"') == 1


def test_pages_of_other_origins_are_rejected_unless_the_configuration_allows_them() -> None:
    with KafkaBroker(config={"ottla.services.allowed.origins": "http://localhost:3000"}) as kafka:
        url = f"{kafka.schema_registry_url}/subjects"
        with urlopen(Request(url, headers={"Origin": "http://localhost:3000"}), timeout=30) as answer:
            assert answer.read() == b"[]"
        with pytest.raises(HTTPError, match="403") as rejected:
            urlopen(Request(url, headers={"Origin": "http://localhost:3001"}), timeout=30)
        rejected.value.close()
