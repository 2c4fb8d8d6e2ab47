"""RenewDelegationToken (39), versions 1-2: prolong a token, at most until the end of its lifetime.

Behaviour:
- Only the token's owner and its renewers may, also among super users.
"""

from msgspec import Struct

from ottla.broker.authentication.token_changes import TokenChanges
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.security.delegation_tokens import decide_renew
from ottla.wire.messages.renew_delegation_token_request import RenewDelegationTokenRequest
from ottla.wire.messages.renew_delegation_token_response import RenewDelegationTokenResponse


class RenewDelegationTokenHandler(Struct, frozen=True, kw_only=True):
    tokens: TokenChanges

    async def handle(
        self, context: RequestContext, request: RenewDelegationTokenRequest
    ) -> RenewDelegationTokenResponse:
        code, expiry_ms = await self.tokens.change(decide_renew, context, request.hmac, request.renew_period_ms)
        return RenewDelegationTokenResponse(error_code=code, expiry_timestamp_ms=expiry_ms)
