"""The URLs of a copy, and the connectors that they become."""

import random
import re
from pathlib import Path
from urllib.parse import quote

import pytest

from ottla.connect.config.connector_config import ConnectorConfig
from ottla.connect.connectors.debezium.filters import Patterns, TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.debezium.settings import COMMON
from ottla.connect.copies import configs
from ottla.connect.copies.urls import parse_source, parse_target
from ottla.settings.definition import Definition

SOURCES = ["postgres://u:p@db/shop?sslmode=require", "jdbc:mysql://db:3307/shop?user=u&sslMode=VERIFY_CA"]
TARGETS = [
    "postgresql://u:p@db/reports?sslpassword=x",
    "mariadb://u@db/reports",
    "sqlite:reports.db",
    "iceberg:lake?namespace=raw",
    "iceberg+https://id:secret@catalog/api?warehouse=main",
    "iceberg+postgresql://u:p@db/catalog?warehouse=s3://bucket/lake",
]


@pytest.mark.parametrize("target_url", TARGETS)
@pytest.mark.parametrize("source_url", SOURCES)
def test_the_connectors_accept_every_setting(source_url: str, target_url: str) -> None:
    source = parse_source(source_url)
    target = parse_target(target_url, Path("/data"))
    tables = [("public", "orders")]
    for config in (
        configs.source_config("c", source, target, ["orders"]),
        configs.sink_config("c", target) | configs.table_naming(source, target, tables),
    ):
        parsed = ConnectorConfig(config)
        assert [error for error in parsed.errors if "pip install" not in error.reason] == []
        assert parsed.warnings == []
        # A registry could refuse a column's new type.
        assert {parsed.converters[part].class_name.rpartition(".")[2] for part in ("key", "value")} == {"JsonConverter"}


def test_no_two_tables_can_get_the_same_topic() -> None:
    config = configs.source_config("c", parse_source(SOURCES[0]), parse_target(TARGETS[2], Path("/data")), [])
    naming = {name: config[name] for name in ("topic.prefix", "topic.naming.strategy")}
    names = Names.parse(Definition(*COMMON).parse(naming), has_schemas=True)
    generator = random.Random(1)
    pieces = ["a", "_", ".", " ", "é", "_u00e9", "u00e9", "顧", "注", "😀", "顧" * 45]
    parts = ["".join(generator.choices(pieces, k=generator.randint(1, 3))) for _ in range(2000)]
    tables = {TableId(generator.choice(["a", "a.a", "é"]), part) for part in parts}
    topics = set(map(names.topic, tables))
    assert len(topics) == len(tables)
    assert all(re.fullmatch(r"c\.[\w-]+\.[\w-]+", topic, re.ASCII) and len(topic) <= 249 for topic in topics)
    assert names.topic(TableId("public", "order_items")) == "c.public.order_items"


def test_no_part_of_a_password_is_shown_however_it_is_written() -> None:
    generator = random.Random(1)
    forms = ["postgresql://u:{}@db/shop", "mysql://db/shop?user=u&password={}", "oracle://u:{}@db/shop", "u:{}@db"]
    for _ in range(500):
        password = "Zq".join(["", *generator.choices("@/?&=#:% ", k=generator.randrange(3)), ""])
        form = generator.choice(forms)
        try:
            parsed = parse_source(form.format(password))
        except ValueError as error:
            shown = str(error)
        else:
            shown = f"{parsed.jdbc} {parsed.name}"
        assert "zq" not in shown.lower(), form.format(password)
        assert parse_source(forms[0].format(quote(password, safe=""))).credentials["password"] == password


@pytest.mark.parametrize(
    ("pattern", "selected"),
    [
        ("orders", ["public.orders", "old.orders"]),
        ("public.order*", ["public.orders", "public.order,s (1)"]),
        ("ol?.*", ["old.orders"]),
        ("order,s (1)", ["public.order,s (1)"]),
        ("public", []),
    ],
)
def test_patterns_select_tables(pattern: str, selected: list[str]) -> None:
    patterns = Patterns(configs.table_regex(pattern))
    assert [name for name in ("public.orders", "old.orders", "public.order,s (1)") if name in patterns] == selected


def test_tables_of_several_schemas_stay_apart_in_a_target_without_schemas() -> None:
    source = parse_source(SOURCES[0])
    target = parse_target("sqlite:reports.db", Path("/data"))
    assert not configs.names_schemas(configs.table_naming(source, target, [("a", "t"), ("a", "u")]))
    assert configs.names_schemas(configs.table_naming(source, target, [("a", "t"), ("b", "t")]))


def test_no_two_copies_share_a_slot_or_a_publication() -> None:
    names = ["a", "a-inserts", "a-b", "a_b", "A-b", "a--b", "a_-b", "x" * 70, "x" * 71]
    taken = [configs.slot_name(name) + suffix for name in names for suffix in ("", "_inserts")]
    assert len(set(taken)) == len(taken)
    assert max(map(len, taken)) == 63


def test_another_run_changes_only_what_its_arguments_mention() -> None:
    planned = {"database.password": "new", "tombstones.on.delete": "false", "slot.name": "default"}
    stored = {"database.password": "old", "tombstones.on.delete": "true", "slot.name": "own", "transforms": "mask"}
    assert configs.updated(planned, stored, replaces=False) == stored | {"database.password": "new"}
    assert configs.updated(planned, stored, replaces=True) == planned | {"slot.name": "own"}
