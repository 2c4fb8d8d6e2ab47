"""DescribeDelegationToken (41), versions 1-3: the tokens, with their HMACs.

Behaviour:
- ``owners`` selects the tokens that one of them owns, has requested or may renew. Null selects all, an empty list none.
- Without an authorizer every authenticated user sees all tokens, as in Apache Kafka.

Versions:
- v3: each token names its requester.
"""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.metadata.security.delegation_tokens import TokenSettings
from ottla.wire.messages.delegation_token_record import DelegationTokenRecord
from ottla.wire.messages.describe_delegation_token_request import DescribeDelegationTokenRequest
from ottla.wire.messages.describe_delegation_token_response import (
    DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
    DescribeDelegationTokenResponse,
)

FIRST_REQUESTER_VERSION: Final = 3


class DescribeDelegationTokenHandler(Struct, frozen=True, kw_only=True):
    settings: TokenSettings
    image: Callable[[], ClusterImage]

    def handle(
        self, context: RequestContext, request: DescribeDelegationTokenRequest
    ) -> DescribeDelegationTokenResponse:
        self.settings.check_request(context.principal, token_authenticated=context.token_authenticated)
        owners = {f"{owner.principal_type}:{owner.principal_name}" for owner in request.owners or ()}
        return DescribeDelegationTokenResponse(
            tokens=[
                self._describe(token, context.api_version)
                for token in self.image().delegation_tokens.values()
                if request.owners is None or not owners.isdisjoint((token.owner, token.requester, *token.renewers))
            ]
        )

    def _describe(self, token: DelegationTokenRecord, version: int) -> DescribedDelegationToken:
        owner_type, _, owner_name = token.owner.partition(":")
        requester = token.requester if version >= FIRST_REQUESTER_VERSION else ""
        requester_type, _, requester_name = requester.partition(":")
        renewers = (renewer.partition(":") for renewer in token.renewers)
        return DescribedDelegationToken(
            principal_type=owner_type,
            principal_name=owner_name,
            token_requester_principal_type=requester_type,
            token_requester_principal_name=requester_name,
            issue_timestamp=token.issue_timestamp,
            expiry_timestamp=token.expiration_timestamp,
            max_timestamp=token.max_timestamp,
            token_id=token.token_id,
            hmac=self.settings.hmac_of(token.token_id),
            renewers=[
                DescribedDelegationTokenRenewer(principal_type=kind, principal_name=name) for kind, _, name in renewers
            ],
        )
