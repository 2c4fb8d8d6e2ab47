"""The gateway's bytes equal PostgreSQL's: values in both formats and directions, and sequences of messages."""

import socket
import struct
from random import Random
from uuid import UUID

import pytest

from analytics.postgres.serving import Wire
from harness import seeds


def day(rng):
    year = rng.choice([rng.randint(1, 30_000), rng.randint(1850, 2100)])
    return f"{year:04}-{rng.randint(1, 12)}-{rng.randint(1, 28)}"


def clock(rng):
    return f"{rng.randrange(24)}:{rng.randrange(60)}:{rng.randrange(60)}.{rng.choice([0, 5, rng.randrange(10**6)])}"


def interval(rng):
    months, days, seconds = (rng.choice([0, 1, -1, rng.randint(-500_000, 500_000)]) for _ in range(3))
    return f"{months} months {days} days {seconds}.{rng.choice([0, 25, 123456])} seconds"


def digits(rng, count_max):
    return "".join(rng.choices("00019", k=rng.randint(1, count_max)))


INFINITIES = ["infinity", "-infinity"]
VALUES = {
    "bool": (lambda rng: rng.choice("tf"), []),
    "int2": (lambda rng: rng.randrange(2**15), [-(2**15)]),
    "int4": (lambda rng: rng.randrange(2**31), [-(2**31)]),
    "int8": (lambda rng: rng.randrange(2**63), [-(2**63)]),
    "float4": (lambda rng: rng.uniform(-1, 1) * 10 ** rng.randint(-30, 5), ["NaN", "-0", "0.1", *INFINITIES]),
    "float8": (lambda rng: rng.uniform(-1, 1) * 10 ** rng.randint(-30, 14), ["NaN", "5e-324", "1e300", *INFINITIES]),
    "numeric(38,9)": (lambda rng: f"{rng.choice('+-')}{digits(rng, 29)}.{digits(rng, 9)}", [0, "1e-9", 10_000]),
    "numeric(38,0)": (lambda rng: digits(rng, 38), [0, "9" * 38]),
    "text": (lambda rng: "".join(rng.choices("a é😀\"'\\{},\n\xa0$1;", k=rng.randrange(4))), ["", "null"]),
    "bytea": (lambda rng: "\\x" + rng.randbytes(rng.randrange(5)).hex(), []),
    "uuid": (lambda rng: UUID(bytes=rng.randbytes(16)), []),
    "date": (day, ["0044-03-15 BC", *INFINITIES]),
    "time": (clock, ["24:00:00"]),
    "timestamp": (lambda rng: f"{day(rng)} {clock(rng)}", ["0001-12-31 23:00:00 BC", *INFINITIES]),
    "timestamptz": (lambda rng: f"{day(rng)} {clock(rng)}+03", ["0044-03-15 10:00:00+00 BC", *INFINITIES]),
    "interval": (interval, ["0"]),
}


def cells(connection, query, *arguments, **options):
    result = connection.pgconn.exec_params(query.encode(), *arguments, **options)
    assert result.nfields, result.error_message
    return [(result.ftype(column), result.get_value(0, column)) for column in range(result.nfields)]


@pytest.mark.parametrize("kind", VALUES)
def test_a_value_sent_in_one_format_returns_in_the_other(client, real, kind):
    rng = Random(seeds.seed())
    generate, edges = VALUES[kind]
    texts = [str(value).encode() for value in [*edges, *(generate(rng) for _ in range(40))]]
    scalars = ", ".join(f"${number}::{kind}" for number, _ in enumerate(texts, 1))
    source = f"SELECT {scalars}, ARRAY[{scalars}, NULL], ARRAY[]::{kind}[], NULL::{kind}[], NULL::{kind}"
    for connection in (client, real):
        connection.execute("SET TimeZone = 'America/St_Johns'")
    expected = [cells(real, source, texts, result_format=code) for code in (0, 1)]
    for sent, returned in ((0, 1), (1, 0)):
        oids, values = zip(*expected[sent], strict=True)
        echo = "SELECT " + ", ".join(f"${number}" for number, _ in enumerate(values, 1))
        assert cells(client, echo, values, oids, [sent] * len(values), returned) == expected[returned]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT x::numeric, CAST(x AS decimal) * x::numeric FROM (VALUES (1.23456), (0.00049), (NULL)) t(x)",
        "SELECT x::numeric FROM (VALUES ('1.234567890123456789'), ('1e-18'), ('12345678901234567890'), (NULL)) t(x)",
        "SELECT (1 / 300::float8)::numeric, round(1.0049::float8::numeric, 2), 123456.789::float8::numeric",
        "SELECT NULL::numeric, numeric '0.12345', 0.1::real::numeric, 9223372036854775807::numeric * 10",
        "SELECT 1.123456789012::numeric(38, 12)::numeric, (SELECT 1.00001)::numeric, NULL::int::numeric",
        "SELECT x::numeric, sum(x)::numeric, (count(*) OVER ())::numeric FROM (VALUES (0.00001)) t(x) GROUP BY x",
        "SELECT x::numeric AS n FROM (VALUES (0.0001), (0.0002)) t(x) GROUP BY x::numeric ORDER BY n DESC",
        "SELECT greatest(0::numeric, 0.4), least(sum(1)::numeric, 0.25) UNION ALL SELECT 0.125, '1e-18'::numeric",
        "SELECT 'é', 16777217::float AS float, CAST(16777217 AS real), ARRAY[16777217]::FLOAT[], 0.1::float(53)",
        r"SELECT 'a_b' LIKE p, 'A%B' NOT ILIKE p, 'a\b' LIKE 'a\\b' FROM (VALUES ('a\_b'), ('a\%b'), ('a_b')) t(p)",
        r"SELECT 'é' LIKE p, 'é' ILIKE p, 'é_' LIKE p FROM (VALUES ('_'), ('__'), ('é'), ('_\_'), (NULL)) t(p)",
        r"SELECT '\x00ff61'::bytea, '\x'::bytea, 'ab'::bytea, NULL::bytea",
    ],
)
def test_what_drivers_generate_has_the_same_meaning(client, real, query):
    ours = client.execute(query)
    theirs = real.execute(query)
    assert ours.fetchall() == theirs.fetchall()
    assert [column.type_code for column in ours.description] == [column.type_code for column in theirs.description]
    assert client.execute(f"EXPLAIN {query}").description[0].name == "explain_key"


def query(text):
    return [(b"Q", text + b"\0")]


def parse(name, text):
    return b"P", b"%b\0%b\0\0\0" % (name, text)


def bind(portal, statement):
    return b"B", b"%b\0%b\0" % (portal, statement) + bytes(6)


def execute(portal, limit=0):
    return b"E", portal + b"\0" + struct.pack("!i", limit)


SYNC = (b"S", b"")
SERIES = b"SELECT n::int4 AS n FROM generate_series(1, 6) AS t(n)"
SCRIPTS = {
    "simple": [
        query(b""),
        query(b"; -- x"),
        query(b"SELECT ';' AS a; /* ; */ SELECT $$;$1$$ AS b"),
        query(b"SELECT 1 AS a; SELECT x; SELECT 2"),
    ],
    "errors": [
        query(b"SELEC 1 2"),
        query(b"SELECT * FROM missing"),
        query(b"SELECT missing()"),
        query(b"SELECT 'x'::int"),
        query(b"SELECT $1"),
        query(b"SELECT '\xff'"),
        query(b"SHOW missing"),
    ],
    "portals": [
        query(b"BEGIN"),
        [parse(b"s", SERIES), (b"D", b"Ss\0"), bind(b"a", b"s"), bind(b"b", b"s"), execute(b"a", 2), SYNC],
        [execute(b"b", 6), execute(b"a", 3), execute(b"b", 1), execute(b"a", 3), execute(b"a"), SYNC],
        query(b"COMMIT"),
        [execute(b"a"), SYNC],
        [parse(b"s", SERIES), bind(b"", b"s"), execute(b""), SYNC],
        [(b"C", b"Ss\0"), (b"C", b"Pnone\0"), bind(b"", b"s"), SYNC],
        [parse(b"", b""), bind(b"", b""), (b"D", b"P\0"), execute(b""), SYNC],
        [parse(b"", b"SELECT 1; SELECT 2"), SYNC],
        [parse(b"", b"SELECT $1::int4 AS a"), (b"D", b"S\0"), bind(b"", b""), SYNC],
        [(b"B", b"\0"), SYNC],
    ],
    "transactions": [
        query(b"BEGIN; SET application_name = 'a'; SAVEPOINT s; SET application_name TO b"),
        query(b"ROLLBACK TO s; SET LOCAL application_name = 'c'; SHOW application_name"),
        query(b"COMMIT; SHOW application_name"),
        query(b"SET application_name = 'd'; SELECT x"),
        query(b"BEGIN; SELECT x"),
        query(b"SELECT 1"),
        query(b"COMMIT; RESET application_name"),
        query(b"SAVEPOINT s"),
    ],
    "cursors": [
        query(b"BEGIN; DECLARE c NO SCROLL CURSOR FOR " + SERIES),
        query(b"FETCH c; FETCH FORWARD 2 FROM c; SELECT 1 AS a; FETCH ALL IN c; CLOSE c; FETCH c"),
        query(b"ROLLBACK; DEALLOCATE ALL"),
    ],
}


@pytest.mark.parametrize("script", SCRIPTS)
def test_messages_get_the_same_answers(served, real, script):
    with served.wire() as ours, socket.fromfd(real.fileno(), socket.AF_INET, socket.SOCK_STREAM) as copy:
        theirs = Wire(copy)
        for step in SCRIPTS[script]:
            for message in step:
                ours.send(*message)
                theirs.send(*message)
            assert ours.until_ready() == theirs.until_ready(), step
