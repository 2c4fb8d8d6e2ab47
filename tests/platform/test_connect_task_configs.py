"""Data catalogs take the lineage of a source from the configurations of its tasks."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from harness.clusters import Cluster
from harness.connect_workers import ConnectWorker, connect_cluster
from harness.names import unique
from harness.processes import wait_until
from ottla.client.sync import Admin

pytestmark = [pytest.mark.timeout(240)]

PATH = "/connectors/shop"


def create_tables(file: Path, *names: str) -> None:
    with closing(sqlite3.connect(file)) as database:
        for name in names:
            database.execute(f"CREATE TABLE {name} (id INTEGER PRIMARY KEY)")


def wait_for_tables(worker: ConnectWorker, *names: str) -> None:
    def listed() -> list[str]:
        status, tasks = worker.ask("GET", f"{PATH}/tasks")
        lists = [task["config"].get("tables", "") for task in tasks] if status == 200 else []
        return sorted(filter(None, ",".join(lists).split(",")))

    wait_until(lambda: listed() == [f'"{name}"' for name in names], seconds=90, what=f"the tables {names}")


def test_each_worker_lists_each_table_of_a_jdbc_source_once(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "shop.db"
    create_tables(file, "audit", "orders", "parcels")
    config = {
        "connector.class": "JdbcSource",
        "connection.url": f"jdbc:sqlite:{file}",
        "connection.password": "s3cret",
        "mode": "bulk",
        "table.blacklist": "audit",
        "table.poll.interval.ms": "200",
        "topic.prefix": unique("shop"),
        "tasks.max": "2",
    }
    with connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), {}) as start:
        workers = [start(), start()]
        assert workers[0].ask("PUT", f"{PATH}/config", config)[0] == 201
        wait_for_tables(workers[0], "orders", "parcels")
        create_tables(file, "returns")
        for worker in workers:
            wait_for_tables(worker, "orders", "parcels", "returns")
        workers[0].ask("PUT", f"{PATH}/pause")
        for worker in workers:
            wait_until(lambda worker=worker: worker.state("shop") == "PAUSED", seconds=90, what="the pause")
            wait_for_tables(worker, "orders", "parcels", "returns")
        tasks = workers[0].ask("GET", f"{PATH}/tasks")[1]
        assert list(workers[0].ask("GET", f"{PATH}/tasks-config")[1].values()) == [task["config"] for task in tasks]
        assert {task["config"]["connection.password"] for task in tasks} == {"[hidden]"}
        assert "tables" not in workers[0].ask("GET", f"{PATH}/config")[1]


def test_a_mirror_lists_its_partitions(cluster: Cluster, tmp_path: Path) -> None:
    topic = unique("orders")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic, partitions=2)
    config = {
        "connector.class": "MirrorSourceConnector",
        "source.cluster.alias": "A",
        "source.cluster.bootstrap.servers": cluster.bootstrap,
        "target.cluster.bootstrap.servers": cluster.bootstrap,
        "topics": topic,
    }
    with connect_cluster(cluster.bootstrap, tmp_path, unique("connect"), {}) as start:
        worker = start()
        status, answer = worker.ask("PUT", f"{PATH}/config", config)
        assert status == 201, answer

        def assigned() -> object:
            return worker.ask("GET", f"{PATH}/tasks")[1][0]["config"].get("task.assigned.partitions")

        wait_until(lambda: assigned() == f"{topic}-0,{topic}-1", seconds=90, what="the task's partitions")
