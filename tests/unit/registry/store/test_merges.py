"""A merge gives a topic's records the same schemas in any registry, and changes nothing that the registry had."""

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from harness import seeds
from ottla.registry.schemas.schema import Reference, Schema
from ottla.registry.store.merges import Merge
from ottla.registry.store.records import StoredSchema, write_schema
from ottla.registry.store.state import State

SUBJECTS = ("orders-value", "orders-key", "copy-value", "money", "shop.Order")


def random_registry(rng: Random) -> State:
    """Few texts and subjects, so that two registries share some ids, versions and schemas."""
    state = State()
    for _ in range(rng.randrange(9)):
        earlier = list(state.every())
        used = rng.sample(earlier, min(len(earlier), rng.choice([0, 0, 1, 2])))
        references = tuple(Reference(f"r{n}", found.subject, found.version) for n, found in enumerate(used))
        schema = Schema(type="AVRO", text=rng.choice("abcd"), references=references)
        subject = rng.choice(SUBJECTS)
        version = len(state.subjects.get(subject, {})) + 1
        stored = StoredSchema(subject=subject, version=version, id=state.ids_of(".").id_for(schema), schema=schema)
        state.apply(write_schema(stored))
    return state


def meaning(state: State, schema: Schema) -> Any:
    referenced = (state.subjects[used.subject][used.version].schema for used in schema.references)
    return schema.text, [meaning(state, found) for found in referenced]


@pytest.mark.parametrize("new_topic", ["orders", "copy"])
def test_ids_keep_their_meaning_and_a_second_merge_adds_nothing(new_topic: str) -> None:
    for seed in seeds.several(150):
        rng = Random(seed)
        source, target = random_registry(rng), random_registry(rng)
        used = {number for number in source.ids_of(".").schemas if rng.random() < 0.7}
        before = {subject: dict(versions) for subject, versions in target.subjects.items()}
        merge = Merge(source, target)
        names = merge.add_topic("orders", new_topic, used)
        for record in merge.records:
            target.apply(record)

        for number in used:
            new_id = names.get(number, number)
            assert isinstance(new_id, int)
            old, new = source.ids_of(".").schemas[number], target.ids_of(".").schemas[new_id]
            assert meaning(target, new) == meaning(source, old), seed
        for subject, versions in before.items():
            assert versions.items() <= target.subjects[subject].items(), seed
            assert subject.startswith(new_topic) or versions == target.subjects[subject], seed
        assert all(target.ids_of(".").schemas[version.id] == version.schema for version in target.every()), seed
        again = Merge(source, target)
        assert again.add_topic("orders", new_topic, used) == names, seed
        assert not again.records, seed


def test_a_soft_deleted_subject_returns_with_its_ids() -> None:
    source, target = State(), State()
    version = StoredSchema(subject="orders-value", version=3, id=7, schema=Schema(type="AVRO", text='"int"'))
    source.apply(write_schema(version))
    target.apply(write_schema(replace(version, deleted=True)))
    merge = Merge(source, target)
    assert merge.add_topic("orders", "orders", {7}) == {}
    assert [(added.version, added.id, added.deleted) for added in merge.added] == [(3, 7, False)]
