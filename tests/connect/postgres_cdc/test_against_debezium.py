"""Debezium and Ottla capture the same database. Their topics, keys, values, schemas and headers must be equal."""

import json
import re
import struct
from collections.abc import Iterator
from typing import Any

import pytest

import oracle
from harness.debezium import Event, running_debezium
from harness.debezium.comparison import as_event, differences
from harness.postgres import Postgres
from harness.postgres_cdc import scenario
from harness.postgres_cdc.database import CdcDatabase, changes, read_until
from ottla.connect.api import SourceRecord

CLOCK = ("ts_ms", "ts_us", "ts_ns")
DELIBERATE = re.compile(
    r"""
    types.value.payload.after.name:\ 'a\ name'\ !=\ None  # Debezium streams null for the type `name`,
    | toasted.value.payload.after.b:\ '__debezium_unavailable_value'\ !=\ None  # and for a TOAST value in Base64.
    | \.(interval|xml|name|money)\[]:.*!=\ 'absent'  # It omits these even with include.unknown.datatypes.
    | \.(c9|v).parameters.*(length|scale):  # It describes a plain `numeric` differently after the snapshot.
    | generated\.value\..*\.twice:\ 'absent'  # It has a generated column in the snapshot, although the stream lacks it.
    | varbit  # It drops leading zeros.
    """,
    re.VERBOSE,
)


class Run:
    def __init__(self, database: CdcDatabase) -> None:
        self.database = database
        self.theirs: dict[str, list[Event]] = {}
        self.ours: dict[str, list[Event]] = {}


@pytest.fixture
def run(server: Postgres, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    try:
        oracle.require_java()
        oracle.jar_set("debezium", fetch=False)
    except oracle.OracleMissing as missing:
        pytest.skip(str(missing))
    with CdcDatabase(server, server.create_database()) as database:
        database.sql(f"{scenario.BEFORE} CREATE PUBLICATION dbz_publication FOR ALL TABLES")
        common = {"event.processing.failure.handling.mode": "warn"}
        configs = {name: database.config(common | settings) for name, settings in scenario.CONFIGS.items()}
        java = {
            name: config | {"slot.name": f"java_{name}", "poll.interval.ms": "100"} for name, config in configs.items()
        }
        with running_debezium(java, tmp_path_factory.mktemp("debezium")) as debezium:
            sources = {name: database.source(config | {"slot.name": name}) for name, config in configs.items()}
            ours = {name: read_until(source, lambda new: has_end(new, 1)) for name, source in sources.items()}
            for name in configs:
                debezium.wait_for(name, lambda event: is_end(event, 1))
            for transaction in scenario.CHANGES:
                database.sql(transaction)
            for name, source in sources.items():
                ours[name] += read_until(source, lambda new: has_end(new, 2))
                source.close()
                debezium.wait_for(name, lambda event: is_end(event, 2))
        result = Run(database)
        result.theirs = debezium.events
        result.ours = {name: [as_event(record) for record in records] for name, records in ours.items()}
        yield result


@pytest.mark.timeout(300)
def test_the_connector_can_replace_debezium(run: Run) -> None:
    # One test, because each pytest worker that got a part of it would start a JVM.
    found = [f"{name}: {line}" for name in scenario.CONFIGS for line in unexpected_differences(run, name)[:20]]
    assert not found, "\n".join(found)
    check_notifications(run)
    check_resumption_within_a_transaction(run)


def unexpected_differences(run: Run, name: str) -> list[str]:
    ours, theirs = comparable(run.ours[name]), comparable(run.theirs[name])
    assert len(theirs) >= 4
    found = [] if len(ours) == len(theirs) else [f"{len(ours)} events instead of {len(theirs)}"]
    for our, their in zip(ours, theirs, strict=False):
        found += differences(our, their, their["topic"])
    return [line for line in dict.fromkeys(found) if not DELIBERATE.search(line)]


def check_notifications(run: Run) -> None:
    ours, theirs = (
        {event["value"]["payload"]["type"]: event for event in events["renamed"] if is_initial_notification(event)}
        for events in (run.ours, run.theirs)
    )
    assert list(ours) == ["STARTED", "TABLE_SCAN_COMPLETED", "COMPLETED"]
    for kind, our in ours.items():
        assert [our[part]["schema"] for part in ("key", "value")] == [
            theirs[kind][part]["schema"] for part in ("key", "value")
        ]
        assert (
            our["value"]["payload"]["additional_data"].items()
            <= theirs[kind]["value"]["payload"]["additional_data"].items()
        )


def is_initial_notification(event: Event) -> bool:
    return event["topic"] == "notifications" and event["value"]["payload"]["aggregate_type"] == "Initial Snapshot"


def check_resumption_within_a_transaction(run: Run) -> None:
    inserted = next(event for event in run.theirs["plain"] if event["value"]["payload"]["after"].get("name") == "Cy")
    run.database.wait_until_slots_are_released()
    source = run.database.source({"slot.name": "java_plain"}, offsets=[(inserted["partition"], inserted["offset"])])
    operation, row = changes(source.read(1))[0]
    assert (operation, row["id"], row["age"]) == ("u", 1, 31)


def is_end(event: Event, number: int) -> bool:
    return event["topic"].endswith("end") and event["key"]["payload"] == {"id": number}


def has_end(records: list[SourceRecord], number: int) -> bool:
    return any(record.topic.endswith("end") and record.key == {"id": number} for record in records)


def comparable(events: list[Event]) -> list[Event]:
    """Return the events up to the last change, without what depends on the clock, the slot or a Java hash table."""
    last = next(index for index, event in enumerate(events) if is_end(event, 2))
    kept = [event for event in events[: last + 1] if is_compared(event)]
    copies = [
        json.loads(json.dumps({part: event[part] for part in ("topic", "key", "value", "headers")})) for event in kept
    ]
    for event in copies:
        event["headers"].get("__debezium.context.runId", {}).pop("payload", None)
        if event["value"] is not None:
            normalize(event["value"]["payload"])
    return copies


def is_compared(event: Event) -> bool:
    """Debezium does not backfill after DDL, and it snapshots a partitioned table whose changes it does not stream."""
    source = event["value"]["payload"].get("source", {}) if event["value"] else {}
    is_backfill = source.get("snapshot") == "incremental"
    return event["topic"] != "notifications" and source.get("table") != "parted" and not is_backfill


def normalize(payload: dict[str, Any]) -> None:
    if "status" in payload:
        for collection in payload["data_collections"] or ():
            if "message" in collection["data_collection"].lower():  # Debezium has the address of a Java object.
                collection["data_collection"] = "message"
        (payload["data_collections"] or []).sort(key=str)
        return
    source = payload.get("source", {})
    varying = [*CLOCK, "lsn", "txId", "sequence"] if source.get("snapshot") else CLOCK if not source.get("txId") else ()
    for part, names in ((payload, CLOCK), (source, varying)):
        part.update({name: type(part[name]).__name__ for name in names if name in part})
    row = payload.get("after") or {}
    if isinstance(row.get("hstore"), str):
        row["hstore"] = json.loads(row["hstore"])
    if isinstance(row.get("real"), float):  # Java writes 1.4E-45 for PostgreSQL's 1e-45.
        row["real"] = struct.pack("f", row["real"]).hex()
