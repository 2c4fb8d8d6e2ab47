"""Every endpoint of Confluent's registry 8.x, in one story. Covers: registry/rest/api, registry/rest/settings_api."""

import re
from typing import Any

import pytest
from tests.unit.registry.rest_client import Asked

A = '{"type":"record","name":"A","fields":[{"name":"x","type":"int"}]}'
A_WITH_Y = '{"type":"record","name":"A","fields":[{"name":"x","type":"int"},{"name":"y","type":"int","default":0}]}'
A_WITH_Z = '{"type":"record","name":"A","fields":[{"name":"x","type":"int"},{"name":"z","type":"int"}]}'
USER = '{"type":"record","name":"U","fields":[{"name":"a","type":"A"}]}'
REFERENCE = {"name": "A", "subject": "a", "version": 1}
USER_RESOLVED = '{"type":"record","name":"U","fields":[{"name":"a","type":' + A + "}]}"
PROTO = 'syntax = "proto3";\n\nmessage P {\n  int32 a = 1;\n}\n'
RULES = {"domainRules": [{"name": "r", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "true"}]}
OWNER = {"properties": {"owner": "me"}}

ENDPOINTS = """
GET / | POST / | GET /subjects | POST /subjects/S | DELETE /subjects/S | GET /subjects/S/metadata
GET /subjects/S/versions | POST /subjects/S/versions | GET /subjects/S/versions/V | DELETE /subjects/S/versions/V
GET /subjects/S/versions/V/schema | GET /subjects/S/versions/V/referencedby | POST /subjects/S/versions/V/tags
GET /schemas | GET /schemas/types | GET /schemas/ids/I | GET /schemas/ids/I/schema | GET /schemas/ids/I/subjects
GET /schemas/ids/I/versions | GET /schemas/guids/G | GET /schemas/guids/G/ids
POST /compatibility/subjects/S/versions | POST /compatibility/subjects/S/versions/V
GET /config | PUT /config | DELETE /config | GET /config/S | PUT /config/S | DELETE /config/S
GET /mode | PUT /mode | DELETE /mode | GET /mode/S | PUT /mode/S | DELETE /mode/S
GET /contexts | DELETE /contexts/C | GET /v1/metadata/id | GET /v1/metadata/version | GET /v1/metadata/deployment
GET /associations/resources/N/T | GET /dek-registry/v1/keks | POST /dek-registry/v1/keks
"""

STORY: list[tuple[str, str, Any, int, Any]] = [
    # Method, path, body; status, and what the answer has: of an object its named fields, of an error the code.
    ("GET", "/", None, 200, {}),
    ("POST", "/", None, 200, {}),
    ("GET", "/subjects", None, 200, []),
    ("GET", "/schemas/types", None, 200, ["JSON", "PROTOBUF", "AVRO"]),
    ("GET", "/contexts", None, 200, ["."]),
    # Registering, and what comes of it
    ("POST", "/subjects/a/versions", {"schema": A}, 200, {"id": 1, "version": 1, "subject": "a", "schemaType": "AVRO"}),
    ("POST", "/subjects/a/versions", {"schema": A, "unknown": 1}, 200, {"id": 1, "version": 1}),
    ("POST", "/subjects/a/versions", {"schema": A_WITH_Z}, 409, 409),
    ("POST", "/subjects/a/versions", {"schema": A_WITH_Y}, 200, {"id": 2, "version": 2}),
    ("POST", "/subjects/a/versions", {"schema": A, "id": 9}, 422, 42205),
    ("POST", "/subjects/a/versions", {"schema": '"int"', "id": 9}, 422, 42205),
    ("POST", "/subjects/a/versions", {"schema": "{"}, 422, 42201),
    ("POST", "/subjects/a/versions", {"schema": A, "schemaType": "XML"}, 422, 42201),
    ("POST", "/subjects/a/versions", b"{", 400, 400),
    ("POST", "/subjects/copy/versions", {"schema": A}, 200, {"id": 1, "version": 1}),
    ("POST", "/subjects/forced/versions", {"schema": A}, 200, {"id": 1}),
    ("POST", "/subjects/forced/versions?force=true", {"schema": A_WITH_Z}, 200, {"id": 3, "version": 2}),
    ("POST", "/subjects/a", {"schema": A}, 200, {"id": 1, "version": 1, "schema": A}),
    ("POST", "/subjects/a", {"schema": '"int"'}, 404, 40403),
    ("POST", "/subjects/none", {"schema": A}, 404, 40401),
    ("GET", "/subjects/a/versions", None, 200, [1, 2]),
    ("GET", "/subjects/a/versions?offset=1&limit=1", None, 200, [2]),
    ("GET", "/subjects/none/versions", None, 404, 40401),
    ("GET", "/subjects/a/versions/2", None, 200, {"subject": "a", "version": 2, "id": 2, "schema": A_WITH_Y}),
    ("GET", "/subjects/a/versions/latest", None, 200, {"version": 2}),
    ("GET", "/subjects/a/versions/-1", None, 200, {"version": 2}),
    ("GET", "/subjects/a/versions/7", None, 404, 40402),
    ("GET", "/subjects/a/versions/0", None, 422, 42202),
    ("GET", "/subjects/a/versions/1/schema", None, 200, {"name": "A"}),
    # References
    ("POST", "/subjects/u/versions", {"schema": USER}, 422, 42201),
    ("POST", "/subjects/u/versions", {"schema": USER, "references": [REFERENCE]}, 200, {"id": 4}),
    ("POST", "/subjects/u/versions", {"schema": USER, "references": [{**REFERENCE, "version": 9}]}, 422, 42201),
    ("GET", "/subjects/u/versions/1", None, 200, {"references": [REFERENCE], "schema": USER}),
    ("GET", "/subjects/u/versions/1?format=resolved", None, 200, {"schema": USER_RESOLVED}),
    ("POST", "/subjects/u", {"schema": USER_RESOLVED}, 200, {"id": 4}),
    ("GET", "/subjects/a/versions/1/referencedby", None, 200, [4]),
    ("GET", "/subjects/a/versions/2/referencedby", None, 200, []),
    ("DELETE", "/subjects/a/versions/1", None, 422, 42206),
    ("DELETE", "/subjects/a", None, 422, 42206),
    # Ids
    ("GET", "/schemas/ids/1", None, 200, {"schema": A, "schemaType": "AVRO"}),
    ("GET", "/schemas/ids/1?fetchMaxId=true", None, 200, {"maxId": 4}),
    ("GET", "/schemas/ids/99", None, 404, 40403),
    ("GET", "/schemas/ids/1/schema", None, 200, {"name": "A"}),
    ("GET", "/schemas/ids/1/subjects", None, 200, ["a", "copy", "forced"]),
    ("GET", "/schemas/ids/1/subjects?offset=1&limit=1", None, 200, ["copy"]),
    ("GET", "/schemas/ids/4/versions", None, 200, [{"subject": "u", "version": 1}]),
    ("GET", "/schemas/guids/GUID", None, 200, {"schema": A}),
    ("GET", "/schemas/guids/GUID/ids", None, 200, [{"context": ".", "id": 1}]),
    ("GET", "/schemas/guids/00000000-0000-0000-0000-000000000000", None, 404, 40403),
    # Protobuf
    ("POST", "/subjects/p/versions", {"schema": PROTO, "schemaType": "PROTOBUF"}, 200, {"id": 5}),
    ("GET", "/schemas/ids/5?format=serialized", None, 200, {"schema": "CgdkZWZhdWx0Ig4KAVASCQoBYRgBIAEoBWIGcHJvdG8z"}),
    # Compatibility
    ("POST", "/compatibility/subjects/a/versions/latest", {"schema": A_WITH_Y}, 200, {"is_compatible": True}),
    ("POST", "/compatibility/subjects/a/versions/1", {"schema": A_WITH_Z}, 200, {"is_compatible": False}),
    ("POST", "/compatibility/subjects/a/versions", {"schema": A_WITH_Z}, 200, {"is_compatible": False}),
    ("POST", "/compatibility/subjects/none/versions/latest", {"schema": A}, 200, {"is_compatible": True}),
    ("POST", "/compatibility/subjects/a/versions/7", {"schema": A}, 404, 40402),
    ("POST", "/compatibility/subjects/a/versions", {"schema": "{"}, 422, 42201),
    ("POST", "/compatibility/subjects/a/versions?verbose=true", {"schema": "{"}, 200, {"is_compatible": False}),
    # Configurations
    ("GET", "/config", None, 200, {"compatibilityLevel": "BACKWARD"}),
    ("PUT", "/config", {"compatibility": "full"}, 200, {"compatibility": "FULL"}),
    ("PUT", "/config", {"compatibility": "SOMETIMES"}, 422, 42203),
    ("GET", "/config/a", None, 404, 40408),
    ("GET", "/config/a?defaultToGlobal=true", None, 200, {"compatibilityLevel": "FULL"}),
    ("DELETE", "/config/a", None, 404, 40401),
    ("PUT", "/config/a", {"compatibility": "NONE", "defaultMetadata": OWNER}, 200, {"compatibility": "NONE"}),
    ("GET", "/config/a", None, 200, {"compatibilityLevel": "NONE", "defaultMetadata": OWNER}),
    ("DELETE", "/config", None, 200, {"compatibilityLevel": "FULL"}),
    ("GET", "/config", None, 200, {"compatibilityLevel": "BACKWARD"}),
    # Metadata and rules: the defaults of the configuration are added, the newest version's are kept
    ("POST", "/subjects/a/versions", {"schema": '"int"', "ruleSet": RULES}, 200, {"metadata": OWNER}),
    ("GET", "/subjects/a/versions/3", None, 200, {"metadata": OWNER}),
    ("GET", "/subjects/a/metadata?key=owner&value=me", None, 200, {"version": 3}),
    ("GET", "/subjects/a/metadata?key=owner&value=you", None, 404, 40403),
    ("POST", "/subjects/a/versions", {"metadata": {"properties": {"b": "2"}}}, 200, {"version": 4}),
    ("GET", "/subjects/a/versions/4", None, 200, {"metadata": {"properties": {"b": "2", "owner": "me"}}}),
    ("GET", "/schemas?ruleType=CEL&latestOnly=true", None, 200, [{"subject": "a", "version": 4}]),
    ("POST", "/subjects/a/versions", {"schema": A, "ruleSet": {"domainRules": [{"name": "-"}]}}, 422, 42210),
    ("POST", "/subjects/a/versions/4/tags", {"tagsToAdd": []}, 422, 42205),
    ("DELETE", "/config/a", None, 200, {"compatibilityLevel": "NONE"}),
    # An alias
    ("PUT", "/config/other", {"alias": "a"}, 200, {"alias": "a"}),
    ("GET", "/subjects/other/versions", None, 200, [1, 2, 3, 4]),
    ("GET", "/schemas?aliases=true&subjectPrefix=a&limit=1", None, 200, [{"subject": "a", "aliases": ["other"]}]),
    # Modes
    ("GET", "/mode", None, 200, {"mode": "READWRITE"}),
    ("GET", "/mode/a", None, 404, 40409),
    ("GET", "/mode/a?defaultToGlobal=true", None, 200, {"mode": "READWRITE"}),
    ("PUT", "/mode/a", {"mode": "READONLY"}, 200, {"mode": "READONLY"}),
    ("POST", "/subjects/a/versions", {"schema": '"long"'}, 422, 42205),
    ("DELETE", "/subjects/a/versions/4", None, 422, 42205),
    ("POST", "/subjects/a/versions", {"schema": A}, 200, {"id": 1}),  # It is there already.
    ("DELETE", "/mode/a", None, 200, {"mode": "READONLY"}),
    ("DELETE", "/mode/a", None, 404, 40401),
    ("PUT", "/mode", {"mode": "SLEEP"}, 422, 42204),
    ("PUT", "/mode", {"mode": "IMPORT"}, 422, 42205),
    ("PUT", "/mode", {"mode": "READONLY"}, 200, {"mode": "READONLY"}),
    ("GET", "/mode", None, 200, {"mode": "READONLY"}),
    ("DELETE", "/mode", None, 200, {"mode": "READONLY"}),
    ("PUT", "/mode/new", {"mode": "IMPORT"}, 200, {"mode": "IMPORT"}),
    ("POST", "/subjects/new/versions", {"schema": '"bytes"', "id": 50, "version": 7}, 200, {"id": 50, "version": 7}),
    ("POST", "/subjects/new/versions", {"schema": '"string"', "id": 50}, 422, 42205),
    ("POST", "/subjects/new/versions", {"schema": '"string"'}, 422, 42205),
    ("POST", "/subjects/after/versions", {"schema": '"string"'}, 200, {"id": 51}),
    # Contexts
    ("POST", "/subjects/:.c:a/versions", {"schema": '"long"'}, 200, {"id": 1, "subject": ":.c:a"}),
    ("GET", "/contexts", None, 200, [".", ".c"]),
    ("GET", "/contexts/.c/subjects", None, 200, [":.c:a"]),
    ("GET", "/contexts/.c/subjects/a/versions/1", None, 200, {"schema": '"long"', "subject": ":.c:a"}),
    ("GET", "/contexts/.c/schemas/ids/1", None, 200, {"schema": '"long"'}),
    ("GET", "/schemas/ids/1?subject=:.c:a", None, 200, {"schema": '"long"'}),
    ("PUT", "/contexts/.c/config", {"compatibility": "FORWARD"}, 200, {"compatibility": "FORWARD"}),
    ("GET", "/config/:.c:a?defaultToGlobal=true", None, 200, {"compatibilityLevel": "FORWARD"}),
    ("GET", "/subjects?subjectPrefix=a", None, 200, ["a", "after"]),
    ("GET", "/subjects", None, 200, [":.c:a", "a", "after", "copy", "forced", "new", "p", "u"]),
    ("DELETE", "/contexts/.c", None, 422, 42211),
    ("DELETE", "/subjects/:.c:a", None, 200, [1]),
    ("DELETE", "/subjects/:.c:a?permanent=true", None, 200, [1]),
    ("DELETE", "/contexts/.c", None, 204, ""),
    ("DELETE", "/contexts/.c", None, 422, 42205),
    # Deleting: first marked, then for good
    ("DELETE", "/subjects/u/versions/1?permanent=true", None, 404, 40407),
    ("DELETE", "/subjects/u/versions/1", None, 200, 1),
    ("DELETE", "/subjects/u/versions/1", None, 404, 40406),
    ("GET", "/subjects/u/versions", None, 404, 40401),
    ("GET", "/subjects/u/versions?deletedAsNegative=true", None, 200, [-1]),
    ("GET", "/subjects/u/versions/1?deleted=true", None, 200, {"deleted": True, "id": 4}),
    ("GET", "/subjects?deletedOnly=true", None, 200, ["u"]),
    ("DELETE", "/subjects/u/versions/1?permanent=true", None, 200, 1),
    ("GET", "/subjects/u/versions/1?deleted=true", None, 404, 40401),
    ("DELETE", "/subjects/a?permanent=true", None, 404, 40405),
    ("DELETE", "/subjects/a", None, 200, [1, 2, 3, 4]),
    ("DELETE", "/subjects/a", None, 404, 40404),
    ("DELETE", "/subjects/a?permanent=true", None, 200, [1, 2, 3, 4]),
    ("DELETE", "/subjects/a", None, 404, 40401),
    # The registry itself, and what it does not have
    ("GET", "/v1/metadata/id", None, 200, {"scope": {"path": [], "clusters": {
        "kafka-cluster": "cluster", "schema-registry-cluster": "schema-registry"}}}),
    ("GET", "/v1/metadata/version", None, 200, {"commitId": ""}),
    ("GET", "/v1/metadata/deployment", None, 200, {"attributes": []}),
    ("GET", "/associations/resources/-/orders", None, 404, 40410),
    ("GET", "/dek-registry/v1/keks", None, 501, 501),
    ("POST", "/dek-registry/v1/keks", {}, 501, 501),
    ("GET", "/nothing", None, 404, 404),
    ("PUT", "/subjects", None, 405, 405),
]  # fmt: skip


def test_every_endpoint_answers_as_confluents_does() -> None:
    ask = Asked()
    _, first = Asked()("POST", "/subjects/a/versions", {"schema": A})
    for method, path, body, status, expected in STORY:
        place = f"{method} {path} {body}"
        found, answer = ask(method, path.replace("GUID", first["guid"]), body)
        assert found == status, (place, answer)
        if status >= 400:
            assert answer["error_code"] == expected, (place, answer)
            assert answer["message"], place
        else:
            assert _named(answer, expected) == expected, (place, answer)


def test_the_story_has_every_endpoint() -> None:
    asked = {f"{method} {path.partition('?')[0]}" for method, path, *_ in STORY}
    for endpoint in re.split(r"[|\n]", ENDPOINTS.strip()):
        pattern = re.sub(r"\b[A-Z]\b", "[^/]+", endpoint.strip())
        assert any(re.fullmatch(pattern, one) for one in asked), endpoint


def _named(answer: Any, expected: Any) -> Any:
    """The fields of an answer that are expected, also in a list."""
    if isinstance(expected, list) and isinstance(answer, list) and len(answer) == len(expected):
        return [_named(one, other) for one, other in zip(answer, expected, strict=True)]
    if isinstance(expected, dict) and isinstance(answer, dict):
        return {name: answer.get(name) for name in expected}
    return answer


def reserving(kind: str, text: str, names: str) -> dict[str, Any]:
    return {"schema": text, "schemaType": kind, "metadata": {"properties": {"confluent:reserved": names}}}


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        ("AVRO", A),
        ("JSON", '{"$ref":"#/$defs/A","$defs":{"A":{"type":"object","properties":{"x":{}}}}}'),
        ("PROTOBUF", PROTO.replace(" a ", " x ")),
    ],
)
def test_reserved_names_are_kept_free_where_fields_are_validated(kind: str, text: str) -> None:
    ask = Asked()
    versions = "/subjects/s/versions"
    assert ask("POST", "/subjects/other/versions", reserving(kind, text, "x"))[0] == 200
    ask("PUT", "/config/s", {"compatibility": "NONE", "validateFields": True})
    status, error = ask("POST", versions, reserving(kind, text, "old, x"))
    assert (status, error["error_code"]) == (409, 409)
    assert "field 'x' is reserved by the metadata" in error["message"]
    assert ask("POST", versions, reserving(kind, text, "old,older"))[0] == 200
    status, error = ask("POST", versions, reserving(kind, text, "old"))
    assert (status, "'older' was reserved before" in error["message"]) == (409, True)
    assert ask("POST", f"/compatibility{versions}/latest", reserving(kind, text, "x"))[1] == {"is_compatible": False}


def test_names_with_two_dollar_signs_are_refused_where_fields_are_validated() -> None:
    ask = Asked()
    schema = {"schemaType": "JSON", "schema": '{"type":"object","properties":{"$$x":{}}}'}
    assert ask("POST", "/subjects/a/versions", schema)[0] == 200
    ask("PUT", "/config", {"validateFields": True})
    status, error = ask("POST", "/subjects/b/versions", schema)
    assert (status, error["error_code"]) == (422, 42201)
