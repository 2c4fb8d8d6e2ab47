"""The results of the SQL page as charts and as files."""

from __future__ import annotations

import csv
import json
from decimal import Decimal
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from harness import names
from harness.browser import ConsolePage, console_tab, expect
from harness.services import serving
from harness.started import ask
from ottla.client.sync import Admin, Producer

DAY_MS = 86_400_000
AREAS = """() => {
  const canvas = document.querySelector(".chart canvas");
  const { data, width } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  return [...document.querySelectorAll(".legend li")].map((item) => {
    const colour = getComputedStyle(item, "::before").backgroundColor.match(/\\d+/g).map(Number);
    const area = { top: Infinity, bottom: 0, pixels: 0 };
    for (let at = 0; at < data.length; at += 4) {
      if (data[at + 3] < 255 || colour.some((value, channel) => value !== data[at + channel])) continue;
      area.bottom = Math.floor(at / 4 / width) + 1;
      area.top = Math.min(area.top, area.bottom - 1);
      area.pixels++;
    }
    return area;
  });
}"""
"""For each item of the legend, where the canvas has its colour."""


def stream_of(platform: dict[str, str], admin: Admin, producer: Producer, columns: str, values: list[str]) -> str:
    name = names.unique("drawn").replace("-", "_").upper()
    admin.create_topic(name, partitions=1)
    producer.send_many(name, [value.encode() for value in values])
    producer.flush()
    sql = f"CREATE STREAM {name} ({columns}) WITH (KAFKA_TOPIC='{name}', FORMAT='JSON');"
    ask(f"{platform['console']}/api/v1/sql/statements", {"sql": sql})
    return name


def run(tab: ConsolePage, sql: str, view: str = "") -> None:
    tab.open(f"sql?view={view}&sql={quote(sql)}")
    tab.page.get_by_role("textbox", name="SQL").press("Control+Enter")


def answer_with(tab: ConsolePage, types: dict[str, str], rows: list[list[Any]]) -> None:
    """Have the page get this result for any script."""

    def answer(socket: Any) -> None:
        for message in ({"columns": list(types), "types": list(types.values()), "is_push": False}, *rows):
            socket.send(json.dumps(message))
        socket.close(code=1000)

    tab.page.route_web_socket("**/sql/script", lambda socket: socket.on_message(lambda _: answer(socket)))


def reads(tab: ConsolePage, key: str, label: str, values: list[str]) -> None:
    """Press a key in the chart, and check the legend."""
    tab.page.get_by_role("application").press(key)
    expect(tab.page.locator(".legend strong")).to_have_text(label)
    expect(tab.page.locator(".legend li")).to_have_text(values)


def areas(tab: ConsolePage) -> list[dict[str, int]]:
    tab.page.wait_for_function(f"() => ({AREAS})().every((area) => area.pixels)")
    return list(tab.page.evaluate(AREAS))


def downloaded(tab: ConsolePage, name: str) -> tuple[str, str]:
    with tab.page.expect_download() as download:
        tab.click(f"Download {name}")
    return download.value.suggested_filename, Path(download.value.path()).read_bytes().decode()


def test_a_line_chart_has_times_in_order_and_a_series_for_each_text(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer
) -> None:
    readings = [(2, "Oslo", -8.25), (1, "Oslo", -4), (1, "Rome", 9.5), (2, "Rome", None), (3, "Rome", 12)]
    values = [
        json.dumps({"id": 7, "ts": day * DAY_MS, "city": city, "celsius": value}) for day, city, value in readings
    ]
    columns = "city STRING, celsius DECIMAL(4, 2), ts TIMESTAMP, id INT"
    run(tab, f"SELECT * FROM {stream_of(platform, admin, producer, columns, [*values, '{}'])};")
    tab.click("Line chart")
    tab.shows("CELSIUS by TS (UTC)")
    tab.shows("Not drawn: 1 row without a value of TS.")
    reads(tab, "ArrowRight", "1970-01-02T00:00:00.000", ["Oslo -4.00", "Rome 9.50"])
    reads(tab, "ArrowRight", "1970-01-03T00:00:00.000", ["Oslo -8.25", "Rome null"])
    reads(tab, "End", "1970-01-04T00:00:00.000", ["Oslo –", "Rome 12.00"])
    oslo, rome = areas(tab)
    assert rome["bottom"] < oslo["top"]
    assert rome["pixels"] < 100 < oslo["pixels"], "NULL interrupts a line"
    tab.page.get_by_label("Theme").select_option("dark")
    assert len(areas(tab)) == 2, "the lines have the colours of the new theme"

    tab.page.get_by_label("X axis").select_option("CITY")
    tab.page.get_by_label("Split by").select_option(label="Nothing")
    tab.page.get_by_label("Y axis: CELSIUS").press("Enter")
    tab.page.get_by_role("checkbox", name="ID").press("Space")
    tab.click("Bar chart")
    tab.page.reload()
    tab.page.get_by_role("textbox", name="SQL").press("Control+Enter")
    reads(tab, "Home", "Oslo", ["CELSIUS -8.25", "ID 7"])
    reads(tab, "ArrowRight", "Oslo", ["CELSIUS -4.00", "ID 7"])
    reads(tab, "End", "null", ["CELSIUS null", "ID null"])


def test_bars_begin_at_zero_and_decimals_may_arrive_as_text(tab: ConsolePage) -> None:
    types = {"zip": "VARCHAR", "gain": "DECIMAL(38,2)", "loss": "DECIMAL(38,2)", "tiny": "DOUBLE"}
    answer_with(tab, types, [["10115", "300.00", "-100.10", "NaN"]])
    run(tab, "SELECT 1;", "bar")
    tab.shows("1 row")
    tab.page.get_by_label("Y axis").first.click()
    expect(tab.page.get_by_role("group", name="Y axis").locator("label")).to_have_text(["gain", "loss", "tiny"])
    tab.page.get_by_role("checkbox", name="gain").check()
    tab.page.get_by_role("checkbox", name="loss").check()
    tab.page.get_by_role("checkbox", name="tiny").uncheck()
    reads(tab, "Home", "10115", ["gain 300.00", "loss -100.10"])
    gain, loss = areas(tab)
    assert abs(gain["bottom"] - loss["top"]) <= 1
    assert 2.8 < gain["pixels"] / loss["pixels"] < 3.2
    assert downloaded(tab, "CSV") == ("result.csv", "zip,gain,loss,tiny\r\n10115,300.00,-100.10,NaN\r\n")
    assert downloaded(tab, "JSON Lines")[1] == '{"zip":"10115","gain":300.00,"loss":-100.10,"tiny":"NaN"}\n'


def test_a_chart_of_a_push_query_follows_its_updates(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer
) -> None:
    stream = stream_of(platform, admin, producer, "item STRING, n INT", ['{"item": "tea", "n": 1}'])
    run(tab, f"SELECT item, n FROM {stream} EMIT CHANGES;", "bar")
    reads(tab, "End", "tea", ["N 1"])
    producer.send_many(stream, [b'{"item": "tea", "n": 5}', b'{"item": "rice", "n": 2}'])
    producer.flush()
    tab.shows("3 rows")
    tab.shows("The newest row for each ITEM is drawn.")
    reads(tab, "Home", "tea", ["N 5"])
    reads(tab, "ArrowRight", "rice", ["N 2"])
    tab.act("sql.stop")
    tab.shows("may be incomplete")
    assert downloaded(tab, "CSV") == ("result-incomplete.csv", "ITEM,N\r\ntea,1\r\ntea,5\r\nrice,2\r\n")


def test_files_have_exact_numbers_and_text_that_stays_text(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer
) -> None:
    escaped = ["=1+1", " @a", "-5", "'q", "\tx", "＋1", "12345678901234567"]
    texts = [*escaped, 'a,"b"\nü', "", None]
    amount = "-1234567890123456789012345678.90"
    values = [f'{{"t": {json.dumps(text)}, "n": 9007199254740993, "d": {amount}, "a": [1]}}' for text in texts]
    stream = stream_of(platform, admin, producer, "t STRING, n BIGINT, d DECIMAL(30, 2), a ARRAY<INT>", values)
    run(tab, f"SELECT t AS `=t`, n, d, a FROM {stream};")
    expect(tab.page.locator('[data-action="sql.stop"]').or_(tab.page.locator("body:not(:has(td))"))).to_have_count(0)

    name, content = downloaded(tab, "JSON Lines")
    expected = [{"=t": text, "N": 9007199254740993, "D": Decimal(amount), "A": [1]} for text in texts]
    assert (name, [json.loads(line, parse_float=Decimal) for line in content.splitlines()]) == (
        "result.jsonl",
        expected,
    )
    name, content = downloaded(tab, "CSV")
    header, *rows = csv.reader(content.splitlines(keepends=True))
    assert (name, header) == ("result.csv", ["'=t", "N", "D", "A"])
    assert [row[0] for row in rows] == [*(f"'{text}" for text in escaped), 'a,"b"\nü', "", ""]
    assert {tuple(row[1:]) for row in rows} == {("9007199254740993", amount, "[1]")}


def test_a_cut_result_says_so(tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer) -> None:
    stream = stream_of(platform, admin, producer, "n INT", [f'{{"n": {n}}}' for n in range(10_005)])
    run(tab, f"SELECT n FROM {stream};", "bar")
    tab.shows("10,005 rows")
    tab.shows("The table, charts and downloads have only the first 10,000 rows.")
    tab.shows("The first 500 of 10,000 positions have bars.")
    expect(tab.page.locator('[data-action="sql.stop"]')).to_have_count(0)
    name, content = downloaded(tab, "CSV")
    assert (name, content.split()) == ("result-first-10000-of-10005.csv", ["N", *map(str, range(10_000))])


def test_a_topic_leads_to_standard_sql_also_without_the_sql_service(
    browser: Any, platform: dict[str, str], admin: Admin, producer: Producer, tmp_path: Path
) -> None:
    pytest.importorskip("duckdb")
    topic = admin.create_topic(names.unique("shop.select"), partitions=1).name
    for minute in (0, 0, 1):
        producer.send(topic, b'{"cents": 250}', key=b"ann", timestamp_ms=DAY_MS + minute * 60_000)
    with serving("console", platform["bootstrap"], tmp_path) as console, console_tab(browser, console.url) as tab:
        editor = tab.page.get_by_role("textbox", name="SQL")
        tab.open(f"topics/{topic}")
        tab.page.get_by_role("link", name="Query with SQL").click()
        expect(editor).to_have_text(f'SELECT * FROM "{topic}" LIMIT 100;')
        expect(tab.page.locator(".examples")).to_contain_text(topic)
        tab.page.get_by_role("button", name="Records per minute").click()
        reads(tab, "Home", "1970-01-02T00:00:00Z", ["records 2"])

        for typed, completed in (("", ""), ('"', ""), ("latest.", "latest.")):
            editor.press("Control+a")
            editor.press("Backspace")
            editor.press_sequentially(f"FROM {typed}{topic[:-2]}")
            tab.page.get_by_role("option", name=topic).click()
            expect(editor).to_have_text(f'FROM {completed}"{topic}"')
        editor.press("Control+a")
        editor.press("Backspace")
        editor.fill(f"SELECT * FROM {topic};")
        tab.act("sql.run")
        tab.shows(f'{topic} is a topic. Query it with FROM "{topic}".')


def test_without_the_extra_a_topic_leads_to_the_sql_service(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b'{"n": 4711}')
    tab.page.route(
        "**/api/v1/console", lambda route: route.fulfill(json=route.fetch().json() | {"standard_sql": False})
    )
    tab.open(f"topics/{topic}")
    tab.page.get_by_role("link", name="Query with SQL").click()
    tab.shows("pip install 'ottla[analytics]'")
    tab.shows(f"FROM TOPIC '{topic}' LIMIT")
    tab.act("sql.run")
    expect(tab.page.locator("main tbody td").last).to_have_text("4711")
    tab.page.unroute_all(behavior="wait")
