"""The registry's REST API without a server or a cluster: requests go to the application, records to a list."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

from ottla.registry.rest.api import SchemasApi
from ottla.registry.rest.settings_api import SettingsApi
from ottla.registry.service import registry_application
from ottla.registry.store.subjects import Subjects
from ottla.services.topic_machine import TopicRecord


class Asked:
    """One registry, which is asked as clients ask it."""

    def __init__(self) -> None:
        self.subjects = Subjects()
        self.records: list[TopicRecord] = []
        self.app = registry_application(
            SchemasApi(self.subjects, self._submit),
            SettingsApi(self.subjects, self._submit, self._cluster_id),
            catch_up=self._catch_up,
        )

    def __call__(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        """Return the status and the answer, read as JSON where it is that."""
        return asyncio.run(self.request(method, path, body, **headers))

    async def _submit(self, command: Callable[[], Any]) -> Any:
        decision = command()
        for record in decision.records:
            # Every record is a second later than the one before it.
            stamped = TopicRecord(record.key, record.value, 1000 * len(self.records))
            self.subjects.apply(stamped, len(self.records))
            self.records.append(stamped)
        return decision.response

    async def _catch_up(self) -> None:
        """All records are applied when they are written."""

    async def _cluster_id(self) -> str:
        return "cluster"

    async def request(self, method: str, path: str, body: Any = None, **headers: str) -> tuple[int, Any]:
        """Do the same in the running event loop."""
        raw, _, query = path.partition("?")
        sent = {"content-type": "application/json", **{name.replace("_", "-"): text for name, text in headers.items()}}
        scope = {
            "type": "http",
            "method": method,
            "path": raw,
            "raw_path": raw.encode(),
            "query_string": query.encode(),
            "headers": [(name.encode(), text.encode()) for name, text in sent.items()],
        }
        data = b"" if body is None else body if isinstance(body, bytes) else json.dumps(body).encode()
        answers: list[Any] = []

        async def receive() -> Any:
            return {"type": "http.request", "body": data}

        async def send(message: Any) -> None:
            answers.append(message)

        await self.app(scope, receive, send)
        text = b"".join(message.get("body", b"") for message in answers)
        try:
            return answers[0]["status"], json.loads(text)
        except ValueError:
            return answers[0]["status"], text.decode()
