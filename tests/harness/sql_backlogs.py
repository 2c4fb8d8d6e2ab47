"""Generates queries and untidy backlogs for the columnar path of SQL, and turns that path on for small inputs."""

from __future__ import annotations

import json
import struct
from collections import Counter
from collections.abc import Callable
from io import BytesIO
from math import inf
from random import Random
from typing import Any

import fastavro
import pytest

from ottla.client import ConsumerRecord, RecordBatch
from ottla.records.batch import BATCH_OVERHEAD, read_header
from ottla.records.builder import BatchBuilder
from ottla.records.scan import scan
from ottla.sql.columnar import backlog
from ottla.sql.operators import partials
from ottla.streams.batch import Headers, Input
from ottla.streams.runtime.intake import input_of

NOW_MS = 1_000_000
COLUMNS = {
    "g": "INT",
    "n": "INT",
    "big": "BIGINT",
    "x": "DOUBLE",
    "word": "STRING",
    "tag": "STRING",
    "flag": "BOOLEAN",
    "seen": "TIMESTAMP",
    "born": "DATE",
    "time_ms": "BIGINT",
}
WORDS = ["", "a", "ab", "abc", "b", "null", "é", "\uffee", "\U0001f600", "a%", "\x7f", "{,}:"]
_USUAL: dict[str, Callable[[Random], Any]] = {
    "INT": lambda random: random.choice((-7, -3, -2, -1, 1, 2, 3, 5)),
    "BIGINT": lambda random: random.choice((random.randint(-9, 9), random.randint(-(10**6), 10**6))) or 4,
    "DOUBLE": lambda random: random.choice((0.1, -2.5, 3, 1e15, 2.0**53, 1.5, random.uniform(-9, 9))),
    "STRING": lambda random: random.choice(WORDS),
    "BOOLEAN": lambda random: random.random() < 0.5,
    "TIMESTAMP": lambda random: random.randint(-5, 500),
    "DATE": lambda random: random.randint(-5, 5),
}
EXTREME: dict[str, list[Any]] = {
    "INT": [0, 2**31 - 1, -(2**31), 46_341],
    "BIGINT": [0, 2**63 - 1, -(2**63), 2**53 + 1, 2**42, 1 - 2**42, 10**18 - 1, 1 - 10**18, 2**31],
    "DOUBLE": [0.0, -0.0, 1e308, 5e-324, 2**53 + 1, 0],
    "STRING": ['"', "\\", "\n", "\x00", "\u2028", "x" * 300],
    "BOOLEAN": [True],
    "TIMESTAMP": [2**63 - 1, -(2**63)],
    "DATE": [2**31 - 1, -(2**31)],
}
UNTIDY_JSON = [
    *(b"-0", b"-0.0", b"1.0", b"1.5", b"1e2", b"01", b"1.", b".5", b"-", b"+1", b"0x10", b"2147483648", b"NaN"),
    *(b"99999999999999999999", b"0.1000000000000000055511151231257827021181583404541015625", b"9007199254740993.0"),
    *(b'"7"', b'"true"', b'"1970-01-02"', b'"\\u00e9"', b'"\\ud800"', b'"\xff"', b'"\xed\xa0\x80"', b'"\t"', b'"a'),
    *(rb'"\ud83d\ude00"', rb'"\udc00\ud800"', rb'"\u12"', rb'"\x"', rb'"\"', rb'"\\"', rb'"\/\",\""', b'"\\\t"'),
    *(b"true", b"True", b"nul", b"nullx", b"[1]", b'{"g":1}', b""),
]
_AVRO_TYPES = {
    "INT": "int",
    "BIGINT": "long",
    "DOUBLE": "double",
    "STRING": "string",
    "BOOLEAN": "boolean",
    "TIMESTAMP": {"type": "long", "logicalType": "timestamp-millis"},
    "DATE": {"type": "int", "logicalType": "date"},
}
_WINDOWS = [
    *("", "", "WINDOW TUMBLING (SIZE 100 MILLISECONDS, RETENTION 1 HOUR, GRACE PERIOD {} MILLISECONDS)"),
    "WINDOW HOPPING (SIZE 150 MILLISECONDS, ADVANCE BY 90 MILLISECONDS, RETENTION 1 DAY, GRACE PERIOD {} MILLISECONDS)",
]
_LEAVES = {
    "INT": ["g", "n", "g", "n", "2", "-3", "7"],
    "BIGINT": ["big", "big", "ROWTIME", "3000000000", "CAST(n AS BIGINT)"],
    "DOUBLE": ["x", "x", "2.5e0", "CAST(big AS DOUBLE)"],
    "STRING": ["word", "tag", "word", "tag", "'ab'", "'\uffee'", "''"],
    "BOOLEAN": ["flag", "flag", "TRUE"],
    "TIMESTAMP": ["seen"],
    "DATE": ["born"],
}
_FOR_ANY_TYPE = [
    *("COALESCE({T}, {T})", "CASE WHEN {BOOLEAN} THEN {T} END", "CASE {INT} WHEN 1 THEN {T} WHEN n THEN {T} END"),
    *("CASE WHEN {BOOLEAN} THEN {T} WHEN {BOOLEAN} THEN {T} ELSE {T} END", "IFNULL({T}, {T})"),
]
_ARITHMETIC = ["({T} + {T})", "({T} - {INT})", "({T} * {T})", "({T} / {T})", "({INT} / {T})", "(- {T})"]
_CALLS = {
    "INT": [*_ARITHMETIC, "({T} % {T})", "CAST({BIGINT} AS INT)", "({T} * 40000)"],
    "BIGINT": [*_ARITHMETIC, "({T} % {INT})", "CAST({INT} AS BIGINT)"],
    "DOUBLE": [*_ARITHMETIC, "({T} * 1.1)", "({BIGINT} + {T})", "CAST({INT} AS DOUBLE)", "({T} * 1e300)"],
    "BOOLEAN": [
        *(f"({{U}} {operator} {{U}})" for operator in ("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM")),
        *("({BIGINT} < {DOUBLE})", "({BIGINT} = {DOUBLE})", "({INT} >= {BIGINT})", "({DOUBLE} > 0.1)", "({U} IS NULL)"),
        *("({U} BETWEEN {U} AND {U})", "({BIGINT} BETWEEN {INT} AND {DOUBLE})", "({STRING} > 'a')"),
        *("({INT} IN (1, -2, 3000000000))", "({STRING} NOT IN ('a', 'é', ''))", "({T} IN (TRUE))", "(NOT {T})"),
        *("({T} AND {T})", "({T} OR {T})", "({T} AND {T} AND {T})", "({T} OR {T} OR {T})"),
        *(f"({{STRING}} LIKE '{pattern}')" for pattern in ("a%", "%b", "%é%", "%", "%%")),
    ],
}
_REFUSED = {
    "INT": ["LEN({STRING})", "CAST({DOUBLE} AS INT)", "ABS({T})"],
    "DOUBLE": ["({T} % {T})"],
    "STRING": ["({T} + {T})", "CAST({DOUBLE} AS STRING)"],
    "BOOLEAN": ["({STRING} LIKE '_b%')", "({INT} > 1.5)", "({TIMESTAMP} > {DATE})", "({INT} IN (1, NULL))"],
}
"""What the rule refuses today. If it ever admits one of them, the generator compares that too."""


def choose_path(monkeypatch: pytest.MonkeyPatch, *, in_columns: bool) -> Counter[str]:
    """Let every batch that can take the columnar path take it, or none. Return the counts of those that then do.

    An aggregation may discard its ``state_rows``. Those that it has used are counted as ``as_batch``.
    """
    batches: Counter[str] = Counter()
    monkeypatch.setattr(backlog, "BACKLOG_RECORDS_MIN", 0 if in_columns else inf)
    if not in_columns:
        return batches
    if (missing := backlog.missing_requirement()) is not None:
        pytest.skip(missing)
    from ottla.sql.columnar.grouping import StateRows
    from ottla.sql.columnar.path import ColumnarPath

    for name, value in (("BATCH_RECORDS_MIN", 1), ("PART_RECORDS_MIN", 1), ("SKIPPED_BATCHES_MAX", 0)):
        monkeypatch.setattr(backlog, name, value)
    monkeypatch.setattr(backlog, "IMPORT_RECORDS_MIN", 0)
    monkeypatch.setattr(partials, "RUN_ROWS_MIN", 2)
    # The general path would hide a fault.
    monkeypatch.setattr(backlog.Backlog, "_give_up", lambda _, error: pytest.fail(f"columns have failed: {error!r}"))

    def counted(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            result = method(*arguments)
            batches[method.__name__] += 1
            return result

        return call

    for owner, name in ((ColumnarPath, "state_rows"), (ColumnarPath, "results"), (StateRows, "as_batch")):
        monkeypatch.setattr(owner, name, counted(getattr(owner, name)))
    return batches


def fetched(records: Input) -> Input:
    """Return records as a worker queues them while it reads columns."""
    builder = BatchBuilder(base_offset=records.offsets[0])
    builder.fill(records.timestamps, records.keys, records.values, dict(enumerate(records.headers or ())))
    data = memoryview(builder.build())
    header = read_header(data)
    body = data[BATCH_OVERHEAD:]
    return input_of(RecordBatch((records.topic, 0), header, body, scan(header, body), ConsumerRecord), packed=True)


class Case:
    """A source, a query, and its records."""

    def __init__(self, random: Random, value_format: str, *, aggregates: bool) -> None:
        self._random = random
        self._format = value_format
        self._key_type = random.choice(("STRING", "BIGINT", "INT", "TIMESTAMP", None))
        self._null_share = random.choice((0, 0, 0.01, 0.2))
        self._has_time_column = random.random() < 0.25
        self._order = random.sample([*COLUMNS, "other"], len(COLUMNS) + 1)[: random.choice((11, 11, 11, 10))]
        self._spelling = random.choice((str.lower, str.upper, str.title))
        self.schemas = [self._schema() for _ in range(2)]
        """Those of Avro, which must be registered with the ids 1 and 2."""
        key = "" if self._key_type is None else f"id {self._key_type} KEY, "
        columns = ", ".join(f"{name} {data_type}" for name, data_type in COLUMNS.items())
        options = f"KAFKA_TOPIC='s', VALUE_FORMAT='{value_format}'" + ", TIMESTAMP='time_ms'" * self._has_time_column
        query = self._aggregation() if aggregates else self._selection()
        if "SELECT *" in query:  # A subquery has no pseudo columns.
            query = query.replace("ROWTIME", "time_ms")
        self.statements = f"CREATE STREAM s ({key}{columns}) WITH ({options}); {query};"

    def backlog(self, records: int) -> list[Input]:
        """Return batches, of which about a third have one untidy record."""
        random = self._random
        disorder = random.choice((0, 1, 30))
        has_headers = random.random() < 0.3
        batches = []
        start = 0
        while start < records:
            offsets = list(range(start, start + random.randint(1, 30)))
            shifts = random.choices(
                (0, -20, -250, 120, 2 * NOW_MS), (300, disorder, disorder, 0.5, 0.5), k=len(offsets)
            )
            times = [max(0, offset + shift) for offset, shift in zip(offsets, shifts, strict=True)]
            keys = [self._key() for _ in offsets]
            values: list[bytes | None] = [self._value(self._row(time)) for time in times]
            headers: list[Headers] = [random.choice(((), (("n", b"%d" % offset),))) for offset in offsets]
            if random.random() < 0.35:
                self._spoil(keys, values, random.randrange(len(offsets)), times[0])
            start = offsets[-1] + 1
            own = headers if has_headers and random.random() < 0.7 else None
            batches.append(Input("s", keys, values, times, offsets, start, own))
        return batches

    def _selection(self) -> str:
        random = self._random
        types = random.choices(list(_LEAVES), (3, 3, 1, 3, 4, 1, 1), k=random.randint(1, 3))
        items = [f"{self._expression(data_type)} AS c{number}" for number, data_type in enumerate(types)]
        if self._key_type is not None:
            items += random.choice((["id"], ["id", "AS_VALUE(id) AS own"]))
        options = random.choice(("", "", "", ", KEY_FORMAT='JSON'" * bool(self._key_type), ", TIMESTAMP='since'"))
        items += ["big AS since"] * ("since" in options)
        value_format = random.choice(("JSON", "JSON", "JSON", "AVRO", "DELIMITED"))
        select = f"SELECT {', '.join(items)} FROM {self._source()} {self._where()}"
        return f"CREATE STREAM r WITH (VALUE_FORMAT='{value_format}'{options}) AS {select}"

    def _aggregation(self) -> str:
        random = self._random
        groups = ["g", "word", "flag", "born", "n % 2", "CASE WHEN big > 0 THEN tag END"] + ["id"] * bool(
            self._key_type
        )
        group = random.choice((random.sample(groups, random.randint(1, 3)), groups[-1:]))
        calls = ["COUNT(*)", f"COUNT({self._expression(random.choice(list(_LEAVES)))})", "MIN(seen)", "MAX(born)"]
        calls += [
            f"{name}({self._expression(kind)})" for name in ("SUM", "AVG", "MIN", "MAX") for kind in ("INT", "BIGINT")
        ]
        calls = random.sample(calls, 3) + random.choices(([], ["SUM(x)"], ["MAX(word)"], ["MIN(x)"]), (40, 1, 1, 1))[0]
        window = random.choice(_WINDOWS).format(random.choice((0, 30, 130)))
        items = ", ".join(f"{item} AS c{number}" for number, item in enumerate(group + calls))
        return (
            f"CREATE TABLE r WITH (FORMAT='JSON') AS SELECT {items} FROM {self._source()} {window} {self._where()} "
            f"GROUP BY {', '.join(group)} {random.choice(('', '', 'HAVING COUNT(*) > 1'))} "
            f"EMIT {random.choice(('CHANGES', 'FINAL')) if window else 'CHANGES'}"
        )

    def _source(self) -> str:
        return "s" if self._random.random() < 0.85 else f"(SELECT * FROM s WHERE {self._expression('BOOLEAN')}) e"

    def _where(self) -> str:
        return f"WHERE {self._expression('BOOLEAN')}" if self._random.random() < 0.5 else ""

    def _expression(self, data_type: str, depth: int = 2) -> str:
        random = self._random
        if not depth or random.random() < 0.3:
            return random.choice(_LEAVES[data_type])
        usual = _CALLS.get(data_type, _FOR_ANY_TYPE)
        (choices,) = random.choices((usual, _FOR_ANY_TYPE, _REFUSED.get(data_type, usual)), (40, 10, 1))
        types = {"T": data_type, "U": random.choice(list(_LEAVES))}
        first, *rest = random.choice(choices).split("{")
        for name, _, after in (part.partition("}") for part in rest):
            first += self._expression(types.get(name, name), depth - 1) + after
        return first

    def _key(self) -> bytes | None:
        if self._random.random() < self._null_share:
            return None
        if self._key_type in ("STRING", None):
            return self._random.choice((*WORDS, '"')).encode()
        return struct.pack(">i" if self._key_type == "INT" else ">q", self._random.randint(-3, 3) * 65_539)

    def _row(self, time: int) -> dict[str, Any]:
        random = self._random
        row = {name: _USUAL[COLUMNS.get(name, "STRING")](random) for name in self._order}
        row = {name: None if random.random() < self._null_share else value for name, value in row.items()}
        if random.random() < 0.02:
            name = random.choice(self._order)
            row[name] = random.choice(EXTREME[COLUMNS.get(name, "STRING")])
        return row | {"time_ms": time} if "time_ms" in row else row

    def _value(self, row: dict[str, Any], schema_id: int = 1) -> bytes:
        if self._format == "JSON":
            return self._object([(name, json.dumps(value, ensure_ascii=False).encode()) for name, value in row.items()])
        payload = BytesIO()
        for field in self.schemas[schema_id - 1]["fields"]:
            name = field["name"].lower()
            value = row[name]
            if value is None and not isinstance(field["type"], list):
                value = _USUAL[COLUMNS.get(name, "STRING")](self._random)
            fastavro.schemaless_writer(payload, field["type"], value)
        return struct.pack(">bi", 0, schema_id) + payload.getvalue()

    def _object(self, fields: list[tuple[str, bytes]]) -> bytes:
        random = self._random
        space = random.choice((b"", b"", b" "))
        present = [(name, text) for name, text in fields if text != b"null" or random.random() < 0.5]
        return b"{%s}" % (b"," + space).join(
            b'"%s":%s%s' % (self._spelling(name).encode(), space, text) for name, text in present
        )

    def _schema(self) -> dict[str, Any]:
        random = self._random
        fields = []
        for name in random.sample(self._order, len(self._order)):
            plain = _AVRO_TYPES[COLUMNS.get(name, "STRING")]
            if random.random() < 0.03:
                micros = {"type": "long", "logicalType": "timestamp-micros"}
                plain = {"n": "long", "big": "double", "seen": micros}.get(name, plain)
            union = random.choice((plain, ["null", plain], ["null", plain], [plain, "null"]))
            fields.append({"name": self._spelling(name), "type": union})
        return {"type": "record", "name": "Row", "fields": fields}

    def _spoil(self, keys: list[bytes | None], values: list[bytes | None], index: int, time: int) -> None:
        random = self._random
        row = self._row(time)
        value = self._value(row)
        position = random.randrange(len(value))
        match random.randrange(10):
            case 0:
                keys[index] = random.choice((None, b"", b"\xff", b"12345", b"\xff" * 8))
            case 1:
                values[index] = random.choice((None, b"", b"null", b"{}", b"[]", value + b" ", value + b"}", value * 2))
            case 2:
                values[index] = value[:position]
            case 3 | 4:
                values[index] = value[:position] + random.randbytes(1) + value[position + 1 :]
            case 5:
                values[index] = self._value(row | {"time_ms": random.choice((None, -1))} if "time_ms" in row else row)
            case _ if self._format == "AVRO":
                long_varint = value[:position] + b"\xff" * random.choice((4, 9, 10)) + value[position:]
                other_id = value[:4] + random.choice((b"\x02", b"\x09")) + value[5:]
                values[index] = random.choice((self._value(row, 2), long_varint, other_id))
            case 6:
                name = random.choice(self._order)
                extra = b'"%s":%s' % (
                    random.choice((name, name.upper(), "new")).encode(),
                    random.choice((b"1", b'"a"')),
                )
                values[index] = random.choice((b"{%s,%s" % (extra, value[1:]), b"%s,%s}" % (value[:-1], extra)))
            case _:
                fields = {name: json.dumps(item, ensure_ascii=False).encode() for name, item in row.items()}
                fields[random.choice(self._order)] = random.choice(UNTIDY_JSON)
                values[index] = self._object(list(fields.items()))
