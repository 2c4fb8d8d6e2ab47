"""From CREATE statements to relations. Covers: sql/metastore/options, with_clause."""

from typing import Any

import pytest

from harness.sql_columns import columns_of, create_source
from ottla.sql.errors import SqlError
from ottla.sql.metastore.options import TopicOptions, sink_relation, source_relation, topic_options
from ottla.sql.parser.statement_ast import CreateAs
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Format, KeyWindow, Relation
from ottla.sql.plan.steps import PLAN_VERSION, Plan, Scan

KEYED = "k INT KEY, v BIGINT"


def source(options: str, columns: str = KEYED, defaults: dict[str, Any] | None = None) -> Relation:
    return source_relation(create_source(f"CREATE STREAM my_orders ({columns}) WITH ({options})"), None, defaults or {})


def sink(read: Relation, options: str = "PARTITIONS=1", columns: str = KEYED, **plan: Any) -> Relation:
    (parsed,) = parse(f"CREATE STREAM o WITH ({options}) AS SELECT * FROM s;")
    assert isinstance(parsed.statement, CreateAs)
    scan = Scan(relation=read, columns=())
    planned = Plan(version=PLAN_VERSION, root=scan, columns=columns_of(columns), **{"is_table": False} | plan)
    return sink_relation(parsed.statement, planned, {})


def test_properties_reach_the_relation() -> None:
    relation = source(
        "KAFKA_TOPIC='t', FORMAT='delimited', KEY_DELIMITER='|', VALUE_DELIMITER='TAB', TIMESTAMP='v', "
        "WINDOW_TYPE='Hopping', WINDOW_SIZE='2 minutes'"
    )
    assert (relation.topic, relation.timestamp_column, relation.window) == ("t", "V", KeyWindow("HOPPING", 120_000))
    assert relation.key_format == Format("DELIMITED", delimiter="|")
    assert relation.value_format == Format("DELIMITED", delimiter="\t")
    assert source("FORMAT='JSON', TIMESTAMP='`v`'", "`v` TIMESTAMP").timestamp_column == "v"
    assert source("FORMAT='AVRO'").key_format.schema_name == "io.confluent.ksql.avro_schemas.MyOrdersKey"


def test_defaults_apply_where_a_statement_says_nothing() -> None:
    defaults = {
        "ksql.persistence.default.format.key": "json",
        "ksql.persistence.default.format.value": "AVRO",
        "ksql.persistence.wrap.single.values": "false",
    }
    relation = source("PARTITIONS=1", defaults=defaults)
    assert (relation.key_format, relation.value_format) == (Format("JSON"), Format("AVRO", wrap_single=False))
    assert source("WRAP_SINGLE_VALUE=true", defaults=defaults).value_format.wrap_single is True
    assert source("VALUE_FORMAT='PROTOBUF'", defaults=defaults).value_format == Format("PROTOBUF")


@pytest.mark.parametrize(
    ("options", "columns"),
    [
        ("FORMAT='JSON', KEY_FORMAT='KAFKA', VALUE_DELIMITER=';'", "k BOOLEAN KEY, m MAP<INT, INT>"),
        ("VALUE_FORMAT='DELIMITED', VALUE_DELIMITER=' ', PARTITIONS='2'", "rowoffset INT, windowstart INT"),
    ],
)
def test_what_earlier_releases_accepted_is_accepted(options: str, columns: str) -> None:
    assert source(options, columns).columns == columns_of(columns)


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("PARTITIONS=1", "WITH needs VALUE_FORMAT"),
        ("FORMAT='NONE'", "'NONE' is not a value format"),
        ("FORMAT='XML'", "'XML' is not a key format"),
        ("FORMAT='JSON', PARTITION_S=1", "did you mean PARTITIONS"),
        ("FORMAT='JSON', QUERY_ID='q'", "QUERY_ID can be set only in INSERT"),
        ("FORMAT='JSON', KAFKA_TOPIC='a b'", "invalid topic name"),
        ("FORMAT='JSON', PARTITIONS=0", "PARTITIONS must be a positive integer"),
        ("FORMAT='JSON', REPLICAS=true", "REPLICAS must be a positive integer"),
        ("FORMAT='JSON', CLEANUP_POLICY='never'", "CLEANUP_POLICY must be"),
        ("FORMAT='JSON', CLEANUP_POLICY='compact', RETENTION_MS=1", "RETENTION_MS has no effect"),
        ("FORMAT='JSON', KEY_DELIMITER=';'", "KEY_DELIMITER requires"),
        ("FORMAT='DELIMITED', VALUE_DELIMITER='ab'", "VALUE_DELIMITER must be a single character"),
        ("FORMAT='DELIMITED', WRAP_SINGLE_VALUE=true", "does not support WRAP_SINGLE_VALUE=true"),
        ("FORMAT='PROTOBUF', WRAP_SINGLE_VALUE=false", "does not support WRAP_SINGLE_VALUE=false"),
        ("FORMAT='JSON', VALUE_SCHEMA_ID=1", "VALUE_SCHEMA_ID requires"),
        ("FORMAT='JSON', KEY_SCHEMA_FULL_NAME='a'", "KEY_SCHEMA_FULL_NAME requires"),
        ("FORMAT='AVRO', VALUE_AVRO_SCHEMA_FULL_NAME=''", "VALUE_AVRO_SCHEMA_FULL_NAME must be a name"),
        ("FORMAT='AVRO', VALUE_PROTOBUF_NULLABLE_REPRESENTATION='OPTIONAL'", "requires the format PROTOBUF"),
        ("FORMAT='JSON', WINDOW_TYPE='TUMBLING'", "requires a WINDOW_SIZE"),
        ("FORMAT='JSON', WINDOW_TYPE='SESSION', WINDOW_SIZE='1 DAY'", "WINDOW_SIZE requires"),
        ("FORMAT='JSON', TIMESTAMP='w'", "'W', which is not a column"),
        ("FORMAT='JSON', TIMESTAMP='k'", "must be a BIGINT"),
        ("FORMAT='JSON', TIMESTAMP='v', TIMESTAMP_FORMAT='yyyy'", "takes no TIMESTAMP_FORMAT"),
        ("FORMAT='JSON', TIMESTAMP_FORMAT='yyyy'", "TIMESTAMP_FORMAT requires TIMESTAMP"),
    ],
)
def test_a_property_that_cannot_be_obeyed_is_rejected(options: str, reason: str) -> None:
    with pytest.raises(SqlError, match=reason):
        source(options)


@pytest.mark.parametrize(
    ("columns", "options", "reason"),
    [
        ("a INT, a INT", "", "duplicate column name 'A'"),
        ("rowtime BIGINT", "", "ROWTIME is reserved"),
        ("k INT KEY, windowend INT", ", WINDOW_TYPE='SESSION'", "WINDOWEND is reserved"),
        ("v INT", ", WINDOW_TYPE='SESSION'", "needs a key column"),
        ("a INT, b INT", ", WRAP_SINGLE_VALUE=false", "exactly one value column"),
        ("s STRING", ", TIMESTAMP='s'", "requires TIMESTAMP_FORMAT"),
        ("s STRING", ", TIMESTAMP='s', TIMESTAMP_FORMAT='jj'", "TIMESTAMP_FORMAT: .*jj"),
        ("v INT, h STRING HEADER('a')", "", "must be of type BYTES"),
        ("v INT, h BYTES HEADERS", "", "must be of type ARRAY"),
        ("g BYTES HEADER('a'), h BYTES HEADER('a')", "", "two columns for the header 'a'"),
        ("g BYTES HEADER('a'), h ARRAY<STRUCT<key STRING, value BYTES>> HEADERS", "", "no other header column"),
    ],
)
def test_invalid_columns_are_rejected(columns: str, options: str, reason: str) -> None:
    with pytest.raises(SqlError, match=reason):
        source(f"FORMAT='JSON'{options}", columns)


def test_topic_options() -> None:
    options: Any = {"PARTITIONS": "3", "RETENTION_MS": -1, "CLEANUP_POLICY": "Delete, compact"}
    assert topic_options(options) == TopicOptions(partitions=3, retention_ms=-1, cleanup_policy="compact,delete")


def test_a_sink_inherits_formats_and_delimiters_only() -> None:
    delimited = source("FORMAT='DELIMITED', VALUE_DELIMITER=';'")
    assert sink(delimited).value_format == Format("DELIMITED", delimiter=";")
    assert sink(delimited, "VALUE_FORMAT='JSON'").value_format == Format("JSON")
    named = sink(source("VALUE_FORMAT='AVRO', WRAP_SINGLE_VALUE=false, VALUE_SCHEMA_FULL_NAME='a.B', TIMESTAMP='v'"))
    assert (named.topic, named.value_format, named.timestamp_column) == ("O", Format("AVRO"), None)


def test_the_formats_of_a_sink_follow_its_columns() -> None:
    assert sink(source("FORMAT='JSON'"), columns="v INT").key_format == Format("NONE")
    assert sink(source("KEY_FORMAT='NONE', VALUE_FORMAT='JSON'", "v INT")).key_format == Format("KAFKA")
    relation = sink(source("FORMAT='KAFKA'"), columns="a INT, k INT KEY, b INT", window=KeyWindow("SESSION"))
    assert [column.name for column in relation.columns] == ["K", "A", "B"]
    assert (relation.value_format, relation.window) == (Format("JSON"), KeyWindow("SESSION"))


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ({"options": "WINDOW_TYPE='SESSION'"}, "WINDOW_TYPE cannot be set"),
        ({"options": "KAFKA_TOPIC='MY_ORDERS'"}, "same topic"),
        ({"columns": "k INT KEY"}, "at least one value column"),
        ({"columns": "a INT KEY, b INT KEY, v INT"}, "set KEY_FORMAT to another format"),
        ({"is_table": True}, "use CREATE TABLE"),
    ],
)
def test_an_invalid_sink_is_rejected(arguments: dict[str, Any], reason: str) -> None:
    with pytest.raises(SqlError, match=reason):
        sink(source("VALUE_FORMAT='JSON'"), **arguments)
