"""Configurations of the PostgreSQL connector, old and new."""

import pytest

from ottla.connect.api import Values
from ottla.connect.connectors.debezium.filters import TableFilter, TableId
from ottla.connect.connectors.debezium.names import Names
from ottla.connect.connectors.postgres.connector import PostgresConnector
from ottla.connect.connectors.postgres.settings import SCHEMA_LISTS, reselected_columns

CONNECTION = {"database.hostname": "db", "database.user": "cdc", "database.dbname": "shop"}
RESELECT = "io.debezium.processors.reselect.ReselectColumnsPostProcessor"


def validated(settings: dict[str, str]) -> Values:
    values = PostgresConnector.settings.validate(CONNECTION | settings)
    values.errors += (error for error in PostgresConnector().check(values) if "psycopg" not in str(error))
    return values


def test_a_configuration_for_debezium_1_is_obeyed() -> None:
    values = validated({
        "database.server.name": "db-1",
        "schema.whitelist": "inventory",
        "table.blacklist": r"inventory\.log_\d{1,3}, .*\.TMP",
        "plugin.name": "wal2json",
        "snapshot.mode": "exported",
        "database.history.kafka.topic": "history",
    })  # fmt: skip
    assert values.errors == []
    assert [warning.split()[0] for warning in values.warnings] == ["plugin.name:", "database.history.kafka.topic"]
    tables = [("inventory", "orders"), ("inventory", "log_12"), ("inventory", "tmp"), ("public", "orders")]
    assert [table for table in tables if TableId(*table) in TableFilter.parse(values, SCHEMA_LISTS)] == tables[:1]
    assert Names.parse(values, has_schemas=True).schema("db-1.inventory.orders.Key") == "db_1.inventory.orders.Key"


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"topic.prefix": "a b"}, "only letters"),
        ({"slot.name": "Upper"}, "lower-case letters"),
        ({"table.include.list": "("}, "not a valid regular expression"),
        ({"table.whitelist": "a", "table.exclude.list": "b"}, "cannot be combined"),
        ({"message.key.columns": "public.t"}, "TABLE:VALUE"),
        ({"column.mask.with.many.chars": "a"}, "column.mask.with.LENGTH.chars"),
        ({"column.mask.hash.ROT13.with.salt.x": "a"}, "rot13"),
        ({"snapshot.select.statement.overrides": "public.t"}, "overrides.public.t: this setting is missing"),
        ({"snapshot.mode": "configuration_based"}, "neither read rows nor stream"),
        ({"replica.identity.autoset.values": "public.t:FULL; DROP"}, "TABLE:FULL"),
        ({"slot.stream.params": "streaming=on"}, "only origin"),
        ({"post.processors": "mine", "post.processors.mine.type": "com.example.Mine"}, "Reselect"),
        ({"converters": "isbn"}, "not supported"),
        ({"notification.enabled.channels": "sink"}, "notification.sink.topic.name"),
        ({"unavailable.value.placeholder": "hex:f"}, "hexadecimal"),
    ],
)
def test_a_setting_that_cannot_be_obeyed_is_rejected(settings: dict[str, str], message: str) -> None:
    (error,) = validated({"topic.prefix": "shop"} | settings).errors
    assert message in str(error)


@pytest.mark.parametrize("prefix", ["reselector", "post.processors.reselector"])
def test_reselection_applies_to_the_listed_columns(prefix: str) -> None:
    settings = {f"{prefix}.type": RESELECT, f"{prefix}.reselect.columns.include.list": "public.t:big"}
    is_reselected = reselected_columns(validated({"post.processors": "reselector"} | settings))
    assert [is_reselected(f"public.t:{column}") for column in ("big", "other")] == [True, False]
