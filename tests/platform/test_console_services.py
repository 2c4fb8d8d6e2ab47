"""The console's pages for schemas, connectors, SQL, lineage and security, in a real browser."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness import clusters
from harness.browser import ConsolePage, console_page, expect
from harness.processes import wait_until
from harness.services import serving
from harness.started import ask
from ottla.client import TopicPartition
from ottla.client.sync import Admin, Producer

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
OVERLAPPED_LABELS = """graph => {
    const labels = [...graph.querySelectorAll(".edge text")].map(label => [label.textContent, label.getBBox()]);
    const points = [...graph.querySelectorAll(".edge path")].flatMap(path =>
        Array.from({length: 100}, (_, step) => path.getPointAtLength(path.getTotalLength() * step / 100)));
    const meets = (box, {x, y, width = 0, height = 0}) =>
        // The box of a text has space above and below the letters, which depends on the font.
        x < box.x + box.width && box.x < x + width && y < box.y + box.height - 3 && box.y + 3 < y + height;
    const shapes = [...points, ...labels.map(([, box]) => box)];
    return labels.filter(([, box]) => shapes.some(shape => shape !== box && meets(box, shape))).map(([text]) => text);
}"""


@pytest.fixture(scope="module")
def bootstrap(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("cluster") / "data", config=AUTHORIZER)
    node.start()
    yield node.bootstrap
    node.stop()


@pytest.fixture(scope="module")
def tab(bootstrap: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsolePage]:
    home = tmp_path_factory.mktemp("services")
    with ExitStack() as stack:
        registry, connect = (
            stack.enter_context(serving(name, bootstrap, home)).url for name in ("registry", "connect")
        )
        sql = stack.enter_context(serving("sql", bootstrap, home, f"-cksql.streams.state.dir={home}")).url
        urls = (
            f"schema.registry.url={registry}",
            f"ottla.console.connect.url={connect}",
            f"ottla.console.sql.url={sql}",
        )
        console = stack.enter_context(serving("console", bootstrap, home, *(f"-c{url}" for url in urls)))
        yield stack.enter_context(console_page(console.url))
    assert "Traceback" not in console.log.read_text()


def fill_topic(bootstrap: str, topic: str, values: list[str]) -> None:
    with Admin(bootstrap) as admin, Producer(bootstrap) as producer:
        admin.create_topic(topic, partitions=1)
        producer.send_many(topic, [value.encode() for value in values])


def test_a_schema_is_checked_registered_and_compared(tab: ConsolePage) -> None:
    def order(*fields: dict[str, str]) -> str:
        return json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}, *fields]})

    tab.open("schemas")
    tab.act("schema.register")
    tab.fill(subject="shop/orders", schema=order())
    tab.click("Check compatibility")
    tab.confirm("Register")
    tab.click("New version")
    tab.fill(schema=order({"name": "note", "type": "string"}))
    tab.click("Check compatibility")
    expect(tab.dialog.get_by_role("alert")).to_have_text("The schema is not compatible.")
    expect(tab.dialog.get_by_role("listitem").first).to_contain_text("note")
    tab.fill(schema=order({"name": "note", "type": "string", "default": ""}))
    tab.click("Check compatibility")
    tab.confirm("Register")
    tab.shows("Version 2, schema ID")
    tab.page.get_by_label("Compare with").select_option("1")
    expect(tab.page.locator("ins")).to_contain_text('"name": "note"')
    tab.open("schemas")
    expect(tab.row("shop/orders").locator("td").nth(2)).to_have_text("2")


def test_a_connector_is_created_from_its_form(tab: ConsolePage, bootstrap: str, tmp_path: Path) -> None:
    fill_topic(bootstrap, "lines", ["a", "b"])
    tab.open("connectors?new=true")
    tab.page.get_by_label("Plugin").select_option(label="FileStreamSinkConnector (sink)")
    labels = tab.page.get_by_label("Plugin").locator("option").all_text_contents()
    assert len(labels) == len(set(labels))
    tab.page.locator("summary").first.wait_for()
    assert "`" not in tab.page.locator("main").text_content()
    tab.page.locator("details").evaluate_all("groups => groups.forEach(group => group.open = true)")
    converter = {"value.converter": "org.apache.kafka.connect.storage.StringConverter", "tasks.max": "many"}
    tab.fill(name="archive", topics="lines", file=str(tmp_path / "lines"), **converter)
    tab.click("Create")
    expect(tab.page.locator("[name='tasks.max']")).to_have_attribute("aria-invalid", "true")
    tab.fill(**{"tasks.max": "1"})
    tab.click("Create")
    expect(tab.row("Task 0")).to_contain_text("running")
    expect(tab.page.get_by_role("link", name="Topic lines")).to_be_visible()
    wait_until(
        lambda: (tmp_path / "lines").exists() and (tmp_path / "lines").read_text() == "a\nb\n",
        seconds=60,
        what="the sink",
    )
    group = f"{tab.url}/api/v1/groups/connect-archive"
    for refused in (tab.page.request.post(f"{group}/reset", data={"to": "start"}), tab.page.request.delete(group)):
        assert (refused.status, "belongs to the connector archive" in refused.text()) == (409, True)
    tab.act("connector.stop")
    tab.open("connectors/archive?tab=offsets")
    tab.shows('{"kafka_offset":2}')
    tab.page.get_by_role("button", name="Edit").wait_for()
    assert tab.page.request.post(f"{group}/reset", data={"to": "start", "dry_run": True}).ok
    tab.act("connector.edit-offsets")
    offsets = tab.dialog.locator("[name=offsets]").input_value()
    tab.fill(offsets=offsets[:-1])
    tab.click("Preview")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("not valid JSON")
    tab.fill(offsets=offsets.replace('"kafka_offset": 2', '"kafka_offset": 9007199254740993'))
    tab.click("Preview")
    expect(tab.dialog.locator("tbody td")).to_contain_text(["lines", ":2}", ":9007199254740993}"])
    tab.confirm("Save")
    tab.shows('{"kafka_offset":9007199254740993}')
    tab.act("connector.reset-offsets")
    expect(tab.dialog).to_contain_text("writes all records of its topics to the target again")
    expect(tab.dialog).to_contain_text('{"kafka_offset":9007199254740993}')
    tab.confirm("Reset offsets")
    tab.shows("No offsets have been committed yet.")
    tab.open("connectors")
    expect(tab.row("archive")).to_contain_text("stopped")


def test_sql_is_completed_run_live_and_shown_in_the_lineage(tab: ConsolePage, bootstrap: str) -> None:
    fill_topic(bootstrap, "rides", ['{"id": 9007199254740993, "city": "<b>Oslo</b>"}'])
    fill_topic(bootstrap, "walks", ['{"steps": 4711}'])
    with Admin(bootstrap) as admin:
        for number in range(6):
            admin.alter_group_offsets(f"app-{number}", {TopicPartition(name, 0): 0 for name in ("rides", "walks")})
    wait_until(lambda: ask(f"{tab.url}/api/v1/topics?q=walks")["total"], seconds=60, what="a sample with the topic")
    tab.open("sql")
    editor = tab.page.get_by_role("textbox", name="SQL")
    editor.fill("SELECT steps FROM walks EMIT CHANGES;")
    editor.press("Control+Enter")
    tab.shows("walks is a topic. Query it with FROM TOPIC 'walks'.")
    tab.click("walks")
    editor.press("Control+Enter")
    expect(tab.page.locator("main tbody td", has_text="4711")).to_have_count(1)
    editor.press("Control+a")
    editor.press("Backspace")
    editor.fill(
        "-- a comment; with a semicolon\n"
        "CREATE STREAM rides (id BIGINT, city STRING) WITH (KAFKA_TOPIC='rides', VALUE_FORMAT='JSON');\n"
        "CREATE STREAM named AS SELECT * FROM rides WHERE city <> ';';"
    )
    editor.press("Control+Enter")
    tab.page.locator("summary", has_text="NAMED").wait_for()
    editor.press("Control+a")
    editor.press("Backspace")
    editor.press_sequentially("SELECT * FROM rid")
    tab.page.get_by_role("option", name=re.compile("^RIDES")).click()
    editor.press_sequentially(" EMIT CHANGES;")
    editor.press("Control+Enter")
    cells = tab.page.locator("main tbody td")
    expect(cells).to_have_text(["9007199254740993", "<b>Oslo</b>"])
    with Producer(bootstrap) as producer:
        producer.send("rides", b'{"id": 2}')
    expect(cells).to_have_text(["2", "null", "9007199254740993", "<b>Oslo</b>"])

    def query_types() -> list[str]:
        (shown,) = ask(f"{tab.url}/api/v1/sql/statements", {"sql": "SHOW QUERIES;"})
        return sorted(query["queryType"] for query in shown["queries"])

    assert query_types() == ["PERSISTENT", "PUSH"]
    tab.click("Stop")
    wait_until(lambda: query_types() == ["PERSISTENT"], seconds=60, what="the push query to end")
    tab.open("sql?tab=queries")
    tab.page.get_by_role("link", name="CSAS_NAMED").click()
    expect(tab.page.locator(".node .name")).to_contain_text(["CSAS_NAMED", "NAMED", "rides"])
    tab.open("lineage")
    tab.page.locator(".edge .lag").nth(11).wait_for()
    assert tab.page.locator(".lineage").evaluate(OVERLAPPED_LABELS) == []


def test_skipped_records_and_watermarks_of_queries_are_shown(tab: ConsolePage, bootstrap: str) -> None:
    fill_topic(bootstrap, "taps", ['{"gate": "north"}', '{"gate": null}'])
    tab.open("sql")
    editor = tab.page.get_by_role("textbox", name="SQL")
    counts = "SELECT gate, COUNT(*) FROM taps WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY gate EMIT CHANGES;"
    editor.fill(
        f"CREATE STREAM taps (gate STRING) WITH (KAFKA_TOPIC='taps', VALUE_FORMAT='JSON');"
        f"CREATE TABLE gates AS {counts} {counts}"
    )
    editor.press("Control+Enter")
    expect(tab.page.locator("main")).to_contain_text("the result is incomplete: 1 record was skipped (null key: 1)")
    tab.click("Stop")
    tab.page.get_by_text("Running queries").click()
    query = tab.page.locator("tr", has_text="CTAS_GATES")
    expect(query).to_contain_text("Skipped 1 record (null key: 1), the last at taps-0, offset 1")
    query.get_by_text("Tasks").click()
    expect(query).to_contain_text("Held back by")
    expect(query).to_contain_text("1_0")


def test_a_topic_is_searched_by_a_sql_condition(tab: ConsolePage, bootstrap: str) -> None:
    fill_topic(bootstrap, "fares", [f'{{"fare": {number}}}' for number in range(10_050)])
    tab.open("topics/fares")
    tab.fill(**{"in": "sql", "q": "fare IN (3, 10020) -- two"})
    tab.click("Search")
    tab.shows("searched 10,050 of 10,050")
    expect(tab.page.locator("tr.record .cell")).to_have_text(["3", "10020"])
    tab.fill(q="price > 1")
    tab.click("Search")
    expect(tab.page.get_by_role("alert")).to_contain_text("PRICE")
    for condition, error in (("fare >", "the condition is incomplete: expected"), ("fare > > 1", "column 8: expected")):
        tab.fill(q=condition)
        tab.click("Search")
        expect(tab.page.get_by_role("alert")).to_contain_text(error)


def test_users_and_their_acls(tab: ConsolePage) -> None:
    tab.open("users")
    tab.act("user.set-password")
    tab.fill(name="alice", password="secret")
    tab.confirm("Save")
    expect(tab.row("alice")).to_contain_text("SCRAM-SHA-512")
    tab.click("Create user")
    tab.fill(name="alice", password="other")
    tab.click("Save")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("The user alice exists.")
    tab.click("Cancel")
    tab.act("user.set-password", tab.row("alice"))
    tab.fill(password="other", mechanism="SCRAM-SHA-256")
    tab.confirm("Save")
    expect(tab.row("alice")).to_contain_text("SCRAM-SHA-256")
    tab.act("user.delete")
    # A row that appears above must not take over the open dialog.
    assert tab.page.request.put(f"{tab.url}/api/v1/users/adam", data={"password": "secret"}).ok
    tab.shows("adam")
    tab.confirm("Delete user")
    expect(tab.page.locator("main tbody td:first-child")).to_have_text(["adam"])
    tab.act("user.delete")
    tab.confirm("Delete user")
    tab.shows("No SCRAM users.")

    tab.open("acls")
    tab.act("acl.create")
    tab.fill(principal="User:alice", purpose="consumer", name="orders", group="billing")
    tab.click("Preview")
    tab.confirm("Create")
    expect(tab.page.locator("main tbody tr")).to_have_count(3)
    tab.act("acl.delete", tab.row("billing"))
    tab.confirm("Delete ACL")
    expect(tab.page.locator("main tbody code")).to_have_text(["orders", "orders"])


def test_quotas(tab: ConsolePage) -> None:
    if tab.page.request.get(f"{tab.url}/api/v1/quotas").status == 501:
        pytest.skip("this cluster has no client quotas")
    tab.open("quotas")
    tab.act("quota.set")
    tab.fill(user="<default>", producer_byte_rate="fast", **{"client-id": "batch"})
    tab.click("Save")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("producer_byte_rate: 'fast' is not a size")
    tab.fill(producer_byte_rate="1 MiB")
    tab.confirm("Save")
    expect(tab.row("user <default>")).to_contain_text("1 MiB/s")
    tab.click("Edit")
    tab.fill(producer_byte_rate="")
    tab.confirm("Save")
    tab.shows("No quotas.")
