"""What each statement does to the catalog, and when it is rejected.
Covers: sql/metastore/resolution, sql/metastore/compatibility, sql/metastore/catalog, sql/properties."""

from __future__ import annotations

import copy

import pytest

from harness.sql_log import CommandLog
from ottla.sql.errors import SqlError
from ottla.sql.plan import steps
from ottla.sql.properties import checked_properties
from ottla.sql.types import BIGINT, INTEGER, STRING, struct_type

S = "s (id INT KEY, user STRING, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
T = "t AS SELECT user, SUM(n) AS total FROM s GROUP BY user;"
SETUP = f"""
CREATE STREAM {S}
CREATE TABLE {T}
CREATE STREAM big AS SELECT id, user FROM s WHERE n > 9;
CREATE SOURCE TABLE u (id INT PRIMARY KEY, name STRING, age INT) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
CREATE STREAM wide (id INT KEY, n BIGINT, user STRING) WITH (KAFKA_TOPIC='wide', VALUE_FORMAT='JSON');
CREATE STREAM named AS SELECT s.id, name FROM s JOIN u ON s.id = u.id;
"""


@pytest.fixture
def log() -> CommandLog:
    return CommandLog(SETUP)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"CREATE STREAM {S}", "S exists already"),
        ("DROP TABLE x;", "unknown stream or table 'X'; available: BIG, "),
        ("DROP STREAM s;", "S is used by CTAS_T_1, CSAS_BIG_2, CSAS_NAMED_5: TERMINATE the query first"),
        ("DROP STREAM t;", "T is a table: use DROP TABLE"),
        ("TERMINATE CST_U_3;", "CST_U_3 materializes a SOURCE table, and ends with DROP TABLE U"),
        ("PAUSE x;", "unknown query 'X'; available: CTAS_T_1, "),
        (f"CREATE OR REPLACE STREAM {S.replace('n INT', 'n BIGINT')}", r"must begin with .*\(USER STRING, N INTEGER\)"),
        (f"CREATE OR REPLACE STREAM {S.replace('INT KEY', 'STRING KEY')}", "the key of S cannot be changed"),
        (f"CREATE OR REPLACE STREAM {S.replace('JSON', 'AVRO')}", "the value format of S cannot be changed"),
        (f"CREATE OR REPLACE SOURCE STREAM {S}", "a SOURCE stream cannot be replaced"),
        (f"CREATE OR REPLACE STREAM {S.replace('s (', 'big (')}", "BIG is the result of CSAS_BIG_2"),
        ("CREATE OR REPLACE STREAM big AS SELECT id, user FROM wide;", "its sources would change"),
        (f"CREATE OR REPLACE TABLE {T.replace('SUM(n)', 'SUM(id)')}", "its aggregates would change"),
        (f"CREATE OR REPLACE TABLE {T.replace('total', 'total, MAX(n) AS most')}", "its aggregates would change"),
        (
            "CREATE OR REPLACE STREAM named AS SELECT s.id, name, age FROM s JOIN u ON s.id = u.id;",
            "the columns that it stores of a table would change",
        ),
        ("ALTER STREAM s ADD COLUMN n INT;", "duplicate column name 'N'"),
        ("ALTER TABLE s ADD COLUMN x INT;", "S is a stream: use ALTER STREAM"),
        ("ALTER STREAM big ADD COLUMN x INT;", "BIG is the result of a query"),
        ("ALTER TABLE u ADD COLUMN x INT;", "U is a SOURCE table, which cannot be changed"),
        ("INSERT INTO u SELECT * FROM s;", "U is a SOURCE table, which is read-only"),
        ("INSERT INTO t SELECT * FROM s;", "but T is a table"),
        ("INSERT INTO wide SELECT * FROM t;", "but this query produces a table"),
        ("INSERT INTO s SELECT * FROM s;", "cannot read from and write to the same topic"),
        ("INSERT INTO wide SELECT id, user FROM s;", r"selects \(ID INTEGER KEY, USER STRING\), but WIDE has"),
        ("INSERT INTO wide SELECT id, user AS n, user FROM s;", "expected BIGINT, not STRING"),
        ("INSERT INTO wide SELECT * FROM s PARTITION BY user;", r"selects \(USER STRING KEY"),
        ("INSERT INTO wide WITH (PARTITIONS=1) SELECT * FROM s;", "PARTITIONS is not a property"),
        ("INSERT INTO wide WITH (QUERY_ID='a b') SELECT * FROM s;", "QUERY_ID must have"),
        ("INSERT INTO wide WITH (QUERY_ID='csas_x_9') SELECT * FROM s;", "is reserved"),
        ("CREATE TYPE string AS INT;", "STRING is a built-in type"),
        ("DROP TYPE x;", "unknown type 'X'"),
    ],
)
def test_a_rejected_statement_changes_nothing(log: CommandLog, text: str, message: str) -> None:
    before = copy.deepcopy(vars(log.catalog))
    with pytest.raises(SqlError, match=message):
        log.run(text)
    assert vars(log.catalog) == before


@pytest.mark.parametrize(
    "text", [f"CREATE STREAM IF NOT EXISTS {S}", "DROP TABLE IF EXISTS x;", "DROP TYPE IF EXISTS x;"]
)
def test_a_statement_with_nothing_to_do_writes_no_command(log: CommandLog, text: str) -> None:
    count = len(log.records)
    assert (log.run(text).command_id, len(log.records)) == ("", count)


def test_a_query_is_named_after_its_offset_and_is_dropped_with_its_result() -> None:
    log = CommandLog(f"CREATE STREAM {S}")
    accepted = log.run(f"CREATE TABLE {T}")
    assert (accepted.command_id, accepted.change.message) == ("table/T/create", "Created query for table T")
    assert list(log.catalog.queries) == [log.catalog.definitions["T"].query_id] == ["CTAS_T_1"]
    log.run("DROP TABLE t; DROP STREAM s;")
    assert (log.catalog.definitions, log.catalog.queries) == ({}, {})


def test_terminate_leaves_the_results_and_the_queries_of_source_tables(log: CommandLog) -> None:
    log.run("TERMINATE CTAS_T_1;")
    assert (log.catalog.find("T").topic, log.catalog.written_by("T")) == ("T", [])
    log.run("TERMINATE ALL;")
    assert list(log.catalog.queries) == ["CST_U_3"]
    with pytest.raises(SqlError, match="read-only: drop without DELETE TOPIC"):
        log.run("DROP TABLE u DELETE TOPIC;")
    log.run("DROP TABLE u;")
    assert not log.catalog.queries


def test_queries_are_paused_and_resumed(log: CommandLog) -> None:
    log.run("PAUSE ALL; RESUME ctas_t_1; TERMINATE CSAS_BIG_2;")
    assert log.catalog.paused == {"CST_U_3", "CSAS_NAMED_5"}


@pytest.mark.parametrize(
    ("text", "query_id"),
    [
        ("STREAM big AS SELECT id, user, n + 1 AS more FROM s;", "CSAS_BIG_2"),
        ("TABLE t AS SELECT user, SUM(n) AS total, 2 * SUM(n) AS x FROM s WHERE id > 0 GROUP BY user;", "CTAS_T_1"),
        ("STREAM named AS SELECT s.id, UCASE(name) AS name, n FROM s JOIN u ON s.id = u.id;", "CSAS_NAMED_5"),
    ],
)
def test_a_replaced_query_keeps_its_id_and_its_application(log: CommandLog, text: str, query_id: str) -> None:
    before = dict(log.catalog.queries)
    log.run(f"CREATE OR REPLACE {text}")
    query = log.catalog.queries[query_id]
    assert (log.catalog.queries.keys(), query.application) == (before.keys(), before[query_id].application)
    assert query.plan != before[query_id].plan
    assert query.sink == log.catalog.find(text.split()[1].upper())


def test_columns_are_added_without_changing_the_queries_that_read_them(log: CommandLog) -> None:
    log.run(f"CREATE OR REPLACE STREAM {S.replace('n INT', 'n INT, a INT')} ALTER STREAM s ADD COLUMN b STRING;")
    assert [(column.name, column.type) for column in log.catalog.find("S").columns[3:]] == [
        ("A", INTEGER),
        ("B", STRING),
    ]
    assert len(log.catalog.queries["CSAS_BIG_2"].plan.sources[0].columns) == 3


def test_an_inserting_query_takes_the_order_and_the_types_of_its_stream(log: CommandLog) -> None:
    log.run("INSERT INTO wide SELECT * FROM s; INSERT INTO wide WITH (QUERY_ID='mine') SELECT * FROM s;")
    generated, chosen = log.catalog.written_by("WIDE")
    assert (generated.id, chosen.id, chosen.application) == ("INSERTQUERY_6", "MINE", "MINE_7")
    assert isinstance(chosen.plan.root, steps.Project)
    assert [expression.type for expression in chosen.plan.root.expressions] == [BIGINT, STRING]
    with pytest.raises(SqlError, match="query MINE exists already"):
        log.run("INSERT INTO wide WITH (QUERY_ID='MINE') SELECT * FROM s;")
    with pytest.raises(SqlError, match="WIDE is used by INSERTQUERY_6, MINE"):
        log.run("DROP STREAM wide;")


def test_a_dropped_type_stays_in_its_columns(log: CommandLog) -> None:
    log.run("CREATE TYPE point AS STRUCT<x INT>; CREATE TYPE IF NOT EXISTS point AS INT;")
    log.run("ALTER STREAM s ADD COLUMN at point; DROP TYPE point;")
    assert (log.catalog.types, log.catalog.find("S").columns[-1].type) == ({}, struct_type([("X", INTEGER)]))


@pytest.mark.parametrize("prefix", ["", "ksql.streams."])
@pytest.mark.parametrize("cache", ["cache.max.bytes.buffering", "statestore.cache.max.bytes"])
def test_a_query_keeps_the_properties_that_affect_it(log: CommandLog, prefix: str, cache: str) -> None:
    given = {prefix + cache: 0, f"{prefix}auto.offset.reset": "LATEST", "ksql.persistence.default.format.key": "json"}
    query = log.run(f"CREATE TABLE x{T}", checked_properties(given)).change.query
    assert query is not None
    assert query.settings == {"statestore.cache.max.bytes": "0", "auto.offset.reset": "latest"}
    assert (query.plan.coalesce, log.catalog.queries["CTAS_T_1"].plan.coalesce) == (False, True)


def test_a_name_in_lower_case_is_found_or_pointed_out(log: CommandLog) -> None:
    log.run('CREATE STREAM "myCopy" AS SELECT id, user AS "theUser" FROM s;')
    with pytest.raises(SqlError, match=r'myCopy. Names in double quotes .*: write "myCopy"'):
        log.run("DROP STREAM myCopy;")
    with pytest.raises(SqlError, match=r"unknown column 'THEUSER'.*: write .theUser."):
        log.run('CREATE STREAM x AS SELECT id, theUser FROM "myCopy";')
    log.run("TERMINATE CSAS_myCopy_6;")
    assert not log.catalog.written_by("myCopy")


def test_a_topic_that_another_stream_uses_is_not_deleted(log: CommandLog) -> None:
    log.run(f"CREATE STREAM other{S}")
    with pytest.raises(SqlError, match="topic 's' is also used by S"):
        log.run("DROP STREAM others DELETE TOPIC;")
    log.run("DROP STREAM others;")


def test_text_stays_text() -> None:
    log = CommandLog("CREATE STREAM `it's; DROP` (`a``\"b` INT) WITH (KAFKA_TOPIC='x', VALUE_FORMAT='JSON');")
    assert log.catalog.find("it's; DROP").columns[0].name == 'a`"b'


def test_the_plan_keeps_the_limit_of_a_collection() -> None:
    log = CommandLog("CREATE STREAM s (id INT KEY, a INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    calls = "ARRAY_LENGTH(COLLECT_LIST(a)), COLLECT_LIST(a, 7), COLLECT_SET(a)"
    properties = checked_properties({"ksql.functions.collect_list.limit": 3})
    query = log.run(f"CREATE TABLE x AS SELECT id, {calls} FROM s GROUP BY id;", properties).change.query
    assert query is not None
    (aggregate,) = (step for step in steps.walk(query.plan.root) if isinstance(step, steps.Aggregate))
    assert [[limit.value for limit in call.constants] for call in aggregate.calls] == [[3], [7], []]
