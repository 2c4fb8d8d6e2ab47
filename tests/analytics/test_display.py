"""What a notebook shows of a result, and headers by their names."""

from html.parser import HTMLParser
from itertools import product

import pyarrow as pa
import pytest

from analytics.logs import numbered, write
from ottla.analytics import connect, display
from ottla.cli.query.output import rows_of, with_readable_headers
from ottla.client.sync import Consumer, Producer

HEADERS = [("trace", b"first"), ("raw", b"\xff'a"), ("trace", "é".encode()), ("none", None), ("", b"")]


@pytest.fixture
def db(ottla_bootstrap, engine):
    with connect(ottla_bootstrap) as connection:
        yield connection


class Page(HTMLParser):
    def __init__(self, html: str) -> None:
        super().__init__()
        self.tags = set()
        self.texts = []
        self.feed(html)

    def handle_starttag(self, tag, attrs):
        self.tags.add(tag)

    def handle_data(self, data):
        self.texts.append(data)


def test_showing_a_result_leaves_all_its_rows(db, ottla_bootstrap, make_ottla_topic):
    topic = make_ottla_topic()
    write(ottla_bootstrap, topic, numbered(3))
    result = db.sql(f"SELECT _key, nullif(n, 1) AS n FROM {topic} ORDER BY _offset")
    text = "_key     n\nVARCHAR  BIGINT\nk0       0\nk1       NULL\nk2       2\n(3 rows)"
    assert repr(result) == text
    assert result.fetchone() == ("k0", 0)
    assert result._repr_mimebundle_(include=None) == {"text/plain": text, "text/html": result._repr_html_()}
    assert result.fetchall() == [("k1", None), ("k2", 2)]
    assert repr(db.sql(f"SELECT n FROM {topic} WHERE false")) == "n\nBIGINT\n(0 rows)"


def test_showing_repeats_no_effect_and_cuts_off_no_other_result(db):
    db.sql("CREATE TABLE t (n INT); CREATE SEQUENCE s")
    inserted, drawn = db.sql("INSERT INTO t VALUES (7) RETURNING n"), db.sql("SELECT nextval('s') AS n")
    for _ in range(2):
        assert (repr(inserted), repr(drawn)) == ("n\nINTEGER\n7\n(1 row)", "n\nBIGINT\n1\n(1 row)")
    assert db.sql("FROM t").fetchall() == inserted.fetchall() == [(7,)]
    long = db.sql("FROM range(30000)")
    long.fetchone()
    assert "is being read" in repr(long)
    assert "is being read" in repr(drawn)
    assert len(long.fetchall()) == 29_999
    assert repr(long).endswith("19\n(the first 20 rows)")


def test_what_is_shown_is_bounded_and_escaped(db):
    markup = "<b>&amp;</b>\x1b[2J\n"
    others = ", ".join(f"repeat('x', 500) AS c{number}" for number in range(50))
    result = db.sql(f"""SELECT ? AS "<i>", '101'::BIT, {others} FROM range(100)""", [markup])
    page = Page(result._repr_html_())
    assert page.tags == {"div", "table", "thead", "tbody", "tr", "th", "td", "pre"}
    assert {"<i>", "101", "x" * 79 + "…"} < set(page.texts)
    assert page.texts.count(r"<b>&amp;</b>\x1b[2J\n") == display.ROWS_MAX
    assert page.texts[-1] == "(the first 20 rows, 40 of 52 columns)"
    assert "\x1b" not in repr(result)
    failing = Page(db.sql("SELECT error('<b>') FROM range(1)")._repr_html_())
    assert failing.tags == {"div", "pre"}
    assert "<b>" in failing.texts[0]


def test_headers_are_read_by_name_and_stay_a_list(db, ottla_bootstrap, make_ottla_topic):
    topic, copy = make_ottla_topic(), make_ottla_topic()
    with Producer(ottla_bootstrap) as producer:
        producer.send(topic, b'{"n": 1}', headers=HEADERS)
        producer.send(topic, b'{"n": 2}')
    by_name = f"""SELECT _headers['trace'], t._HEADERS ['raw'], "_headers"['none'], '_headers[''a'']' FROM {topic} t"""
    assert db.sql(f"{by_name} ORDER BY n").fetchall() == [
        ("é", r"\xFF\x27a", None, "_headers['a']"),
        (None, None, None, "_headers['a']"),
    ]
    first = f"FROM {topic} WHERE _headers['trace'] = 'é'"
    assert db.sql(f"SELECT header_map(_headers) {first}").fetchall() == [
        ({"raw": r"\xFF\x27a", "trace": "é", "none": None, "": ""},)
    ]
    assert db.sql(f"SELECT _headers[1].value, _headers['2'].name, len(_headers) {first}").fetchall() == [
        (b"first", "raw", 5)
    ]
    assert db.sql("SELECT _headers['a'] FROM (SELECT MAP {'a': 1} AS _headers)").fetchall() == [(1,)]

    result = db.sql(f"SELECT _headers {first}")
    readable = r"""{"trace":"first","raw":"\\xFF\\x27a","trace":"é","none":null,"":""}"""
    assert readable in repr(result)
    assert list(with_readable_headers(result.columns, rows_of(result)[1])) == [[(readable,)]]

    db.sql(first).to_topic(copy)
    with Consumer(ottla_bootstrap) as consumer:
        assert [list(record.headers) for batch in consumer.read_ranges([copy]) for record in batch] == [HEADERS]


def test_a_header_is_text_exactly_if_python_decodes_it(db):
    edges = bytes.fromhex("00 41 7f 80 8f 90 9f a0 bf c0 c1 c2 df e0 e1 ec ed ee ef f0 f1 f3 f4 f5 ff")
    tails = (b"", b"\x80", b"\xbf\x80", b"\x80a")
    values = [bytes(head) + tail for head in product(edges, repeat=2) for tail in tails]
    db.register("sent", pa.table({"_headers": [[{"name": "a", "value": value}] for value in values]}))
    for value, text, escaped in db.sql("SELECT _headers[1].value, _headers['a'], _headers[1].value::VARCHAR FROM sent"):
        decoded = value.decode(errors="ignore")
        assert text == (decoded if decoded.encode() == value else escaped)
