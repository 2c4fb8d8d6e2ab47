"""The actions on groups, subjects and connectors that `test_console*.py` do not cover, and a cluster without ACLs."""

from __future__ import annotations

import json
import re
from pathlib import Path

from harness import names
from harness.browser import ConsolePage, expect
from harness.started import ask
from ottla.client import RejectRecord, ShareRecord, TopicPartition
from ottla.client.sync import Admin, Producer, ShareConsumer


def test_a_group_shows_what_it_loses(tab: ConsolePage, admin: Admin, producer: Producer, topic: str) -> None:
    group = names.unique("readers")
    producer.send_many(topic, [b"news"] * 5)
    producer.flush()
    admin.alter_group_offsets(group, {TopicPartition(topic, 0): 2})
    tab.open(f"groups/{group}")
    tab.act("group.reset")
    tab.fill(kind="end")
    tab.click("Preview")
    expect(tab.dialog).to_contain_text("The group will never read the records of 3 offsets.")
    tab.click("Cancel")
    tab.act("group.delete")
    expect(tab.dialog.locator("tbody td")).to_have_text([f"{topic}-0", "2", "3"])
    tab.confirm("Delete group")
    assert admin.group_offsets(group) == {}


def test_a_subject_gets_a_level_and_is_deleted(tab: ConsolePage, platform: dict[str, str]) -> None:
    registry = platform["registry"]
    subject = names.unique("counts")
    for schema in ('"int"', '"long"'):
        ask(f"{registry}/subjects/{subject}/versions", {"schema": schema})
    tab.open(f"schemas/{subject}")
    tab.shows("Version 2, schema ID")
    tab.act("schema.compatibility")
    tab.fill(compatibility="FULL")
    tab.confirm("Save")
    assert ask(f"{registry}/config/{subject}")["compatibilityLevel"] == "FULL"
    tab.act("subject.delete")
    expect(tab.dialog).to_contain_text("This deletes 2 versions (1, 2)")
    tab.confirm("Delete subject")
    assert subject not in ask(f"{registry}/subjects")


def test_the_life_of_a_pasted_connector(tab: ConsolePage, platform: dict[str, str], topic: str, tmp_path: Path) -> None:
    name = names.unique("pasted")
    url = f"{platform['connect']}/connectors"
    config = {
        "connector.class": "FileStreamSinkConnector",
        "topics": topic,
        "file": str(tmp_path / "out"),
        "tasks.max": 1,
    }
    tab.open("connectors?new=true")
    text = tab.page.get_by_label("Configuration")
    for refused, message in (
        ({"name": name, "config": config | {"name": "other"}}, '"name" differs'),
        ({"name": name, "config": config, "topics": "misplaced"}, 'topics is not supported next to "config"'),
        ({"name": name}, "Choose a plugin, or set connector.class."),
    ):
        text.fill(json.dumps(refused))
        tab.act("connector.save")
        expect(tab.page.get_by_role("alert")).to_contain_text(message)
    text.fill(json.dumps({"name": name, "config": config}))
    tab.act("connector.check")
    expect(tab.page.locator(".toast")).to_have_text("The configuration is valid.")
    tab.click("Show as form")
    expect(tab.page.locator("[name='tasks.max']")).to_have_value("1")
    tab.act("connector.save")
    task = tab.row("Task 0")
    expect(task).to_contain_text("running")
    assert ask(f"{url}/{name}/config") == config | {"name": name, "tasks.max": "1"}

    tab.act("connector.pause")
    expect(task).to_contain_text("paused")
    tab.act("connector.resume")
    expect(task).to_contain_text("running")
    tab.act("connector.restart-instance", task)
    expect(tab.page.locator(".toast")).to_have_text("Task 0 restarted.")
    with tab.page.expect_response(re.compile(r"/restart\?includeTasks=true")) as restart:
        tab.act("connector.restart")
    assert restart.value.ok
    expect(tab.page.locator(".toast")).to_have_text("Restart requested.")

    tab.open(f"connectors/{name}?tab=config")
    tab.fill(file=str(tmp_path / "other"))
    tab.act("connector.save")
    expect(task).to_contain_text("running")
    assert ask(f"{url}/{name}/config")["file"] == str(tmp_path / "other")
    tab.act("connector.delete")
    expect(tab.dialog).to_contain_text("deletes its 5 settings: connector.class, file, name, tasks.max, topics.")
    tab.confirm("Delete connector")
    assert name not in ask(url)


def test_a_cluster_without_an_authorizer_is_no_error(tab: ConsolePage) -> None:
    tab.open("acls")
    tab.shows("This cluster has no authorizer")
    expect(tab.page.locator("main").locator("button, [role=alert]")).to_have_count(0)


def test_a_share_group_is_reset_and_configured(tab: ConsolePage, admin: Admin, producer: Producer, topic: str) -> None:
    group = names.unique("workers")
    producer.send_many(topic, [b"job"] * 5)
    producer.flush()
    admin.alter_share_group_offsets(group, {TopicPartition(topic, 0): 2})
    tab.open(f"groups/{group}")
    tab.shows("In flight")
    expect(tab.row(topic).locator("td")).to_have_text([topic, "0", "2", "5", "3", "0"])
    tab.act("group.reset")
    tab.fill(kind="start")
    tab.click("Preview")
    expect(tab.dialog).to_contain_text("even those accepted before")
    tab.confirm("Reset")
    tab.open(f"groups/{group}?tab=config")
    tab.act("config.edit", tab.row("share.record.lock.duration.ms"))
    tab.fill(value="45s")
    tab.confirm("Save")
    expect(tab.row("share.record.lock.duration.ms")).to_contain_text("45000")
    tab.open(f"topics/{topic}")
    tab.act("topic.delete")
    expect(tab.dialog).to_contain_text(f"{group} (0 members, a backlog of 5 offsets)")


def test_dead_letters_are_shown_as_text_and_redriven(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer, topic: str
) -> None:
    group = names.unique("workers")
    schema = {"type": "record", "name": "Loan", "fields": [{"name": "book", "type": "string"}]}
    schema_id = ask(f"{platform['registry']}/subjects/{topic}-value/versions", {"schema": json.dumps(schema)})["id"]
    jobs = [b"\0" + schema_id.to_bytes(4) + b"\x08Emma", b"<b>bold</b>", b"third"]
    producer.send_many(topic, jobs)
    start = {"share.auto.offset.reset": "earliest"}
    with ShareConsumer(platform["bootstrap"], group=group, topics=[topic], group_config=start) as consumer:

        def reject(job: ShareRecord) -> None:
            if job.offset == 2:
                consumer.stop()
            raise RejectRecord("<img src=x onerror=alert(1)>")

        consumer.run(reject, concurrency=1, dead_letter_topic=f"dlq.{topic}")
    tab.open(f"groups/{group}?tab=dead-letters")
    expect(tab.row("Emma")).to_contain_text("RejectRecord: <img src=x onerror=alert(1)>")
    tab.row("<b>bold</b>").locator(".disclosure").click()
    tab.shows("in reject")
    assert tab.page.locator("main tbody").locator("b, img").count() == 0
    tab.row("Emma").get_by_role("checkbox").check()
    tab.act("dead-letters.redrive")
    expect(tab.dialog).to_contain_text(f"1 job to {topic}")
    tab.confirm("Redrive")
    tab.act("dead-letters.discard")
    expect(tab.dialog).to_contain_text("2 dead letters will be discarded.")
    tab.confirm("Discard")
    tab.shows("No dead letters wait.")
    assert admin.offsets(admin.describe_topics([topic])[0]) == {0: (0, 4)}
