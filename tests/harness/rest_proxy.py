"""Requests to a REST proxy with curl, and what an independent client finds in a topic."""

from __future__ import annotations

import json
import subprocess
import time
from http.client import HTTPConnection
from typing import Any, NamedTuple


class Answer(NamedTuple):
    status: int
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def lines(self) -> list[Any]:
        return [json.loads(line) for line in self.body.splitlines()]

    @property
    def error(self) -> str:
        """The status, the code and the message."""
        return f"{self.status} {self.json['error_code']} {self.json['message']}"


def curl(url: str, *options: str, stdin: bytes | None = None) -> Answer:
    command = ["curl", "-sS", "--noproxy", "*", "--max-time", "100", "-w", "%{http_code}", *options, url]
    printed = subprocess.run(command, input=stdin, capture_output=True, check=True).stdout
    return Answer(int(printed[-3:]), printed[:-3])


def request(url: str, body: Any = None, content_type: str = "application/json", *, method: str | None = None) -> Answer:
    """Send bytes, or anything else as JSON. This takes less time than curl."""
    address, _, path = url.removeprefix("http://").partition("/")
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    connection = HTTPConnection(address, timeout=100)
    try:
        connection.request(
            method or ("GET" if body is None else "POST"), f"/{path}", data, {"Content-Type": content_type}
        )
        response = connection.getresponse()
        return Answer(response.status, response.read())
    finally:
        connection.close()


def v2(embedded: str) -> str:
    return f"application/vnd.kafka.{embedded}.v2+json"


def stored(bootstrap: str, topic: str) -> list[Any]:
    """Return the messages of a topic as confluent-kafka reads them, by partition and offset."""
    from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

    settings = {"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False}
    consumer = Consumer({**settings, "fetch.wait.max.ms": 10})
    try:
        numbers = consumer.list_topics(topic, timeout=60).topics[topic].partitions
        partitions = [TopicPartition(topic, number, OFFSET_BEGINNING) for number in numbers]
        count = sum(consumer.get_watermark_offsets(partition, timeout=60)[1] for partition in partitions)
        consumer.assign(partitions)
        messages: list[Any] = []
        deadline = time.monotonic() + 60
        while len(messages) < count:
            assert time.monotonic() < deadline, f"{len(messages)} of {count} records"
            messages += consumer.consume(count - len(messages), timeout=1)
        assert not any(message.error() for message in messages)
        return sorted(messages, key=lambda message: (message.partition(), message.offset()))
    finally:
        consumer.close()
