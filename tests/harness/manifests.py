"""Seeded layouts of a cluster, the files that declare them, and what other clients see of a cluster.

Nothing here uses the code of `ottla apply`. A layout has each value as the cluster describes it, and a file spells
it in one of several ways.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from confluent_kafka import admin as confluent

from harness.clusters import ApacheNode, OttlaNode
from harness.started import ask
from harness.wire import call
from ottla.wire.messages.describe_client_quotas_request import DescribeClientQuotasRequest

TOPIC_SETTINGS = {
    "retention.ms": {"86400000": ["1d", 86400000, "24 hours"], "-1": [-1, "-1"]},
    "min.cleanable.dirty.ratio": {"0.5": [0.5, "0.50", "5e-1"], "0.25": [".25"]},
    "cleanup.policy": {"compact,delete": [["compact", "delete"], "compact, delete"], "compact": ["compact"]},
    "preallocate": {"false": [False, "FALSE"]},
    "max.message.bytes": {"2097152": ["2MiB", "02097152"]},
}
GROUP_SETTINGS = {
    "share.record.lock.duration.ms": {"20000": ["20s", 20000], "45000": ["45s"]},
    "consumer.session.timeout.ms": {"50000": [50000]},
}
OWNS = {section: ["*"] for section in ("topics", "groups", "schemas", "acls", "quotas", "connectors", "sql")}
_AGGREGATES = ("COUNT(*) AS C", "SUM(N0) AS S", "MAX(N0) AS M")


@dataclass
class Layout:
    """`schemas` has the number of fields and the level of each subject. `sql` has the number of the source's columns,
    the limit of the filter, and the number of aggregates."""

    topics: dict[str, tuple[int, dict[str, str]]] = field(default_factory=dict)
    groups: dict[str, dict[str, str]] = field(default_factory=dict)
    acls: set[tuple[str, str, str, str]] = field(default_factory=set)
    quotas: dict[tuple[str | None, ...], dict[str, float]] = field(default_factory=dict)
    schemas: dict[str, tuple[int, str | None]] = field(default_factory=dict)
    connectors: dict[str, dict[str, str]] = field(default_factory=dict)
    sql: tuple[int, int, int] | None = None
    level: str = "BACKWARD"


def next_layout(before: Layout, random: Random, prefix: str, *, urls: dict[str, str]) -> Layout:
    """Return a layout to which a cluster with the earlier one can be changed. ``urls`` are those of its services."""

    def some(stem: str) -> list[str]:
        return [f"{prefix}{stem}{number}" for number in range(3) if random.random() < 0.7]

    def settings(table: dict[str, Any], least: int) -> dict[str, str]:
        return {key: random.choice(list(table[key])) for key in random.sample(list(table), random.randint(least, 2))}

    layout = Layout(
        topics={
            name: (before.topics.get(name, (1,))[0] + random.randint(0, 1), settings(TOPIC_SETTINGS, 0))
            for name in some("topic.")
        },
        groups={name: settings(GROUP_SETTINGS, 1) for name in some("group")},
        acls={
            (user, random.choice(["allow", "deny"]), random.choice(["read", "write"]), prefix + random.choice("x*"))
            for user in some("user") * 2
        },
        quotas={
            (user, *random.choice([(), (None,), ("app",)])): {
                random.choice(["producer_byte_rate", "consumer_byte_rate"]): random.choice([1e6, 2e6])
            }
            for user in some("user")
        },
    )
    if urls:
        layout.level = random.choice(["BACKWARD", "FORWARD"])
        layout.schemas = {
            name: (before.schemas.get(name, (1,))[0] + random.randint(0, 1), random.choice([None, "FULL", "NONE"]))
            for name in some("subject")
        }
        if f"{prefix}subject0" not in layout.schemas:
            layout.schemas.pop(f"{prefix}subject1", None)  # It refers to the first.
        layout.connectors = {
            name: {"connector.class": "HttpSinkConnector", "topics": f"{prefix}idle"}
            | {"http.api.url": f"{urls['registry']}/{random.randint(1, 2)}"}
            | random.choice([{}, {"batch.max.size": "5"}])
            for name in some("sink")[:2]
        }
        columns = (before.sql or (1,))[0] + random.randint(0, 1)
        layout.sql = (columns, random.randint(1, 2), random.randint(1, 3)) if random.random() < 0.85 else None
    return layout


def write_manifest(layout: Layout, random: Random, prefix: str, directory: Path, *, services: bool) -> Path:
    """Write a file that declares the layout, and owns the whole cluster."""

    def spelled(settings: dict[str, str], table: dict[str, Any]) -> dict[str, Any]:
        return {key: random.choice(table[key][value]) for key, value in settings.items()}

    document: dict[str, Any] = {
        "owns": {
            section: OWNS[section] for section in OWNS if services or section in ("topics", "groups", "acls", "quotas")
        },
        "topics": {
            name: {"partitions": count, "config": spelled(config, TOPIC_SETTINGS)}
            for name, (count, config) in layout.topics.items()
        },
        "groups": {name: {"config": spelled(config, GROUP_SETTINGS)} for name, config in layout.groups.items()},
        "acls": [
            {"user": user, permission: operation, "resources": [f"topic:{name}"]}
            for user, permission, operation, name in sorted(layout.acls)
        ],
        "quotas": [
            {kind: name or "<default>" for kind, name in zip(("user", "client-id"), entity, strict=False)} | limits
            for entity, limits in layout.quotas.items()
        ],
        "registry": {"compatibility": layout.level} if services else {},
        "schemas": {
            name: _subject(name, *subject, random, directory) for name, subject in reversed(layout.schemas.items())
        },
        "connectors": {name: {"config": config} for name, config in layout.connectors.items()},
        "sql": [] if layout.sql is None else [{"statements": _statements(layout.sql, random, prefix)}],
    }
    if random.random() < 0.5:
        path = directory / "layout.yaml"
        path.write_text(json.dumps(document, indent=2))
    else:
        path = directory / "layout.toml"
        path.write_text("".join(f"{key} = {_toml(value)}\n" for key, value in document.items()))
    return path


def observed(node: ApacheNode | OttlaNode, urls: dict[str, str], prefix: str) -> Layout:
    """Read the layout with librdkafka, one raw request and plain HTTP."""
    client = confluent.AdminClient({"bootstrap.servers": node.bootstrap})

    def own_settings(kind: str, name: str) -> dict[str, str]:
        [future] = client.describe_configs([confluent.ConfigResource(kind, name)]).values()
        source = {"topic": 1, "group": 8}[kind]
        return {key: entry.value for key, entry in future.result(30).items() if entry.source == source}

    topics = client.list_topics(timeout=30).topics
    groups = {f"{prefix}group{number}": own_settings("group", f"{prefix}group{number}") for number in range(3)}
    everything = confluent.AclBindingFilter(
        confluent.ResourceType.ANY, None, confluent.ResourcePatternType.ANY, None, None,
        confluent.AclOperation.ANY, confluent.AclPermissionType.ANY,
    )  # fmt: skip
    layout = Layout(
        topics={
            name: (len(topic.partitions), own_settings("topic", name))
            for name, topic in topics.items()
            if name.startswith(f"{prefix}topic.")
        },
        groups={name: settings for name, settings in groups.items() if settings},
        acls={
            (
                acl.principal.removeprefix("User:"),
                acl.permission_type.name.lower(),
                acl.operation.name.lower(),
                acl.name + "*" * (acl.resource_pattern_type.name == "PREFIXED"),
            )
            for acl in client.describe_acls(everything).result(30)
        },
    )
    with node.connect(timeout=30.0) as connection:
        for entry in call(connection, DescribeClientQuotasRequest(components=[], strict=False), 1).entries:
            parts = sorted(entry.entity, key=lambda part: part.entity_type, reverse=True)
            layout.quotas[tuple(part.entity_name for part in parts)] = {each.key: each.value for each in entry.values}
    if urls:
        _observe_services(layout, urls, prefix)
    return layout


def _observe_services(layout: Layout, urls: dict[str, str], prefix: str) -> None:
    layout.level = ask(f"{urls['registry']}/config")["compatibilityLevel"]
    for name in ask(f"{urls['registry']}/subjects"):
        schema = json.loads(ask(f"{urls['registry']}/subjects/{name}/versions/latest")["schema"])
        level = ask(f"{urls['registry']}/config/{name}?defaultToGlobal=true")["compatibilityLevel"]
        fields = [each for each in schema["fields"] if each["name"] != "part"]
        layout.schemas[name] = (len(fields), None if level == layout.level else level)
    for name in ask(f"{urls['connect']}/connectors"):
        layout.connectors[name] = ask(f"{urls['connect']}/connectors/{name}/config")
        assert layout.connectors[name].pop("name") == name
    streams, tables = ask(f"{urls['sql']}/ksql", {"ksql": "DESCRIBE STREAMS; DESCRIBE TABLES;"})
    relations = {each["name"]: each for each in streams["sourceDescriptions"] + tables["sourceDescriptions"]}
    if relations:
        source, large, totals = (relations.pop(f"{prefix}{name}".upper()) for name in ("source", "large", "totals"))
        assert not relations
        assert len(large["fields"]) == len(source["fields"])
        [query] = large["writeQueries"]
        limit = int(query["queryString"].rpartition(">")[2].strip(" ;\n"))
        layout.sql = (len(source["fields"]) - 1, limit, len(totals["fields"]) - 1)


def _subject(name: str, fields: int, level: str | None, random: Random, directory: Path) -> dict[str, Any]:
    """The second subject has a field with the type of the first."""
    columns: list[Any] = [{"name": f"f{number}", "type": "int", "default": 0} for number in range(fields)]
    subject: dict[str, Any] = {} if level is None else {"compatibility": level}
    if name.endswith("1"):
        first = f"{name[:-1]}0"
        columns.append({"name": "part", "type": ["null", first], "default": None})
        subject["references"] = [{"name": first, "subject": first}]
    schema = {"type": "record", "name": name, "fields": columns}
    text = json.dumps(schema, indent=random.choice([None, 2]), sort_keys=random.random() < 0.5)
    if random.random() < 0.5:
        return subject | {"schema": text}
    (directory / f"{name}.avsc").write_text(text)
    return subject | {"file": f"{name}.avsc"}


def _statements(sql: tuple[int, int, int], random: Random, prefix: str) -> str:
    columns, limit, aggregates = sql
    names = [f"N{number}" for number in range(columns)]
    integer = random.choice(["INT", "integer"])
    statements = [
        (
            f"CREATE STREAM {prefix}source (K STRING KEY, {', '.join(f'{name} {integer}' for name in names)}) "
            f"WITH (KAFKA_TOPIC='{prefix}source', VALUE_FORMAT='JSON', PARTITIONS=1);"
        ),
        (
            f"{random.choice(['CREATE', 'create or replace'])} STREAM {prefix}large AS -- a comment\n"
            f"SELECT k, {', '.join(names)} FROM {prefix}source WHERE n0 > {limit};"
        ),
        (
            f"CREATE TABLE {random.choice(['', 'IF NOT EXISTS '])}{prefix}totals AS "
            f"SELECT K, {', '.join(_AGGREGATES[:aggregates])} FROM {prefix}large GROUP BY K;"
        ),
    ]
    random.shuffle(statements)
    return "\n".join(statements)


def _toml(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)} = {_toml(item)}" for key, item in value.items()) + "}"
    return f"[{', '.join(map(_toml, value))}]" if isinstance(value, list) else json.dumps(value)
