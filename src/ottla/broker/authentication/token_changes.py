"""Requests to change the expiry of a delegation token: the steps that renewing and expiring have in common."""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.state import MetadataDecision
from ottla.metadata.image import ClusterImage
from ottla.metadata.security.delegation_tokens import TokenChange, TokenSettings
from ottla.wire.errors import KafkaError

type Decide = Callable[[ClusterImage, TokenSettings, TokenChange, int], MetadataDecision]


class TokenChanges(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    settings: TokenSettings
    submit: Callable[[Command], Awaitable[Any]]

    async def change(self, decide: Decide, context: RequestContext, hmac: bytes, period_ms: int) -> tuple[int, int]:
        """Return the error code and the token's new time of expiry, which is -1 after an error."""
        change = TokenChange(principal=context.principal, hmac=hmac, period_ms=period_ms)
        try:
            self.settings.check_request(context.principal, token_authenticated=context.token_authenticated)
            return 0, await self.submit(
                lambda controller, now_ms: decide(controller.image, self.settings, change, now_ms)
            )
        except KafkaError as error:
            return int(error.code), -1
