"""The source connector of a history: its configuration, and the tables that it must copy."""

import re
from collections.abc import Collection, Iterator

from harness.histories.databases import Database, SourceTable
from harness.histories.generator import CAPTURED
from harness.histories.history import Setup
from harness.histories.targets import UNWRAP


def source_config(setup: Setup, database: Database, name: str) -> dict[str, str]:
    """Return the settings without those of the converters. `name` is also the prefix of the topics."""
    transforms = {"transforms": "unwrap", **UNWRAP} if setup.unwraps_at_source else {}
    return {
        "name": name,
        "topic.prefix": name,
        "database.hostname": "127.0.0.1",
        "database.port": str(database.server.port),
        **database.source_config(setup, name),
        **transforms,
        **setup.settings,
    }


def second_source_config(setup: Setup, database: Database, name: str) -> dict[str, str]:
    """Return the settings of a connector for another table, whose author has not thought of the first."""
    config = source_config(setup, database, name) | {"table.include.list": r"\w+\.marker"}
    if "slot.name" in config and setup.role != "reader":
        config["publication.autocreate.mode"] = "filtered"
    return config


def converters(registry_url: str | None) -> dict[str, str]:
    """Return the settings for Avro, or without a registry for the default, JSON with schemas."""
    if registry_url is None:
        return {}
    settings = {"": "io.confluent.connect.avro.AvroConverter", ".schema.registry.url": registry_url}
    return {f"{part}.converter{name}": value for part in ("key", "value") for name, value in settings.items()}


def captured_tables(setup: Setup, database: Database, with_topics: Collection[str]) -> Iterator[SourceTable]:
    """Yield the tables that need a copy. The rows of a partition are in its own topic, or in that of its root."""
    has_include_list = "table.include.list" in setup.settings
    is_via_root = has_include_list or "publish.via.partition.root" in setup.settings
    for table in database.tables():
        root = table.name if table.is_partitioned else table.root
        if root is not None and table.is_partitioned != (is_via_root or root in with_topics):
            continue
        if table.name != "marker" and (not has_include_list or re.fullmatch(CAPTURED, table.name)):
            yield table
