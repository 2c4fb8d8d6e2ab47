"""The record browser in a real browser: producing again, searching, decoding, selecting and downloading."""

from __future__ import annotations

import json
from base64 import b64decode
from decimal import Decimal
from pathlib import Path
from typing import Any

import msgspec

from harness import names
from harness.browser import ConsolePage, console_tab, expect
from ottla.client import ConfigResource, ConsumerRecord, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from ottla.formats import AvroSerializer, SchemaDeserializer

VALUES = "tr.record .value"
WHOLE_VALUES = "columns=,"
PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
FIELDS = [{"name": "id", "type": "long"}, {"name": "item", "type": "string"}, {"name": "price", "type": PRICE}]
SALE = json.dumps({"type": "record", "name": "Sale", "fields": FIELDS})
PROTO_FILES = {
    "order.proto": """syntax = "proto3"; package shop; import "common/money.proto";
        message Key { string id = 1; } message Order { string item = 1; Money price = 2; }""",
    "money.proto": 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }',
}


def stored(platform: dict[str, str], topic: str, partition: int, count: int) -> list[ConsumerRecord]:
    with Consumer(platform["bootstrap"], fetch_max_wait_ms=10) as consumer:
        consumer.assign({TopicPartition(topic, partition): 0})
        return list(consumer.get_many(count, 60))


def produce_again(tab: ConsolePage, topic: str, offset: int) -> None:
    """Open the dialog for a record."""
    tab.open(f"topics/{topic}?from=offset&at={offset}")
    first = tab.page.locator("tr.record").first
    expect(first.locator("td").nth(2)).to_have_text(str(offset))
    first.click()
    tab.act("record.produce", within=tab.page.locator("tr.opened").first)
    tab.dialog.locator("[name=value]").wait_for()


def search(tab: ConsolePage, text: str, scope: str = "all") -> None:
    tab.fill(**{"in": scope, "q": text})
    tab.click("Search")


def downloaded(tab: ConsolePage, link: str) -> list[Any]:
    with tab.page.expect_download() as download:
        tab.page.get_by_role("link", name=link, exact=True).click()
    return [json.loads(line) for line in Path(download.value.path()).read_text().splitlines()]


def test_a_record_that_is_not_edited_keeps_its_bytes_and_its_partition(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer
) -> None:
    topic = admin.create_topic(names.unique("copied"), partitions=6).name
    headers = [("a", b"1"), ("a", None), ("a", b""), ("raw", b"\xff\x00"), ("[x=", b" two\nlines "), ("n\udcff", b"=")]
    contents = [
        (b"ann", b'\xef\xbb\xbf\n{"id": 9007199254740993, "price": 1.10}\n', headers),
        (b"", b"one\r\ntwo", []),
        (None, b"", []),
        (b"\xff\x00", None, []),
    ]
    for key, value, own in contents:
        producer.send(topic, value, key=key, headers=own, partition=3)
    for offset in range(len(contents)):
        produce_again(tab, topic, offset)
        expect(tab.dialog.get_by_role("status")).to_have_count(0)
        tab.confirm("Send")
    copies = stored(platform, topic, 3, 2 * len(contents))[len(contents) :]
    assert [(copy.key, copy.value, list(copy.headers)) for copy in copies] == contents


def test_a_changed_key_or_partition_is_pointed_out(tab: ConsolePage, admin: Admin, producer: Producer) -> None:
    topic = admin.create_topic(names.unique("rekeyed"), partitions=6).name
    by_key = producer.send(admin.create_topic(names.unique("hashed"), partitions=6).name, b"", key=b"bob").partition
    original = (by_key + 1) % 6
    producer.send(topic, b"first", key=b"ann", partition=original)
    produce_again(tab, topic, 0)
    warning = tab.dialog.get_by_role("status")
    tab.fill(key="bob")
    expect(warning).to_contain_text(f"The key has changed, but the record still goes to partition {original}")
    tab.fill(key="ann", partition="")
    expect(warning).to_contain_text(f"The original is in partition {original}")
    tab.fill(key="bob")
    expect(warning).to_have_count(0)
    tab.confirm("Send")
    expect(tab.page.locator(".toast")).to_contain_text(f"Produced to partition {by_key} ")


def test_a_record_with_a_schema_is_edited_as_json(
    tab: ConsolePage, platform: dict[str, str], producer: Producer, topic: str
) -> None:
    registry = platform["registry"]
    sale = {"id": 2**63 - 1, "item": "tea", "price": Decimal("1234567890123456789012345678.90")}
    key = AvroSerializer(registry, '"string"', subject=f"{topic}-key")("anna")
    value = AvroSerializer(registry, SALE, subject=f"{topic}-value")(sale)
    producer.send(topic, value, key=key)
    later = json.loads(SALE) | {"fields": [*FIELDS, {"name": "tax", "type": "int", "default": 0}]}
    AvroSerializer(registry, json.dumps(later), subject=f"{topic}-value")(sale)
    produce_again(tab, topic, 0)
    expect(tab.dialog.locator("[name=key]")).to_have_value('"anna"')
    text = tab.dialog.locator("[name=value]").input_value()
    tab.fill(value=text.replace('"tea"', "7"), key='"bert"')
    tab.click("Send")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("/item: 7 is not a valid string")
    tab.fill(value=text.replace("tea", "salt"))
    tab.confirm("Send")
    edited = stored(platform, topic, 0, 2)[1]
    read = SchemaDeserializer(registry)
    assert (read(edited.key), read(edited.value), edited.value[:5]) == ("bert", sale | {"item": "salt"}, value[:5])


def test_a_new_record_has_the_chosen_formats_and_headers(
    tab: ConsolePage, platform: dict[str, str], topic: str
) -> None:
    tab.open(f"topics/{topic}")
    tab.act("record.produce")
    tab.fill(value="{", value_format="json", key="/wA=", key_format="base64", headers='a=b\n["a", null]')
    tab.click("Send")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("The value is not valid JSON")
    tab.fill(value='{"n": 1.10}')
    tab.confirm("Send")
    (record,) = stored(platform, topic, 0, 1)
    assert (record.key, record.value, record.headers) == (b"\xff\x00", b'{"n": 1.10}', (("a", b"b"), ("a", None)))


def test_text_that_is_copied_from_an_opened_record_finds_it(tab: ConsolePage, producer: Producer, topic: str) -> None:
    value = rb'{"id":2,"url":"http:\/\/a","who":{"city":"Z\u00fcrich\n\ud83d\ude42","tags":["a",[]]}}'
    producer.send(topic, value, key=b"wanted", headers=[("trace", b"\xff\x01"), ("gone", None)])
    producer.send(topic, b"wanted", key=b"other")
    tab.open(f"topics/{topic}")
    tab.row("Zürich").click()
    blocks = tab.page.locator("tr.opened pre")
    expect(blocks).to_have_count(3)
    _, shown_value, shown_headers = blocks.all_inner_texts()
    searches = [(shown_value, "value", "wanted"), ("wanted", "value", "other"), (shown_headers, "headers", "wanted")]
    for text, scope, key in searches:
        search(tab, text, scope)
        expect(tab.page.locator("tr.record .key")).to_have_text([key])
    tab.shows("1 record shown · searched 2 of 2 offsets")


def test_a_field_that_one_record_has_is_found_by_a_sql_condition(
    tab: ConsolePage, producer: Producer, topic: str
) -> None:
    rare = '{"id":600,"refund":{"cents":250}}'
    producer.send_many(topic, [rare.encode() if n == 600 else b'{"id":%d}' % n for n in range(1_200)])
    producer.flush()
    tab.open(f"topics/{topic}?{WHOLE_VALUES}")
    search(tab, "refund->cents > 100", "sql")
    tab.shows("searched 1,200 of 1,200 offsets")
    expect(tab.page.locator(VALUES)).to_have_text([rare])


def test_a_field_of_an_earlier_schema_is_found_by_a_sql_condition(
    tab: ConsolePage, platform: dict[str, str], producer: Producer, topic: str
) -> None:
    for fields in ({"id": 1, "coupon": 7}, {"id": 2}):
        schema = {"type": "record", "name": "Sale", "fields": [{"name": name, "type": "int"} for name in fields]}
        producer.send(topic, AvroSerializer(platform["registry"], json.dumps(schema), subject=f"{topic}-value")(fields))
    tab.open(f"topics/{topic}?{WHOLE_VALUES}")
    search(tab, "coupon = 7", "sql")
    tab.shows("searched 2 of 2 offsets")
    expect(tab.page.locator(VALUES)).to_have_count(1)


def test_message_pack_is_decoded_searched_and_downloaded(tab: ConsolePage, producer: Producer, topic: str) -> None:
    packed = msgspec.msgpack.encode({"item": "tea"})
    producer.send(topic, packed)
    producer.send(topic, b"no")
    tab.open(f"topics/{topic}?{WHOLE_VALUES}")
    tab.page.get_by_label("Decode values").select_option("msgpack")
    expect(tab.page.locator(VALUES)).to_have_text(["not valid MessagePack: 6e 6f", '{"item":"tea"}'])
    search(tab, '"item": "tea"')
    expect(tab.page.locator(VALUES)).to_have_text(['{"item":"tea"}'])
    assert [line["value"] for line in downloaded(tab, "NDJSON")] == ['{"item":"tea"}']
    assert [b64decode(line["value"]) for line in downloaded(tab, "Base64")] == [packed]


def test_protobuf_is_decoded_with_chosen_files(tab: ConsolePage, producer: Producer, topic: str) -> None:
    def choose(files: dict[str, str]) -> None:
        uploads = [{"name": name, "mimeType": "text/plain", "buffer": text.encode()} for name, text in files.items()]
        tab.dialog.locator("[name=files]").set_input_files(uploads)

    producer.send(topic, b"\x0a\x03tea\x12\x02\x08\x05", key=b"\x0a\x01a")
    tab.open(f"topics/{topic}?{WHOLE_VALUES}")
    tab.page.get_by_label("Decode values").select_option("files")
    choose({"broken.proto": "message {"})
    expect(tab.dialog.get_by_role("alert")).to_contain_text("broken.proto: ")
    choose({"order.proto": PROTO_FILES["order.proto"]})
    expect(tab.dialog.get_by_role("status")).to_contain_text("common/money.proto")
    choose(PROTO_FILES)
    tab.dialog.locator("option", has_text="shop.Money").first.wait_for(state="attached")
    tab.fill(value_message="shop.Order", key_message="shop.Key")
    tab.act("record.decode-protobuf")
    decoded = ['{"id":"a"}', '{"item":"tea","price":{"cents":5}}']
    expect(tab.page.locator("tr.record .data")).to_have_text(decoded)

    # Other uploads displace these files on the server, so the page has to send them again.
    tab.click("Pause")
    for number in range(20):
        tab.page.request.post(f"{tab.url}/api/v1/proto", data={"files": {"a.proto": f"message M{number} {{}}"}})
    tab.page.reload()
    expect(tab.page.locator("tr.record .data")).to_have_text(decoded)
    tab.page.get_by_label("Decode values").select_option("hex")
    expect(tab.page.locator("tr.record .data")).to_have_text([decoded[0], "0a 03 74 65 61 12 02 08 05"])


def test_records_are_selected_by_start_partition_and_isolation(
    tab: ConsolePage, platform: dict[str, str], admin: Admin, producer: Producer
) -> None:
    topic = admin.create_topic(names.unique("selected"), partitions=2).name
    day_ms = 86_400_000
    producer.send(topic, b"old", partition=0, timestamp_ms=10 * day_ms)
    producer.send(topic, b"middle", partition=1, timestamp_ms=20 * day_ms)
    with Producer(platform["bootstrap"], transactional_id=topic) as transactional:
        transactional.begin_transaction()
        transactional.send(topic, b"aborted", partition=0, timestamp_ms=30 * day_ms)
        transactional.abort_transaction()
    tab.open(f"topics/{topic}")
    values = tab.page.locator(VALUES)
    expect(values).to_have_text(["aborted", "middle", "old"])
    tab.page.get_by_label("Start", exact=True).select_option("start")
    expect(values).to_have_text(["old", "middle", "aborted"])
    tab.open(f"topics/{topic}?from=time&at={15 * day_ms}")  # A link of release 0.4.0.
    expect(values).to_have_text(["middle", "aborted"])
    tab.click("All times")
    expect(values).to_have_text(["old", "middle", "aborted"])
    tab.page.get_by_label("Start", exact=True).select_option("offset")
    tab.page.get_by_label("Offset", exact=True).fill("1")
    tab.page.keyboard.press("Enter")
    expect(values).to_have_text(["aborted"])
    tab.page.get_by_label("Start", exact=True).select_option("start")
    tab.page.get_by_label("Committed only").check()
    expect(values).to_have_text(["old", "middle"])
    tab.page.get_by_label("Partition", exact=True).select_option("1")
    expect(values).to_have_text(["middle"])
    tab.row("middle").click()
    tab.page.get_by_role("link", name="Link to this record").click()
    expect(tab.page).to_have_url(f"{tab.url}/#/topics/{topic}?from=offset&at=0&partition=1")
    expect(values).to_have_text(["middle"])


def test_a_record_links_to_the_history_of_its_key(tab: ConsolePage, admin: Admin, producer: Producer) -> None:
    topic = names.unique("accounts")
    admin.create_topic(topic, partitions=1)
    for key, value in ((b"ann", b"opened"), (b"anna", b"other"), (b"ann", b"deposited")):
        producer.send(topic, value, key=key)
    tab.open(f"topics/{topic}")
    search(tab, "anna", "history")
    expect(tab.page.locator(VALUES)).to_have_text(["other"])
    tab.shows("has no key index")

    admin.alter_configs({ConfigResource("topic", topic): {"ottla.key.index": "true"}})
    tab.open(f"topics/{topic}")
    tab.row("deposited").click()
    tab.page.get_by_role("link", name="History of this key").click()
    tab.shows("from the key index")
    expect(tab.page.locator("[name=in]")).to_have_value("history")
    producer.send(topic, b"closed", key=b"ann")
    expect(tab.page.locator(VALUES)).to_have_text(["closed", "deposited", "opened"])


def test_fields_are_columns_that_the_user_chooses(tab: ConsolePage, producer: Producer, topic: str) -> None:
    for value in (
        b'{"id": 9007199254740993, "who": null, "a.b,c": "<b>x</b>", "never": null}',
        b"not JSON",
        b'{"id": 2, "who": {"city": "Z\\u00fcrich", "tags": ["a"]}, "price": 1.10, "never": null}',
    ):
        producer.send(topic, value)
    tab.open(f"topics/{topic}")
    headings, cells = tab.page.locator(".records th.cell"), tab.page.locator("tr.record .data")
    expect(headings).to_have_text(["id", "who.city", "who.tags", "price", '"a.b,c"'])
    expect(cells).to_have_text(
        ["2", "Zürich", '["a"]', "1.10", "", "not JSON", "9007199254740993", "", "", "", "<b>x</b>"]
    )

    tab.page.get_by_label("Columns: 5 of 6").press("Enter")
    tab.click("Whole value")
    expect(tab.page.locator(VALUES)).to_have_count(3)
    for name in ('"a.b,c"', "never", "who.city"):
        tab.page.get_by_role("checkbox", name=name).press("Space")
    tab.page.keyboard.press("Escape")
    expect(tab.page.get_by_role("group", name="Columns")).to_be_hidden()
    tab.page.reload()
    expect(headings).to_have_text(['"a.b,c"', "never", "who.city"])
    expect(cells).to_have_text(["", "null", "Zürich", "not JSON", "<b>x</b>", "null", ""])
    tab.page.get_by_label("Columns: 3 of 6").click()
    tab.click("Default")
    expect(headings).to_have_count(5)


def test_a_time_range_that_has_ended_is_not_followed(tab: ConsolePage, producer: Producer, topic: str) -> None:
    producer.send(topic, b"tea", timestamp_ms=1000)
    producer.flush()
    for to_time, buttons in ((10**14, 1), (2000, 0)):
        tab.open(f"topics/{topic}?to_time={to_time}")
        expect(tab.page.locator("tr.record")).to_have_count(1)
        expect(tab.page.get_by_role("button", name="Pause")).to_have_count(buttons)


def test_a_time_range_holds_for_pages_searches_and_downloads(
    browser: Any, platform: dict[str, str], producer: Producer, topic: str
) -> None:
    # One record a second from 05:30 in Kolkata on. The first and the last record are out of order.
    seconds = [500, *range(100), 15]
    for second in seconds:
        producer.send_soon(topic, b'{"n": %d}' % second, timestamp_ms=1_767_225_600_000 + second * 1000)
    producer.flush()
    wanted = [str(second) for second in seconds if 10 <= second < 80]
    with console_tab(browser, platform["console"], timezone_id="Asia/Kolkata") as tab:
        cells = tab.page.locator("tr.record .cell")
        tab.open(f"topics/{topic}")
        tab.page.get_by_label("From time").fill("2026-01-01T05:30:10")
        tab.page.get_by_label("To time").fill("2026-01-01T05:31:20")
        expect(cells).to_have_text(wanted[:50])
        tab.page.reload()
        expect(tab.page.get_by_label("To time")).to_have_value("2026-01-01T05:31:20")
        tab.click("Load more")
        expect(cells).to_have_text(wanted)
        assert [str(json.loads(line["value"])["n"]) for line in downloaded(tab, "NDJSON")] == wanted
        search(tab, "5", "value")
        expect(cells).to_have_text([number for number in wanted if "5" in number])
        search(tab, "n < 11 OR n > 78", "sql")
        expect(cells).to_have_text(["10", "79"])
        tab.page.get_by_label("To time").fill("2026-01-01T05:30:05")
        tab.shows("the end of the time range must be after its start")
