"""ExpireDelegationToken (40), versions 1-2: set the time at which a token expires.

Behaviour:
- Only the token's owner and its renewers may, also among super users.
- A negative period removes the token at once. Sessions that began with it last until its previous expiry.
"""

from msgspec import Struct

from ottla.broker.authentication.token_changes import TokenChanges
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.security.delegation_tokens import decide_expire
from ottla.wire.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.wire.messages.expire_delegation_token_response import ExpireDelegationTokenResponse


class ExpireDelegationTokenHandler(Struct, frozen=True, kw_only=True):
    tokens: TokenChanges

    async def handle(
        self, context: RequestContext, request: ExpireDelegationTokenRequest
    ) -> ExpireDelegationTokenResponse:
        code, expiry_ms = await self.tokens.change(decide_expire, context, request.hmac, request.expiry_time_period_ms)
        return ExpireDelegationTokenResponse(error_code=code, expiry_timestamp_ms=expiry_ms)
