"""The creators in the catalog, and a user's view of it. Covers: sql/metastore/visibility, sql/metastore/catalog."""

from __future__ import annotations

import msgspec
import pytest

from harness.sql_log import CommandLog
from ottla.services.topic_machine import TopicRecord
from ottla.sql.errors import SqlError
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.machine import with_author
from ottla.sql.metastore.resolution import Request
from ottla.sql.metastore.visibility import view_of
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import Change

ANN, BOB = "User:ann", "User:bob"
DESCRIBED = {ANN: {"orders", "other"}, BOB: {"orders", "secret"}}
ORDERS = "CREATE STREAM orders (id INT KEY, amount INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');"
COPY = "CREATE STREAM copy WITH (KAFKA_TOPIC='secret') AS SELECT * FROM orders;"


def view(log: CommandLog, user: str) -> Catalog:
    return view_of(log.catalog, DESCRIBED[user], user)


def run(log: CommandLog, user: str, text: str) -> None:
    for parsed in parse(text):
        for record in log.metastore.decide(Request(parsed, user=user), view=view(log, user)).records:
            log.append(record)


@pytest.fixture
def log() -> CommandLog:
    log = CommandLog()
    run(log, ANN, ORDERS)
    run(log, BOB, COPY)
    return log


def test_the_creators_follow_from_the_commands(log: CommandLog) -> None:
    run(log, BOB, "ALTER STREAM orders ADD COLUMN note STRING;")
    run(log, BOB, "PAUSE CSAS_COPY_1;")
    restarted = CommandLog()
    for record in log.records:
        restarted.append(record)
    assert restarted.catalog.creators == {"ORDERS": ANN, "COPY": BOB}
    assert restarted.catalog.query_creators == {"CSAS_COPY_1": BOB}
    run(log, BOB, "DROP STREAM copy;")
    assert (log.catalog.creators, log.catalog.query_creators) == ({"ORDERS": ANN}, {})


def test_a_replacement_changes_the_creator(log: CommandLog) -> None:
    run(log, BOB, ORDERS.replace("CREATE", "CREATE OR REPLACE").replace("amount INT", "amount INT, note STRING"))
    assert log.catalog.creators["ORDERS"] == BOB


def test_a_command_of_an_earlier_release_has_its_author_as_creator() -> None:
    log = CommandLog()
    for text, author in ((ORDERS, None), (COPY, BOB)):
        (record,) = with_author(log.metastore.decide(Request(parse(text)[0])), author).records
        command = msgspec.json.decode(record.value or b"")
        del command["user"]
        log.append(TopicRecord(record.key, msgspec.json.encode(command)))
    assert (log.catalog.creators, log.catalog.query_creators) == ({"COPY": BOB}, {"CSAS_COPY_1": BOB})


def test_the_user_is_outside_the_change_whose_unknown_fields_earlier_releases_reject(log: CommandLog) -> None:
    command = msgspec.json.decode(log.records[0].value or b"")
    assert command["user"] == ANN
    assert ANN not in repr(msgspec.convert(command["change"], Change))


def test_the_name_of_a_hidden_stream_is_unknown_but_taken(log: CommandLog) -> None:
    with pytest.raises(SqlError, match=r"unknown stream or table 'COPY'") as unknown:
        run(log, ANN, "DROP STREAM copy;")
    assert "ORDERS" in str(unknown.value)
    for verb in ("CREATE", "CREATE OR REPLACE"):
        with pytest.raises(SqlError, match="COPY exists already, over a topic that you may not describe"):
            run(log, ANN, f"{verb} STREAM copy (v INT) WITH (KAFKA_TOPIC='other', VALUE_FORMAT='JSON');")


def test_a_hidden_query_outlives_its_source_and_is_not_tied_to_another_of_that_name(log: CommandLog) -> None:
    run(log, ANN, "DROP STREAM orders;")
    run(log, ANN, ORDERS.replace("'orders'", "'other'"))
    assert list(log.catalog.queries) == ["CSAS_COPY_1"]
    assert log.catalog.read_by("ORDERS") == []
    run(log, BOB, "DROP STREAM copy;")
    assert not log.catalog.queries


def test_a_visible_result_of_a_hidden_query_has_no_statement_and_takes_the_query_with_it(log: CommandLog) -> None:
    run(log, BOB, "CREATE STREAM back WITH (KAFKA_TOPIC='other') AS SELECT * FROM copy;")
    seen = view(log, ANN)
    assert (seen.definitions["BACK"].text, seen.queries) == ("", {})
    run(log, ANN, "DROP STREAM back;")
    assert list(log.catalog.queries) == ["CSAS_COPY_1"]


def test_a_creator_keeps_seeing_a_query_without_any_permission(log: CommandLog) -> None:
    seen = view_of(log.catalog, set(), BOB)
    assert (list(seen.definitions), list(seen.queries)) == (["COPY"], ["CSAS_COPY_1"])
    assert seen.hides_progress(seen.queries["CSAS_COPY_1"])


def test_a_creator_without_permission_does_not_see_or_undo_what_others_have_added(log: CommandLog) -> None:
    run(log, ANN, "ALTER STREAM orders ADD COLUMN own STRING;")
    run(log, BOB, "ALTER STREAM orders ADD COLUMN later STRING;")
    without = view_of(log.catalog, set(), ANN)
    assert [column.name for column in without.find("ORDERS").columns] == ["ID", "AMOUNT", "OWN"]
    assert view(log, ANN).find("ORDERS").columns[-1].name == "LATER"
    for text in ("ALTER STREAM orders ADD COLUMN later STRING;", ORDERS.replace("CREATE", "CREATE OR REPLACE")):
        with pytest.raises(SqlError, match="needs Describe on Topic:orders"):
            log.metastore.decide(Request(parse(text)[0], user=ANN), view=without)


def test_a_query_is_restricted_while_its_creator_is_not_an_administrator(log: CommandLog) -> None:
    (parsed,) = parse(COPY.replace("CREATE", "CREATE OR REPLACE"))
    for restricted in (True, False, True):
        (record,) = with_author(log.metastore.decide(Request(parsed, user=BOB, restricted=restricted)), BOB).records
        log.append(record)
        run(log, BOB, "PAUSE CSAS_COPY_1; RESUME CSAS_COPY_1;")
        assert log.catalog.restricted_queries == ({"CSAS_COPY_1"} if restricted else set())
    run(log, BOB, "DROP STREAM copy;")
    assert not log.catalog.restricted_queries
