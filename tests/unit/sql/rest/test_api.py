"""Answers have ksqlDB's shapes. The engine here has a metastore and no cluster.
Covers: sql/rest/api, sql/rest/protocol, sql/rest/queries, sql/rest/transient,
sql/rest/entities, sql/rest/result_encoding."""

from __future__ import annotations

import asyncio
import re
from base64 import b64decode
from collections.abc import AsyncIterator, Sequence
from decimal import Decimal
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from harness.sql_api import ask
from harness.sql_engine import OfflineEngine
from ottla.services.security.callers import UNRESTRICTED, Caller
from ottla.sql.execution.processing_log import Losses
from ottla.sql.execution.remote_queries import RemotePullQuery
from ottla.sql.parser.ast import Select
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Column
from ottla.sql.properties import Properties
from ottla.sql.rest.result_encoding import encode, json_header
from ottla.sql.types import (
    BYTES,
    DATE,
    DOUBLE,
    INTEGER,
    TIME,
    TIMESTAMP,
    array_type,
    decimal_type,
    map_type,
    struct_type,
)

COLUMNS = (Column("ID", INTEGER, "key"), Column("AT", TIMESTAMP))
ROWS: list[Sequence[Any]] = [(1, 0), (2, None)]


class Engine(OfflineEngine):
    """Its queries have fixed results."""

    def __init__(self) -> None:
        super().__init__()
        self.closed = asyncio.Event()

    async def query(
        self, select: Select, query_id: str, properties: Properties, text: str = "", caller: Caller = UNRESTRICTED
    ) -> Any:
        if select.emit is None:
            return Mock(RemotePullQuery, columns=COLUMNS, rows=AsyncMock(return_value=ROWS))

        async def changes() -> AsyncIterator[list[Any]]:
            yield [(ROWS[0], False), (ROWS[1], True)]
            if select.limit is None:
                raise RuntimeError("the broker is gone")
            while True:
                yield [(ROWS[1], False)]

        return SimpleNamespace(
            plan=Mock(sources=[]),
            losses=Losses(),
            source_warnings=(),
            quota=self.quotas.of(None, ()),
            columns=COLUMNS,
            open=AsyncMock(),
            close=AsyncMock(wraps=self.closed.set),
            changes=changes,
        )


def exchange(method: str, path: str, body: Any = None, accept: str = "*/*", *, setup: str = "") -> tuple[int, Any]:
    """Ask a new server, after it ran ``setup``. Return status and body, as JSON where it is."""

    async def main() -> tuple[int, bytes]:
        engine = Engine()
        for parsed in parse(setup):
            await engine.execute(parsed, {})
        return await ask(engine, method, path, body, accept)

    status, data = asyncio.run(main())
    try:
        return status, msgspec.json.decode(data)
    except msgspec.DecodeError:
        return status, data


SETUP = "CREATE STREAM s (id INT KEY, user STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"


@pytest.mark.parametrize(
    ("path", "body", "message"),
    [
        ("/ksql", {"ksql": "SHOW STREAMS;" * 101}, "more than 100 SHOW and DESCRIBE statements"),
        ("/query", {"ksql": f"SELECT * FROM t WHERE id IN ({'1,' * 400_000}1);"}, "more than 20000 tokens"),
        ("/inserts-stream", b'{"target": "s"}' + b"\n{}" * 100_001, "more than 100000 lines"),
    ],
    ids=["listings", "tokens", "lines"],
)
def test_a_request_beyond_a_limit_is_told_the_limit(path: str, body: Any, message: str) -> None:
    status, answer = exchange("POST", path, body, setup=SETUP)
    assert status == 400
    assert message in answer["message"]


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/ksql", {"ksql": "UNSET 'auto.offset.reset';" * 50}),
        ("/ksql", {"ksql": ";" * 50}),
        ("/inserts-stream", b'{"target": "s"}' + b"\nnot JSON" * 50),
    ],
    ids=["statements", "empty statements", "rows"],
)
def test_other_tasks_run_during_a_long_request(path: str, body: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.runtime.slicing.SLICE_SECONDS", 0)

    async def main() -> None:
        engine = Engine()
        await engine.execute(parse(SETUP)[0], {})
        request, turns = asyncio.create_task(ask(engine, "POST", path, body)), 0
        while not request.done():
            await asyncio.sleep(0)
            turns += 1
        assert request.result()[0] == 200
        assert turns >= 50

    asyncio.run(main())


def test_a_statement_is_answered_with_its_entity() -> None:
    assert exchange("POST", "/ksql", {"ksql": SETUP}) == (
        200,
        [
            {
                "@type": "currentStatus",
                "commandId": "stream/S/create",
                "commandStatus": {"status": "SUCCESS", "message": "Stream created", "queryId": None},
                "commandSequenceNumber": 0,
                "statementText": SETUP,
                "warnings": [],
            }
        ],
    )


def test_statements_before_a_refused_one_stay_done() -> None:
    status, body = exchange("POST", "/ksql", {"ksql": f"{SETUP} DROP TABLE t;", "streamsProperties": {}})
    assert status == 400
    assert [one["commandId"] for one in body.pop("entities")] == ["stream/S/create"]
    assert body == {
        "@type": "statement_error",
        "error_code": 40001,
        "message": "unknown stream or table 'T'; available: S",
        "statementText": "DROP TABLE t;",
    }


def test_statements_before_a_query_stay_done() -> None:
    status, body = exchange("POST", "/ksql", {"ksql": f"{SETUP} SELECT * FROM s;"})
    assert (status, body["error_code"], [one["commandId"] for one in body["entities"]]) == (
        400,
        40002,
        ["stream/S/create"],
    )


@pytest.mark.parametrize(
    ("request_body", "code", "message"),
    [
        ({"ksql": "SELECT * FROM s;"}, 40002, "send a SELECT to /query-stream or /query"),
        ({"ksql": "SHOW NOTHING;"}, 40001, "line 1:6: expected STREAMS, TABLES"),
        ({"ksql": "PRINT s;"}, 40002, "send a PRINT to /query-stream or /query"),
        ({"ksql": "RUN SCRIPT 'a.sql';"}, 40001, "RUN SCRIPT reads a file of the client"),
        ({"ksql": "SHOW STREAMS;", "streamsProperties": {"a": "b"}}, 40001, "the setting 'a' is not supported"),
        ({"ksql": "DROP TABLE ${x};", "sessionVariables": {"x": "t"}}, 40001, "unknown stream or table 'T'"),
        (
            {"ksql": "CREATE STREAM c AS SELECT * FROM s;", "streamsProperties": {"auto.offset.reset": "none"}},
            40001,
            "auto.offset.reset: 'none' is not valid: the supported values are earliest, latest",
        ),
        (
            {"ksql": "SHOW STREAMS;", "requestProperties": {"a": 1}},
            40001,
            "the setting 'a' in requestProperties is not",
        ),
        ({"ksql": "SHOW STREAMS;", "properties": {"auto.offset.reset": "earliest"}}, 40000, "invalid request body"),
        ({"ksql": "-" * 1_000_001}, 40001, "the text has more than 1000000 characters"),
        ({"sql": "SHOW STREAMS;"}, 40000, "invalid request body"),
    ],
)
def test_a_refusal_has_its_code(request_body: Any, code: int, message: str) -> None:
    status, body = exchange("POST", "/ksql", request_body, setup=SETUP)
    assert (status, body["error_code"]) == (400, code)
    assert body["message"].startswith(message)


def test_a_client_waits_for_a_command_that_it_names() -> None:
    # As ksqlDB's own prompt asks.
    body = {"ksql": "SHOW STREAMS;", "streamsProperties": {}, "requestProperties": {}, "sessionVariables": None}
    for path in ("/ksql", "/query"):
        status, answer = exchange("POST", path, body | {"commandSequenceNumber": 1}, setup=SETUP)
        assert (status, answer["error_code"]) == (503, 50301)
        assert answer["message"] == "unknown command 1 (commandSequenceNumber)"
    for number in (None, -1, 0):
        assert exchange("POST", "/ksql", body | {"commandSequenceNumber": number}, setup=SETUP)[0] == 200


def test_lists_and_descriptions_name_what_there_is() -> None:
    text = "CREATE TABLE t AS SELECT user, COUNT(*) AS n FROM s GROUP BY user;"
    _, (streams, queries, table) = exchange(
        "POST", "/ksql", {"ksql": "SHOW STREAMS; SHOW QUERIES; DESCRIBE t;"}, setup=SETUP + text
    )
    assert streams["streams"] == [
        {"type": "STREAM", "name": "S", "topic": "s", "keyFormat": "KAFKA", "valueFormat": "JSON", "isWindowed": False}
    ]
    (query,) = queries["queries"]
    assert (query["id"], query["sinks"], query["state"]) == ("CTAS_T_1", ["T"], "RUNNING")
    assert table["sourceDescription"]["fields"] == [
        {"name": "USER", "schema": {"type": "STRING", "fields": None, "memberSchema": None}, "type": "KEY"},
        {"name": "N", "schema": {"type": "BIGINT", "fields": None, "memberSchema": None}},
    ]


def test_the_outcome_of_a_command_can_be_asked_for() -> None:
    status, body = exchange("GET", "/status/stream/S/create", setup=SETUP)
    assert (status, body) == (200, {"status": "SUCCESS", "message": "Stream created", "queryId": None})
    assert exchange("GET", "/status", setup=SETUP) == (200, {"commandStatuses": {"stream/S/create": "SUCCESS"}})
    status, body = exchange("GET", "/status/stream/X/create", setup=SETUP)
    assert (status, body["error_code"]) == (404, 40400)


def test_a_look_up_has_three_forms() -> None:
    body = {"sql": "SELECT * FROM t;"}
    _, lines = exchange("POST", "/query-stream", body)
    header, *rows = [msgspec.json.decode(line) for line in lines.splitlines()]
    assert header["queryId"].startswith("transient_T_")
    assert (header["columnNames"], header["columnTypes"]) == (["ID", "AT"], ["INTEGER", "TIMESTAMP"])
    assert rows == [[1, "1970-01-01T00:00:00.000"], [2, None]]
    _, array = exchange("POST", "/query-stream", body, "application/json")
    assert array[1:] == rows
    _, streamed = exchange("POST", "/query", {"ksql": "SELECT * FROM t;"})
    assert streamed[0]["header"]["schema"] == "`ID` INTEGER KEY, `AT` TIMESTAMP"
    assert streamed[1:] == [{"row": {"columns": row}} for row in rows]


def test_a_property_that_a_query_ignores_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    properties = {"ksql.query.pull.interpreter.enabled": True}
    status, _ = exchange("POST", "/query-stream", {"sql": "SELECT * FROM t;", "properties": properties})
    assert status == 200
    (warning,) = caplog.messages
    assert "ksql.query.pull.interpreter.enabled has no effect" in warning


def test_every_type_has_a_json_form() -> None:
    values = {
        DATE: (-1, '"1969-12-31"'),
        TIME: (45_000_500, '"12:30:00.500"'),
        TIMESTAMP: (1_700_000_000_000_000, '"+55840-11-08T22:13:20.000"'),
        DOUBLE: (float("-inf"), '"-Infinity"'),
        BYTES: (b"hi", '"aGk="'),
        decimal_type(12, 10): (Decimal("0E-10"), "0.0000000000"),
        map_type(INTEGER, array_type(DATE)): ({1: [0, None]}, '{"1":["1970-01-01",null]}'),
        struct_type([("T", TIME)]): ({"T": 60_000}, '{"T":"00:01"}'),
    }
    present = json_header("q", tuple(Column("C", data_type) for data_type in values), marks_keys=True).present
    row, texts = zip(*values.values(), strict=True)
    assert encode(present(row)).decode() == f"[{','.join(texts)}]"


def test_rows_can_be_protobuf_messages() -> None:
    _, (head, *rows) = exchange(
        "POST", "/query-stream", {"sql": "SELECT * FROM t;"}, "application/vnd.ksql.v1+protobuf"
    )
    assert "int32 ID = 1;" in head["header"]["protoSchema"]
    assert [b64decode(row["row"]["protobufBytes"]) for row in rows] == [b"\x08\x01\x12\x00", b"\x08\x02"]


def test_a_push_query_ends_with_its_limit() -> None:
    _, streamed = exchange("POST", "/query", {"ksql": "SELECT * FROM t EMIT CHANGES LIMIT 3;"})
    assert streamed[0]["header"]["schema"] == "`ID` INTEGER, `AT` TIMESTAMP"
    assert streamed[1:] == [
        {"row": {"columns": [1, "1970-01-01T00:00:00.000"]}},
        {"row": {"columns": [2, None], "tombstone": True}},
        {"row": {"columns": [2, None]}},
        {"finalMessage": "Limit Reached"},
    ]


def test_a_push_query_that_fails_says_so_in_its_rows() -> None:
    _, lines = exchange("POST", "/query-stream", {"sql": "SELECT * FROM t EMIT CHANGES;"})
    last = msgspec.json.decode(lines.splitlines()[-1])
    assert last == {"@type": "generic_error", "error_code": 50000, "message": "the query failed: the broker is gone"}


def test_a_push_query_is_closed_however_it_ends() -> None:
    async def main() -> None:
        for text in ("SELECT * FROM t EMIT CHANGES;", "SELECT * FROM t EMIT CHANGES LIMIT 1;"):
            engine = Engine()
            await ask(engine, "POST", "/query-stream", {"sql": text})
            assert engine.closed.is_set()

    asyncio.run(main())


def test_rows_are_inserted_by_line() -> None:
    lines = b'{"target": "s"}\n{"ID": 1, "user": "ann"}\n{"id": "x"}\nno json\n'
    status, answers = exchange("POST", "/inserts-stream", lines, setup=SETUP)
    found = [msgspec.json.decode(line) for line in answers.splitlines()]
    assert (status, [one["status"] for one in found]) == (200, ["ok", "error", "error"])
    assert found[1]["message"] == "'x' is not a valid INTEGER for column 'ID'"


@pytest.mark.parametrize(
    ("first", "message"),
    [
        ('{"target": "s", "requiresAcks": false}', "the first line must be .*unknown field `requiresAcks`"),
        ('{"target": "s", "properties": {"a": 1}}', "the setting 'a' is not supported"),
        ('{"target": "${s}", "sessionVariables": {"t": "s"}}', "line 1:1: unknown variable 's'"),
        ('{"target": 5}', "the first line must be "),
        ("", "the first line must be "),
    ],
)
def test_a_first_line_that_would_be_ignored_in_part_is_refused(first: str, message: str) -> None:
    status, body = exchange("POST", "/inserts-stream", f'{first}\n{{"ID": 1}}'.encode() if first else b"", setup=SETUP)
    assert (status, body["error_code"]) == (400, 40000)
    assert re.match(message, body["message"])


def test_the_server_tells_of_itself() -> None:
    _, info = exchange("GET", "/info")
    assert info["KsqlServerInfo"]["kafkaClusterId"] == "c1"
    assert exchange("GET", "/healthcheck")[1]["isHealthy"] is True
