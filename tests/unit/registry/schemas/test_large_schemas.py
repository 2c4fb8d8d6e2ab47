"""Large schemas, many references and long chains take linear work and no recursion. Covers: registry/schemas/schema,
registry/rest/requests, registry/compatibility/walk, formats/avro_schema, formats/json_schema."""

import json
import sys
from collections.abc import Callable
from typing import Any

import pytest
from tests.unit.registry.rest_client import Asked

from ottla.formats import avro_schema
from ottla.formats.json_schema import JsonSchemaError, parse_json_schema
from ottla.formats.json_text import without_comments
from ottla.registry.schemas import schema as schemas
from ottla.registry.schemas.schema import Reference, Schema
from ottla.registry.schemas.schema_types import Protobuf
from ottla.registry.store.records import StoredSchema, write_schema

LINKS = sys.getrecursionlimit() + 100


def avro_link(name: str, previous: str | None, leaf: str) -> str:
    fields = [{"name": "next", "type": ["null", previous] if previous else leaf}]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def json_link(name: str, previous: str | None, leaf: str) -> str:
    inner = {"anyOf": [{"type": "null"}, {"$ref": previous}]} if previous else {"type": leaf}
    return json.dumps({"title": name, "properties": {"next": inner}})


def proto_link(name: str, previous: str | None, leaf: str) -> str:
    imports = f'import "{previous}";' if previous else ""
    return f'syntax = "proto3"; {imports} message {name} {{ {previous or leaf} next = 1; }}'


def store(ask: Asked, subject: str, schema: Schema) -> None:
    """Add version 1 of a subject as if it were read from the topic."""
    schema_id = len(ask.subjects.state.subjects) + 1
    ask.subjects.apply(write_schema(StoredSchema(subject=subject, version=1, id=schema_id, schema=schema)), 0)


@pytest.mark.parametrize(
    ("kind", "link", "other_leaf", "form"),
    [
        ("AVRO", avro_link, "boolean", "resolved"),
        ("JSON", json_link, "boolean", "resolved"),
        ("PROTOBUF", proto_link, "bool", "serialized"),
    ],
)
def test_a_chain_of_references_may_be_longer_than_the_recursion_limit(
    kind: str, link: Callable[[str, str | None, str], str], other_leaf: str, form: str
) -> None:
    ask = Asked()
    for leaf in ("string", other_leaf):
        for number in range(LINKS):
            previous = f"L{number - 1}" if number else None
            references = (Reference(previous, f"{leaf}-{previous}", 1),) if previous else ()
            text = link(f"L{number}", previous, leaf)
            store(ask, f"{leaf}-L{number}", Schema(type=kind, text=text, references=references))

    def top(leaf: str) -> dict[str, Any]:
        last = f"L{LINKS - 1}"
        references = [{"name": last, "subject": f"{leaf}-{last}", "version": 1}]
        return {"schemaType": kind, "schema": link("Top", last, leaf), "references": references}

    assert ask("POST", "/subjects/top/versions", top("string"))[0] == 200
    assert ask("POST", f"/subjects/top?normalize=true&format={form}", top("string"))[0] == 200
    assert ask("POST", "/compatibility/subjects/top/versions", top("string")) == (200, {"is_compatible": True})
    status, answer = ask("POST", "/subjects/top/versions", top(other_leaf))
    assert status == 409
    assert "/next" in answer["message"] or "field 'next'" in answer["message"]
    assert len(answer["message"]) < 2_000


def test_each_avro_reference_is_parsed_a_constant_number_of_times(monkeypatch: pytest.MonkeyPatch) -> None:
    ask, names = Asked(), [f"E{number}" for number in range(100)]
    for name in names:
        store(ask, name, Schema(type="AVRO", text=avro_link(name, None, "int")))
    parsed: list[str] = []
    load = avro_schema._load
    monkeypatch.setattr(avro_schema, "_load", lambda text, loads: parsed.append(text) or load(text, loads))  # type: ignore[func-returns-value]
    references = [{"name": name, "subject": name, "version": -1} for name in names]
    assert ask("POST", "/subjects/union/versions", {"schema": json.dumps(names), "references": references})[0] == 200
    assert len(parsed) <= 2 * (len(names) + 1)


@pytest.mark.parametrize("path", ["/subjects/a/versions", "/subjects/a", "/compatibility/subjects/a/versions"])
@pytest.mark.parametrize(
    "body",
    [{"schema": "message A{}" * 250_000}, {"schema": "message A{}", "metadata": {"sensitive": ["name"] * 200_000}}],
    ids=["text", "metadata"],
)
def test_an_oversized_request_is_refused_before_it_is_parsed(
    path: str, body: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(Protobuf, "canonical")
    _, answer = Asked()("POST", path, {"schemaType": "PROTOBUF", **body})
    assert answer["error_code"] == 42209
    assert answer["message"].startswith("Register operation failed because schema is too large")


def test_white_space_does_not_count_towards_the_size() -> None:
    assert Asked()("POST", "/subjects/a/versions", {"schema": '["int"' + " " * 3_000_000 + "]"})[0] == 200


def test_an_oversized_configuration_is_refused() -> None:
    ask = Asked()
    assert (ask("PUT", "/config", {"alias": "a" * 1_000_001})[0], ask.records) == (422, [])


def test_the_total_size_of_the_references_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(schemas, "REFERENCED_CHARACTERS_MAX", 50)
    ask = Asked()
    store(ask, "A", Schema(type="AVRO", text=avro_link("A", None, "int")))
    body = {"schema": '["A"]', "references": [{"name": "A", "subject": "A", "version": 1}]}
    assert "more than 50 characters in total" in ask("POST", "/subjects/b/versions", body)[1]["message"]


def test_a_default_that_takes_exponential_work_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(avro_schema, "DEFAULT_STEPS_MAX", 10_000)
    default: Any = 1
    for _ in range(50):
        default = {"next": default}
    inner = {"type": "record", "name": "B", "fields": [{"name": "next", "type": ["A", "B"]}]}
    outer = {"type": "record", "name": "A", "fields": [{"name": "next", "type": ["A", inner]}]}
    schema = {"type": "record", "name": "Top", "fields": [{"name": "a", "type": outer, "default": default}]}
    with pytest.raises(avro_schema.AvroError, match="defaults are too complex"):
        avro_schema.parse_avro(json.dumps(schema))


def test_a_long_namespace_is_refused() -> None:
    with pytest.raises(avro_schema.AvroError, match="namespace is longer than"):
        avro_schema.parse_avro(json.dumps({"type": "fixed", "name": "F", "namespace": "n" * 1_001, "size": 1}))


def test_a_long_chain_of_definitions_registers() -> None:
    definitions = {f"d{number}": {"$ref": f"#/definitions/d{number + 1}"} for number in range(5_000)}
    schema = {"definitions": definitions | {"d5000": {}}, "items": {"$ref": "#/definitions/d0"}}
    assert Asked()("POST", "/subjects/a/versions", {"schemaType": "JSON", "schema": json.dumps(schema)})[0] == 200


# In the following tests the naive way takes many minutes, without releasing the GIL.


def test_many_errors_deep_in_a_json_schema_give_the_first_one() -> None:
    schema: dict[str, Any] = {"anyOf": [{"type": 5}] * 50_000}
    for _ in range(100):
        schema = {"items": schema}
    with pytest.raises(JsonSchemaError, match=r"^(/items){100}/anyOf/0/type: 5 is not valid"):
        parse_json_schema(json.dumps(schema))


def test_large_integers_are_not_compared_with_each_other() -> None:
    draft, integers = {"$schema": "http://json-schema.org/draft-04/schema#"}, [10**30 + n for n in range(30_000)]
    assert parse_json_schema(json.dumps({**draft, "enum": integers}))["enum"] == integers
    with pytest.raises(JsonSchemaError, match=r"^/required/0: "):
        parse_json_schema(json.dumps({"required": integers}))


@pytest.mark.parametrize("piece", ["/* ", '\\"'])
def test_an_unterminated_comment_or_string_is_scanned_once(piece: str) -> None:
    assert without_comments(piece * 300_000) == piece * 300_000
