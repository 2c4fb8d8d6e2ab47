"""Write the stored state of a release into `tests/data/releases/COMMIT.tar.xz`.

    python tools/release_fixture.py COMMIT

The commit's own source runs a broker with the schema registry, Connect and SQL, and a streams program. The archive has
their working directory, and `responses.json` with the release's answers to read-only requests.
`tests/platform/test_released_state.py` opens each archive with today's code and continues the work.
"""

from __future__ import annotations

import argparse
import io
import json
import os
import socket
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

REPOSITORY = Path(__file__).resolve().parent.parent
ARCHIVES = REPOSITORY / "tests" / "data" / "releases"
TIMEOUT_SECONDS = 60

# Records and committed offsets must not expire, however old the archive is when a test opens it.
SERVER_PROPERTIES = """\
log.retention.ms=-1
offsets.retention.minutes=2147483647
"""

WORD_COUNT = """\
import sys

from ottla.streams import App

name, bootstrap = sys.argv[1:]
app = App(name, bootstrap, exactly_once=name == "exactly-once", state_dir="state")
words = app.stream("lines", value=str).flat_map(str.split)
counts = words.group_by(lambda word: word, key=str, name="words").count(name="counts")
counts.to_stream().map(str, value=str).to(f"{name}-output")
app.run()
"""

STATEMENTS = """
CREATE STREAM sales (id INT KEY, product STRING, amount INT)
  WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='JSON', PARTITIONS=2);
CREATE TABLE products (code STRING PRIMARY KEY, price DOUBLE)
  WITH (KAFKA_TOPIC='products', VALUE_FORMAT='AVRO', PARTITIONS=2);
INSERT INTO products VALUES ('tea', 2.5);
INSERT INTO products VALUES ('rice', 1.5);
CREATE TABLE sold AS
  SELECT product, COUNT(*) AS times, SUM(amount) AS total, AVG(amount) AS mean, MIN(amount) AS least,
         MAX(amount) AS most, EARLIEST_BY_OFFSET(id) AS first_id, LATEST_BY_OFFSET(id) AS last_id,
         COLLECT_LIST(amount) AS amounts
  FROM sales GROUP BY product;
CREATE STREAM priced WITH (VALUE_FORMAT='AVRO') AS
  SELECT s.product, s.id, s.amount * p.price AS price FROM sales s JOIN products p ON s.product = p.code;
CREATE STREAM dropped (id INT) WITH (KAFKA_TOPIC='dropped', VALUE_FORMAT='JSON', PARTITIONS=1);
DROP STREAM dropped;
"""

CONNECTORS = {
    "orders-in": {
        "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
        "connection.url": "jdbc:sqlite:shop.db",
        "mode": "incrementing",
        "incrementing.column.name": "id",
        "table.whitelist": "orders",
        "topic.prefix": "shop-",
        "poll.interval.ms": "100",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    },
    "log-in": {
        "connector.class": "FileStreamSource",
        "file": "in.log",
        "topic": "log",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    },
    "log-out": {
        "connector.class": "FileStreamSink",
        "file": "out.log",
        "topics": "log",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    },
}


class Release:
    """The processes of one release, in a working directory."""

    def __init__(self, source: Path, directory: Path) -> None:
        self.directory = directory
        self.addresses: dict[str, str] = {}
        self._environment = os.environ | {"PYTHONPATH": str(source)}
        imported = self._run("-c", "import ottla; print(ottla.__file__)")
        if not imported.startswith(str(source)):
            raise RuntimeError(f"the release is shadowed by {imported}")

    @contextmanager
    def process(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Run Python with these arguments until the block ends, then stop it with SIGTERM."""
        command = [sys.executable, *arguments]
        with subprocess.Popen(
            command, cwd=self.directory, env=self._environment, stdout=subprocess.PIPE, text=True
        ) as process:
            try:
                yield process
            finally:
                process.terminate()
        if process.returncode != 0:
            raise subprocess.CalledProcessError(process.returncode, command)

    @contextmanager
    def started(self) -> Iterator[None]:
        """Run the broker and its services."""
        services = ("registry", "connect", "sql")
        options = ("--port", "0", "--data", "data", "--config", "server.properties", "--services", ",".join(services))
        with self.process("-m", "ottla", "start", *options) as process:
            assert process.stdout is not None
            for _ in ("bootstrap", *services):
                name, address = process.stdout.readline().removeprefix("ready ").strip().split("=")
                self.addresses[name] = address
            self._environment["SCHEMA_REGISTRY_URL"] = self.addresses["registry"]
            yield

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Run a command of `ottla` against the broker, and return its output."""
        return self._run("-m", "ottla", *arguments, "-b", self.addresses["bootstrap"], stdin=stdin)

    def consume(self, topic: str) -> list[str]:
        """Return the committed records of a topic, each as its key and value."""
        return self.command("consume", topic, "--exit", "--isolation", "read_committed", "-f", r"%k %v\n").splitlines()

    def request(self, service: str, method: str, path: str, body: Any = None) -> Any:
        """Send a request to a service, and return the JSON of its response."""
        data = None if body is None else json.dumps(body).encode()
        request = Request(self.addresses[service] + path, data, {"Content-Type": "application/json"}, method=method)
        with urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            return json.loads(response.read() or "null")

    def _run(self, *arguments: str, stdin: str = "") -> str:
        command = [sys.executable, *arguments]
        return subprocess.check_output(
            command, cwd=self.directory, env=self._environment, input=stdin, text=True, timeout=TIMEOUT_SECONDS
        )


def write_schemas(release: Release) -> None:
    """Register schemas of each type with references, and write a record with each."""

    def register(subject: str, schema_type: str, schema: Any, **references: str) -> None:
        body = {
            "schemaType": schema_type,
            "schema": schema if isinstance(schema, str) else json.dumps(schema),
            "references": [{"name": name, "subject": target, "version": 1} for name, target in references.items()],
        }
        release.request("registry", "POST", f"/subjects/{subject}/versions", body)

    def record(name: str, /, **fields: Any) -> dict[str, Any]:
        return {"type": "record", "name": name, "fields": [{"name": key, "type": fields[key]} for key in fields]}

    register("address-avro", "AVRO", record("Address", city="string"))
    register("avro-value", "AVRO", record("Customer", name="string", address="Address"), Address="address-avro")

    address = {"type": "object", "properties": {"city": {"type": "string"}}}
    customer = {"type": "object", "properties": {"name": {"type": "string"}, "address": {"$ref": "address.json"}}}
    register("address-json", "JSON", address)
    register("json-value", "JSON", customer, **{"address.json": "address-json"})

    register("address-protobuf", "PROTOBUF", 'syntax = "proto3"; message Address { string city = 1; }')
    proto = 'syntax = "proto3"; import "address.proto"; message Customer { string name = 1; Address address = 2; }'
    register("protobuf-value", "PROTOBUF", proto, **{"address.proto": "address-protobuf"})

    for topic in ("avro", "json", "protobuf"):
        release.command("topic", "create", topic)
        release.command("produce", topic, "--schema", "latest", stdin='{"name": "Ann", "address": {"city": "Oslo"}}\n')

    register(":.staging:avro-value", "AVRO", record("Customer", name="string"))
    release.request("registry", "PUT", "/config", {"compatibility": "FULL"})
    release.request("registry", "PUT", "/config/history", {"compatibility": "NONE"})
    release.request("registry", "PUT", "/mode/address-json", {"mode": "READONLY"})
    for field_type in ("int", "string", "boolean"):
        register("history", "AVRO", record("Event", value=field_type))
    for path in ("/versions/2", "/versions/3", "/versions/3?permanent=true"):
        release.request("registry", "DELETE", f"/subjects/history{path}")


def write_connectors(release: Release) -> None:
    """Copy two rows of a table into a topic, and two lines from a file through a topic into another file."""
    with closing(sqlite3.connect(release.directory / "shop.db")) as database, database:
        database.execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, product TEXT NOT NULL)")
        database.execute("INSERT INTO orders (product) VALUES ('tea'), ('rice')")
    (release.directory / "in.log").write_text("first\nsecond\n")
    release.command("topic", "create", "shop-orders", "log")
    for name, config in CONNECTORS.items():
        release.request("connect", "PUT", f"/connectors/{name}/config", config)
    paused = {"name": "paused", "config": CONNECTORS["log-in"], "initial_state": "PAUSED"}
    release.request("connect", "POST", "/connectors", paused)
    output = release.directory / "out.log"
    _wait_until(lambda: len(release.consume("shop-orders")) == 2)
    _wait_until(lambda: output.exists() and output.read_text() == "first\nsecond\n")


def write_queries(release: Release) -> None:
    """Run an aggregation and a stream-table join as persistent queries."""
    release.request("sql", "POST", "/ksql", {"ksql": STATEMENTS})
    # One at a time, because the rows go to different partitions and some aggregates depend on their order.
    for count, row in enumerate(("(1, 'tea', 3)", "(2, 'rice', 5)", "(3, 'tea', 4)"), start=1):
        release.request("sql", "POST", "/ksql", {"ksql": f"INSERT INTO sales VALUES {row};"})
        _wait_until(lambda: len(release.consume("SOLD")) == len(release.consume("PRICED")) == count)  # noqa: B023


def write_word_counts(release: Release) -> None:
    """Count words with both processing guarantees."""
    (release.directory / "word_count.py").write_text(WORD_COUNT)
    release.command("topic", "create", "lines", "--partitions", "2")
    release.command("produce", "lines", stdin="tea and rice\ntea\n")
    for name in ("exactly-once", "at-least-once"):
        release.command("topic", "create", f"{name}-output")
        with release.process("word_count.py", name, release.addresses["bootstrap"]):
            _wait_until(lambda: {"tea 2", "and 1", "rice 1"} <= set(release.consume(f"{name}-output")))  # noqa: B023


def write_responses(release: Release) -> None:
    """Record what the registry and Connect report about their state."""
    listing = "/subjects?subjectPrefix=:*:"
    registry = [listing, "/contexts", "/config", "/config/history", "/mode/address-json"]
    registry += ["/subjects/history/versions?deleted=true", "/subjects/history/versions/2?deleted=true"]
    registry += ["/subjects/address-avro/versions/1/referencedby", "/contexts/.staging/schemas/ids/1"]
    for subject in release.request("registry", "GET", listing):
        registry += [f"/subjects/{subject}/versions", f"/subjects/{subject}/versions/latest"]
    connect = [f"/connectors/{name}/config" for name in CONNECTORS]
    responses = {
        service: {path: release.request(service, "GET", path) for path in paths}
        for service, paths in (("registry", registry), ("connect", connect))
    }
    (release.directory / "responses.json").write_text(json.dumps(responses, indent=2))


def pack(directory: Path, archive: Path) -> None:
    """Write the archive, without anything that identifies this machine."""
    files = sorted(path for path in directory.rglob("*") if path.is_file())
    for path in files:
        if any(trace.encode() in path.read_bytes() for trace in (str(directory), socket.gethostname())):
            raise RuntimeError(f"{path.relative_to(directory)} contains a path or the name of this machine")

    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        return member.replace(uid=0, gid=0, uname="", gname="", mtime=int(member.mtime), deep=False)

    with tarfile.open(archive, "w:xz") as tar:
        tar.add(directory, ".", filter=anonymous)


def _wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError("the release did not write the expected records")
        time.sleep(0.1)


def main() -> None:
    """Write the archive of the commit on the command line."""
    parser = argparse.ArgumentParser(description="Write the stored state of a release as a test fixture.")
    parser.add_argument("commit", help="the commit or tag of the release")
    commit = parser.parse_args().commit
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        exported = subprocess.check_output(["git", "archive", commit, "src"], cwd=REPOSITORY)
        with tarfile.open(fileobj=io.BytesIO(exported)) as tar:
            tar.extractall(root, filter="data")
        directory = root / "work"
        directory.mkdir()
        (directory / "server.properties").write_text(SERVER_PROPERTIES)
        release = Release(root / "src", directory)
        with release.started():
            write_queries(release)
            # After the queries, which register schemas too: the highest id has to be that of a deleted schema.
            write_schemas(release)
            write_connectors(release)
            write_word_counts(release)
            write_responses(release)
        pack(directory, ARCHIVES / f"{commit}.tar.xz")


if __name__ == "__main__":
    main()
