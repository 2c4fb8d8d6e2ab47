"""Clients match on Confluent's error codes and on the beginning of its messages. Covers: registry/errors,
registry/rest/responses."""

from typing import Any

import pytest

from ottla.registry.rest.responses import MEDIA_TYPE, negotiate

from .rest_client import Asked

RECORD = {"schema": '{"type":"record","name":"A","fields":[]}'}
INT = {"schema": '"int"'}
BROKEN = {"schema": '{"type":'}
NAMELESS_RULE = {"ruleSet": {"domainRules": [{"type": "CEL"}]}}


@pytest.fixture
def ask() -> Asked:
    ask = Asked()
    referrer = {"schema": '["A"]', "references": [{"name": "A", "subject": "a", "version": 1}]}
    requests: list[tuple[str, str, Any]] = [
        ("POST", "/subjects/a/versions", RECORD),
        ("POST", "/subjects/referrer/versions", referrer),
        ("POST", "/subjects/:.team:a/versions", RECORD),
        ("POST", "/subjects/gone/versions", INT),
        ("DELETE", "/subjects/gone", None),
        ("PUT", "/mode/frozen", {"mode": "READONLY"}),
        ("PUT", "/mode/importing", {"mode": "IMPORT"}),
    ]
    assert {ask(*request)[0] for request in requests} == {200}
    return ask


@pytest.mark.parametrize(
    ("request_line", "body", "code", "phrase"),
    [
        ("POST /subjects/x", INT, 40401, "Subject 'x' not found."),
        ("DELETE /subjects/x", None, 40401, "Subject 'x' not found."),
        ("DELETE /config/x", None, 40401, "Subject 'x' not found."),
        ("DELETE /mode/x", None, 40401, "Subject 'x' not found."),
        ("GET /subjects/a/versions/3", None, 40402, "Version 3 not found."),
        ("POST /compatibility/subjects/a/versions/3", INT, 40402, "Version 3 not found."),
        ("POST /compatibility/subjects/x/versions/1", INT, 40402, "Version 1 not found."),
        ("POST /compatibility/subjects/gone/versions/1", INT, 40402, "Version 1 not found."),
        ("GET /schemas/ids/999", None, 40403, "Schema 999 not found"),
        ("GET /schemas/guids/abc", None, 40403, "Schema abc not found"),
        ("POST /subjects/a", INT, 40403, "Schema not found"),
        ("DELETE /subjects/gone", None, 40404, "Subject 'gone' was soft deleted."),
        ("DELETE /subjects/a?permanent=true", None, 40405, "Subject 'a' was not deleted first before being"),
        ("DELETE /subjects/gone/versions/1", None, 40406, "Subject 'gone' Version 1 was soft deleted."),
        ("DELETE /subjects/a/versions/1?permanent=true", None, 40407, "Subject 'a' Version 1 was not deleted first"),
        ("GET /config/a", None, 40408, "Subject 'a' does not have subject-level compatibility configured"),
        ("GET /mode/a", None, 40409, "Subject 'a' does not have subject-level mode configured"),
        ("POST /subjects/a/versions", INT, 409, "Schema being registered is incompatible with an earlier schema"),
        ("POST /subjects/a/versions", BROKEN, 42201, "Invalid schema"),
        ("POST /subjects/a", BROKEN, 42201, "Invalid schema"),
        ("POST /subjects/x/versions", {"schema": '{"type":"int","doc2":"\\ud800"}'}, 42201, "Invalid schema"),
        ("POST /subjects/x/versions", INT | {"schemaType": "XML"}, 42201, "Invalid schema"),
        ("POST /subjects/x/versions", {**INT, "version": 2}, 42201, "Version is not one more than previous version"),
        ("GET /subjects/a/versions/a", None, 42202, "The specified version 'a' is not a valid version id."),
        pytest.param("GET /subjects/a/versions/" + "9" * 5_000, None, 42202, "The specified version", id="long"),
        ("PUT /config", {"compatibility": "SOME"}, 42203, "Invalid compatibility level. Valid values are"),
        ("PUT /mode", {"mode": "SOME"}, 42204, "Invalid mode. Valid values are"),
        ("POST /subjects/frozen/versions", INT, 42205, "Subject frozen is in read-only mode"),
        ("POST /subjects/x/versions", {**INT, "id": 9}, 42205, "Subject x is not in import mode"),
        ("POST /subjects/importing/versions", INT, 42205, "Subject importing is not in read-write mode"),
        ("POST /subjects/importing/versions", {**INT, "id": 1}, 42205, "Overwrite new schema with id 1 is not"),
        ("PUT /mode", {"mode": "IMPORT"}, 42205, "Cannot import since found existing subjects"),
        ("DELETE /subjects/a", None, 42206, "One or more references exist to the schema"),
        ("POST /subjects/%01/versions", INT, 42208, "The specified subject"),
        ("POST /subjects/x/versions", {**INT, **NAMELESS_RULE}, 42210, "Invalid rule set"),
        ("DELETE /contexts/.team", None, 42211, "The specified context '.team' is not empty."),
        ("GET /nothing", None, 404, "HTTP 404 Not Found"),
        pytest.param("GET /schemas/ids/" + "9" * 5_000, None, 404, "HTTP 404 Not Found", id="long id"),
        ("PUT /subjects", None, 405, "HTTP 405 Method Not Allowed"),
    ],
)
def test_a_message_begins_with_confluents_phrase(
    ask: Asked, request_line: str, body: Any, code: int, phrase: str
) -> None:
    method, path = request_line.split()
    status, answer = ask(method, path, body)
    assert (status, answer["error_code"]) == (int(str(code)[:3]), code)
    assert answer["message"].startswith(phrase)


def test_any_schema_is_compatible_with_the_latest_version_of_a_subject_that_has_none(ask: Asked) -> None:
    for subject in ("x", "gone"):
        answer = ask("POST", f"/compatibility/subjects/{subject}/versions/latest", RECORD)
        assert answer == (200, {"is_compatible": True})


@pytest.mark.parametrize("accept", ["image/png", "application/vnd.schemaregistry.v2+json", "application/*;q=0, */*"])
def test_an_unacceptable_request_gets_406_and_changes_nothing(accept: str) -> None:
    ask = Asked()
    status, answer = ask("POST", "/subjects/a/versions", INT, accept=accept)
    assert (status, answer["error_code"], ask.records) == (406, 406, [])
    assert answer["message"].startswith("HTTP 406 Not Acceptable")


@pytest.mark.parametrize(
    ("accept", "media_type"),
    [
        ("", MEDIA_TYPE),
        ("*/*", MEDIA_TYPE),
        ("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2", MEDIA_TYPE),
        ("Application/JSON; charset=utf-8", "application/json"),
        ("application/json, text/plain, */*;q=0.5", "application/json"),
        (f"application/json, {MEDIA_TYPE}", MEDIA_TYPE),
        (f"application/vnd.schemaregistry+json, {MEDIA_TYPE};q=0.9", "application/vnd.schemaregistry+json"),
    ],
)
def test_the_media_type_follows_the_accept_header(accept: str, media_type: str) -> None:
    assert negotiate(accept) == media_type
