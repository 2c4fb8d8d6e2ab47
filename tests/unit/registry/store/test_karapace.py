"""A topic that Karapace has written, or writes too. It prints every schema again: JSON with sorted keys, Protobuf in
its own layout. The records here follow its published source.
Covers: registry/store/version_lookup, registry/store/state."""

import json

import pytest
from tests.unit.registry.rest_client import Asked

from ottla.registry.cluster.group_protocol import read_assignment
from ottla.services.topic_machine import TopicRecord

SENT = {
    "AVRO": '{"type":"record","name":"A","fields":[{"name":"b","type":"int","default":1}]}',
    "JSON": '{"type":"object","properties":{"b":{"type":"string"},"a":{"type":"integer"}}}',
    "PROTOBUF": 'syntax = "proto3"; message A { int32 b = 1; }',
}
every_type = pytest.mark.parametrize("kind", SENT)


def karapace_writes(ask: Asked, kind: str, subject: str, number: int, *, deleted: bool = False) -> None:
    text = SENT[kind]
    if kind != "PROTOBUF":
        text = json.dumps(json.loads(text), sort_keys=True, separators=(",", ":"))
    key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
    value = {"subject": subject, "version": 1, "id": number, "schema": text, "deleted": deleted, "schemaType": kind}
    ask.subjects.apply(TopicRecord(json.dumps(key).encode(), json.dumps(value).encode()), 0)


def body(kind: str) -> dict[str, str]:
    return {"schema": SENT[kind], "schemaType": kind}


@every_type
def test_a_program_finds_the_schema_that_it_registered_with_karapace(kind: str) -> None:
    ask = Asked()
    karapace_writes(ask, kind, "a", 7)
    assert ask("POST", "/subjects/a", body(kind))[1].get("id") == 7
    assert ask("POST", "/subjects/a/versions", body(kind))[1]["id"] == 7
    assert ask.records == []
    other = body(kind) | {"schema": SENT[kind].replace('"b"', '"c"').replace(" b ", " c ")}
    assert ask("POST", "/subjects/a", other)[1]["error_code"] == 40403


@every_type
def test_karapace_deletes_a_version_of_ours(kind: str) -> None:
    ask = Asked()
    ask("POST", "/subjects/a/versions", body(kind) | {"metadata": {"properties": {"owner": "ann"}}})
    karapace_writes(ask, kind, "a", 1, deleted=True)
    ask("POST", "/subjects/b/versions", {"schema": '"int"'})
    assert ask("GET", "/subjects")[1] == ["b"]


@every_type
def test_karapace_gives_an_id_of_ours_to_a_second_subject(kind: str) -> None:
    ask = Asked()
    ask("POST", "/subjects/a/versions", body(kind))
    karapace_writes(ask, kind, "b", 1)
    ask("DELETE", "/subjects/a")
    ask("DELETE", "/subjects/a?permanent=true")
    assert ask("GET", "/schemas/ids/1/subjects") == (200, ["b"])


def test_our_keys_have_the_order_that_karapace_expects() -> None:
    """After one key in another order it writes all keys in its old form, and its tombstones miss our records."""
    ask = Asked()
    ask("POST", "/subjects/a/versions", body("AVRO"))
    ask("DELETE", "/subjects/a")
    ask("DELETE", "/subjects/a?permanent=true")
    assert {tuple(json.loads(record.key)) for record in ask.records} == {
        ("keytype", "subject", "version", "magic"),
        ("keytype", "subject", "magic"),
        ("keytype", "magic"),
    }


def test_the_highest_id_is_read_under_its_earlier_key() -> None:
    ask = Asked()
    ask.subjects.apply(TopicRecord(b'{"magic":0,"keytype":"NOOP"}', b'{"id":7}'), 0)
    assert ask("POST", "/subjects/a/versions", body("AVRO"))[1]["id"] == 8


@pytest.mark.parametrize(("eligible", "primary"), [(True, "m-1"), (False, None)])
def test_an_instance_that_karapace_chooses_writes_only_if_it_may(eligible: bool, primary: str | None) -> None:
    identity = {"version": 2, "karapace_version": "6.2.0", "host": "a", "port": 8081, "master_eligibility": eligible}
    assignment = json.dumps({"master": "m-1", "master_identity": identity, "error": 0})
    assert read_assignment(assignment.encode()).primary == primary
