"""A SQL server as a process, and a client of its REST API."""

from __future__ import annotations

import http.client
import json
import signal
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from harness import clusters
from harness.processes import end, first_line, spawn, wait_until
from ottla.client.sync import Admin


class Refused(Exception):
    """An error of the server."""

    def __init__(self, status: int, body: Any) -> None:
        super().__init__(f"{status}: {body.get('message')}")
        self.status, self.body = status, body


class SqlClient:
    """Sends statements and queries to the server at ``url``."""

    def __init__(self, url: str) -> None:
        self.url = url

    @contextmanager
    def open(self, path: str, body: Any) -> Iterator[http.client.HTTPResponse]:
        """Send a request, and give the answer before it is read. The connection ends with the block."""
        address = urlsplit(self.url)
        assert address.hostname
        connection = http.client.HTTPConnection(address.hostname, address.port, timeout=60)
        with closing(connection):
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
            with connection.getresponse() as response:
                if response.status != 200:
                    raise Refused(response.status, json.loads(response.read()))
                yield response

    def ask(self, path: str, body: Any) -> bytes:
        with self.open(path, body) as response:
            return response.read()

    def run(self, text: str, properties: Mapping[str, str] | None = None) -> list[Any]:
        """Run statements. Return their entities."""
        return list(json.loads(self.ask("/ksql", {"ksql": text, "streamsProperties": properties or {}})))

    def rows(self, text: str, properties: Mapping[str, str] | None = None) -> list[list[Any]]:
        """Return the rows of a query that ends; a push query begins with the oldest record."""
        start = {"auto.offset.reset": "earliest"} if "EMIT" in text else {}
        body = {"sql": text, "properties": {**start, **(properties or {})}}
        lines = self.ask("/query-stream", body).splitlines()
        return [json.loads(line) for line in lines[1:] if line]

    def query(self, name: str) -> Any:
        """Return what SHOW QUERIES says of the query that writes ``name``."""
        return next(query for query in self.run("SHOW QUERIES;")[0]["queries"] if name.upper() in query["sinks"])


class Server(SqlClient):
    """`ottla sql start` as a child process."""

    def __init__(self, bootstrap: str, registry: str | None, log: Path, *options: str) -> None:
        self.bootstrap, self.registry, self._log, self._options = bootstrap, registry, log, options
        self.start()

    def create_topic(self, name: str, *, partitions: int) -> None:
        """Create a topic, and wait until it is listed: Apache Kafka's brokers learn of it later than its controller."""
        with Admin(self.bootstrap) as admin:
            admin.create_topic(name, partitions=partitions)
            wait_until(lambda: name in [topic.name for topic in admin.list_topics()], seconds=60, what=name)

    def start(self) -> None:
        registry = ("-X", f"schema.registry.url={self.registry}") if self.registry else ()
        self.process, self.url = start_service("sql", self._log, "-b", self.bootstrap, *registry, *self._options)

    def kill(self) -> None:
        end(self.process, signal.SIGKILL)

    def stop(self) -> int:
        return end(self.process, patience=30)


def start_service(name: str, log: Path, *options: str) -> tuple[subprocess.Popen[bytes], str]:
    """Start `ottla NAME start`. Return the process and its address."""
    process = spawn([*clusters.ottla_command(), name, "start", "--port", "0", *options], stderr=log)
    line = first_line(process, seconds=60)
    assert line.startswith(f"ready {name}="), log.read_text()
    return process, line.partition("=")[2].strip()
