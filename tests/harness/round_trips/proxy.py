"""The handlers of the REST proxy, with a list in place of its producer."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple
from unittest.mock import AsyncMock, Mock, patch
from urllib.parse import urlencode

from starlette.requests import Request

from harness.round_trips.values import Written
from ottla.client import ProducerRecord, RecordMetadata
from ottla.rest_proxy.buffer import RequestBuffer
from ottla.rest_proxy.clients import Clients
from ottla.rest_proxy.produce import sending
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.produce import produce
from ottla.rest_proxy.settings import rest_settings


class Post(NamedTuple):
    """A request to ``/topics/{topic}``."""

    body: bytes
    content_type: str
    query: Sequence[tuple[str, str | bytes]] = ()


def posted(topic: str, posts: Iterable[Post], registry_url: str) -> list[Written]:
    """Return the records that the proxy sends for these requests."""
    written: list[Written] = []

    async def send_list(_: Any, records: Sequence[ProducerRecord]) -> list[RecordMetadata]:
        written.extend(Written(record.key, record.value, record.headers) for record in records)
        return [RecordMetadata(topic, 0, 0, 0)] * len(records)

    async def post_all() -> None:
        settings = rest_settings({"bootstrap.servers": "127.0.0.1:1", "schema.registry.url": registry_url})
        clients, unused = Clients(settings, settings.clients), Mock(spec=())
        with patch.object(clients, "producer", AsyncMock()), RequestBuffer(2**30).lease(None) as lease:
            for post in posts:
                request = _request(topic, post)
                await produce(Call(request=request, caller=unused, clients=clients, lease=lease, proxy=unused))

    with patch.object(sending, "send_list", send_list):
        asyncio.run(post_all())
    return written


def _request(topic: str, post: Post) -> Request:
    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": post.body}

    scope = {
        "type": "http",
        "path_params": {"topic": topic},
        "query_string": urlencode(post.query).encode(),
        "headers": [(b"content-type", post.content_type.encode())],
    }
    return Request(scope, receive)
