"""The records of `_schemas` as Confluent's registry writes them, and what else may be in the topic. Covers:
registry/store/records, registry/store/state."""

import pytest
from tests.unit.registry.rest_client import Asked

from ottla.services.topic_machine import TopicRecord

A = '{"type":"record","name":"A","fields":[]}'
RULE = {"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true", "tags": ["b", "a"]}
CONTRACT = {"metadata": {"properties": {"z": "1", "a": "2"}, "tags": {}}, "ruleSet": {"domainRules": [RULE]}}


def schema_key(subject: str, version: int, magic: int = 1) -> bytes:
    return b'{"keytype":"SCHEMA","subject":"%s","version":%d,"magic":%d}' % (subject.encode(), version, magic)


def schema_value(subject: str, version: int, number: int, text: str, rest: str = "") -> bytes:
    quoted = text.replace('"', '\\"')
    return f'{{"subject":"{subject}","version":{version},"id":{number},"schema":"{quoted}"{rest}}}'.encode()


WRITTEN = [
    (
        ("POST", "/subjects/a/versions", {"schema": A}),
        schema_key("a", 1),
        (
            b'{"subject":"a","version":1,"id":1,"md5":"K4XT1imAfgoAc//KdMmpRg==",'
            b'"schema":"{\\"type\\":\\"record\\",\\"name\\":\\"A\\",\\"fields\\":[]}","deleted":false}'
        ),
    ),
    (
        (
            "POST",
            "/subjects/b/versions",
            {"schema": "true", "schemaType": "JSON", "references": [{"name": "A", "subject": "a", "version": 1}]},
        ),
        schema_key("b", 1),
        (
            b'{"subject":"b","version":1,"id":2,"md5":"MD5","schemaType":"JSON","references":['
            b'{"name":"A","subject":"a","version":1}],"schema":"true","deleted":false}'
        ),
    ),
    (
        ("POST", "/subjects/c/versions", {"schema": '"int"', **CONTRACT}),
        schema_key("c", 1),
        (
            b'{"subject":"c","version":1,"id":3,"md5":"MD5","metadata":{"properties":{"a":"2","z":"1"}},"ruleSet":{"domainRules":'
            b'[{"name":"r","kind":"CONDITION","mode":"WRITE","type":"CEL","tags":["a","b"],"expr":"true","disabled":false}]},'
            b'"schema":"\\"int\\"","deleted":false}'
        ),
    ),
    (
        ("PUT", "/config", {"compatibility": "FULL"}),
        b'{"keytype":"CONFIG","magic":0}',
        b'{"compatibilityLevel":"FULL"}',
    ),
    (
        ("PUT", "/config/a", {"compatibility": "FULL"}),
        b'{"keytype":"CONFIG","subject":"a","magic":0}',
        b'{"subject":"a","compatibilityLevel":"FULL"}',
    ),
    (("DELETE", "/config/a", None), b'{"keytype":"CONFIG","subject":"a","magic":0}', None),
    (
        ("PUT", "/mode/c", {"mode": "READONLY"}),
        b'{"keytype":"MODE","subject":"c","magic":0}',
        b'{"subject":"c","mode":"READONLY"}',
    ),
    (
        ("DELETE", "/subjects/b", None),
        b'{"keytype":"DELETE_SUBJECT","subject":"b","magic":0}',
        b'{"subject":"b","version":1}',
    ),
    (("DELETE", "/subjects/b?permanent=true", None), schema_key("b", 1), None),
    (
        ("POST", "/subjects/:.x:a/versions", {"schema": A}),
        b'{"keytype":"CONTEXT","tenant":"default","context":".x","magic":0}',
        b'{"tenant":"default","context":".x"}',
    ),
]


def test_records_are_confluents_byte_for_byte() -> None:
    ask = Asked()
    for request, key, value in WRITTEN:
        before = len(ask.records)
        status, answer = ask(*request)
        assert status == 200, answer
        written = {record.key: record.value for record in ask.records[before:]}
        assert key in written, written
        found = written[key]
        if found is not None and b'"md5":"' in found and value is not None and b'"MD5"' in value:
            start = found.index(b'"md5":"') + 7
            found = found[:start] + b"MD5" + found[found.index(b'"', start) :]
        assert found == value


DAMAGED = [
    (b"", b"{}", "truncated"),
    (b"\xff\xfe", b"{}", "malformed"),
    (b'{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}', b"{", "truncated"),
    (schema_key("a", 1), b'{"subject":"a","version":1}', "missing required field"),
    (schema_key("a", 1), schema_value("b", 1, 1, "x"), "the value of another"),
    (b'{"keytype":"SOMETHING","magic":0}', b"{}", "unknown keytype 'SOMETHING'"),
    (b'{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}', b"[]", "Expected `object`"),
    (b'{"keytype":"CONFIG","magic":0}', b'{"compatibilityLevel":5}', "Expected"),
]


@pytest.mark.parametrize(("key", "value", "reason"), DAMAGED)
def test_a_damaged_record_is_reported_and_changes_nothing(key: bytes, value: bytes, reason: str) -> None:
    ask = Asked()
    ask("POST", "/subjects/a/versions", {"schema": A})
    with pytest.raises(ValueError, match=reason):
        ask.subjects.apply(TopicRecord(key, value), 1)
    assert ask("GET", "/subjects/a/versions/1")[1]["schema"] == A
    assert ask("POST", "/subjects/b/versions", {"schema": '"int"'})[1]["id"] == 2


def test_the_first_registries_wrote_other_keys() -> None:
    ask = Asked()
    ask.subjects.apply(TopicRecord(schema_key("a", 1, magic=0), schema_value("a", 1, 7, A)), 0)
    ask.subjects.apply(
        TopicRecord(b'{"keytype":"CONFIG","subject":null,"magic":0}', b'{"compatibilityLevel":"NONE"}'), 1
    )
    assert ask("GET", "/schemas/ids/7")[1]["schema"] == A
    assert ask("GET", "/config")[1] == {"compatibilityLevel": "NONE"}
    ask("DELETE", "/config")
    ask("DELETE", "/subjects/a")
    ask("DELETE", "/subjects/a?permanent=true")
    # With the old keys left, compaction would bring both back.
    removed = {record.key for record in ask.records if record.value is None}
    assert {schema_key("a", 1, magic=0), b'{"keytype":"CONFIG","subject":null,"magic":0}'} <= removed


def test_ids_that_another_registry_has_deleted_are_not_given_again() -> None:
    old = [TopicRecord(schema_key("a", 1), schema_value("a", 1, 7, A)), TopicRecord(schema_key("a", 1), None)]
    ask = Asked()
    for offset, record in enumerate(old):
        ask.subjects.apply(record, offset)
    # What an instance does at its start; compaction leaves nothing else.
    noted = ask.subjects.note_ids().records
    for one in (ask, other := Asked()):
        one.subjects.apply(noted[0], 2)
        assert not one.subjects.note_ids().records
    assert other("POST", "/subjects/b/versions", {"schema": '"int"'})[1]["id"] == 8


def test_a_reference_to_a_deleted_version_is_still_read() -> None:
    ask = Asked()
    ask.subjects.apply(TopicRecord(schema_key("a", 1), schema_value("a", 1, 1, A, ',"deleted":true')), 0)
    user = '{"type":"record","name":"U","fields":[{"name":"a","type":"A"}]}'
    references = ',"references":[{"name":"A","subject":"a","version":1}]'
    ask.subjects.apply(TopicRecord(schema_key("u", 1), schema_value("u", 1, 2, user, references)), 1)
    wider = user.replace('"A"}', '"A"},{"name":"b","type":"int","default":1}')
    body = {"schema": wider, "references": [{"name": "A", "subject": "a", "version": 1}]}
    assert ask("GET", "/schemas/ids/2?format=resolved")[1]["schema"] == user.replace('"A"', A)
    # Its next version can be compared with it, but may not refer to what is deleted.
    status, answer = ask("POST", "/subjects/u/versions", body)
    assert (status, answer["error_code"]) == (422, 42201)
    assert "version 1 of 'a' is deleted" in answer["message"]
    status, answer = ask("POST", "/subjects/u/versions", {"schema": wider.replace('"A"', A)})
    assert (status, answer.get("version")) == (200, 2), answer
    assert ask("DELETE", "/subjects/a?permanent=true")[1]["error_code"] == 42206
