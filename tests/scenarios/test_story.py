"""One story through the whole platform, with every process killed on the way.

Rows of a database arrive in a topic, with a schema. A Python program joins and forwards them, SQL counts them, a file
receives them. At the end the file equals the database, and so do the counts.

With `--cluster apache` the services run alone, and Apache Kafka is the broker.
"""

from __future__ import annotations

import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from collections import Counter
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

import pytest

from harness.clusters import ApacheNode, ottla_command
from harness.processes import end, first_line, free_port, spawn, wait_until
from harness.services import Service
from ottla.client.sync import Admin, Producer

ROWS = int(os.environ.get("OTTLA_STORY_ROWS", "10000"))
NAMES = {"u0": "Ann", "u1": "Ben", "u2": "Cid", "u3": "Dan", "u4": "Eva", "u5": "Fay", "u6": "Gus"}
PATIENCE = 300
SERVICES = ("registry", "connect", "sql", "console")

PROGRAM = """
import sys
from ottla.formats import SchemaDeserializer
from ottla.formats.registry_client import RegistryClient
from ottla.streams import App, Serde

bootstrap, registry, state = sys.argv[1:]
avro = Serde("avro", bytes, SchemaDeserializer(RegistryClient(registry)))
app = App("shop", bootstrap, exactly_once=True, state_dir=state)
users = app.table("users", key=str, value=str, name="users")
(app.stream("db-orders", value=avro)
    .repartition(lambda order: order["user"], key=str, value=dict, name="by-user")
    .join(users, lambda order, name: {"id": order["id"], "name": name, "amount": order["amount"]})
    .to("orders-of-people", value=dict))
app.run()
"""


class Platform:
    """`ottla start` with all services, on ports that it keeps."""

    def __init__(self, home: Path) -> None:
        self._home = home
        self._ports = [free_port() for _ in range(5)]
        self.start()

    def start(self) -> None:
        port, *others = self._ports
        services = ",".join(f"{name}:{one}" for name, one in zip(SERVICES, others, strict=True))
        options = ("--port", str(port), "--data", str(self._home / "data"), "--services", services)
        self.process = spawn([*ottla_command(), "start", *options], stderr=self._home / "log")
        lines = [first_line(self.process, seconds=60).removeprefix("ready ") for _ in range(5)]
        self.addresses = dict(line.split("=", 1) for line in lines)

    def kill(self, program: subprocess.Popen[bytes]) -> None:
        """Kill the broker. ``program`` writes transactions meanwhile."""
        end(self.process, signal.SIGKILL)

    def kill_services(self) -> None:
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        for child in children:
            os.kill(int(child), signal.SIGKILL)

    def stop(self) -> None:
        assert end(self.process) == 0

    def ask(self, service: str, path: str, body: Any = None) -> Any:
        """Send a request; a service that is just starting again is asked once more."""
        data = None if body is None else json.dumps(body).encode()
        request = Request(self.addresses[service] + path, data, {"Content-Type": "application/json"})
        answers: list[Any] = []

        def answered() -> bool:
            try:
                with urlopen(request, timeout=60) as answer:
                    answers.append(answer.read().decode())
            except HTTPError as error:
                raise AssertionError((path, error.read().decode())) from None
            except URLError, OSError:
                return False
            return True

        wait_until(answered, seconds=60, what=f"{service} to answer", pause=0.5)
        return answers[0]


class PlatformOnApache(Platform):
    """Apache Kafka, and each service as a process of its own."""

    def __init__(self, home: Path) -> None:
        self._node = ApacheNode(home / "data")
        self._node.start()
        self._services = [Service(name, self._node.bootstrap, home, port=free_port()) for name in SERVICES]
        urls = {name: service.url for name, service in zip(SERVICES, self._services, strict=True)}
        self.addresses = {"bootstrap": self._node.bootstrap, **urls}

    def start(self) -> None:
        self._node.start()
        for service in self._services:
            service.start()

    def kill(self, program: subprocess.Popen[bytes]) -> None:
        """Kill all services, then the broker while no transaction ends.

        If Apache Kafka 4.3.1 is killed between the decision to end a transaction and the marks, it never writes them:
        when it starts, the coordinator takes partitions whose leader it does not know yet for deleted ones.
        """
        for service in self._services:
            service.kill()
        program.send_signal(signal.SIGSTOP)
        time.sleep(1)
        self._node.kill()
        program.send_signal(signal.SIGCONT)

    def kill_services(self) -> None:
        for service in self._services:
            service.kill()
            service.start()

    def stop(self) -> None:
        assert [end(service.process) for service in self._services] == [0] * len(SERVICES)
        self._node.stop()


def insert(database: Path, numbers: range) -> None:
    with closing(sqlite3.connect(database)) as connection, connection:
        rows = ((number, f"u{number % 7}", number % 100) for number in numbers)
        connection.executemany("INSERT INTO orders VALUES (?, ?, ?)", rows)


@pytest.mark.timeout(PATIENCE + 200)
def test_a_row_reaches_the_file_through_every_part(cluster_kind: str, tmp_path: Path) -> None:
    database, target, script = tmp_path / "shop.db", tmp_path / "orders.jsonl", tmp_path / "program.py"
    with closing(sqlite3.connect(database)) as connection, connection:
        connection.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, user TEXT NOT NULL, amount INTEGER NOT NULL)")
    insert(database, range(1, ROWS // 2))
    script.write_text(PROGRAM)
    platform = PlatformOnApache(tmp_path) if cluster_kind == "apache" else Platform(tmp_path)
    bootstrap = platform.addresses["bootstrap"]
    with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        for topic in ("users", "db-orders", "orders-of-people"):
            admin.create_topic(topic)
        producer.send_many("users", [(user.encode(), name.encode()) for user, name in NAMES.items()])

    def program() -> subprocess.Popen[bytes]:
        arguments = (bootstrap, platform.addresses["registry"], str(tmp_path / "state"))
        return spawn([sys.executable, str(script), *arguments], stderr=tmp_path / "program.log")

    avro = {
        "value.converter": "io.confluent.connect.avro.AvroConverter",
        "value.converter.schema.registry.url": platform.addresses["registry"],
    }
    source = {
        "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
        "connection.url": f"jdbc:sqlite:{database}",
        "mode": "incrementing",
        "incrementing.column.name": "id",
        "table.whitelist": "orders",
        "topic.prefix": "db-",
        "poll.interval.ms": "500",
        **avro,
    }
    sink = {"connector.class": "FileStreamSink", "file": str(target), "topics": "db-orders", **avro}
    platform.ask("connect", "/connectors", {"name": "orders", "config": source})
    platform.ask("connect", "/connectors", {"name": "to-file", "config": sink})
    running = program()
    statements = (
        "CREATE STREAM people (id INT, name STRING, amount INT) "
        "WITH (KAFKA_TOPIC='orders-of-people', VALUE_FORMAT='JSON');"
        "CREATE TABLE totals AS SELECT name, COUNT(*) AS n, SUM(amount) AS total "
        "FROM people GROUP BY name EMIT CHANGES;"
    )
    platform.ask("sql", "/ksql", {"ksql": statements})

    wait_until(lambda: target.exists() and target.stat().st_size > 0, seconds=60, what="the first rows in the file")
    end(running, signal.SIGKILL)
    running = program()
    platform.kill_services()
    insert(database, range(ROWS // 2, ROWS + 1))
    wait_until(lambda: lines(target) > ROWS // 2, seconds=PATIENCE, what="rows from after the first kills")
    platform.kill(running)
    platform.start()
    assert platform.addresses["bootstrap"] == bootstrap

    wait_until(lambda: lines(target) >= ROWS, seconds=PATIENCE, what="all rows in the file", pause=0.5)
    written = [json.loads(line) for line in target.read_text().splitlines()]
    assert [row["id"] for row in written] == list(range(1, ROWS + 1))
    with closing(sqlite3.connect(database)) as connection:
        counted = Counter(dict(connection.execute("SELECT user, count(*) FROM orders GROUP BY user")))
    for user, name in NAMES.items():
        query = {"sql": f"SELECT n FROM totals WHERE name = '{name}';"}
        wait_until(
            lambda query=query, user=user: (
                platform.ask("sql", "/query-stream", query).splitlines()[1:] == [f"[{counted[user]}]"]
            ),
            seconds=PATIENCE,
            what=f"the orders of {name}",
            pause=0.5,
        )
    assert end(running) == 0, (tmp_path / "program.log").read_text()
    platform.stop()


def lines(path: Path) -> int:
    return path.read_bytes().count(b"\n")
