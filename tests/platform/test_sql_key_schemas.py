"""A new key schema gives a key other bytes and partitions. A Debezium table still has one row for it; others warn.

Covers: streams/partitioning/key_schemas.
"""

import json
from base64 import b64encode
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

import pytest

from harness.processes import wait_until
from harness.sql_server import Server
from harness.streams import read_records, run, running, until
from ottla.client.sync import Producer
from ottla.formats.texts import TextSerializer
from ottla.streams import App, Avro
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.timeout(240)

WriteKey = Callable[[int], bytes]
DECIMAL = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "0"}}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with KafkaBroker() as broker:
        log = tmp_path_factory.mktemp("sql") / "stderr"
        started = Server(broker.bootstrap_servers, broker.schema_registry_url, log)
        yield started
        assert started.stop() == 0


def json_keys(field: dict[str, Any], convert: Callable[[int], Any] = int) -> WriteKey:
    schema = {"type": "struct", "fields": [field | {"field": "id"}]}
    return lambda key: json.dumps({"schema": schema, "payload": {"id": convert(key)}}).encode()


def avro_keys(server: Server, topic: str, kind: str) -> WriteKey:
    schema = {"type": "record", "name": "Key", "fields": [{"name": "id", "type": kind}]}
    write = TextSerializer(server.registry, ("AVRO", json.dumps(schema))).for_topic(topic, "key")
    return lambda key: write({"id": key})


@pytest.mark.parametrize("name", ["JSON", "AVRO"])
def test_queries_follow_the_rows_through_new_key_schemas(server: Server, name: str) -> None:
    if name == "JSON":
        as_decimal = json_keys(DECIMAL, lambda key: b64encode(bytes([key])).decode())
        writers = [json_keys({"type": "int32"}), json_keys({"type": "int64"}), as_decimal]
    else:
        writers = [avro_keys(server, name, kind) for kind in ("int", "long")]
    server.create_topic(name, partitions=3)
    declaration = (
        f"(id BIGINT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{name}', ENVELOPE='DEBEZIUM', KEY_FORMAT='{name}')"
    )
    totals = f"SELECT id % 2 AS odd, COUNT(*), SUM(n) FROM T_{name} GROUP BY id % 2"
    server.run(
        f"""CREATE TABLE T_{name} {declaration};
        CREATE SOURCE TABLE STORED_{name} {declaration};
        CREATE TABLE LIVE_{name} AS {totals};"""
    )
    malformed = json_keys(
        {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": []}, lambda _: {}
    )
    with Producer(server.bootstrap) as producer:
        producer.send(name, b'{"op": "c", "after": {"n": 1}}', key=malformed(0))
    random = Random(1)
    rows: dict[int, int] = {}

    def expect(query: str, expected: list[list[int]]) -> None:
        wait_until(lambda: sorted(server.rows(f"{query};")) == expected, seconds=60, what=f"{expected} from {query}")

    for write_key in writers:
        with Producer(server.bootstrap) as producer:
            for key in random.choices(range(40), k=80):
                rows[key] = random.randrange(1000)
                event = {"op": "u", "after": {"id": key, "n": rows[key]}}
                if random.random() < 0.3:
                    del rows[key]
                    event = {"op": "d", "after": None}
                producer.send_soon(name, json.dumps(event).encode(), key=write_key(key))
        groups = [[n for key, n in rows.items() if key % 2 == odd] for odd in (0, 1)]
        expected = [[odd, len(group), sum(group)] for odd, group in enumerate(groups)]
        expect(f"SELECT * FROM LIVE_{name}", expected)

    server.run(f"CREATE TABLE LATER_{name} AS {totals};")
    expect(f"SELECT * FROM LATER_{name}", expected)
    all_keys = ", ".join(map(str, range(40)))
    for source in (f"T_{name}", f"STORED_{name}", f"STORED_{name} WHERE id IN ({all_keys})"):
        expect(f"SELECT * FROM {source}", sorted(map(list, rows.items())))
    assert server.query(f"LIVE_{name}")["warnings"] == []


def send_keys(server: Server, topic: str, kind: str) -> None:
    write_key = avro_keys(server, topic, kind)
    with Producer(server.bootstrap) as producer:
        for key in range(20):
            producer.send_soon(topic, b'{"n": 1}', key=write_key(key))


def test_a_query_warns_of_a_second_key_schema_that_arrives_after_a_restart(server: Server) -> None:
    def wait_for_count(name: str, rows: int) -> None:
        wait_until(lambda: server.rows(f"SELECT n FROM {name}_N;") == [[rows]], seconds=60, what=f"{rows} in {name}")

    partitions = {"SPLIT": 3, "WHOLE": 1}
    for name, count in partitions.items():
        server.create_topic(name, partitions=count)
        with Producer(server.bootstrap) as producer:
            producer.send(name, b'{"n": 1}', key=(5).to_bytes(8))
        send_keys(server, name, "int")
        server.run(f"""
            CREATE TABLE {name} (k STRUCT<id BIGINT> PRIMARY KEY, n INT)
                WITH (KAFKA_TOPIC='{name}', KEY_FORMAT='AVRO', VALUE_FORMAT='JSON');
            CREATE TABLE {name}_N AS SELECT 1 AS one, SUM(n) AS n FROM {name} GROUP BY 1;
        """)
        wait_for_count(name, 20)
        assert server.query(f"{name}_N")["warnings"] == []

    assert server.stop() == 0
    for name in partitions:
        send_keys(server, name, "long")
        with Producer(server.bootstrap) as producer:
            producer.send(name, b'{"n": 1}', key=avro_keys(server, name, "long")(20))
    server.start()
    wait_until(lambda: server.query("SPLIT_N")["warnings"], seconds=60, what="the warning")
    (warning,) = server.query("SPLIT_N")["warnings"]
    assert warning["message"].startswith("the keys of SPLIT have several schemas")
    wait_for_count("WHOLE", 21)
    assert server.query("WHOLE_N")["warnings"] == []


@pytest.mark.parametrize("repartitions", [False, True])
def test_an_application_warns_of_several_key_schemas_unless_it_repartitions(server: Server, repartitions: bool) -> None:
    topic = f"visits-{repartitions}"
    for name in (topic, f"{topic}-out"):
        server.create_topic(name, partitions=3)
    for kind in ("int", "long"):
        send_keys(server, topic, kind)
    app = App(topic, server.bootstrap)
    schema = json.dumps({"type": "record", "name": "Key", "fields": [{"name": "id", "type": "long"}]})
    visits = app.stream(topic, key=Avro(registry=server.registry, schema=schema))
    if repartitions:
        visits = visits.repartition(name="keys")
    counts = visits.group_by_key().count(name="counts").to_stream()
    counts.filter(lambda count: count == 2).to(f"{topic}-out", value=int)

    async def main() -> None:
        async with running(app) as worker:
            if repartitions:
                assert len(await read_records(server.bootstrap, f"{topic}-out", 20)) == 20
                assert worker.inspector.warnings() == []
            else:
                await until(lambda: f"the keys of {topic} have several schemas" in str(worker.inspector.warnings()))

    run(main())


@pytest.mark.parametrize(
    ("name", "semantic", "keys"),
    [
        ("ZONED", ("string", "ZonedTimestamp"), ["2026-01-01T00:00:00.000001Z", "2026-01-01T00:00:00.000002Z"]),
        ("MICRO", ("int64", "MicroTimestamp"), [1001, 1002]),
    ],
)
def test_a_query_warns_of_keys_that_differ_in_microseconds(
    server: Server, name: str, semantic: tuple[str, str], keys: list[Any]
) -> None:
    write_key = json_keys({"type": semantic[0], "name": f"io.debezium.time.{semantic[1]}"}, keys.__getitem__)
    server.create_topic(name, partitions=1)
    with Producer(server.bootstrap) as producer:
        for index in range(len(keys)):
            producer.send(name, b'{"op": "c", "after": {"n": 1}}', key=write_key(index))
    for key_type in ("TIMESTAMP", "STRING"):
        table = f"{name}_{key_type}"
        server.run(f"""
            CREATE TABLE {table} (id {key_type} PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{name}', ENVELOPE='DEBEZIUM');
            CREATE TABLE {table}_N AS SELECT n, COUNT(*) AS total FROM {table} GROUP BY n;
        """)
    advice = "different keys can count as one: declare a STRING"
    wait_until(lambda: advice in str(server.query(f"{name}_TIMESTAMP_N")["warnings"]), seconds=60, what="the warning")
    wait_until(lambda: server.rows(f"SELECT total FROM {name}_STRING_N;") == [[2]], seconds=60, what="both rows")
    assert server.query(f"{name}_STRING_N")["warnings"] == []
