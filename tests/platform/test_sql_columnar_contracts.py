"""A sink's rules and the broker's validation meet the same records, whether or not a backlog is taken in columns.
Covers: sql/columnar, sql/formats/registered, formats/contracts/enforcement."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

pytest.importorskip("cel_expr_python")

from harness import names
from harness.sql_backlogs import choose_path
from harness.sql_log import CommandLog
from harness.streams import read_records, run, running
from ottla.client import KafkaError, sync
from ottla.formats import RegistryClient, SchemaDeserializer
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import writer_schemas
from ottla.sql.operators import partials, topology
from ottla.sql.operators.environment import Environment
from ottla.streams import App
from ottla.streams.worker import Worker
from ottla.testing import KafkaBroker
from ottla.wire.errors import ErrorCode

RECORDS = 600
AMOUNTS = [-number if number % 50 == 7 else number for number in range(1, RECORDS + 1)]
"""Each has a key of its own, so it is also the sum of that key."""
POSITIVE = {"name": "positive", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "message.amount > 0"}
VALIDATED = {"confluent.value.schema.validation": "true", "ottla.schema.validation": "payload"}
SELECTION = "STREAM r WITH ({}) AS SELECT id, n * 1 AS `amount` FROM s WHERE n <> 0"
AGGREGATION = "TABLE r WITH ({}) AS SELECT id, SUM(n) AS `amount` FROM s GROUP BY id"


@pytest.fixture(scope="module")
def broker() -> Iterator[KafkaBroker]:
    with KafkaBroker() as broker:
        yield broker


@pytest.fixture(scope="module")
def source(broker: KafkaBroker) -> str:
    topic = broker.topic(names.unique("payments"), partitions=1)
    with sync.Producer(broker.bootstrap_servers) as producer:
        producer.send_many(topic, [(b"k%d" % amount, b'{"n":%d}' % amount) for amount in AMOUNTS])
    return topic


async def application(broker: KafkaBroker, source: str, statement: str, sink: str, value_format: str) -> App:
    """Return a query that writes the records which it skips to the topic ``SINK-dead``."""
    (query,) = CommandLog(
        f"CREATE STREAM s (id STRING KEY, n BIGINT) WITH (KAFKA_TOPIC='{source}', VALUE_FORMAT='JSON');"
        f"""CREATE {statement.format(f"KAFKA_TOPIC='{sink}', VALUE_FORMAT='{value_format}'")};"""
    ).catalog.queries.values()
    assert query.sink is not None
    schemas = Schemas(RegistryClient(broker.schema_registry_url))
    for schema in writer_schemas(query.sink):
        await schemas.fetch(schema)
    app = App(names.unique("query"), broker.bootstrap_servers, exactly_once=True, dead_letter_topic=f"{sink}-dead")
    topology.build_query(query, app.topology, Environment(schemas=schemas))
    return app


@pytest.mark.parametrize(
    ("statement", "value_format"),
    [(SELECTION, "AVRO"), (SELECTION, "JSON_SR"), (SELECTION, "PROTOBUF"), (AGGREGATION, "AVRO")],
    ids=["Avro", "JSON Schema", "Protobuf", "aggregation"],
)
def test_the_same_rows_violate_a_rule_and_the_others_pass_the_broker(
    broker: KafkaBroker, source: str, statement: str, value_format: str
) -> None:
    valid = [amount for amount in AMOUNTS if amount > 0]
    deserialize = SchemaDeserializer(broker.schema_registry_url)
    outcomes: list[Any] = []

    async def main(sink: str) -> None:
        async with running(await application(broker, source, statement, sink, value_format)):
            written = await read_records(broker.bootstrap_servers, sink, len(valid))
            dead = await read_records(broker.bootstrap_servers, f"{sink}-dead", RECORDS - len(valid))
        assert all("'positive'" in repr(record.headers).replace("\\", "") for record in dead)
        rows = [(record.key, record.value, record.timestamp, record.headers) for record in written]
        outcomes.append((rows, [(record.key, record.value) for record in dead]))

    for in_columns in (False, True):
        sink = broker.topic(names.unique("checked"), partitions=1, config=VALIDATED)
        broker.topic(f"{sink}-dead", partitions=1)
        rules = {"overrideRuleSet": {"domainRules": [POSITIVE]}}
        RegistryClient(broker.schema_registry_url).ask("PUT", f"/config/{sink}-value", rules)
        with pytest.MonkeyPatch.context() as monkeypatch:
            batches = choose_path(monkeypatch, in_columns=in_columns)
            monkeypatch.setattr(partials, "UNCOALESCED_RECORDS", 0)
            run(main(sink))
        assert bool(batches["results" if statement is SELECTION else "as_batch"]) == in_columns
    general, columnar = outcomes
    assert columnar == general
    assert [deserialize(value)["amount"] for _, value, _, _ in columnar[0]] == valid


@pytest.mark.parametrize("in_columns", [False, True])
def test_the_broker_refuses_plain_json(
    broker: KafkaBroker, source: str, in_columns: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only this format is written from columns, without the sink's serde."""
    batches = choose_path(monkeypatch, in_columns=in_columns)
    sink = broker.topic(names.unique("validated"), partitions=1, config=VALIDATED)
    broker.topic(f"{sink}-dead", partitions=1)

    async def main() -> None:
        await Worker(await application(broker, source, SELECTION, sink, "JSON")).run()

    with pytest.raises(KafkaError) as caught:
        run(main())
    assert caught.value.code is ErrorCode.INVALID_RECORD
    assert bool(batches["results"]) == in_columns
