"""The console's page in a real browser."""

from __future__ import annotations

import json
import os
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from harness import clusters, names
from harness.processes import end
from harness.services import Service, serving
from harness.started import started
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.formats.avro import AvroSerializer
from ottla.formats.registry_client import RegistryClient

playwright = pytest.importorskip("playwright.sync_api")
CHROMIUM = os.environ.get("OTTLA_CHROMIUM") or shutil.which("chromium") or shutil.which("google-chrome")


@pytest.fixture(scope="module")
def console(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    with serving("console", cluster.bootstrap, tmp_path_factory.mktemp("console")) as service:
        yield service


@pytest.fixture(scope="module")
def page(console: Service) -> Iterator[Any]:
    """The page, open in Chromium. Whatever goes wrong in it fails the test."""
    if CHROMIUM is None:
        pytest.skip("no Chromium on PATH or in OTTLA_CHROMIUM")
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=CHROMIUM)
        opened = browser.new_page()
        opened.set_default_timeout(20_000)
        failures: list[str] = []
        opened.on("pageerror", lambda error: failures.append(str(error)))
        opened.on("dialog", lambda dialog: failures.append(dialog.message))
        opened.goto(console.url)
        yield opened
        browser.close()
        assert failures == []


def test_records_appear_as_they_arrive(page: Any, cluster: clusters.Cluster) -> None:
    topic = names.unique("shown")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic, partitions=2)
        producer.send(topic, b'{"note":"<script>alert(1)</script>","big":9007199254740993}', key=b"old")
        page.click(f"text={topic}")
        page.wait_for_selector("text=<script>alert(1)</script>")
        assert "9007199254740993" in page.inner_text("tbody")
        producer.send(topic, (12345).to_bytes(8), key=b"new")
        page.wait_for_selector("text=12345")
        producer.send(topic, None, key=b"gone")
        page.wait_for_selector("text=null")
        page.fill("input[type=search]", "script")
        assert page.locator("tbody tr:visible").count() == 1


def test_an_offset_beyond_53_bits_is_shown_exactly(page: Any, cluster: clusters.Cluster) -> None:
    topic, group = names.unique("far"), names.unique("ahead")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic)
        admin.alter_group_offsets(group, {TopicPartition(topic, 0): 2**53 + 1})
    page.goto(f"{page.url.partition('#')[0]}#/groups/{group}")
    page.wait_for_selector("text=9,007,199,254,740,993")


def test_groups_show_their_lag(page: Any, cluster: clusters.Cluster) -> None:
    topic, group = names.unique("behind"), names.unique("readers")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic)
        producer.send_many(topic, [b"%d" % number for number in range(10)])
    with Consumer(cluster.bootstrap, group=group, topics=[topic], auto_offset_reset="earliest") as consumer:
        assert len(consumer.get_many(4, 20)) == 4
    page.click("nav >> text=Groups")
    row = page.locator("tr", has_text=group)
    row.wait_for()
    assert row.locator(".behind").inner_text() == "6"
    row.locator("a").click()
    page.wait_for_selector(f"h1:has-text('{group}')")
    assert topic in page.inner_text("tbody")


def test_headers_and_long_values_are_read_with_the_keyboard(page: Any, cluster: clusters.Cluster) -> None:
    topic = names.unique("long")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic)
        producer.send(topic, b"word " * 1_000, headers=[("trace", b"<u>7</u>")])
    page.goto(f"{page.url.partition('#')[0]}#/topics/{topic}")
    page.wait_for_selector("text=trace: <u>7</u>")
    value = page.locator("tbody .data")
    height = value.bounding_box()["height"]
    page.locator("button", has_text="Show all").press("Enter")
    page.wait_for_selector("button[aria-expanded=true]")
    assert value.bounding_box()["height"] > 2 * height
    size = page.viewport_size
    page.set_viewport_size({"width": 400, "height": 800})
    assert value.bounding_box()["width"] > 250, "a value is squeezed into a narrow column"
    page.set_viewport_size(size)


def test_a_pause_loses_no_record_and_shows_none_twice(page: Any, cluster: clusters.Cluster) -> None:
    topic = names.unique("paused")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic)
        producer.send(topic, b"first")
        page.goto(f"{page.url.partition('#')[0]}#/topics/{topic}")
        page.wait_for_selector("text=first")
        page.click("button:text('Pause')")
        producer.send(topic, b"second")
        page.click("button:text('Resume')")
        page.wait_for_selector("text=second")
    assert page.locator("tbody .data").all_inner_texts() == ["second", "first"]


def test_hidden_pages_leave_the_browsers_connections_to_others(page: Any, cluster: clusters.Cluster) -> None:
    topic = names.unique("hidden")
    hide = "Object.defineProperty(document, 'hidden', {get: () => window.unseen});"
    turn = "(unseen) => { window.unseen = unseen; document.dispatchEvent(new Event('visibilitychange')); }"
    address = f"{page.url.partition('#')[0]}#/topics/{topic}"
    with (
        Admin(cluster.bootstrap) as admin,
        Producer(cluster.bootstrap) as producer,
        page.context.browser.new_context() as context,
    ):
        admin.create_topic(topic)
        producer.send(topic, b"first")
        others = [context.new_page() for _ in range(7)]
        for other in others:
            other.add_init_script(hide)
            other.goto(address)
            other.wait_for_selector("text=first")
            other.evaluate(turn, True)
        producer.send(topic, b"second")
        others[0].evaluate(turn, False)
        others[0].wait_for_selector("text=second")
        assert others[0].locator("tbody .data").all_inner_texts() == ["second", "first"]
        assert others[1].locator("tbody .data").all_inner_texts() == ["first"]


def test_a_refresh_leaves_the_focus_where_it_is(page: Any, cluster: clusters.Cluster) -> None:
    topic = names.unique("focus")
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic)
        page.click("nav >> text=Topics")
        page.locator("td a", has_text=topic).focus()
        producer.send_many(topic, [b"news"] * 7)
        page.locator("tr", has_text=topic).locator("td:text-is('7')").wait_for()
    assert page.evaluate("document.activeElement.textContent") == topic
    assert page.locator("nav [aria-current=page]").inner_text() == "Topics"


def test_what_does_not_exist_is_said_on_the_page(page: Any) -> None:
    for kind in ("topic", "group"):
        page.goto(f"{page.url.partition('#')[0]}#/{kind}s/nowhere")
        page.locator("main", has_text=f"{kind} nowhere does not exist").wait_for()


def test_records_begin_in_order_of_time(console: Service, cluster: clusters.Cluster) -> None:
    topic, now = names.unique("order"), time.time_ns() // 1_000_000
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic(topic, partitions=3)
        for number in range(12):
            producer.send(topic, b"%d" % number, partition=number % 3, timestamp_ms=now + number)
    with urlopen(f"{console.url}/api/topics/{topic}/records", timeout=20) as stream:
        event = json.loads(stream.readline().removeprefix(b"data: "))
    assert [record["value"]["text"] for record in event["records"]] == [str(number) for number in range(12)]


def test_values_with_a_registered_schema_are_read(tmp_path: Path) -> None:
    order = '{"type":"record","name":"Order","fields":[{"name":"what","type":"string"}]}'
    with started(tmp_path, "--services", "registry,console", lines=3) as (_, addresses):
        write = AvroSerializer(RegistryClient(addresses["registry"]), order, subject="orders-value")
        with Admin(addresses["bootstrap"]) as admin, Producer(addresses["bootstrap"]) as producer:
            admin.create_topic("orders")
            # The second has eight bytes, and so has the key of the third, which is a number.
            for what, key in (("tea", None), ("ab", None), ("milk", (1 << 24).to_bytes(8))):
                producer.send("orders", write({"what": what}), key=key)
            producer.send("orders", b"\0\0\0\0\x63other")
        with urlopen(f"{addresses['console']}/api/topics/orders/records", timeout=20) as stream:
            records = json.loads(stream.readline().removeprefix(b"data: "))["records"]
    assert [record["value"]["text"] for record in records] == [
        '{"what":"tea"}',
        '{"what":"ab"}',
        '{"what":"milk"}',
        "schema 99: 6f 74 68 65 72",
    ]
    assert records[2]["key"]["text"] == str(1 << 24)


def test_a_cluster_that_is_gone_is_named_in_one_sentence(tmp_path: Path) -> None:
    with started(tmp_path, lines=1) as (broker, addresses), serving("console", addresses["bootstrap"], tmp_path) as one:
        end(broker)
        status, answer = one.ask("/api/topics")
    assert (status, answer["error"].partition(": ")[0]) == (503, "the cluster is not reachable")
    assert "Traceback" not in one.log.read_text()


def test_errors_are_json(console: Service) -> None:
    missing = {"error": "topic nowhere does not exist", "code": 404}
    assert console.ask("/api/topics/nowhere/records") == (404, missing)
    assert console.ask("/api/topics/nowhere")[0] == 404
    assert console.ask("/static/..%2Fapi.py")[0] == 404
    assert console.ask("/api/topics/x/records?newest=many") == (
        400,
        {"error": "newest must be a number up to 1000", "code": 400},
    )


def test_a_page_of_another_origin_may_link_to_the_console_but_not_call_it(
    page: Any, console: Service, cluster: clusters.Cluster, tmp_path: Path
) -> None:
    call = "url => fetch(url, {headers: {'X-Trace': '1'}}).then(answer => answer.status, () => 'blocked')"
    origin = console.url.replace("127.0.0.1", "localhost")
    allowed = f"ottla.services.allowed.origins={origin}"
    with (
        serving("console", cluster.bootstrap, tmp_path, "-c", allowed) as second,
        page.context.browser.new_page() as tab,
    ):
        tab.goto(f"{origin}/livez")
        assert tab.evaluate(call, f"{second.url}/api/cluster") == 200
        assert tab.evaluate(call, f"{console.url}/api/cluster") == "blocked"
        tab.evaluate("url => { location.href = url }", console.url)
        tab.wait_for_selector("nav >> text=Groups")
