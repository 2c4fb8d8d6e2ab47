"""Debezium and Ottla capture the same database. Their topics, keys, values, schemas and headers must be equal."""

import json
import re
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import oracle
from harness.debezium import Event, running_debezium
from harness.debezium.comparison import as_event, differences
from harness.mysql_cdc import scenario
from harness.mysql_cdc.database import CdcDatabase, read_until
from harness.mysql_cdc.servers import MYSQL
from ottla.connect.api import SourceRecord

CLOCK = ("ts_ms", "ts_us", "ts_ns")
DELIBERATE: tuple[str, ...] = (
    r"\.year: 0 != (1900|2000)",  # Debezium turns the zero year into these.
    r"""\.c9\.default\w*: "it's" != "it''s\"""",  # It leaves the quote in a default doubled.
    r"_streamed.*\.(boolean|c3)\b",  # It has a second type for a BOOLEAN whose DDL it has seen.
    r"_streamed.*\.real\.type: 'double' != 'float'",  # It rounds a REAL whose DDL it has seen.
    r"_streamed.*\.(float\(30\)|national_varchar\(5\))\.(jdbcType|charsetName)",  # Ours are as the server stores them.
    r"'(?P<instant>\S+:\d\d(\.\d+)?)\.?0+Z' != '(?P=instant)Z'",  # Its snapshots drop a TIMESTAMP's trailing zeros.
)
if MYSQL:
    DELIBERATE += (
        r"""\.c23\.default\w*: '2020-01-01.21:34:05|ddl: "CREATE TABLE `defaults`""",  # It shifts this by a time zone.
        r"\.c26\.(autoIncremented|generated): False",  # It takes ON UPDATE for AUTO_INCREMENT.
        r"\.(before|after)\.json: ",  # It writes JSON in the stream without the server's spaces.
    )
else:
    DELIBERATE += (r"\.(doc|comment): .*'(a, comment|Who)'",)  # It inverts include.schema.comments.


@pytest.mark.servers(None)
def test_events_equal_those_of_debezium_whose_offsets_can_be_resumed(database: CdcDatabase, tmp_path: Path) -> None:
    try:
        oracle.require_java()
        oracle.jar_set("debezium", fetch=False)
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))
    database.sql(scenario.SESSION, *scenario.BEFORE)
    common = {
        "schema.history.internal": "io.debezium.relational.history.MemorySchemaHistory",
        "include.schema.changes": "true",
    }
    java = {name: database.config(common | settings) for name, settings in scenario.CONFIGS.items()}
    with running_debezium(java, tmp_path) as debezium:
        sources = {name: database.source(common | settings) for name, settings in scenario.CONFIGS.items()}
        ours = {name: read_until(source, partial(is_last_record, 1)) for name, source in sources.items()}
        for name in java:
            debezium.wait_for(name, partial(is_last_event, 1))
        database.sql(*scenario.CHANGES)
        for name, source in sources.items():
            ours[name] += read_until(source, partial(is_last_record, 2))
            debezium.wait_for(name, partial(is_last_event, 2))
    found = [line for name in java for line in compare(name, ours[name], debezium.events[name])]
    unexpected = [line for line in dict.fromkeys(found) if not re.search("|".join(DELIBERATE), line)]
    assert not unexpected, "\n".join(unexpected[:200])

    database.sql("INSERT INTO zz_end VALUES (3)")
    last = debezium.events["plain"][-1]
    resumed = database.source(offsets=[(last["partition"], last["offset"])])
    assert [record.key for record in read_until(resumed, partial(is_last_record, 3))] == [{"id": 2}, {"id": 3}]


def is_last_event(number: int, event: Event) -> bool:
    return event["topic"].endswith("end") and event["key"]["payload"] == {"id": number}


def is_last_record(number: int, record: SourceRecord) -> bool:
    return record.topic.endswith("end") and record.key == {"id": number}


def compare(name: str, records: list[SourceRecord], events: list[Event]) -> list[str]:
    ours, theirs = comparable([as_event(record) for record in records]), comparable(events)
    assert len(theirs) > 40
    found = [] if len(ours) == len(theirs) else [f"{name}: {len(ours)} events instead of {len(theirs)}"]
    for our, their in zip(ours, theirs, strict=False):
        found += differences(our, their, f"{name}:{their['topic']}")
    return found


def comparable(events: list[Event]) -> list[Event]:
    """Return the events up to the last change, without what depends on the clock or a Java hash table."""
    last = next(index for index, event in enumerate(events) if is_last_event(2, event))
    parts = ("topic", "key", "value", "headers")
    copies = [json.loads(json.dumps({part: event[part] for part in parts})) for event in events[: last + 1]]
    for event in copies:
        event["headers"].get("__debezium.context.runId", {}).pop("payload", None)
        if event["value"] is not None:
            normalize(event["value"]["payload"])
    return copies


def normalize(payload: dict[str, Any]) -> None:
    if "status" in payload:
        (payload["data_collections"] or []).sort(key=str)
        if not MYSQL:  # Debezium gives BEGIN and END the time of the event before them.
            del payload["ts_ms"]
        return
    source = payload["source"]
    for part in (payload, source) if source["snapshot"] else (payload,):
        part.update({name: type(part[name]).__name__ for name in CLOCK if name in part})
    payload["tableChanges"] = {change["id"]: change for change in payload.get("tableChanges", ())}
    for change in payload["tableChanges"].values():
        if change["table"]:
            change["table"]["columns"] = {column["name"]: column for column in change["table"]["columns"]}
