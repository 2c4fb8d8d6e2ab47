"""Requests from this broker to the other brokers of the cluster, at their listener for brokers."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping
from typing import TYPE_CHECKING, Any

from ottla.metadata.image import ClusterImage
from ottla.runtime.futures import settle
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message

if TYPE_CHECKING:
    from ottla.broker.cluster.node_connections import NodeConnections, NodeLogin


class BrokerChannel:
    """Use one object for each kind of request: a broker serves the requests of one connection one after the other."""

    def __init__(
        self,
        *,
        image: Callable[[], ClusterImage],
        listener_name: str,
        client_id: str,
        seconds_max: float,
        login: "NodeLogin | None" = None,
    ) -> None:
        """``seconds_max`` is the time limit of a request."""
        self._image = image
        self._listener_name = listener_name
        self._client_id = client_id
        self._login = login
        self._seconds_max = seconds_max
        self._connections: NodeConnections | None = None
        self._addresses: dict[int, tuple[str, int]] = {}
        """The address at which each broker was last asked."""

    async def request(self, node_id: int, api_key: ApiKey, message: Message) -> Any:
        """Send a request to a broker and return the response. Raises ``ConnectionError``, also if the metadata has no
        address for the broker, and ``KafkaError(UNSUPPORTED_VERSION)``."""
        broker = self._image().brokers.get(node_id)
        endpoint = None if broker is None else broker.endpoint(self._listener_name)
        if endpoint is None:
            raise ConnectionError(f"broker {node_id} has no address")
        if self._connections is None:
            # A cluster of one broker does not need this module.
            from ottla.broker.cluster.node_connections import NodeConnections  # noqa: PLC0415

            self._connections = NodeConnections(self._client_id, login=self._login)
        address = self._addresses[node_id] = endpoint.host, endpoint.port
        return await self._connections.request(address, api_key, message, seconds=self._seconds_max)

    def on_image(self, image: ClusterImage) -> None:
        """Fail the requests to brokers that were fenced or removed: a frozen broker closes no connection, and its
        partitions have other leaders now."""
        for node_id, address in list(self._addresses.items()):
            broker = image.brokers.get(node_id)
            if self._connections is not None and (broker is None or broker.fenced):
                del self._addresses[node_id]
                self._connections.disconnect(address)

    def close(self) -> None:
        """Close all connections. Requests in progress fail with ``ConnectionError``."""
        if self._connections is not None:
            self._connections.close()


class Rounds[KeyT: Hashable, ItemT, AnswerT]:
    """Items that are sent to one broker in rounds: one request at a time, with the items that were added meanwhile.

    A round has one item of each key. Further items of that key wait for the next round.
    """

    def __init__(
        self,
        *,
        name: str,
        send: Callable[[Mapping[KeyT, ItemT]], Awaitable[Mapping[KeyT, AnswerT]]],
        supervisor: Supervisor,
    ) -> None:
        """``send`` returns an answer for each key. It must not raise an exception."""
        self._name = name
        self._send = send
        self._supervisor = supervisor
        self._waiting: list[tuple[KeyT, ItemT, asyncio.Future[AnswerT]]] = []
        self._running = False

    async def ask(self, key: KeyT, item: ItemT) -> AnswerT:
        """Return the answer to ``item``."""
        answer: asyncio.Future[AnswerT] = asyncio.get_running_loop().create_future()
        self._waiting.append((key, item, answer))
        if not self._running:
            self._running = True
            self._supervisor.spawn(self._run(), name=self._name)
        return await answer

    async def _run(self) -> None:
        try:
            while self._waiting:
                items, waits = self._next_round()
                answers = await self._send(items) if items else {}
                for key, wait in waits.items():
                    settle(wait, None, answers[key])
        finally:
            self._running = False

    def _next_round(self) -> tuple[dict[KeyT, ItemT], "dict[KeyT, asyncio.Future[AnswerT]]"]:
        items: dict[KeyT, ItemT] = {}
        waits: dict[KeyT, asyncio.Future[AnswerT]] = {}
        waiting, self._waiting = self._waiting, []
        for key, item, answer in waiting:
            if key in items:
                self._waiting.append((key, item, answer))
            elif not answer.done():
                items[key], waits[key] = item, answer
        return items, waits
