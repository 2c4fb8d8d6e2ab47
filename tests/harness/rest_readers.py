"""Readers of the REST proxy that share no code with it: consumer instances, and server-sent events."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPResponse
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import confluent_kafka

from harness.processes import wait_until

SECONDS = 60
V2 = "application/vnd.kafka.v2+json"


class Reply(NamedTuple):
    status: int
    body: Any

    @property
    def ok(self) -> Any:
        assert self.status in (200, 204), self
        return self.body

    @property
    def code(self) -> int:
        return int(self.body["error_code"])


class Event(NamedTuple):
    """``id`` is what an ``EventSource`` would resume with after this event."""

    name: str
    id: str
    data: Any


class Reader:
    """One user of one proxy. Each request has a connection of its own, as with curl."""

    def __init__(self, url: str, authorization: str | None = None) -> None:
        self.url = url
        self.headers = {} if authorization is None else {"Authorization": authorization}

    @classmethod
    def with_password(cls, url: str, name: str) -> Reader:
        return cls(url, f"Basic {b64encode(f'{name}:{name}'.encode()).decode()}")

    def send(self, method: str, path: str, body: Any = None, headers: Mapping[str, str] = {}) -> HTTPConnection:
        """Send a request, and leave its response unread."""
        connection = HTTPConnection(urlsplit(self.url).netloc, timeout=SECONDS)
        content = None if body is None else json.dumps(body).encode()
        connection.request(method, path, content, {"Content-Type": V2, **self.headers, **headers})
        return connection

    def ask(self, method: str, path: str, body: Any = None, headers: Mapping[str, str] = {}) -> Reply:
        return reply_of(self.send(method, path, body, headers))

    def instance(self, group: str, options: Mapping[str, Any] = {}) -> Instance:
        created = self.ask("POST", f"/consumers/{group}", {"auto.offset.reset": "earliest", **options}).ok
        assert created["base_uri"].startswith(self.url)
        return Instance(self, created["base_uri"].removeprefix(self.url))

    @contextmanager
    def events(self, topic: str, query: str = "from=earliest", last_id: str = "") -> Iterator[Iterator[Event]]:
        headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": last_id} if last_id else {})
        connection = self.send("GET", f"/topics/{topic}/events?{query}", None, headers)
        with closing(connection), connection.getresponse() as response:
            assert response.status == 200, response.read()
            assert response.headers["Content-Type"] == "text/event-stream"
            yield parse_events(response, last_id)

    def gauge(self, name: str) -> int:
        found = re.search(rf"^ottla_rest_{name} (\d+)", self.ask("GET", "/metrics").ok, re.MULTILINE)
        assert found is not None
        return int(found[1])


class Instance(NamedTuple):
    reader: Reader
    path: str

    def ask(self, method: str, path: str = "", body: Any = None, headers: Mapping[str, str] = {}) -> Reply:
        return self.reader.ask(method, self.path + path, body, headers)

    def assign(self, topic: str, *numbers: int) -> Instance:
        _ = self.ask("POST", "/assignments", partitions(topic, *numbers)).ok
        return self

    def subscribe(self, *topics: str) -> Instance:
        _ = self.ask("POST", "/subscription", {"topics": topics}).ok
        return self

    def records(self, count: int, query: str = "") -> list[Any]:
        """Read until there are at least ``count`` records."""
        records: list[Any] = []

        def has_all() -> bool:
            records.extend(self.ask("GET", f"/records?{query}").ok)
            return len(records) >= count

        wait_until(has_all, seconds=SECONDS, what=f"{count} records", pause=0)
        return records

    def committed(self, topic: str, *numbers: int) -> dict[int, int]:
        offsets = self.ask("GET", "/offsets", partitions(topic, *numbers)).ok["offsets"]
        return {entry["partition"]: entry["offset"] for entry in offsets}


def reply_of(connection: HTTPConnection) -> Reply:
    with closing(connection), connection.getresponse() as response:
        content = response.read()
        is_json = content and "json" in response.headers.get("Content-Type", "")
        return Reply(response.status, json.loads(content) if is_json else content.decode())


def partitions(topic: str, *numbers: int) -> dict[str, Any]:
    return {"partitions": [{"topic": topic, "partition": number} for number in numbers]}


def parse_events(response: HTTPResponse, last_id: str = "") -> Iterator[Event]:
    """Parse a stream by the HTML standard, in which a carriage return also ends a line."""
    name, data = "", []
    for raw in response:
        for line in raw.decode().replace("\r\n", "\n").removesuffix("\n").split("\r"):
            field, _, value = line.partition(":")
            value = value.removeprefix(" ")
            if not line:
                if data:
                    yield Event(name or "message", last_id, json.loads("\n".join(data)))
                name, data = "", []
            elif field == "event":
                name = value
            elif field == "id":
                last_id = value
            elif field == "data":
                data.append(value)


def take(events: Iterator[Event], count: int) -> list[Event]:
    """Return the next events other than ``position``. A few of those in a row mean that no other will come."""
    taken: list[Event] = []
    idle = 0
    while len(taken) < count:
        event = next(events)
        idle = idle + 1 if event.name == "position" else 0
        assert idle < 5, taken
        if not idle:
            taken.append(event)
    return taken


def write(bootstrap: str, topic: str, *values: bytes | None, **fields: Any) -> None:
    """Produce with librdkafka, by default to partition 0."""
    failures: list[Any] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": False})
    producer.list_topics(topic, SECONDS)
    for value in values:
        producer.produce(
            topic, value, **{"partition": 0, **fields}, on_delivery=lambda error, _: failures.append(error)
        )
    assert producer.flush(SECONDS) == 0
    assert not any(failures), failures
