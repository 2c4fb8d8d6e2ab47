"""Subjects, versions and ids, as commands and records change them. Covers: registry/store/subjects."""

from typing import Any

import pytest
from msgspec import structs

from ottla.registry.errors import RegistryError
from ottla.registry.schemas.schema import Reference, Schema
from ottla.registry.store.records import StoredSchema, write_schema
from ottla.registry.store.subjects import Draft, Subjects
from ottla.services.topic_machine import TopicRecord

TEXT, NUMBER = Draft(type="AVRO", text='"string"'), Draft(type="AVRO", text='"int"')


def normal(draft: Draft) -> Draft:
    """The same, to be stored in its normal form."""
    return structs.replace(draft, normalize=True)


def texts(subjects: Subjects, *numbers: int) -> list[str]:
    """The schemas that ids belong to."""
    return [subjects.by_id(number)[1].text for number in numbers]


class Registry:
    """Subjects with their topic."""

    def __init__(self) -> None:
        self.subjects = Subjects()
        self.records: list[TopicRecord] = []

    def __call__(self, decision: Any) -> Any:
        for record in decision.records:
            self.subjects.apply(record, len(self.records))
            self.records.append(record)
        return decision.response

    def delete(self, subject: str) -> None:
        """Delete a subject for good."""
        self(self.subjects.delete_subject(subject, permanent=False))
        self(self.subjects.delete_subject(subject, permanent=True))

    def restarted(self) -> "Registry":
        """Another instance, with the topic as compaction leaves it."""
        newest = {record.key: record for record in self.records}
        other = Registry()
        other.records = [record for record in self.records if record is newest[record.key] and record.value is not None]
        for offset, record in enumerate(other.records):
            other.subjects.apply(record, offset)
        return other


def test_an_id_is_gone_with_the_last_version_that_has_it() -> None:
    registry = Registry()
    subjects = registry.subjects
    first = registry(subjects.register("a", TEXT))
    assert registry(subjects.register("b", TEXT)).id == first.id
    registry.delete("a")
    assert texts(subjects, first.id) == [TEXT.text]
    registry(subjects.delete_subject("b", permanent=False))
    assert texts(subjects, first.id) == [TEXT.text]
    registry(subjects.delete_subject("b", permanent=True))
    with pytest.raises(RegistryError) as caught:
        subjects.by_id(first.id)
    assert caught.value.code == 40403
    # Data that was written with the old id must not be read with another schema.
    assert registry(subjects.register("a", NUMBER)).id == first.id + 1
    assert registry(subjects.register("b", TEXT)).id == first.id + 2


def test_an_id_is_never_given_again_also_after_compaction_and_a_restart() -> None:
    registry = Registry()
    registry(registry.subjects.register("a", TEXT))
    highest = registry(registry.subjects.register("b", NUMBER)).id
    # Confluent's registry writes this at each start.
    registry.records.append(TopicRecord(b'{"keytype":"NOOP","magic":0}', None))
    registry.delete("b")
    registry.records.append(TopicRecord(b'{"keytype":"NOOP","magic":0}', None))
    registry = registry.restarted()
    other = Draft(type="AVRO", text='"bytes"')
    assert registry(registry.subjects.register("b", other)).id == highest + 1
    registry(registry.subjects.delete_version("b", "1", permanent=False))
    registry(registry.subjects.delete_version("b", "1", permanent=True))
    registry = registry.restarted()
    assert registry(registry.subjects.register("b", NUMBER)).id == highest + 2


def test_a_schema_gets_the_id_and_version_that_are_wanted_or_is_refused() -> None:
    registry = Registry()
    subjects = registry.subjects
    with pytest.raises(RegistryError, match="not in import mode: id 77 cannot be chosen") as caught:
        subjects.register("a", structs.replace(TEXT, id=77))
    assert caught.value.code == 42205
    with pytest.raises(RegistryError, match="the next version of 'a' is 1") as caught:
        subjects.register("a", structs.replace(TEXT, version=5))
    assert caught.value.code == 42201
    # Java's clients send these for none.
    assert registry(subjects.register("a", structs.replace(TEXT, id=-1, version=0))).id == 1
    assert registry(subjects.register("a", structs.replace(TEXT, id=1, version=1))).id == 1
    with pytest.raises(RegistryError):
        subjects.register("a", structs.replace(TEXT, id=2))


def test_instances_that_register_at_the_same_moment_end_with_different_ids() -> None:
    one, other = Registry(), Registry()
    decided = one.subjects.register("a", TEXT), other.subjects.register("b", NUMBER)
    for registry in (one, other):
        for decision in decided:
            registry(decision)
    assert one.subjects.holds(decided[0].response)
    assert not other.subjects.holds(decided[1].response)
    again = other.subjects.register("b", NUMBER)
    for registry in (one, other):
        registry(again)
        assert registry.subjects.holds(again.response)
        assert texts(registry.subjects, 1, 2) == [TEXT.text, NUMBER.text]
        assert registry.subjects.versions("b") == [1]
        registry.delete("b")
        assert texts(registry.subjects, 1) == [TEXT.text]


def test_instances_that_register_a_version_at_the_same_moment_lose_neither_schema() -> None:
    one, other = Registry(), Registry()
    one(one.subjects.set_config(None, {"compatibility": "NONE"}))
    other(other.subjects.set_config(None, {"compatibility": "NONE"}))
    decided = one.subjects.register("a", TEXT), other.subjects.register("a", NUMBER)
    for decision in decided:
        one(decision)
        other(decision)
    assert not other.subjects.holds(decided[1].response)
    other(other.subjects.register("a", NUMBER))
    for subjects in (other.subjects, other.restarted().subjects):
        assert [subjects.version("a", number).schema.text for number in ("1", "2")] == [TEXT.text, NUMBER.text]
        assert texts(subjects, 1, 2) == [TEXT.text, NUMBER.text]


def test_a_schema_that_another_registry_has_accepted_can_be_followed() -> None:
    registry = Registry()
    old = Schema(type="JSON", text='{"$schema":"urn:own-draft","type":"integer"}')
    registry.subjects.apply(write_schema(StoredSchema(subject="a", version=1, id=1, schema=old)), 0)
    assert registry(registry.subjects.register("a", Draft(type="JSON", text='{"type":"number"}'))).version == 2


def test_a_schema_that_fits_into_no_record_is_refused() -> None:
    with pytest.raises(RegistryError, match="too large") as caught:
        Registry().subjects.register("a", Draft(type="JSON", text='{"title":"%s"}' % ("x" * 1_000_000)))
    assert caught.value.code == 42209


AVRO_ORDERS = (
    (
        '{"type":"record","name":"R","namespace":"n","doc":"","fields":[{"name":"a","type":{"type":"map","values":"double"},'
        '"default":{"y":1,"x":2},"z":1,"b":{"d":1,"c":2}},{"name":"t","type":{"type":"long","x":1,"logicalType":'
        '"timestamp-millis","a":2}},{"name":"n","type":{"type":"bytes","scale":2,"precision":4,"logicalType":"decimal"}}],'
        '"aliases":["z","y"]}'
    ),
    (
        '{"fields":[{"b":{"c":2,"d":1},"default":{"x":2.0,"y":1.0},"z":1,"type":{"values":"double","type":"map"},"name":"a"}'
        ',{"name":"t","type":{"a":2,"logicalType":"timestamp-millis","type":"long","x":1}},{"name":"n","type":{"type":'
        '"bytes","logicalType":"decimal","precision":4,"scale":2}}],"aliases":["n.y","n.z"],"type":"record","name":"n.R"}'
    ),
)
JSON_ORDERS = '{"type":"object","title":"T"}', '{ "title": "T", "type": "object" }'


@pytest.mark.parametrize(("kind", "texts"), [("AVRO", AVRO_ORDERS), ("JSON", JSON_ORDERS)])
def test_normalized_schemas_that_differ_only_in_order_are_one(kind: str, texts: tuple[str, str]) -> None:
    first, second = (Draft(type=kind, text=text) for text in texts)
    registry = Registry()
    subjects = registry.subjects
    registry(subjects.set_config(None, {"compatibility": "NONE"}))
    stored = registry(subjects.register("a", normal(first)))
    assert registry(subjects.register("a", normal(second))) == stored
    assert registry(subjects.register("b", normal(second))).id == stored.id
    assert subjects.find("a", normal(second)) == stored
    # Without it, the texts are compared.
    assert registry(subjects.register("c", first)).id != registry(subjects.register("c", second)).id
    # A version that was registered without it is found with it.
    assert registry(subjects.register("c", normal(second))).version == 2
    assert subjects.find("c", normal(first)).version == 2


def test_the_normal_form_is_confluents() -> None:
    stored = Registry()(Subjects().register("a", normal(Draft(type="AVRO", text=AVRO_ORDERS[0]))))
    assert stored.schema.text == (
        '{"type":"record","name":"R","namespace":"n","fields":[{"name":"a","type":{"type":"map","values":"double"},'
        '"default":{"x":2.0,"y":1.0},"b":{"c":2,"d":1},"z":1},{"name":"t","type":{"type":"long","logicalType":'
        '"timestamp-millis","a":2,"x":1}},{"name":"n","type":{"type":"bytes","logicalType":"decimal","precision":4,'
        '"scale":2}}],"aliases":["y","z"]}'
    )


def referring(name: str, other: str) -> Draft:
    """A record with a field of a type that is registered under the other's name."""
    text = f'{{"type":"record","name":"{name}","fields":[{{"name":"x","type":"{other}"}}]}}'
    return Draft(type="AVRO", text=text, references=(Reference(other, other, 1),))


def test_a_referenced_schema_may_have_references() -> None:
    registry = Registry()
    subjects = registry.subjects
    registry(subjects.register("A", Draft(type="AVRO", text='{"type":"record","name":"A","fields":[]}')))
    registry(subjects.register("B", referring("B", "A")))
    stored = registry(subjects.register("C", referring("C", "B")))
    assert stored.schema.text == referring("C", "B").text


def test_a_new_schema_cannot_refer_to_a_deleted_version() -> None:
    registry = Registry()
    subjects = registry.subjects
    registry(subjects.register("A", Draft(type="AVRO", text='{"type":"record","name":"A","fields":[]}')))
    stored = registry(subjects.register("B", referring("B", "A")))
    registry(subjects.delete_subject("B", permanent=False))
    registry(subjects.delete_subject("A", permanent=False))
    for refused in (subjects.register, lambda subject, schema: subjects.check(subject, schema, None)):
        with pytest.raises(RegistryError, match="reference 'A': version 1 of 'A' is deleted") as caught:
            refused("C", referring("C", "A"))
        assert caught.value.code == 42201
    assert subjects.find("B", referring("B", "A"), deleted=True).id == stored.id


@pytest.mark.parametrize("number", ["NaN", "-Infinity", "1e999"])
def test_a_number_that_json_does_not_have_is_refused(number: str) -> None:
    field = f'{{"name":"x","type":"double","default":{number}}}'
    for kind, text in (("AVRO", f'{{"type":"record","name":"A","fields":[{field}]}}'), ("JSON", field)):
        with pytest.raises(RegistryError, match=number.lstrip("-")) as caught:
            Registry().subjects.register("a", Draft(type=kind, text=text))
        assert caught.value.code == 42201


def test_a_schema_is_found_by_its_digest_as_long_as_it_has_an_id() -> None:
    registry = Registry()
    subjects = registry.subjects
    first = registry(subjects.register("a", TEXT))
    assert subjects.by_guid(first.schema.guid) == [(".", first.id, first.schema)]
    second = registry(subjects.register("b", NUMBER))
    other = registry(subjects.register(":.c:b", NUMBER))
    assert [found[:2] for found in subjects.by_guid(second.schema.guid.upper())] == [(".", 2), (".c", other.id)]
    registry.delete("b")
    assert [found[:2] for found in subjects.by_guid(second.schema.guid)] == [(".c", other.id)]


def test_deleting_latest_again_deletes_the_next_version() -> None:
    registry = Registry()
    subjects = registry.subjects
    for name in ("int", "long", "double"):
        registry(subjects.register("a", Draft(text=f'"{name}"')))
    assert [registry(subjects.delete_version("a", "latest", permanent=False)) for _ in range(3)] == [3, 2, 1]
    with pytest.raises(RegistryError, match="Subject 'a' not found"):
        subjects.delete_version("a", "latest", permanent=False)
    assert [registry(subjects.delete_version("a", "latest", permanent=True)) for _ in range(3)] == [3, 2, 1]
