"""Text that DuckDB reads as dates, times or UUIDs stays text. A statement that sorts it wrongly gets a warning."""

import json

import duckdb
import pyarrow as pa
import pytest

from analytics.untidy.answers import send_lines
from ottla.analytics import connect
from ottla.analytics.decoding.notations import text_type, unsorted_texts

ROWS = [
    {"n": 1, "day": "17-03-2025", "shift": {"start": "9:00"}, "mixed": 1, "name": "b"},
    {"n": 2, "day": "02-04-2025", "shift": {"start": "10:00"}, "mixed": "a", "name": "a"},
]
DAY = "day is text, so it is sorted and compared alphabetically; convert it with strptime(day, '%d-%m-%Y')"
START = "start is text, so it is sorted and compared alphabetically; convert it with start::TIME"
LOWER, UPPER = "a1234567-89ab-cdef-0123-456789abcdef", "B1234567-89AB-CDEF-0123-456789ABCDEF"


@pytest.fixture(scope="module")
def topic(ottla_bootstrap, make_ottla_topic) -> str:
    name = make_ottla_topic()
    send_lines(ottla_bootstrap, name, [json.dumps(row).encode() for row in ROWS])
    return name


@pytest.mark.parametrize(
    ("texts", "is_sorted_as_text"),
    [
        (["17-03-2025", "02-04-2025"], False),
        (["03-04-2025", "02-05-2025"], False),
        (["12-17-2024", "03-18-2025"], False),
        (["12-17-24", "03-18-25"], False),
        (["2025-9-7", "2025-10-17"], False),
        (["17-03-2025 10:00:00", "02-04-2025 09:00:00"], False),
        (["03-17-2025 10:00:00 AM", "03-17-2025 09:00:00 PM"], False),
        (["9:00:00", "10:00:00"], False),
        ([LOWER, UPPER], False),
        ([LOWER, UPPER.lower()], True),
        (["09:00:00.5", "10:00:00.5"], True),
        (["24-12-17", "25-03-18"], True),
        (["17-13-2025", "3-1"], True),
    ],
)
def test_text_has_the_order_of_duckdb_or_a_conversion_to_its_values(texts, is_sorted_as_text, tmp_path):
    (tmp_path / "a.json").write_text("\n".join(json.dumps({"n": n, "a": text}) for n, text in enumerate(texts)))
    conversions = [text.conversion for text in unsorted_texts(text_type(texts))]
    with duckdb.connect() as oracle:
        oracle.execute(f"CREATE TABLE file AS FROM '{tmp_path}/a.json'")
        in_order = [texts[n] for (n,) in oracle.sql("SELECT n FROM file ORDER BY a").fetchall()]
        assert (in_order == sorted(texts)) == is_sorted_as_text == (not conversions)
        for conversion in conversions:
            same = f"SELECT bool_and(a = {conversion.format('$texts[n + 1]')}) FROM file"
            assert oracle.execute(same, {"texts": texts}).fetchall() == [(True,)]


def test_a_statement_gets_a_warning_if_it_orders_such_text(ottla_bootstrap, engine, topic):
    with connect(ottla_bootstrap) as db:
        db.register("frame", pa.table({"n": [1]}))
        db.sql(f"CREATE VIEW renamed AS SELECT day AS d FROM {topic}; CREATE TABLE kept AS FROM {topic}")
        for text, expected in [
            ("SELECT day FROM T ORDER BY 1", [DAY]),
            ("SELECT * EXCLUDE (_headers) FROM T ORDER BY ALL", [DAY, START]),
            ("SELECT max(d) FROM renamed", [DAY]),
            ("SELECT arg_max(name, shift.start) FROM T JOIN frame USING (n)", [START]),
            ("SELECT n FROM latest.T WHERE day >= '2025-04-01'", [DAY]),
            ("SELECT n FROM T WHERE day BETWEEN '01-03-2025' AND '31-03-2025'", [DAY]),
            ("SELECT 1 FROM T a JOIN T b ON a.day < b.day", [DAY]),
            ("CREATE TABLE ranks AS SELECT rank() OVER (ORDER BY day) FROM T", [DAY]),
            ("SELECT n FROM kept ORDER BY day", [DAY]),
            ("SELECT day, mixed, shift FROM T WHERE n > 1 AND day = '02-04-2025' ORDER BY name, mixed", []),
            ("SELECT arg_max(day, n) FROM T WHERE day LIKE '%2025'", []),
            ("SELECT day FROM T ORDER BY strptime(day, '%d-%m-%Y'), shift.start::TIME, day[7:]", []),
            ("SELECT day FROM kept ORDER BY strptime(day, '%d-%m-%Y')", []),
        ]:
            warnings = []
            db.warn = warnings.append
            db.sql(text.replace(" T ", f" {topic} ").replace(".T ", f".{topic} ").replace("FROM T", f"FROM {topic}"))
            assert warnings == expected, text
        assert db.sql(f"SELECT day FROM {topic} ORDER BY day").fetchall() == [("02-04-2025",), ("17-03-2025",)]
        for use in ("month(day)", "day::DATE", "day + INTERVAL 1 DAY", "day > DATE '2025-01-01'"):
            with pytest.raises(duckdb.Error, match=r"day is text: convert it with strptime"):
                db.sql(f"SELECT {use} FROM {topic}").fetchall()


def test_text_that_is_declared_gets_no_warning(ottla_bootstrap, topic):
    with connect(ottla_bootstrap, types={topic: {"day": "VARCHAR"}}) as db:
        db.warn = pytest.fail
        db.sql(f"SELECT max(day) FROM {topic}")
