"""The seven levels, and comparisons that go through references.
Covers: registry/compatibility/levels, registry/store/subjects."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pytest
from tests.unit.registry.rest_client import Asked

from ottla.registry.store.settings import LEVELS

OLD_DATA, OLD_READER = "the new schema cannot read version {}: ", "version {} cannot read the new schema: "


def record(*fields: str) -> dict[str, Any]:
    """A record; of the fields, those with an equals sign have a default."""
    return {
        "schema": json.dumps(
            {
                "type": "record",
                "name": "R",
                "fields": [
                    {"name": name.rstrip("="), "type": "int"} | ({"default": 0} if name.endswith("=") else {})
                    for name in fields
                ],
            }
        )
    }


def registered(ask: Asked, subject: str, schemas: Sequence[dict[str, Any]]) -> None:
    ask("PUT", f"/config/{subject}", {"compatibility": "NONE"})
    for schema in schemas:
        assert ask("POST", f"/subjects/{subject}/versions", schema)[0] == 200


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize(
    ("history", "new", "refusing", "reason"),
    [
        # Only the version before the last lacks y, or needs z.
        (
            (record("x"), record("x", "y=")),
            record("x", "y"),
            {"BACKWARD_TRANSITIVE", "FULL_TRANSITIVE"},
            OLD_DATA.format(1),
        ),
        (
            (record("x", "z"), record("x", "z=")),
            record("x"),
            {"FORWARD_TRANSITIVE", "FULL_TRANSITIVE"},
            OLD_READER.format(1),
        ),
        (
            (record("x"), record("x")),
            record("x", "w"),
            {"BACKWARD", "BACKWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"},
            OLD_DATA.format(1),
        ),
        (
            (record("x"), record("x")),
            record(),
            {"FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"},
            OLD_READER.format(1),
        ),
        ((record("x"),), record("x", "y="), set(), ""),
    ],
)
def test_a_level_says_which_versions_are_compared_and_how(
    level: str, history: Sequence[dict[str, Any]], new: dict[str, Any], refusing: set[str], reason: str
) -> None:
    ask = Asked()
    registered(ask, "s", history)
    ask("PUT", "/config/s", {"compatibility": level})
    _, checked = ask("POST", "/compatibility/subjects/s/versions?verbose=true", new)
    assert checked["is_compatible"] == (level not in refusing), checked
    status, answer = ask("POST", "/subjects/s/versions", new)
    assert status == (409 if level in refusing else 200)
    if level in refusing:
        assert reason in answer["message"]


def test_only_versions_of_one_group_are_compared() -> None:
    ask = Asked()
    ask("PUT", "/config/s", {"compatibility": "BACKWARD", "compatibilityGroup": "major"})
    for major, schema, status in (("1", record("x"), 200), ("2", record("y"), 200), ("2", record("z"), 409)):
        body = schema | {"metadata": {"properties": {"major": major}}}
        assert ask("POST", "/subjects/s/versions", body)[0] == status, (major, schema)


def test_the_lenient_policy_is_for_a_subject() -> None:
    ask = Asked()
    old, new = ({"type": "object", "properties": {name: {"type": "string"} for name in names}} for names in ("a", "ab"))
    for one in ("strict", "lenient"):
        assert ask("POST", f"/subjects/{one}/versions", {"schema": json.dumps(old), "schemaType": "JSON"})[0] == 200
    ask("PUT", "/config/lenient", {"compatibilityPolicy": "LENIENT"})
    body = {"schema": json.dumps(new), "schemaType": "JSON"}
    assert ask("POST", "/subjects/lenient/versions", body)[0] == 200
    status, answer = ask("POST", "/subjects/strict/versions", body)
    assert status == 409
    assert '"compatibilityPolicy": "LENIENT"' in answer["message"]


TOOLS = {
    "AVRO": (
        '{"type":"record","name":"Part","fields":[{"name":"n","type":"%s"}]}',
        '{"type":"record","name":"Whole","fields":[{"name":"part","type":"Part"}]}',
        ("int", "long", "string"),
    ),
    # The part refers to itself: to its own definitions, not to those of the whole.
    "JSON": (
        '{"type":"object","properties":{"n":{"$ref":"#/definitions/n"}},"definitions":{"n":{"type":"%s"}}}',
        '{"type":"object","properties":{"part":{"$ref":"Part"}}}',
        ("integer", "number", "string"),
    ),
    "PROTOBUF": (
        'syntax = "proto3"; message Part { %s n = 1; }',
        'syntax = "proto3"; import "Part"; message Whole { Part part = 1; }',
        ("int32", "int64", "string"),
    ),
}


@pytest.mark.parametrize("kind", TOOLS)
def test_a_change_in_a_referenced_schema_is_seen(kind: str) -> None:
    ask = Asked()
    part, whole, types = TOOLS[kind]
    registered(ask, "part", [{"schema": part % one, "schemaType": kind} for one in types])
    statuses = []
    for version in (1, 2, 3):
        references = [{"name": "Part", "subject": "part", "version": version}]
        body = {"schema": whole, "schemaType": kind, "references": references}
        status, answer = ask("POST", "/subjects/whole/versions", body)
        statuses.append(status)
    assert statuses == [200, 200, 409]
    assert "part" in answer["message"]
