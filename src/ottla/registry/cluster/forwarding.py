"""Writes go to the primary: the other instances send them on, and answer what it answers.

A request that the primary has not begun is sent again, to the next primary if there is one. One that was cut off is
sent again only if that cannot do anything twice.

The request has passed its rule here. It goes on with the user's credentials, or for a user with a client certificate
with the certificate of this instance.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from ottla.registry import errors
from ottla.registry.cluster.election import Election
from ottla.registry.cluster.group_protocol import Identity
from ottla.registry.rest.api import Handler
from ottla.registry.rest.requests import FORWARDED
from ottla.runtime.http_client import Endpoint, HttpClient, TransportError
from ottla.services.security.peers import Peers

PRIMARY_SECONDS: Final = 25.0
"""How long a write waits for a primary. One that was killed is given up by the group after 10 seconds."""
ANSWER_SECONDS: Final = 60.0
AGAIN_SECONDS: Final = 0.2
PASSED_ON: Final = ("content-type", "accept", "authorization")


class Forwarding:
    """Carries out writes here if this instance is the primary, and there if not."""

    def __init__(
        self,
        election: Election,
        catch_up: Callable[[], Awaitable[None]],
        known: Callable[[Request], Awaitable[Response | None]],
        peers: Peers,
    ) -> None:
        """``catch_up`` reads what the primary has written. ``known`` answers requests that would write nothing."""
        self._election = election
        self._catch_up = catch_up
        self._known = known
        self._peers = peers

    def written(self, handler: Handler) -> Handler:
        """Return a handler for writes."""

        async def write(request: Request) -> Response:
            loop = asyncio.get_running_loop()
            deadline = loop.time() + PRIMARY_SECONDS
            if not self._election.is_primary:
                # Programs that start register their schemas again, which needs no primary.
                await self._catch_up()
                if (response := await self._known(request)) is not None:
                    return response
            while (primary := await self._election.primary(deadline)) is not None:
                if self._election.is_primary:
                    return await handler(request)
                if FORWARDED in request.headers:
                    raise errors.unknown_leader("This instance is no longer the leader; retry the request.")
                response = await self._forward(request, primary)
                if response is not None:
                    await self._catch_up()
                    return response
                if loop.time() >= deadline:
                    raise errors.unknown_leader(f"{primary.url} was elected but does not respond.")
                await asyncio.sleep(AGAIN_SECONDS)
            raise errors.unknown_leader("No instance of the registry has been elected.")

        return write

    async def _forward(self, request: Request, primary: Identity) -> Response | None:
        """Return the primary's answer, or None if the request has to be sent again."""
        if self._peers.scheme == "https" and primary.scheme != "https":
            raise errors.forwarding_failed(f"{primary.url} does not use HTTPS")
        body = await request.body()
        headers = {name: request.headers[name] for name in PASSED_ON if name in request.headers}
        query = request.scope["query_string"].decode()
        target = request.scope["path"] + (f"?{query}" if query else "")
        # Instances reach each other directly, whatever proxy the environment names.
        client = HttpClient(
            Endpoint(primary.url),
            connect_seconds=ANSWER_SECONDS,
            read_seconds=ANSWER_SECONDS,
            tls=self._peers.context,
            proxy=lambda _: None,
        )
        try:
            response = await asyncio.to_thread(
                client.request, request.method, target, body, headers | {FORWARDED: "true"}
            )
        except TransportError as error:
            if error.permanent:
                raise errors.forwarding_failed(f"{primary.url}: {error}") from None
            if error.refused:
                await self._election.remove_gone()
            # Registering or setting something twice is the same as once; a second deletion would be refused.
            elif error.sent and request.method == "DELETE":
                raise errors.forwarding_failed(
                    f"lost {primary.url}; check whether the deletion took effect: {error}"
                ) from None
            return None
        if f'"error_code":{errors.UNKNOWN_LEADER}'.encode() in response.body:
            return None
        return Response(response.body, response.status, media_type=response.headers.get("content-type"))
