"""The console in front of a worker that returns secrets. Covers: console/masked_connect, masking/connect_responses."""

import json
from typing import Any, cast

import msgspec
import pytest

from ottla.console.masked_connect import MaskedConnect
from ottla.console.rest_client import RestClient
from ottla.services.http import HttpError

CONFIG = {
    "name": "a",
    "connector.class": "Login",
    "url": "jdbc:mysql://first:3306/shop?password=in-the-url",
    "db.password": "by-its-name",
    "pin": "by-its-type",
}
SHOWN = CONFIG | {"url": "jdbc:mysql://first:3306/shop?password=[hidden]", "db.password": "[hidden]", "pin": "[hidden]"}
PATH = "/connectors/a/config"
OFFSETS = {"offsets": [{"partition": {"file": "f"}, "offset": {"page_token": "17"}}]}


class Worker:
    """Answers as Apache Kafka's worker does, for one connector."""

    def __init__(self, config: dict[str, str]) -> None:
        self.config = config
        self.saved: Any = None

    async def json(self, method: str, path: str, body: Any = None) -> Any:
        if method != "GET":
            self.saved = json.loads(msgspec.json.encode(body))
            if "refuse" in self.saved:
                raise HttpError(400, f"cannot log in with {self.saved['pin']}")
            return {"name": "a", "config": self.saved.get("config", self.saved)}
        status = {"name": "a", "tasks": [{"trace": "refused by-its-name, by-its-type and in-the-url"}]}
        resources = {
            PATH: self.config,
            "/connectors/a/status": status,
            "/connectors/a/offsets": OFFSETS,
            "/connectors/a/tasks": [{"config": {"task.class": "Task", "derived": "by-its-type"}}],
            "/connectors?expand=status": {"a": {"status": status}},
            "/connector-plugins/Login/config": [{"name": "pin", "type": "PASSWORD"}, {"name": "url", "type": "STRING"}],
        }
        if path not in resources:
            raise HttpError(404, "not found")
        return resources[path]

    async def through_console(self, method: str, path: str, body: Any = None, *, read_only: bool = False) -> Any:
        content = None if body is None else msgspec.Raw(msgspec.json.encode(body))
        return await MaskedConnect(cast("RestClient", self), read_only=read_only).forward(method, path, content)


async def test_configurations_and_traces_are_masked() -> None:
    ask = Worker(CONFIG).through_console
    status = {"name": "a", "tasks": [{"trace": "refused [hidden], [hidden] and [hidden]"}]}
    assert await ask("GET", PATH) == SHOWN
    assert await ask("GET", "/connectors/a/status") == status
    assert await ask("GET", "/connectors?expand=status") == {"a": {"status": status}}
    assert await ask("GET", "/connectors/a/tasks") == [{"config": {"task.class": "Task", "derived": "[hidden]"}}]
    assert await ask("POST", "/connectors", {"name": "a", "config": CONFIG}) == {"name": "a", "config": SHOWN}


async def test_offsets_are_masked_only_where_they_cannot_be_edited() -> None:
    ask = Worker(CONFIG).through_console
    assert await ask("GET", "/connectors/a/offsets") == OFFSETS
    assert "[hidden]" in repr(await ask("GET", "/connectors/a/offsets", read_only=True))


async def test_placeholders_are_saved_as_the_stored_secrets() -> None:
    worker = Worker(CONFIG)
    assert (await worker.through_console("PUT", PATH, SHOWN | {"tasks.max": 2}))["config"] == SHOWN | {"tasks.max": 2}
    assert worker.saved == CONFIG | {"tasks.max": 2}
    await worker.through_console("PATCH", PATH, {"pin": "[hidden]", "note": None})
    assert worker.saved == {"pin": "by-its-type", "note": None}
    with pytest.raises(HttpError, match=r"cannot log in with \[hidden\]"):
        await worker.through_console("PUT", PATH, SHOWN | {"refuse": "1"})


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("PUT", PATH, SHOWN | {"url": "jdbc:mysql://second:3306/shop"}),
        ("PUT", "/connectors/copy/config", SHOWN),
        ("PATCH", PATH, {"db.port": 1}),
        ("PATCH", "/connectors/./a;x/config/", {"url": None}),
        ("POST", "/connectors", {"name": "copy", "config": SHOWN}),
    ],
)
async def test_a_placeholder_that_cannot_be_replaced_is_refused(method: str, path: str, body: Any) -> None:
    worker = Worker(CONFIG)
    with pytest.raises(HttpError, match=r"\[hidden\] is the placeholder"):
        await worker.through_console(method, path, body)
    assert worker.saved is None


async def test_a_worker_that_masks_gets_its_placeholders_back() -> None:
    worker = Worker(SHOWN)
    await worker.through_console("PUT", PATH, SHOWN | {"db.host": "second"})
    assert worker.saved == SHOWN | {"db.host": "second"}
