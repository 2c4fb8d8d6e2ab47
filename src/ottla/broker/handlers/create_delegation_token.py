"""CreateDelegationToken (38), versions 1-3: issue a token with which a client logs in as the token's owner.

Behaviour:
- The client must have authenticated, and not with a token.

Versions:
- v3: the owner may be another user than the requester, and the response names both (KIP-373).
"""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from msgspec import Struct

from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.security.delegation_tokens import NewToken, TokenSettings, decide_create
from ottla.wire.errors import KafkaError
from ottla.wire.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.wire.messages.create_delegation_token_response import CreateDelegationTokenResponse

FIRST_REQUESTER_VERSION: Final = 3


class CreateDelegationTokenHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    settings: TokenSettings
    submit: Callable[[Command], Awaitable[Any]]

    async def handle(
        self, context: RequestContext, request: CreateDelegationTokenRequest
    ) -> CreateDelegationTokenResponse:
        named_owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
        wanted = NewToken(
            owner=named_owner if request.owner_principal_name else context.principal,
            requester=context.principal,
            renewers=[f"{renewer.principal_type}:{renewer.principal_name}" for renewer in request.renewers],
            lifetime_ms=request.max_lifetime_ms,
        )
        response = CreateDelegationTokenResponse(issue_timestamp_ms=-1, expiry_timestamp_ms=-1, max_timestamp_ms=-1)
        response.principal_type, _, response.principal_name = wanted.owner.partition(":")
        if context.api_version >= FIRST_REQUESTER_VERSION:
            response.token_requester_principal_type, _, response.token_requester_principal_name = (
                context.principal.partition(":")
            )
        try:
            self.settings.check_request(context.principal, token_authenticated=context.token_authenticated)
            token = await self.submit(
                lambda controller, now_ms: decide_create(controller.state, self.settings, wanted, now_ms)
            )
        except KafkaError as error:
            response.error_code = int(error.code)
            return response
        response.issue_timestamp_ms, response.max_timestamp_ms = token.issue_timestamp, token.max_timestamp
        response.expiry_timestamp_ms = token.expiration_timestamp
        response.token_id, response.hmac = token.token_id, self.settings.hmac_of(token.token_id)
        return response
