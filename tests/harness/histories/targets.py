"""The systems that sinks write to, each with the recipe for change events from its connector's page."""

import json
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Literal
from urllib.request import urlopen

from msgspec import Struct
from msgspec.structs import replace

from harness.histories.databases import Database, Row, new_database
from harness.histories.history import History, Setup, is_postgres
from harness.histories.servers import Server, Servers
from harness.iceberg_lake import Lake
from harness.jdbc_databases import CONFLUENT_SINK, DEBEZIUM_SINK
from harness.opensearch import OpenSearch

TargetName = Literal["postgresql", "mysql", "iceberg", "elasticsearch"]
TARGETS: tuple[TargetName, ...] = ("postgresql", "mysql", "iceberg", "elasticsearch")
UNWRAP = {"transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
ROUTE = {
    "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
    "transforms.route.regex": r".*\.(.*)",
    "transforms.route.replacement": "$1",
}


class Target(Struct, frozen=True):
    config: dict[str, str]
    """The sink's settings, without its topics and converters."""
    rows: Callable[[str], list[Row]]
    """Returns the copy of a table."""
    drop: Callable[[str], object]
    database: Database | None = None
    """That of a JDBC sink."""
    refresh: Callable[[], object] | None = None
    """Makes writes visible to searches. The server does that each second, but its clock is not set forward."""


def suitable(names: Iterable[TargetName], setup: Setup) -> list[TargetName]:
    """Return the targets that can take a history's topics. Iceberg's recipe needs envelopes."""
    return [name for name in names if name != "iceberg" or not setup.unwraps_at_source]


@contextmanager
def empty_target(name: TargetName, history: History, servers: Servers) -> Iterator[Target]:
    """A JDBC sink writes to the history's release if that is of its kind."""
    if name == "iceberg":
        target = _iceberg()
    elif name == "elasticsearch":
        target = _elasticsearch(servers.search, unwraps=history.setup.unwraps)
    elif is_postgres(history.release) == (name == "postgresql"):
        target = _jdbc(servers.database(history.release), history.setup)
    else:
        release = "postgresql-15" if name == "postgresql" else "mariadb"
        target = _jdbc(servers.database(release), history.setup)
    with target as opened:
        yield _without_unwrap(opened) if history.setup.unwraps_at_source else opened


def _without_unwrap(target: Target) -> Target:
    config = {name: value for name, value in target.config.items() if name not in UNWRAP}
    config["transforms"] = ",".join(alias for alias in config["transforms"].split(",") if alias != "unwrap")
    return replace(target, config=config)


@contextmanager
def _jdbc(server: Server, setup: Setup) -> Iterator[Target]:
    if setup.unwraps:
        recipe = {
            "connector.class": CONFLUENT_SINK,
            "pk.mode": "record_key",
            "auto.create": "true",
            "auto.evolve": "true",
            "transforms": "unwrap,route",
            **UNWRAP,
            **ROUTE,
        }
    else:
        recipe = {
            "connector.class": DEBEZIUM_SINK,
            "primary.key.mode": "record_key",
            "schema.evolution": "basic",
            "quote.identifiers": "true",
            "collection.name.format": "${source.table}",
            **({"keyless.table.handling.mode": "copy"} if setup.copies_keyless else {}),
        }
    with closing(new_database(server)) as database:
        shared = {"connection.url": database.jdbc_url, "insert.mode": "upsert", "delete.enabled": "true"}
        yield Target(
            recipe | shared, database.rows, lambda table: database.sql(f"DROP TABLE IF EXISTS {table}"), database
        )


@contextmanager
def _iceberg() -> Iterator[Target]:
    recipe = {
        "transforms": "cdc",
        "transforms.cdc.type": "org.apache.iceberg.connect.transforms.DebeziumTransform",
        "transforms.cdc.cdc.target.pattern": "lake.{table}",
        "iceberg.tables.dynamic-enabled": "true",
        "iceberg.tables.route-field": "_cdc.target",
        "iceberg.tables.cdc-field": "_cdc.op",
        "iceberg.tables.evolve-schema-enabled": "true",
    }
    with tempfile.TemporaryDirectory(prefix="ottla-lake-") as home:
        lake = Lake(Path(home))
        config = lake.config(recipe)
        del config["iceberg.tables"], config["topics"]

        def rows(table: str) -> list[Row]:
            if not lake.catalog.table_exists(f"lake.{table}"):
                return []
            return lake.table(f"lake.{table}").scan().to_arrow().to_pylist()

        with closing(lake.catalog):
            yield Target(config, rows, lambda table: lake.catalog.drop_table(f"lake.{table}"))


@contextmanager
def _elasticsearch(server: OpenSearch, *, unwraps: bool) -> Iterator[Target]:
    recipe = {
        "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
        "connection.url": server.url,
        "behavior.on.null.values": "delete",
    }
    if unwraps:
        recipe |= {"transforms": "unwrap", **UNWRAP}

    def rows(table: str) -> list[Row]:
        server.call("POST", f"/*.{table}/_refresh")
        with urlopen(f"{server.url}/*.{table}/_search?size=1000", timeout=60) as response:
            return [hit["_source"] for hit in json.load(response, parse_float=Decimal)["hits"]["hits"]]

    def drop(table: str) -> None:
        for index in server.call("GET", f"/*.{table}"):
            server.call("DELETE", f"/{index}")

    try:
        yield Target(recipe, rows, drop, refresh=lambda: server.call("POST", "/_refresh"))
    finally:
        server.call("DELETE", "/*")
