"""Schemas that change by steps whose effect is known: the verdict has to follow, and data have to be readable exactly
where it says so.
Covers: registry/compatibility/avro, registry/compatibility/json_schema, registry/compatibility/protobuf."""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Sequence
from copy import deepcopy
from random import Random
from typing import Any

import fastavro
import jsonschema_rs
import pytest

from ottla.formats.avro_schema import parse_avro
from ottla.formats.json_schema import JsonResolver
from ottla.formats.proto.names import Names
from ottla.formats.proto.parser import parse_proto
from ottla.registry.compatibility import avro, json_schema, protobuf

ROUNDS = 400
PLAIN = ("int", "long", "float", "double", "string", "bytes", "boolean")
WIDER = {"int": "long", "long": "float", "float": "double", "string": "bytes", "bytes": "string"}
NARROWER = {"long": "int", "double": "float", "boolean": "int", "float": "long"}
Step = tuple[str, bool]
"""What was done, and whether old data can still be read."""


# Avro


def avro_type(rng: Random, name: str, depth: int) -> Any:
    kind = rng.choice((*PLAIN, "enum", "fixed", "array", "map", "union", "record") if depth else PLAIN)
    if kind == "enum":
        return {"type": "enum", "name": f"E{name}", "symbols": ["A", "B", "C"]}
    if kind == "fixed":
        return {"type": "fixed", "name": f"F{name}", "size": 4}
    if kind == "array":
        return {"type": "array", "items": avro_type(rng, f"{name}i", depth - 1)}
    if kind == "map":
        return {"type": "map", "values": avro_type(rng, f"{name}v", depth - 1)}
    if kind == "union":
        return ["null", avro_type(rng, f"{name}u", 0)]
    return avro_record(rng, name, depth - 1) if kind == "record" else kind


def avro_record(rng: Random, name: str, depth: int) -> dict[str, Any]:
    fields = [
        {"name": f"f{number}", "type": avro_type(rng, f"{name}{number}", depth)} for number in range(rng.randint(2, 5))
    ]
    return {"type": "record", "name": f"R{name}", "fields": fields}


def change_avro(rng: Random, field: dict[str, Any], fields: list[dict[str, Any]]) -> Step:
    """Change one field, or what is beside it."""
    kind, choice = field["type"], rng.randrange(8)
    if choice == 0:
        fields.append({"name": f"new{field['name']}", "type": "int", "default": 7})
        return "a field with a default was added", True
    if choice == 1:
        fields.append({"name": f"new{field['name']}", "type": "int"})
        return "a field without a default was added", False
    if choice == 2:
        fields.remove(field)
        return "a field was removed", True
    if choice == 3:
        field |= {"aliases": [field["name"]], "name": f"renamed{field['name']}"}
        return "a field was renamed, with an alias", True
    if choice == 4:
        field["name"] = f"renamed{field['name']}"
        return "a field was renamed", False
    if isinstance(kind, list):
        field["type"] = [*kind, {"type": "array", "items": "int"}] if choice == 5 else kind[1]
        return f"a union changed to {field['type']}", choice == 5
    if isinstance(kind, dict):
        return change_named(rng, field, kind)
    if kind in WIDER and choice == 5:
        field["type"] = WIDER[kind]
        return f"{kind} became {field['type']}", True
    if kind in NARROWER and choice == 6:
        field["type"] = NARROWER[kind]
        return f"{kind} became {field['type']}", False
    field["type"] = ["null", kind]
    return "a type became optional", True


def change_named(rng: Random, field: dict[str, Any], kind: dict[str, Any]) -> Step:
    if kind["type"] == "enum":
        added = rng.random() < 0.5
        kind["symbols"] = ["D", *kind["symbols"]] if added else kind["symbols"][1:]
        return f"the symbols are {kind['symbols']}", added
    if kind["type"] == "fixed":
        kind["size"] = 5
        return "fixed has another size", False
    if kind["type"] == "record":
        return change_avro(rng, rng.choice(kind["fields"]), kind["fields"])
    field["type"] = ["null", kind]
    return f"{kind['type']} became optional", True


def avro_values(schema: Any) -> list[Any]:
    """Values that have every branch and every symbol of a schema at least once."""
    if isinstance(schema, list):
        return [value for one in schema for value in avro_values(one)]
    if not isinstance(schema, dict):
        examples = {"string": "ä", "bytes": b"b", "boolean": True, "null": None, "float": 1.5, "double": 1.5}
        return [examples.get(schema, 5)]
    if schema["type"] == "enum":
        return list(schema["symbols"])
    if schema["type"] == "fixed":
        return [b"1234"]
    if schema["type"] == "array":
        return [avro_values(schema["items"])]
    if schema["type"] == "map":
        return [{f"k{number}": value for number, value in enumerate(avro_values(schema["values"]))}]
    columns = {field["name"]: avro_values(field["type"]) for field in schema["fields"]}
    count = max(map(len, columns.values()), default=1)
    return [{name: values[number % len(values)] for name, values in columns.items()} for number in range(count)]


def readable(old: Any, new: Any) -> bool:
    """Whether fastavro reads everything that it writes with the old schema."""
    writer, reader = fastavro.parse_schema(deepcopy(old)), fastavro.parse_schema(deepcopy(new))
    for value in avro_values(old):
        data = io.BytesIO()
        fastavro.schemaless_writer(data, writer, value)
        data.seek(0)
        try:
            fastavro.schemaless_reader(data, writer, reader)
        except Exception:  # It raises many kinds.
            return False
    return True


def test_old_avro_data_can_be_read_exactly_where_the_verdict_says_so() -> None:
    verdicts = set()
    for seed in range(ROUNDS):
        rng = Random(seed)
        old = avro_record(rng, "", 2)
        new = deepcopy(old)
        chosen = rng.sample(new["fields"], rng.randint(1, 2))
        steps = [change_avro(rng, field, new["fields"]) for field in chosen]
        found = avro.problems(parse_avro(json.dumps(new)), parse_avro(json.dumps(old)))
        expected = all(compatible for _, compatible in steps)
        assert (not found) == expected, (seed, steps, found)
        assert readable(old, new) == expected, (seed, steps, found)
        verdicts.add(expected)
    assert verdicts == {True, False}


# JSON


def json_thing(rng: Random, depth: int) -> dict[str, Any]:
    def inner() -> dict[str, Any]:
        simple = ({"type": "string"}, {"type": "integer"}, {"enum": ["a", "b"]}, {"type": "array", "items": {}})
        return json_thing(rng, depth - 1) if depth and rng.random() < 0.3 else deepcopy(rng.choice(simple))

    properties = {f"p{number}": inner() for number in range(rng.randint(2, 5))}
    required = rng.sample(sorted(properties), 1)
    return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}


def change_json(rng: Random, thing: dict[str, Any], name: str) -> Step:
    """Change one property of an object, or what is beside it."""
    properties, choice = thing["properties"], rng.randrange(7)
    if properties[name].get("type") == "object" and choice < 4:
        return change_json(rng, properties[name], rng.choice(sorted(properties[name]["properties"])))
    if choice == 0:
        properties[f"new{name}"] = {"type": "integer"}
        return "a property was added to a closed object", True
    if choice == 1:
        properties[f"new{name}"] = {"type": "integer"}
        thing["required"] = [*thing["required"], f"new{name}"]
        return "a required property was added", False
    if choice == 2:
        del properties[name]
        thing["required"] = [one for one in thing["required"] if one != name]
        return "a property was removed from a closed object", False
    if choice == 3:
        properties[name] = {"anyOf": [{"type": "null"}, properties[name]]}
        return "null is accepted, too", True
    if choice == 4:
        properties[name] = {"allOf": [properties[name], {"type": "boolean"}]}
        return "it has to be a boolean, too", False
    if choice == 5:
        thing["required"] = [one for one in thing["required"] if one.startswith("new")]
        return "nothing is required that was before", True
    properties[name] = {}
    return "anything is accepted", True


def json_documents(rng: Random, schema: dict[str, Any]) -> Any:
    """One document that a schema accepts."""
    if "enum" in schema:
        return rng.choice(schema["enum"])
    if schema["type"] != "object":
        return {"string": "a", "integer": 5, "array": [1]}[schema["type"]]
    return {
        name: json_documents(rng, one)
        for name, one in schema["properties"].items()
        if name in schema["required"] or rng.random() < 0.7
    }


def test_documents_stay_valid_where_the_verdict_says_so() -> None:
    verdicts = set()
    for seed in range(ROUNDS):
        rng = Random(seed)
        old = json_thing(rng, 2)
        new = deepcopy(old)
        steps = [change_json(rng, new, name) for name in rng.sample(sorted(new["properties"]), rng.randint(1, 2))]
        found = json_schema.problems(new, old, JsonResolver(new), JsonResolver(old))
        expected = all(compatible for _, compatible in steps)
        assert (not found) == expected, (seed, steps, found)
        validator = jsonschema_rs.validator_for(new)
        documents = [json_documents(rng, old) for _ in range(5)]
        assert not expected or all(map(validator.is_valid, documents)), (seed, steps)
        verdicts.add(expected)
    assert verdicts == {True, False}


# Protobuf

ProtoField = tuple[int, str, str]
SAME_BYTES = {"int32": "int64", "string": "bytes", "sint32": "sint64", "fixed32": "sfixed32", "double": "double"}


def proto_text(fields: Sequence[ProtoField]) -> str:
    return "message M { " + " ".join(f"{kind} {name} = {number};" for number, kind, name in fields) + " }"


def change_proto(rng: Random, fields: list[ProtoField], place: int) -> Step:
    number, kind, name = fields[place]
    steps: Sequence[tuple[str, bool, Callable[[], ProtoField]]] = (
        ("renamed", True, lambda: (number, kind, f"new_{name}")),
        ("the same bytes", True, lambda: (number, SAME_BYTES[kind], name)),
        ("other bytes", False, lambda: (number, "string" if kind == "double" else "double", name)),
        ("a message", False, lambda: (number, "M", name)),
        ("another number", True, lambda: (number + 100, kind, name)),
    )
    what, compatible, change = rng.choice(steps)
    fields[place] = change()
    return f"{kind} {name}: {what}", compatible


def test_the_verdict_on_protobuf_follows_the_steps() -> None:
    verdicts = set()
    for seed in range(ROUNDS):
        rng = Random(seed)
        old = [(number, rng.choice(sorted(SAME_BYTES)), f"f{number}") for number in range(1, rng.randint(3, 7))]
        new = list(old)
        steps = [change_proto(rng, new, place) for place in rng.sample(range(len(new)), 2)]
        rng.shuffle(new)
        found = protobuf.problems(Names(parse_proto(proto_text(new))), Names(parse_proto(proto_text(old))))
        expected = all(compatible for _, compatible in steps)
        assert (not found) == expected, (seed, steps, found)
        verdicts.add(expected)
    assert verdicts == {True, False}


@pytest.mark.parametrize("kind", PLAIN)
def test_every_promotion_of_avro_is_that_of_fastavro(kind: str) -> None:
    for other in PLAIN:
        old, new = ({"type": "record", "name": "R", "fields": [{"name": "a", "type": one}]} for one in (kind, other))
        found = avro.problems(parse_avro(json.dumps(new)), parse_avro(json.dumps(old)))
        assert (not found) == readable(old, new), (kind, other, found)
