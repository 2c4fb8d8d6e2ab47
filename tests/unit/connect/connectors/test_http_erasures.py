"""When the HTTP sink can apply an erasure. Covers: connect/connectors/http/sink."""

from typing import Any

import pytest

from ottla.connect.connectors.http import settings
from ottla.connect.connectors.http.sink import HttpSinkConnector


@pytest.mark.parametrize(("path", "expected"), [("users/${key}", "deletes"), ("users", "none")])
def test_a_delete_applies_an_erasure_only_if_its_url_has_the_key(path: str, expected: str) -> None:
    config: Any = {settings.BEHAVIOR_ON_NULL_VALUES: "delete", settings.HTTP_API_URL: f"http://127.0.0.1/{path}"}
    assert HttpSinkConnector().erasure_use(config, "users") == expected
