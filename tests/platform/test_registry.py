"""The registry as a server, through confluent-kafka's own client and serialisers and through ours."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from harness import clusters, names
from harness.services import Service, serving
from ottla.client.sync import Admin, Consumer
from ottla.formats import AvroSerializer, SchemaDeserializer
from ottla.formats.registry_client import RegistryClient, RegistryClientError

schema_registry = pytest.importorskip("confluent_kafka.schema_registry")
# Their client closes its connections when it is collected.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")

ORDER = '{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}'


def order_with(field: str) -> str:
    tree = json.loads(ORDER)
    tree["fields"].append(json.loads(field))
    return json.dumps(tree)


@pytest.fixture(scope="module")
def registry(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    with serving("registry", cluster.bootstrap, tmp_path_factory.mktemp("registry")) as service:
        yield service


def test_confluents_serialisers_and_ours_read_each_other(registry: Service) -> None:
    from confluent_kafka.schema_registry.avro import AvroDeserializer as TheirDeserializer
    from confluent_kafka.schema_registry.avro import AvroSerializer as TheirSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    topic = names.unique("orders")
    theirs, ours = schema_registry.SchemaRegistryClient({"url": registry.url}), RegistryClient(registry.url)
    context = SerializationContext(topic, MessageField.VALUE)
    written = TheirSerializer(theirs, ORDER)({"id": 7}, context)
    assert SchemaDeserializer(ours)(written) == {"id": 7}
    assert AvroSerializer(ours, ORDER, subject=f"{topic}-value")({"id": 7}) == written
    assert TheirDeserializer(theirs)(written, context) == {"id": 7}


def test_confluents_serialiser_can_normalize_schemas(registry: Service) -> None:
    from confluent_kafka.schema_registry.avro import AvroSerializer as TheirSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    context = SerializationContext(names.unique("normal"), MessageField.VALUE)
    orders = (order_with('{"name":"b","type":"int","x":1,"a":2}'), order_with('{"a":2,"x":1,"name":"b","type":"int"}'))
    for normalize, count in ((False, 2), (True, 1)):
        client = schema_registry.SchemaRegistryClient({"url": registry.url})  # It keeps the ids of the texts it sent.
        configuration = {"normalize.schemas": normalize}
        written = {TheirSerializer(client, text, conf=configuration)({"id": 7, "b": 8}, context) for text in orders}
        assert len(written) == count


def test_confluents_json_serialiser(registry: Service) -> None:
    from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    schema = '{"type":"object","title":"T","properties":{"a":{"type":"integer"}}}'
    client = schema_registry.SchemaRegistryClient({"url": registry.url})
    context = SerializationContext(names.unique("json"), MessageField.VALUE)
    written = JSONSerializer(schema, client)({"a": 1}, context)
    assert JSONDeserializer(schema, schema_registry_client=client)(written, context) == {"a": 1}


def test_confluents_protobuf_serialiser(registry: Service) -> None:
    pytest.importorskip("google.protobuf")
    from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
    from confluent_kafka.serialization import MessageField, SerializationContext

    from harness.proto_classes import Order

    client = schema_registry.SchemaRegistryClient({"url": registry.url})
    context = SerializationContext(names.unique("protobuf"), MessageField.VALUE)
    order = Order(id=7, lines={"tea": Order.Line(amount=3)})
    order.paid.at.GetCurrentTime()
    options = {"conf": {"skip.known.types": True}}
    written = ProtobufSerializer(Order, client, **options)(order, context)
    # The imported file was registered as a reference, and comes back with it.
    assert registry.ask("/subjects/shop%2Fpayment.proto/versions") == (200, [1])
    assert ProtobufDeserializer(Order, schema_registry_client=client)(written, context) == order
    line = ProtobufSerializer(Order.Line, client, **options)(Order.Line(amount=3), context)
    assert ProtobufDeserializer(Order.Line, schema_registry_client=client)(line, context).amount == 3


def test_an_incompatible_schema_is_refused_with_the_reason(registry: Service) -> None:
    subject, client = names.unique("subject"), RegistryClient(registry.url)
    first = client.register(subject, ORDER)
    with pytest.raises(RegistryClientError, match="field 'b' is missing in old data; a default") as caught:
        client.register(subject, order_with('{"name":"b","type":"int"}'))
    assert caught.value.status == 409
    second = client.register(subject, order_with('{"name":"b","type":"int","default":0}'))
    assert second > first
    assert registry.ask(f"/subjects/{subject}/versions") == (200, [1, 2])


def test_confluents_client_raises_errors_with_the_texts_that_programs_match_on(registry: Service) -> None:
    client, subject = schema_registry.SchemaRegistryClient({"url": registry.url}), names.unique("orders")
    order, number, broken = (schema_registry.Schema(text, "AVRO") for text in (ORDER, '"int"', "{"))
    client.register_schema(subject, order)
    calls: dict[str, Callable[[], object]] = {
        "Schema being registered is incompatible with an earlier": lambda: client.register_schema(subject, number),
        "Schema 987654 not found": lambda: client.get_schema(987654),
        "Subject 'missing' not found": lambda: client.lookup_schema("missing", order),
        "Invalid schema": lambda: client.lookup_schema(subject, broken),
        "Version 2 not found": lambda: client.get_version(subject, 2),
        "The specified version 'first' is not a valid version id": lambda: client.get_version(subject, "first"),
        "Invalid compatibility level": lambda: client.set_compatibility(subject, "SOME"),
    }
    for phrase, call in calls.items():
        with pytest.raises(schema_registry.SchemaRegistryError, match=f"^{phrase}"):
            call()


def test_what_was_registered_is_there_after_a_kill(
    registry: Service, cluster: clusters.Cluster, tmp_path: Path
) -> None:
    with serving("registry", cluster.bootstrap, tmp_path) as other:
        subject = names.unique("kept/with slash")
        path = f"/subjects/{subject.replace('/', '%2F').replace(' ', '%20')}/versions"
        status, answer = other.ask(path, {"schema": ORDER})
        assert status == 200
        # Both instances follow the same topic.
        assert registry.ask(path, {"schema": ORDER})[1]["id"] == answer["id"]
        other.kill()
        other.start()
        assert other.ask(f"/schemas/ids/{answer['id']}/subjects")[1].count(subject) == 1
        assert other.ask(f"{path}/latest")[1]["schema"] == ORDER


def test_lists_can_be_of_what_is_deleted_and_in_parts(registry: Service) -> None:
    prefix = names.unique("list")
    for name in ("a", "b", "c"):
        assert registry.ask(f"/subjects/{prefix}-{name}/versions", {"schema": ORDER})[0] == 200
    registry.ask(f"/subjects/{prefix}-b/versions", {"schema": order_with('{"name":"b","type":"int","default":0}')})
    registry.ask(f"/subjects/{prefix}-b/versions/1", method="DELETE")
    registry.ask(f"/subjects/{prefix}-c", method="DELETE")
    subjects = f"/subjects?subjectPrefix={prefix}"
    assert registry.ask(f"{subjects}&deletedOnly=true") == (200, [f"{prefix}-c"])
    assert registry.ask(f"/subjects/{prefix}-b/versions?deletedOnly=true") == (200, [1])
    assert registry.ask(f"{subjects}&deleted=true&offset=1&limit=1") == (200, [f"{prefix}-b"])
    assert registry.ask(f"{subjects}&offset=2&limit=1") == (200, [])
    assert registry.ask(f"{subjects}&limit=x")[0] == 400


@pytest.mark.parametrize(
    ("path", "body", "method", "status", "code"),
    [
        ("/subjects/none/versions", None, "GET", 404, 40401),
        ("/subjects/none/versions/1", None, "GET", 404, 40401),
        ("/subjects/none/versions/x", None, "GET", 422, 42202),
        ("/schemas/ids/99999", None, "GET", 404, 40403),
        ("/subjects/s/versions", {"schema": "{"}, "POST", 422, 42201),
        ("/subjects/s/versions", {"schema": ORDER, "schemaType": "PROTOBUF"}, "POST", 422, 42201),
        ("/subjects/s/versions", {"schema": ORDER, "schemaType": "XML"}, "POST", 422, 42201),
        ("/subjects/s/versions", {"schema": ORDER, "ruleSet": {"domainRules": [{"name": "a b"}]}}, "POST", 422, 42210),
        ("/subjects/s/versions", {"schema": ORDER, "id": 99999}, "POST", 422, 42205),
        ("/config", {"compatibility": "SOMETIMES"}, "PUT", 422, 42203),
        ("/associations/resources/-/t", None, "GET", 404, 40410),
        ("/config/none", None, "GET", 404, 40408),
    ],
)
def test_refusals_have_confluents_codes(
    registry: Service, path: str, body: Any, method: str, status: int, code: int
) -> None:
    found, answer = registry.ask(path, body, method=method)
    assert (found, answer["error_code"]) == (status, code), answer


def test_the_topic_is_confluents(registry: Service, cluster: clusters.Cluster) -> None:
    subject = names.unique("bytes")
    _, answer = registry.ask(f"/subjects/{subject}/versions", {"schema": '"string"'})
    registry.ask(f"/subjects/{subject}", method="DELETE")
    with Consumer(cluster.bootstrap, topics=["_schemas"], auto_offset_reset="earliest") as consumer:
        found = {}
        while len(found) < 2:
            found |= {
                record.key: record.value for record in consumer.get_many() if subject.encode() in (record.key or b"")
            }
    key = b'{"keytype":"SCHEMA","subject":"%s","version":1,"magic":1}' % subject.encode()
    value = json.loads(found[key] or b"")
    assert value == {
        "subject": subject,
        "version": 1,
        "id": answer["id"],
        "md5": value["md5"],
        "schema": '"string"',
        "deleted": False,
    }
    assert found[b'{"keytype":"DELETE_SUBJECT","subject":"%s","magic":0}' % subject.encode()] == (
        b'{"subject":"%s","version":1}' % subject.encode()
    )


def test_a_topic_that_would_lose_its_schemas_is_set_right(cluster: clusters.Cluster, tmp_path: Path) -> None:
    topic = names.unique("_schemas")
    properties = tmp_path / "schema-registry.properties"
    properties.write_text(f"kafkastore.topic={topic}\nschema.registry.group.id={topic}\n", encoding="utf-8")
    with Admin(cluster.bootstrap) as admin:
        # As a consumer creates it that comes first.
        admin.create_topic(topic, partitions=1, replication_factor=1)
        with serving("registry", cluster.bootstrap, tmp_path, "--config", str(properties)) as service:
            assert service.ask("/subjects/a/versions", {"schema": ORDER})[1]["id"] == 1
        config = {one.name: one.value for one in admin.describe_config(topic)}
    assert config["cleanup.policy"] == "compact"
