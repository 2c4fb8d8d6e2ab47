"""What there is follows from the command topic alone. Covers: sql/catalog/metastore."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.services.topic_machine import TopicRecord
from ottla.sql.catalog.metastore import Accepted, Metastore
from ottla.sql.errors import SqlError
from ottla.sql.syntax.parser import parse

STREAM = "CREATE STREAM s (id INT KEY, user STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
TABLE = "CREATE TABLE t AS SELECT user, COUNT(*) AS n FROM s GROUP BY user;"
COMMANDS = (
    STREAM,
    TABLE,
    "CREATE STREAM copy AS SELECT * FROM s;",
    "CREATE STREAM IF NOT EXISTS s (a INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');",
    "DROP STREAM copy;",
    "DROP TABLE t;",
    "DROP TABLE IF EXISTS t;",
    "DROP STREAM s;",
    "TERMINATE ALL;",
    "TERMINATE CTAS_T_1;",
)


class Log:
    """A metastore with the records that it was made from."""

    def __init__(self) -> None:
        self.metastore = Metastore()
        self.records: list[TopicRecord] = []

    def run(self, text: str) -> Accepted:
        (parsed,) = parse(text)
        decision = self.metastore.decide(parsed)
        for record in decision.records:
            self.metastore.apply(record, len(self.records))
            self.records.append(record)
        assert decision.response is not None
        return decision.response


@given(st.lists(st.sampled_from(COMMANDS), max_size=12))
def test_the_log_gives_the_same_state_again(commands: list[str]) -> None:
    log = Log()
    for command in commands:
        try:
            log.run(command)
        except SqlError:
            continue
    again = Metastore()
    for offset, record in enumerate(log.records):
        again.apply(record, offset)
    assert vars(again) == vars(log.metastore)


def test_a_refused_command_changes_nothing() -> None:
    log = Log()
    log.run(STREAM)
    before = msgspec.json.encode([sorted(log.metastore.relations), sorted(log.metastore.queries)])
    with pytest.raises(SqlError, match="S exists already"):
        log.run(STREAM)
    with pytest.raises(SqlError, match="unknown stream or table 'T'"):
        log.run("DROP TABLE t;")
    assert msgspec.json.encode([sorted(log.metastore.relations), sorted(log.metastore.queries)]) == before


def test_a_query_is_named_after_its_place_in_the_log() -> None:
    log = Log()
    log.run(STREAM)
    assert log.run(TABLE) == Accepted("table/T/create", "Created query for table T")
    assert list(log.metastore.queries) == ["CTAS_T_1"]
    assert log.metastore.relations["T"].query_id == "CTAS_T_1"


def test_what_is_read_is_not_dropped() -> None:
    log = Log()
    log.run(STREAM)
    log.run(TABLE)
    with pytest.raises(SqlError, match="S is used by CTAS_T_1: TERMINATE the query first"):
        log.run("DROP STREAM s;")
    with pytest.raises(SqlError, match="T is a table: use DROP TABLE"):
        log.run("DROP STREAM t;")
    log.run("DROP TABLE t;")
    log.run("DROP STREAM s;")
    assert (log.metastore.relations, log.metastore.queries) == ({}, {})


def test_a_terminated_query_leaves_its_table() -> None:
    log = Log()
    log.run(STREAM)
    log.run(TABLE)
    log.run("TERMINATE CTAS_T_1;")
    assert list(log.metastore.relations) == ["S", "T"]
    assert log.metastore.written_by("T") == []
    with pytest.raises(SqlError, match="unknown query 'CTAS_T_1'"):
        log.run("TERMINATE CTAS_T_1;")


def test_a_name_with_small_letters_is_found_or_told() -> None:
    log = Log()
    log.run(STREAM)
    log.run('CREATE STREAM "myCopy" AS SELECT id, user AS "theUser" FROM s;')
    with pytest.raises(SqlError, match=r'available: S, myCopy. Only names in double quotes .*: write "myCopy"'):
        log.run("DROP STREAM myCopy;")
    with pytest.raises(SqlError, match=r"unknown column 'THEUSER'; .*: write .theUser."):
        log.run('CREATE STREAM t AS SELECT id, theUser FROM "myCopy";')
    log.run("TERMINATE CSAS_myCopy_1;")
    assert not log.metastore.queries


def test_a_topic_that_others_use_is_not_deleted() -> None:
    log = Log()
    log.run(STREAM)
    log.run(STREAM.replace("STREAM s", "STREAM other"))
    with pytest.raises(SqlError, match="topic 's' is also used by OTHER"):
        log.run("DROP STREAM s DELETE TOPIC;")
    log.run("DROP STREAM s;")


@pytest.mark.parametrize("value", [b"{", b"[]", b"{}", b'{"statement": 5}', b'{"statement": "WHAT;"}', None])
def test_a_record_that_is_no_command_is_refused_whole(value: bytes | None) -> None:
    metastore = Metastore()
    if value is None:
        metastore.apply(TopicRecord(b"k", None), 0)
    else:
        with pytest.raises(ValueError, match=r".+"):
            metastore.apply(TopicRecord(b"k", value), 0)
    assert metastore.relations == {}


@pytest.mark.parametrize(
    ("columns", "message"),
    [("distinct user, id", "DISTINCT is not supported"), ("id, 18446744073709551617 AS n", "must fit in 64 bits")],
)
def test_what_an_earlier_version_accepted_is_still_read(columns: str, message: str) -> None:
    log = Log()
    log.run("CREATE STREAM s (id INT KEY, \"DISTINCT\" STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    text = f"CREATE STREAM copy AS SELECT {columns} FROM s;"
    with pytest.raises(SqlError, match=message):
        log.run(text)
    log.metastore.apply(TopicRecord(b"k", msgspec.json.encode({"statement": text})), 1)
    assert list(log.metastore.queries) == ["CSAS_COPY_1"]


def test_text_stays_text() -> None:
    log = Log()
    log.run("CREATE STREAM `it's; DROP` (`a``\"b` INT) WITH (KAFKA_TOPIC='x', VALUE_FORMAT='JSON');")
    (relation,) = log.metastore.relations.values()
    assert (relation.name, relation.columns[0].name) == ("it's; DROP", 'a`"b')
