"""Read-only mode, and what the console forwards. Covers: console/routes/endpoint, services and console/settings."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest

from harness.console_api import ConsoleApi, console_api
from ottla.console.rest_client import RestClient
from ottla.console.routes.endpoint import Endpoint
from ottla.console.routes.table import ENDPOINTS
from ottla.console.settings import console_settings
from ottla.settings.errors import SettingError
from ottla.testing import KafkaBroker

REJECTED = "403 the console is read-only (ottla.console.read.only=true)"


@pytest.fixture
def read_only(broker: KafkaBroker, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleApi]:
    async def respond(_: RestClient, method: str, path: str, body: bytes | None = None) -> bytes:
        return json.dumps({"path": path, "tasks": [{"config": {"db.password": "hunter2", "tasks.max": 1}}]}).encode()

    monkeypatch.setattr(RestClient, "request", respond)
    config = dict.fromkeys(
        ("schema.registry.url", "ottla.console.sql.url", "ottla.console.connect.url"), broker.schema_registry_url
    )
    with console_api(
        {"bootstrap.servers": broker.bootstrap_servers, "ottla.console.read.only": "true", **config}
    ) as api:
        yield api


def test_every_route_that_is_not_a_get_is_rejected(read_only: ConsoleApi) -> None:
    writing = [endpoint for endpoint in ENDPOINTS if isinstance(endpoint, Endpoint) and endpoint.method != "GET"]
    # Uploaded .proto files only decode records: test_decodings.py shows that a read-only console takes them.
    writing = [endpoint for endpoint in writing if endpoint.path != "/api/v1/proto"]
    assert len(writing) > 20
    for endpoint in writing:
        path = re.sub(r"{.*?}", "subjects", endpoint.path.removeprefix("/api/v1/"))
        assert read_only.error(endpoint.method, path, {"sql": "DROP STREAM s;"}) == REJECTED, endpoint.path


@pytest.mark.parametrize(
    "sql",
    ["SHOW STREAMS; DROP STREAM s;", "DESCRIBE ${name};", "/* SHOW */ TERMINATE ALL;", "SHOW TABLES; DROP TABLE t"],
)
def test_a_change_cannot_hide_behind_a_reading_statement(read_only: ConsoleApi, sql: str) -> None:
    assert read_only.error("POST", "sql/statements", {"sql": sql}) == REJECTED
    assert read_only.send("POST", "sql/statements", {"sql": " describe streams\n;"})["path"] == "/ksql"


def test_compatibility_can_be_checked(read_only: ConsoleApi, api: ConsoleApi) -> None:
    api.send("POST", "registry/subjects/checked/versions", {"schema": '"string"'})
    check = read_only.send("POST", "registry/compatibility/subjects/checked/versions", {"schema": '"int"'})
    assert check == {"is_compatible": False}


@pytest.mark.parametrize("dots", ["..", "%2E%2e", "..;x", "a%2F..%2F.."])
def test_a_path_cannot_leave_its_root(read_only: ConsoleApi, dots: str) -> None:
    path = f"registry/compatibility/{dots}/subjects/new/versions"
    assert read_only.error("POST", path, {"schema": '"int"'}).startswith("404 not found: compatibility/")
    assert read_only.error("GET", "connect/admin/loggers") == "404 not found: admin/loggers"


def test_a_fragment_cannot_disguise_a_route(read_only: ConsoleApi) -> None:
    assert read_only.error("GET", "connect/connectors/pg#/offsets").startswith("404 not found: connectors/pg#")


def test_connector_secrets_are_masked(read_only: ConsoleApi) -> None:
    assert read_only.get("connect/connectors", expand="info") == {
        "path": "/connectors?expand=info",
        "tasks": [{"config": {"db.password": "[hidden]", "tasks.max": 1}}],
    }


def test_a_service_that_is_not_configured_names_its_setting(api: ConsoleApi) -> None:
    assert api.get("console")["services"] == ["registry"]
    assert api.error("GET", "connect/connectors").endswith("start the console with ottla.console.connect.url")


@pytest.mark.parametrize(
    "config",
    [{"ottla.console.readonly": "true"}, {"ottla.console.read.only": "yes"}, {"ottla.console.sql.url": "ftp://x"}],
)
def test_an_invalid_setting_is_an_error(config: dict[str, Any]) -> None:
    with pytest.raises(SettingError, match=next(iter(config))):
        console_settings(config)
