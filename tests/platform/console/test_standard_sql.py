"""The SQL page answers standard SQL on topics, in processes that end with their statements."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness import names
from harness.browser import ConsolePage, console_tab, expect
from harness.http_stub import Reply, http_stub
from harness.processes import children, is_running, wait_until
from harness.services import Service, serving
from harness.started import ask
from ottla.client.sync import Admin, Producer

pytest.importorskip("duckdb")

ENDLESS = "SELECT sum(hash(range)) FROM range(1_000_000_000_000_000)"
HUGE_VALUE = "SELECT range(300_000_000)"
PATIENCE_MS = 120_000


def run(tab: ConsolePage, script: str) -> None:
    tab.open("topics")
    tab.open("sql")
    tab.page.get_by_role("textbox", name="SQL").fill(script)
    tab.act("sql.run")


def answer(tab: ConsolePage, script: str) -> tuple[list[str], str]:
    """Return the cells and the notices of a script."""
    run(tab, script)
    tab.page.locator(".workbench").locator(".notice, table, .stack:first-child .empty").first.wait_for(
        timeout=PATIENCE_MS
    )
    expect(tab.page.locator('[data-action="sql.stop"]')).to_have_count(0, timeout=PATIENCE_MS)
    cells = tab.page.locator(".workbench td:has(.cell)").all_text_contents()
    return cells, "\n".join(tab.page.locator(".workbench .notice").all_text_contents())


@pytest.fixture(scope="module")
def sales(admin: Admin, producer: Producer) -> str:
    name = names.unique("sales").replace("-", "_")
    admin.create_topic(name, partitions=1)
    for product, number in (("tea", 1), ("rice", 9007199254740993), ("tea", 4)):
        producer.send(name, json.dumps({"product": product, "n": number}).encode(), key=product.encode())
    producer.flush()
    return name


@pytest.fixture
def alone(platform: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Service]:
    """A read-only console without a SQL server, which runs one statement at a time."""
    (tmp_path / "temporary").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "temporary"))
    options = ("-cottla.console.read.only=true", "-cottla.console.query.processes=1")
    console = Service("console", platform["bootstrap"], tmp_path, *options)
    try:
        yield console
    finally:
        console.kill()


def test_a_script_mixes_both_engines(tab: ConsolePage, sales: str) -> None:
    cells, notices = answer(
        tab,
        f"""DEFINE t = '{sales}';
        WITH sums AS (SELECT product, sum(n) * 1000 AS total FROM ${{t}} GROUP BY 1)
        SELECT product, total, l.n, TIMESTAMPTZ '2026-01-02 03:00:00+01'
        FROM sums JOIN latest.${{t}} l USING (product) ORDER BY total;
        SELECT n FROM TOPIC '${{t}}' LIMIT 1;""",
    )
    time = "2026-01-02T02:00:00Z"
    assert cells == ["tea", "5000", "4", time, "rice", "9007199254740993000", "9007199254740993", time, "1"]
    assert not notices


def test_standard_sql_answers_what_the_server_rejects_from_the_rows_of_the_stream_or_table(
    tab: ConsolePage, platform: dict[str, str], producer: Producer, admin: Admin
) -> None:
    stream, table = (names.unique(name).replace("-", "_") for name in ("moves", "stock"))
    for name, kind, key in ((stream, "STREAM", "KEY"), (table, "TABLE", "PRIMARY KEY")):
        admin.create_topic(name, partitions=1)
        for item, value in ((b"tea", b'{"n": 1}'), (b"rice", b'{"n": 4}'), (b"tea", b'{"n": 2}'), (b"rice", None)):
            producer.send(name, value, key=item)
        producer.flush()
        create = f"CREATE {kind} {name} (item STRING {key}, n INT) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON');"
        ask(f"{platform['console']}/api/v1/sql/statements", {"sql": create})
    cells, notices = answer(
        tab,
        f"""SELECT item FROM {stream} WHERE n = 4;
        SELECT sum(n)::TEXT FROM {stream};
        SELECT sum({table}.n)::TEXT FROM {table};
        SELECT median(missing) FROM {stream};""",
    )
    assert cells == ["rice", "7", "2"]
    assert f"reads the stream {stream.upper()} as its topic" in notices
    assert f'reads the table {table.upper()} as latest."{table}"' in notices
    assert "line 4:" in notices
    assert 'Referenced column "missing" not found' in notices


def test_dates_that_are_sorted_as_text_have_a_warning(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b'{"day": "17-03-2025"}')
    producer.flush()
    _, notices = answer(tab, f'SELECT max(day) FROM "{topic}"')
    assert "day is text" in notices


def test_bad_records_are_skipped_with_a_warning(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send_many(topic, [*[b'{"n": 1}'] * 30, b"offline", b"offline"], partition=0)
    producer.flush()
    cells, notices = answer(tab, f'SELECT sum(n) FROM "{topic}"')
    assert cells == ["30"]
    assert f"2 bad records of {topic} were skipped" in notices
    assert "offset 30: not valid JSON" in notices


def test_headers_are_shown_as_text(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b"tea", headers=[("trace", b"abc"), ("trace", b"\xff")])
    producer.flush()
    cells, _ = answer(tab, f'SELECT _headers, _headers AS raw FROM "{topic}"')
    assert cells[0] == r'{"trace":"abc","trace":"\\xFF"}'
    assert "YWJj" in cells[1]


def test_an_error_advises_what_the_console_has(browser: Any, alone: Service, producer: Producer, topic: str) -> None:
    producer.send(topic, b"\0\0\0\0\1\2\x06tea, and a good deal more")
    producer.flush()
    with console_tab(browser, alone.url) as tab:
        _, notices = answer(tab, f'FROM "{topic}"')
    assert "registry with the console's setting schema.registry.url" in notices


def test_a_result_says_when_it_was_cut(tab: ConsolePage) -> None:
    _, notices = answer(tab, "FROM range(1_000_000_000_000); SELECT repeat('x', 17_000_000);")
    assert "The result was cut after 10,000 rows." in notices
    assert "The result was cut after 0 rows, because it has more than 16 MiB" in notices


def test_files_and_the_network_are_off(tab: ConsolePage, tmp_path: Path) -> None:
    file = tmp_path / "private.csv"
    file.write_text("a\n1\n")
    with http_stub(Reply(200, b"a\n1\n")) as stub:
        for source in (file, f"{stub.url}/a.csv"):
            cells, notices = answer(tab, f"SELECT * FROM read_csv('{source}')")
            assert not cells
            assert "disabled" in notices
    assert stub.connections == 0


def test_memory_outside_duckdbs_accounting_is_limited(tab: ConsolePage) -> None:
    _, notices = answer(tab, HUGE_VALUE)
    assert "it used more than 768 MiB" in notices


def test_time_is_limited(browser: Any, platform: dict[str, str], tmp_path: Path) -> None:
    with (
        serving("console", platform["bootstrap"], tmp_path, "-cottla.console.query.timeout.ms=500") as console,
        console_tab(browser, console.url) as tab,
    ):
        assert answer(tab, ENDLESS) == ([], "the statement was ended after 0.5 s (ottla.console.query.timeout.ms)")
        assert not children(console.process.pid)


def test_a_process_ends_with_its_statement_its_page_and_its_console(
    browser: Any, alone: Service, sales: str, tmp_path: Path
) -> None:
    def start_endless(tab: ConsolePage) -> int:
        run(tab, ENDLESS)
        wait_until(lambda: any(temporary.glob("*/*")), seconds=120, what="the statement's database")
        (process,) = children(alone.process.pid)
        return process

    def wait_for_end(process: int) -> None:
        wait_until(lambda: not is_running(process) and not any(temporary.iterdir()), seconds=60, what="its end")

    temporary = tmp_path / "temporary"
    with console_tab(browser, alone.url) as tab:
        process = start_endless(tab)
        tab.act("sql.stop")
        wait_for_end(process)
        with console_tab(browser, alone.url) as other:
            process = start_endless(other)
            run(tab, f"SELECT count(*) FROM {sales}")
            expect(tab.page.locator('[data-action="sql.stop"]')).to_be_visible()
            assert children(alone.process.pid) == [process]
        expect(tab.page.locator(".workbench td")).to_have_text(["3"], timeout=PATIENCE_MS)
        wait_for_end(process)
        process = start_endless(tab)
        alone.kill()
        wait_for_end(process)
