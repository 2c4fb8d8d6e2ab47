"""Rules for the APIs of SCRAM credentials and delegation tokens.

Renewing and expiring a token need no ACL: the controller lets only its owner and its renewers do that.
"""

from typing import Any

from ottla.broker.authorization.access import Access, Denial
from ottla.broker.authorization.responses import Handle, refuse, response_to
from ottla.broker.authorization.rules.cluster import requires
from ottla.broker.server.results import amend
from ottla.security.acls.model import Operation, Resource, ResourceType
from ottla.wire.messages.alter_user_scram_credentials_request import AlterUserScramCredentialsRequest
from ottla.wire.messages.alter_user_scram_credentials_response import AlterUserScramCredentialsResult
from ottla.wire.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.wire.messages.describe_delegation_token_request import DescribeDelegationTokenRequest
from ottla.wire.messages.describe_delegation_token_response import (
    DescribedDelegationToken,
    DescribeDelegationTokenResponse,
)


@requires(Operation.ALTER)
def alter_credentials(_access: Access, request: AlterUserScramCredentialsRequest, denial: Denial) -> Any:
    users = {deletion.name for deletion in request.deletions} | {upsertion.name for upsertion in request.upsertions}
    results = [
        AlterUserScramCredentialsResult(user=user, error_code=denial.code, error_message=denial.message)
        for user in sorted(users)
    ]
    return response_to(request, results=results)


def create_token(access: Access, request: CreateDelegationTokenRequest, handle: Handle) -> Any:
    """CreateTokens on the owner, if that is another user."""
    owner = f"{request.owner_principal_type}:{request.owner_principal_name}"
    if not request.owner_principal_name or owner == access.context.principal:
        return handle(request)
    denial = access.check(Operation.CREATE_TOKENS, Resource(ResourceType.USER, owner))
    if denial is None:
        return handle(request)
    requester_type, _, requester_name = access.context.principal.partition(":")
    return refuse(
        request,
        denial,
        principal_type=request.owner_principal_type or "",
        principal_name=request.owner_principal_name,
        token_requester_principal_type=requester_type,
        token_requester_principal_name=requester_name,
    )


def describe_tokens(access: Access, request: DescribeDelegationTokenRequest, handle: Handle) -> Any:
    """A token is left out unless the client is its owner, requester or renewer, or has Describe on the token or
    DescribeTokens on its owner."""

    def is_visible(described: DescribedDelegationToken) -> bool:
        # Old versions of the response have no requester.
        token = access.image().delegation_tokens.get(described.token_id)
        return token is not None and (
            access.context.principal in (token.owner, token.requester, *token.renewers)
            or access.allows(Operation.DESCRIBE, Resource(ResourceType.DELEGATION_TOKEN, token.token_id))
            or access.allows(Operation.DESCRIBE_TOKENS, Resource(ResourceType.USER, token.owner))
        )

    def change(response: DescribeDelegationTokenResponse) -> None:
        response.tokens = list(filter(is_visible, response.tokens))

    return amend(handle(request), change)
