"""The console's pages for topics, records, groups and the cluster, in a real browser."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import urlopen

import pytest

from harness import clusters, names, seeds
from harness.browser import WAIT_MS, ConsolePage, console_page, expect
from harness.processes import end, wait_until
from harness.services import Service, serving
from harness.started import started
from ottla.client import ConfigResource, NewTopic, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.formats.avro import AvroSerializer
from ottla.formats.registry_client import RegistryClient

VALUES = "tr.record .value"


@pytest.fixture(scope="module")
def console(cluster: clusters.Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Service]:
    with serving("console", cluster.bootstrap, tmp_path_factory.mktemp("console")) as service:
        yield service


@pytest.fixture(scope="module")
def tab(console: Service) -> Iterator[ConsolePage]:
    with console_page(
        console.url, timezone_id="Asia/Kolkata", permissions=["clipboard-read", "clipboard-write"]
    ) as opened:
        yield opened


@pytest.fixture(scope="module")
def admin(cluster: clusters.Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as client:
        yield client


@pytest.fixture(scope="module")
def producer(cluster: clusters.Cluster) -> Iterator[Producer]:
    with Producer(cluster.bootstrap) as client:
        yield client


@pytest.fixture
def topic(admin: Admin) -> str:
    return admin.create_topic(names.unique("shown"), partitions=1).name


def test_records_appear_as_they_arrive_and_stay_text(tab: ConsolePage, producer: Producer, topic: str) -> None:
    value = '{"note":"<script>alert(1)</script><img src=x>","big":9007199254740993}'
    now = datetime.now(timezone(timedelta(hours=5, minutes=30))).replace(microsecond=0)
    headers, now_ms = [("trace", b"<u>7</u>")], int(now.timestamp()) * 1000
    producer.send(topic, value.encode(), key=b"<b>old</b>", headers=headers, timestamp_ms=now_ms)
    tab.open(f"topics?q={topic}")
    tab.page.get_by_role("link", name=topic).click()
    expect(tab.page.locator("tr.record .cell")).to_have_text([json.loads(value)["note"], "9007199254740993"])
    assert tab.page.locator(".records :is(script, img, b, u)").count() == 0
    tab.open(f"topics/{topic}?columns=,")
    expect(tab.page.locator(VALUES)).to_have_text([value])
    expect(tab.page.locator("tr.record button")).to_have_text(f"{now:%Y-%m-%d %H:%M:%S}.000 +05:30")
    producer.send(topic, (12345).to_bytes(8), key=b"new")
    producer.send(topic, None, key=b"gone")
    expect(tab.page.locator(VALUES)).to_have_text(["null", "12345", value])
    tab.row("<b>old</b>").get_by_role("button").press("Enter")
    tab.shows("trace: <u>7</u>")
    tab.shows('"big": 9007199254740993')
    assert tab.page.locator(".records :is(script, img, b, u)").count() == 0
    size = tab.page.viewport_size
    tab.page.set_viewport_size({"width": 400, "height": 800})
    assert tab.page.locator(VALUES).first.bounding_box()["width"] > 250, "a value is squeezed into a narrow column"
    tab.page.set_viewport_size(size)

    def copied(name: str) -> str:
        tab.click(f"Copy {name}")
        expect(tab.page.locator(".toast")).to_have_text(f"Copied the {name}.")
        return str(tab.page.evaluate("navigator.clipboard.readText()"))

    long = "<b>long</b> " * 6_000
    producer.send(topic, long.encode(), key=b"\x00\x07")
    tab.open(f"topics/{topic}?from=offset&at=3&key_as=integer")
    tab.row("long").click()
    tab.shows("truncated")
    assert (copied("key"), copied("value")) == ("7", long)
    record = json.loads(copied("record"))
    assert (record["offset"], record["key"], record["value"]) == (3, "7", long)


def test_a_pause_loses_no_record_and_shows_none_twice(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b"first")
    tab.open(f"topics/{topic}")
    expect(tab.page.locator(VALUES)).to_have_text(["first"])
    tab.click("Pause")
    producer.send(topic, b"second")
    tab.click("Resume")
    expect(tab.page.locator(VALUES)).to_have_text(["second", "first"])


def test_old_records_are_paged_searched_and_downloaded(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send_many(topic, [b"=needle", *(b"%d" % number for number in range(1, 5_000))])
    producer.flush()
    tab.open(f"topics/{topic}")
    tab.click("Load more")
    expect(tab.page.locator(VALUES)).to_have_text([str(number) for number in range(4_999, 4_899, -1)])
    tab.fill(q="NEEDLE")
    tab.click("Search")
    tab.shows("searched 5,000 of 5,000")
    tab.page.reload()
    expect(tab.page.locator(VALUES)).to_have_text(["=needle"])
    with tab.page.expect_download() as download:
        tab.page.get_by_role("link", name="CSV").click()
    assert Path(download.value.path()).read_text().splitlines()[1].endswith(",,'=needle,")
    tab.open(f"topics/{topic}?from=offset&at=4998")
    expect(tab.page.locator(VALUES)).to_have_text(["4998", "4999"])


def test_records_are_decoded_as_chosen_and_follow_a_trim(
    tab: ConsolePage, producer: Producer, admin: Admin, topic: str
) -> None:
    producer.send(topic, json.dumps(["Zürich"]).encode(), key=(42).to_bytes(4))
    producer.send(topic, b"other")
    tab.open(f"topics/{topic}")
    tab.page.get_by_label("Decode keys").select_option("integer")
    expect(tab.page.locator("tr.record .key")).to_have_text(["null", "42"])
    tab.fill(q="zürich")
    tab.click("Search")
    expect(tab.page.locator(VALUES)).to_have_text(['["Zürich"]'])
    tab.page.go_back()
    expect(tab.page.locator(VALUES)).to_have_text(["other", '["Zürich"]'])
    tab.row("Zürich").click()
    with tab.page.expect_download() as download:
        tab.page.get_by_role("link", name="Download").click()
    assert json.loads(Path(download.value.path()).read_text())["offset"] == 0
    admin.delete_records({TopicPartition(topic, 0): 1})
    expect(tab.page.locator(VALUES)).to_have_text(["other"])


def test_a_long_name_leaves_room_for_the_other_columns(tab: ConsolePage, console: Service) -> None:
    name = names.unique("long").ljust(200, "x")
    assert console.ask("/api/v1/topics", {"name": name, "config": {"cleanup.policy": "compact"}})[0] == 201
    assert console.ask("/api/v1/topics?cleanup_policy=true&size=1001")[0] == 400
    tab.open(f"topics?q={name[:40]}")
    expect(tab.row(name).locator("td").nth(1)).to_have_text("compact")
    last = tab.row(name).locator("td").last.bounding_box()
    assert last["x"] + last["width"] <= tab.page.viewport_size["width"]


def test_the_life_of_a_topic(tab: ConsolePage, admin: Admin) -> None:
    name = names.unique("created")
    tab.open("topics")
    tab.act("topic.create")
    tab.fill(name=name, partitions="1", config="retention.ms=soon")
    tab.click("Create")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("retention.ms")
    tab.fill(config="retention.ms=2h")
    tab.confirm("Create")
    tab.act("record.produce")
    tab.fill(value='{"id": 9007199254740993}', value_format="json", key="k", headers="a=b")
    tab.confirm("Send")
    tab.row("9007199254740993").click()
    tab.click("Produce again")
    expect(tab.dialog.locator("[name=headers]")).to_have_value("a=b")
    tab.confirm("Send")
    tab.click("Resume")
    expect(tab.page.locator("tr.record .cell")).to_have_text(["9007199254740993"] * 2)

    tab.open(f"topics/{name}?tab=config&q=segment.ms")
    tab.act("config.edit", tab.row("segment.ms"))
    tab.fill(value="1h")
    tab.confirm("Save")
    expect(tab.row("segment.ms")).to_contain_text("3600000 (1 hour)")
    tab.open(f"topics/{name}?tab=config&q=bytes")
    for text in ("index.interval.bytes4096 (4 KiB)", "retention.bytes-1 (unlimited)"):
        tab.shows(text)

    tab.act("topic.trim")
    tab.fill(kind="back", at="1")
    tab.click("Preview")
    expect(tab.dialog.locator("tbody td")).to_have_text(["0", "0", "1", "1"])
    tab.confirm("Delete records")
    assert admin.offsets(admin.describe_topics([name])[0]) == {0: (1, 2)}

    tab.act("topic.delete")
    expect(tab.dialog).to_contain_text("permanently deletes all records: 1 offset in 1 partition")
    tab.fill(name=name)
    tab.confirm("Delete topic")
    tab.open(f"topics/{name}")
    tab.shows(f"topic {name} does not exist")


def test_groups_show_their_lag_and_are_reset_after_a_preview(
    tab: ConsolePage, cluster: clusters.Cluster, producer: Producer, admin: Admin, topic: str
) -> None:
    group = names.unique("readers/<b>")
    producer.send_many(topic, [b"%d" % number for number in range(10)])
    with Consumer(cluster.bootstrap, group=group, topics=[topic], auto_offset_reset="earliest") as consumer:
        assert len(consumer.get_many(4, 60)) == 4
    tab.open(f"topics/{topic}?tab=groups")
    expect(tab.row(group).locator(".behind")).to_have_text("6")
    tab.page.get_by_role("link", name=group).click()
    expect(tab.page.get_by_role("img", name="Lag (offsets): 6")).to_be_visible()
    tab.act("group.reset")
    tab.click("Preview")
    expect(tab.dialog.locator("tbody td")).to_have_text([f"{topic}-0", "4", "0", "-4"])
    expect(tab.dialog).to_contain_text("will read the records of 4 offsets again")
    assert admin.group_offsets(group)[TopicPartition(topic, 0)].offset == 4
    tab.confirm("Reset")
    expect(tab.row(topic).locator(".behind")).to_have_text("10")


def test_an_offset_beyond_53_bits_is_shown_exactly(tab: ConsolePage, admin: Admin, topic: str) -> None:
    group = names.unique("ahead")
    admin.alter_group_offsets(group, {TopicPartition(topic, 0): 2**53 + 1})
    tab.open(f"groups/{group}")
    tab.shows("9,007,199,254,740,993")


def test_the_pages_of_the_cluster(tab: ConsolePage, topic: str) -> None:
    pages = {
        "overview": "1 of 1",
        "brokers": "free of",
        "brokers/1?q=log.retention.hours": "168 (7 days)",
        f"partitions?q={topic}": topic,
        f"topics/{topic}?tab=partitions": "End offset",
        "groups?q=nowhere": "Nothing matches.",
        "groups/nowhere": "group nowhere does not exist",
        "tiers": "No topic uses tiered storage",
        "sql?tab=queries": "start the console with ottla.console.sql.url",
        "reassignments": "No reassignment is in progress.",
    }
    for fragment, text in pages.items():
        tab.open(fragment)
        tab.shows(text)


def test_the_keyboard_reaches_a_topic_and_a_refresh_keeps_the_focus(
    tab: ConsolePage, producer: Producer, topic: str
) -> None:
    tab.open("topics")
    tab.page.get_by_role("searchbox", name="Filter").wait_for()
    tab.page.keyboard.press("/")
    tab.page.keyboard.type(topic)
    expect(tab.page.locator("td a")).to_have_text([topic])
    tab.page.locator("td a").focus()
    producer.send_many(topic, [b"news"] * 7)
    tab.row(topic).locator("td:text-is('7')").wait_for()
    assert tab.page.evaluate("document.activeElement.textContent") == topic
    assert tab.page.locator("nav [aria-current=page]").inner_text() == "Topics"
    tab.page.keyboard.press("Control+k")
    tab.dialog.get_by_role("combobox").fill(topic)
    expect(tab.dialog.get_by_role("option")).to_have_text([f"{topic} topic"])
    tab.page.keyboard.press("Enter")
    expect(tab.page.locator("h1")).to_have_text(topic)


def test_the_theme_outlasts_a_reload(tab: ConsolePage) -> None:
    tab.open("reassignments")
    expect(tab.page.locator("body")).to_have_css("background-color", "rgb(246, 247, 249)")
    tab.page.get_by_label("Theme").select_option("dark")
    expect(tab.page.locator("body")).to_have_css("background-color", "rgb(14, 17, 22)")
    tab.page.reload()
    expect(tab.page.locator("body")).to_have_css("background-color", "rgb(14, 17, 22)")


def test_more_live_tabs_than_the_browser_has_connections(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b"first")
    with tab.page.context.browser.new_context(reduced_motion="reduce") as context:
        pages = [context.new_page() for _ in range(7)]
        for page in pages:
            page.goto(f"{tab.url}/#/topics/{topic}")
            expect(page.locator(VALUES)).to_have_text(["first"])
        producer.send(topic, b"second")
        for page in pages:
            expect(page.locator(VALUES)).to_have_text(["second", "first"])


def test_a_read_only_console_offers_no_change(tab: ConsolePage, tmp_path: Path) -> None:
    options = ("--services", "console", "-c", "ottla.console.read.only=true")
    with started(tmp_path, *options, lines=2) as (_, addresses), tab.page.context.browser.new_page() as page:
        page.goto(f"{addresses['console']}/#/topics")
        expect(page.locator("main")).to_contain_text("No topics yet.")
        assert page.locator("main button").count() == 0
        assert page.request.post(f"{addresses['console']}/api/v1/topics", data={"name": "new"}).status == 403


def test_a_broker_setting_is_changed_and_reset(tab: ConsolePage, admin: Admin) -> None:
    name, broker = "log.cleaner.backoff.ms", ConfigResource("broker", "1")
    tab.open(f"brokers/1?q={name}")
    tab.click("Edit")
    tab.fill(value="soon")
    tab.click("Save")
    expect(tab.dialog.get_by_role("alert")).to_contain_text(name)
    tab.fill(value="15001")
    tab.confirm("Save")
    expect(tab.row(name).locator("td")).to_contain_text([name, "15001 (about 15 seconds)", "broker"])
    assert [entry.value for entry in admin.describe_configs([broker], names=[name])[broker]] == ["15001"]
    tab.act("config.reset")
    expect(tab.dialog).to_contain_text("This change deletes no records.")
    tab.confirm("Reset to default")
    expect(tab.row(name).get_by_role("button")).to_have_text(["Edit"])
    expect(tab.row(name)).not_to_contain_text("15001")


def test_a_search_is_stopped_and_continued(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send_many(topic, [b"needle", b"hay"])
    producer.flush()
    tab.open(f"topics/{topic}")
    expect(tab.page.locator(VALUES)).to_have_count(2)
    held: list[Any] = []
    tab.page.route(re.compile("contains=needle"), lambda route: held.append(route))  # noqa: PLW0108 - no builtin
    tab.fill(q="needle")
    with tab.page.expect_request(re.compile("contains=needle")):
        tab.click("Search")
    with tab.page.expect_event("requestfailed", lambda request: "contains=needle" in request.url):
        tab.click("Stop")
    tab.shows("The search was stopped before it found a match.")
    expect(tab.page.get_by_role("button", name="Resume")).to_be_visible()
    for route in held:
        route.abort()
    tab.page.unroute_all()
    tab.click("Continue search")
    expect(tab.page.locator(VALUES)).to_have_text(["needle"])


class Pair(NamedTuple):
    """Two brokers and their console. The topic `tiered` has three segments with one record each."""

    tab: ConsolePage
    admin: Admin
    producer: Producer


@pytest.fixture(scope="module")
def pair(tab: ConsolePage, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    settings = (
        f"-cottla.remote.storage.url={tmp_path_factory.mktemp('bucket').as_uri()}",
        "-cremote.log.manager.task.interval.ms=100",
        "-crlmm.config.remote.log.metadata.topic.num.partitions=1",
        "-clog.retention.check.interval.ms=200",
        "-cauto.leader.rebalance.enable=false",
    )
    options = ("--brokers", "2", "--services", "console", *settings)
    with (
        started(tmp_path_factory.mktemp("pair"), *options, lines=2) as (_, addresses),
        Admin(addresses["bootstrap"]) as admin,
        Producer(addresses["bootstrap"]) as producer,
        tab.page.context.browser.new_page(reduced_motion="reduce") as page,
    ):
        page.set_default_timeout(WAIT_MS)
        config = {"remote.storage.enable": "true", "segment.bytes": "1048576"}
        admin.create_topic("tiered", partitions=1, replication_factor=1, config=config)
        for _ in range(3):
            producer.send("tiered", seeds.noise(600_000))
        yield Pair(ConsolePage(page, addresses["console"]), admin, producer)


def test_replicas_are_reassigned_after_a_preview(pair: Pair) -> None:
    tab = pair.tab
    pair.admin.create_topics([NewTopic(name="moved", assignment={0: [1]})])
    tab.open("partitions?q=moved")
    expect(tab.row("moved").locator(".badge")).to_have_text(["ok", "1"])
    tab.open("reassignments")
    tab.act("reassignment.start")
    tab.fill(goal="drain", number="1", topic="moved", throttle="10")
    tab.click("Preview")
    expect(tab.dialog.locator("tbody td")).to_have_text(["moved-0", "1 → 2", "0 B", "broker is drained"])
    tab.confirm("Start")
    tab.open("partitions?q=moved")
    expect(tab.row("moved").locator(".badge")).to_have_text(["ok", "2"])


def test_a_reassignment_is_cancelled(pair: Pair) -> None:
    tab = pair.tab
    pair.admin.create_topics([NewTopic(name="slow", assignment={0: [1]})])
    pair.producer.send_many("slow", [seeds.noise(900_000) for _ in range(20)])
    pair.producer.flush()
    # This throttle allows one record in each quota window of 11 s.
    moves = {"partitions": [{"topic": "slow", "partition": 0, "replicas": [2]}], "throttle": 1}
    assert tab.page.request.post(f"{tab.url}/api/v1/reassignments", data=moves).ok
    throttles = "brokers/1?q=leader.replication.throttled.rate&changed=true"
    tab.open(throttles)
    expect(tab.row("throttled.rate").locator("code")).to_have_text("1")
    tab.open("reassignments")
    expect(tab.row("slow").locator("td")).to_contain_text(["slow", "0", "2", "1", "MiB"])
    tab.act("reassignment.cancel")
    tab.confirm("Confirm")
    tab.shows("No reassignment is in progress.")
    wait_until(
        lambda: pair.admin.describe_topics(["slow"])[0].partitions[0].replicas == (1,),
        seconds=60,
        what="the previous replicas",
    )
    tab.open(throttles)
    tab.shows("Nothing matches.")


def test_preferred_leaders_are_elected(pair: Pair) -> None:
    tab = pair.tab
    pair.admin.create_topics([NewTopic(name="swapped", assignment={0: [1, 2]})])
    pair.admin.alter_reassignments({TopicPartition("swapped", 0): [2, 1]})
    tab.open("partitions?q=swapped")
    expect(tab.row("swapped").locator("td")).to_contain_text(["swapped", "0", "not-preferred", "1"])
    tab.act("leaders.elect")
    expect(tab.page.get_by_text(re.compile(r"Elected \d+ preferred leader"))).to_be_visible()
    expect(tab.row("swapped").locator("td")).to_contain_text(["swapped", "0", "ok", "2"])


def test_the_tiers_of_a_partition(pair: Pair) -> None:
    pair.tab.open("tiers?q=tiered")
    expect(pair.tab.page.locator("main tbody td")).to_have_text(
        ["tiered", "0", "", "0 to 1", "1.1 MiB", "0 to 2", "1.7 MiB"]
    )


def test_fewer_replicas_and_unclean_elections_are_confirmed(pair: Pair) -> None:
    tab = pair.tab
    pair.admin.create_topics([NewTopic(name="doubled", assignment={0: [1, 2]})])
    pair.producer.send_many("doubled", [b"kept"])
    pair.producer.flush()
    tab.open("topics/doubled?tab=config&q=unclean")
    tab.act("config.edit")
    tab.fill(value="true")
    tab.click("Save")
    expect(tab.dialog).to_contain_text("the records that it lacks are lost")
    tab.click("Cancel")
    tab.open("reassignments")
    tab.act("reassignment.start")
    tab.fill(goal="replication_factor", number="1", topic="doubled")
    tab.click("Preview")
    expect(tab.dialog).to_contain_text("This deletes replicas of 1 partition.")
    tab.click("Cancel")


def test_disabling_remote_storage_shows_the_records_that_only_it_has(pair: Pair) -> None:
    tab = pair.tab
    config = {"remote.storage.enable": "true", "segment.bytes": "1048576", "remote.log.delete.on.disable": "true"}
    pair.admin.create_topic("archived", partitions=1, replication_factor=1, config=config)
    for _ in range(3):
        pair.producer.send("archived", seeds.noise(600_000))
    pair.producer.flush()
    tab.open("topics/archived?tab=config&q=local.retention.bytes")
    tab.act("config.edit")
    tab.fill(value="700 kB")
    tab.confirm("Save")  # The bucket keeps what leaves the disk, so there is no question.
    partition = TopicPartition("archived", 0)
    wait_until(
        lambda: getattr(pair.admin.list_offsets({partition: "earliest_local"})[partition], "offset", None) == 1,
        seconds=60,
        what="the first segment to leave the disk",
    )
    tab.open("topics/archived?tab=config&q=remote.storage.enable")
    tab.act("config.reset", tab.row("remote.storage.enable"))
    expect(tab.dialog).to_contain_text("It has the only copy of the records of up to 1 offset.")
    tab.confirm("Reset to default")
    wait_until(
        lambda: pair.admin.offsets(pair.admin.describe_topics(["archived"])[0]) == {0: (1, 3)},
        seconds=60,
        what="the loss of the previewed offset",
    )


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
    tab: ConsolePage, console: Service, cluster: clusters.Cluster, tmp_path: Path
) -> None:
    call = "url => fetch(url, {headers: {'X-Trace': '1'}}).then(answer => answer.status, () => 'blocked')"
    origin = console.url.replace("127.0.0.1", "localhost")
    allowed = f"ottla.services.allowed.origins={origin}"
    with (
        serving("console", cluster.bootstrap, tmp_path, "-c", allowed) as second,
        tab.page.context.browser.new_page() as other,
    ):
        other.goto(f"{origin}/livez")
        assert other.evaluate(call, f"{second.url}/api/cluster") == 200
        assert other.evaluate(call, f"{console.url}/api/cluster") == "blocked"
        other.evaluate("url => { location.href = url }", console.url)
        other.wait_for_selector("nav >> text=Groups")
