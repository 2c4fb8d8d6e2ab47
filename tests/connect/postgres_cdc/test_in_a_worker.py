"""The connector in a real worker, which is killed."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from harness.clusters import Cluster
from harness.connect_workers import connect_cluster
from harness.postgres_cdc.database import SECONDS, CdcDatabase
from harness.processes import wait_until
from ottla.client import NewTopic, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.testing import KafkaBroker

pytestmark = [pytest.mark.apache, pytest.mark.timeout(240)]

JSON = {f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")}
ROWS = 3000


def test_each_row_change_and_kafka_signal_takes_effect_once_although_the_worker_is_killed(
    database: CdcDatabase, cluster: Cluster, unique: Callable[[str], str], tmp_path: Path
) -> None:
    prefix = unique("shop")
    topic, events = f"{prefix}.public.t", []
    database.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, {ROWS}), 0")
    settings = {"topic.prefix": prefix, "signal.enabled.channels": "kafka", "max.batch.size": "100"}
    config = database.config(settings | {"value.converter.schemas.enable": "false"})
    with Admin(cluster.bootstrap) as admin:
        admin.create_topics([NewTopic(topic, partitions=1, replication_factor=1)])

    def read(count: int) -> None:
        def has_arrived() -> bool:
            values = (json.loads(record.value) for record in consumer.get_many(100, 0.1))
            events.extend((value["op"], value["after"]["id"]) for value in values)
            return len(events) >= count

        wait_until(has_arrived, seconds=SECONDS, what=f"{count} events", pause=0)

    def crash() -> None:
        worker.kill()
        worker.start()

    with (
        connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), JSON) as start,
        Consumer(cluster.bootstrap, isolation_level="read_committed") as consumer,
        Producer(cluster.bootstrap) as producer,
    ):
        worker = start()
        consumer.assign({TopicPartition(topic, 0): 0})
        assert worker.ask("PUT", "/connectors/cdc/config", config)[0] == 201
        read(1)
        database.sql("UPDATE t SET n = 1")
        read(ROWS + 1)
        data = {"data-collections": ["public.t"], "additional-condition": "id <= 2"}
        signal = json.dumps({"type": "execute-snapshot", "data": data}).encode()
        crash()
        read(2 * ROWS)
        for key in (b"another connector", prefix.encode()):
            producer.send(f"{prefix}-signal", signal, key=key)
        read(2 * ROWS + 2)
        assert worker.ask("POST", "/connectors/cdc/tasks/0/restart")[0] == 204
        database.sql("INSERT INTO t VALUES (0, 0)")
        read(2 * ROWS + 3)
        stored = worker.ask("GET", "/connectors/cdc/offsets")[1]["offsets"]
        assert {"partition": {"server": prefix, "signal_topic": f"{prefix}-signal"}, "offset": {"offset": 2}} in stored
        assert worker.stop() == 0
    numbers = range(1, ROWS + 1)
    assert events == [*(("r", n) for n in numbers), *(("u", n) for n in numbers), ("r", 1), ("r", 2), ("c", 0)]


def test_stale_avro_keys_are_deleted_in_each_partition_after_a_truncate_although_the_worker_is_killed(
    database: CdcDatabase, cluster: Cluster, unique: Callable[[str], str], tmp_path: Path
) -> None:
    prefix = unique("shop")
    topic = f"{prefix}.public.t"
    rows: dict[tuple[int, bytes], bytes | None] = {}
    database.sql(f"CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t SELECT generate_series(1, {ROWS}), 0")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topics([NewTopic(topic, partitions=3, replication_factor=1)])

    def wait_for_live_keys(condition: Callable[[int], bool]) -> None:
        def holds() -> bool:
            rows.update(((record.partition, record.key), record.value) for record in consumer.get_many(100, 0.1))
            return condition(sum(value is not None for value in rows.values()))

        wait_until(holds, seconds=SECONDS, what="the live keys", pause=0)

    with (
        KafkaBroker() as registry,
        connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), JSON) as start,
        Consumer(cluster.bootstrap, isolation_level="read_committed") as consumer,
    ):
        settings = {"topic.prefix": prefix, "max.batch.size": "100", "schema.name.adjustment.mode": "avro"}
        for part in ("key", "value"):
            settings[f"{part}.converter"] = "io.confluent.connect.avro.AvroConverter"
            settings[f"{part}.converter.schema.registry.url"] = registry.schema_registry_url
        worker = start()
        consumer.assign({TopicPartition(topic, partition): 0 for partition in range(3)})
        assert worker.ask("PUT", "/connectors/cdc/config", database.config(settings))[0] == 201
        wait_for_live_keys(lambda count: count == ROWS)
        database.sql("TRUNCATE t; INSERT INTO t SELECT generate_series(1, 10), 1")
        wait_for_live_keys(lambda count: count < ROWS)
        worker.kill()
        worker.start()
        wait_for_live_keys(lambda count: count == 10)
        assert worker.stop() == 0
    # The id follows the magic byte and the schema's id, as a zigzag varint.
    assert sorted(key[5] // 2 for (_, key), value in rows.items() if value is not None) == list(range(1, 11))
