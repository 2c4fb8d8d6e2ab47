"""An Iceberg catalog on SQLite with a folder as its warehouse, and a REST catalog in front of it."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.exceptions import CommitFailedException, NoSuchTableError
from pyiceberg.partitioning import PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.table import CommitTableRequest, Table
from pyiceberg.types import IcebergType, NestedField

from ottla.connect.api import SinkRecord
from ottla.connect.testing import SinkTester

INTERVAL = "iceberg.control.commit.interval-ms"
BUFFERING = {INTERVAL: "3600000"}
TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
EVOLVING = {"iceberg.tables.evolve-schema-enabled": "true"}
EXISTING = {"iceberg.tables.auto-create-enabled": "false"}
_MANUAL = Path(__file__).parents[2] / "docs/connect/iceberg.md"


def records(start: int, end: int, partition: int = 0) -> list[SinkRecord]:
    """Return records of topic ``t`` whose ``id`` is their offset, plus 100 for each partition."""
    return [
        SinkRecord(topic="t", value={"id": 100 * partition + offset}, partition=partition, offset=offset)
        for offset in range(start, end)
    ]


class Lake:
    """Its sinks create the table ``db.t`` and commit after each put, unless their settings say otherwise."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.catalog = SqlCatalog("iceberg", uri=f"sqlite:///{home}/catalog.db", warehouse=f"file://{home}/warehouse")

    def config(self, *settings: Mapping[str, str]) -> dict[str, str]:
        config = {
            "name": "lake",
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector",
            "topics": "t",
            "iceberg.tables": "db.t",
            "iceberg.tables.auto-create-enabled": "true",
            "iceberg.catalog.type": "jdbc",
            "iceberg.catalog.uri": f"jdbc:sqlite:{self.home}/catalog.db",
            "iceberg.catalog.warehouse": f"file://{self.home}/warehouse",
            INTERVAL: "0",
        }
        for more in settings:
            config |= more
        return config

    def sink(self, *settings: Mapping[str, str]) -> SinkTester:
        return SinkTester(self.config(*settings))

    def recipe(self, *settings: Mapping[str, str]) -> SinkTester:
        return SinkTester(self.recipe_config(*settings))

    def recipe_config(self, *settings: Mapping[str, str]) -> dict[str, str]:
        """Return the configuration for change data capture that the manual has, in this catalog."""
        section = _MANUAL.read_text().partition("## Change data capture")[2]
        config = json.loads(section.partition("```json")[2].partition("```")[0])
        config |= {key: value for key, value in self.config().items() if key.startswith("iceberg.c") or key == "name"}
        for more in settings:
            config |= more
        return config

    def create(self, name: str = "db.t", /, **columns: IcebergType) -> Table:
        self.catalog.create_namespace_if_not_exists("db")
        fields = [NestedField(number, *column) for number, column in enumerate(columns.items(), 1)]
        return self.catalog.create_table(name, Schema(*fields))

    def table(self, name: str = "db.t") -> Table:
        return self.catalog.load_table(name)

    def rows(self, name: str = "db.t", branch: str = "main") -> list[dict[str, Any]]:
        """Return the rows, ordered by their first column."""
        table = self.table(name)
        scan = table.scan() if branch == "main" else table.scan().use_ref(branch)
        return sorted(scan.to_arrow().to_pylist(), key=lambda row: next(iter(row.values())))

    def ids(self, name: str = "db.t", branch: str = "main") -> list[int]:
        return [row["id"] for row in self.rows(name, branch)]

    def columns(self) -> dict[str, str]:
        """Return the types of all primitive columns, nested too, with ``!`` after the required ones."""
        schema = self.table().schema()
        fields = {name: schema.find_field(name) for name in schema.column_names}
        return {
            name: f"{field.field_type}{'!' * field.required}"
            for name, field in fields.items()
            if field.field_type.is_primitive
        }


class RestCatalog(BaseHTTPRequestHandler):
    """The part of Iceberg's REST protocol that a writer needs, for the namespace ``db``."""

    server: RestServer

    def do_GET(self) -> None:
        self.server.authorizations.add(self.headers["Authorization"])
        if self.path.startswith("/v1/config"):
            self._reply(200, {"defaults": {}, "overrides": self.server.overrides})
            return
        if self.path.endswith("/namespaces/db"):
            self._reply(200, {"namespace": ["db"], "properties": {}})
            return
        try:
            self._reply_table(self.server.lake.table(f"db.{self.path.rpartition('/')[2]}"))
        except NoSuchTableError:
            self._fail(404)

    def do_POST(self) -> None:
        body, lake = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), self.server.lake
        if self.path.endswith("/tables"):
            schema, spec = Schema.model_validate(body["schema"]), PartitionSpec.model_validate(body["partition-spec"])
            lake.catalog.create_namespace_if_not_exists("db")
            self._reply_table(lake.catalog.create_table(f"db.{body['name']}", schema, partition_spec=spec))
            return
        request = CommitTableRequest.model_validate(body)
        table = lake.table(f"db.{request.identifier.name}")
        try:
            lake.catalog.commit_table(table, request.requirements, request.updates)
        except CommitFailedException:
            self._fail(409)
            return
        if self.server.loses_responses:
            self._fail(504)
        else:
            self._reply_table(table.refresh())

    def log_message(self, *_: Any) -> None:
        pass

    def _reply_table(self, table: Table) -> None:
        metadata = json.loads(table.metadata.model_dump_json())
        location, config = table.metadata_location, self.server.overrides
        self._reply(200, {"metadata-location": location, "metadata": metadata, "config": config})

    def _fail(self, status: int) -> None:
        self._reply(status, {"error": {"message": "failed", "type": "Failure", "code": status}})

    def _reply(self, status: int, body: object) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


class RestServer(HTTPServer):
    def __init__(self, lake: Lake) -> None:
        super().__init__(("127.0.0.1", 0), RestCatalog)
        self.lake = lake
        self.overrides: dict[str, Any] = {}
        self.authorizations: set[str | None] = set()
        self.loses_responses = False
        self.settings = {"iceberg.catalog.type": "rest", "iceberg.catalog.uri": f"http://127.0.0.1:{self.server_port}"}


@contextmanager
def rest_catalog(lake: Lake) -> Iterator[RestServer]:
    with RestServer(lake) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
