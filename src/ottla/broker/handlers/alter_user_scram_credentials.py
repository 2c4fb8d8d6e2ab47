"""AlterUserScramCredentials (51), version 0: set and delete the SCRAM credentials of users.

Behaviour:
- Each user has a result of its own. A user may occur once in a request, also with different mechanisms.
- Open connections of a deleted user stay authenticated until their session ends (connections.max.reauth.ms).
"""

from collections.abc import Awaitable, Callable
from typing import Any

from msgspec import Struct

from ottla.broker.authorization import audit
from ottla.broker.kraft.raft_driver import Command
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.controller.state import Problem
from ottla.metadata.security.scram_credentials import decide_alter_credentials
from ottla.security.sasl.new_credentials import NewCredential
from ottla.security.sasl.scram import ScramMechanism
from ottla.wire.errors import KafkaError
from ottla.wire.messages.alter_user_scram_credentials_request import AlterUserScramCredentialsRequest
from ottla.wire.messages.alter_user_scram_credentials_response import (
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
)


class AlterUserScramCredentialsHandler(Struct, frozen=True, kw_only=True):
    """``submit`` sends a command to the active controller."""

    submit: Callable[[Command], Awaitable[Any]]

    async def handle(
        self, context: RequestContext, request: AlterUserScramCredentialsRequest
    ) -> AlterUserScramCredentialsResponse:
        deletions = [(deletion.name, deletion.mechanism) for deletion in request.deletions]
        upsertions = [
            NewCredential(new.name, new.mechanism, new.iterations, new.salt, new.salted_password)
            for new in request.upsertions
        ]
        try:
            problems = await self.submit(
                lambda controller, _: decide_alter_credentials(controller.image, deletions, upsertions)
            )
        except KafkaError as error:
            problems = {change[0]: Problem.of(error) for change in (*deletions, *upsertions)}
        for changes, is_deleted in ((request.deletions, True), (request.upsertions, False)):
            for change in changes:
                if problems[change.name] is None:
                    mechanism = ScramMechanism(change.mechanism).sasl_name
                    audit.credential_changed(context, change.name, mechanism, is_deleted=is_deleted)
        return AlterUserScramCredentialsResponse(results=[_result(user, problem) for user, problem in problems.items()])


def _result(user: str, problem: Problem | None) -> AlterUserScramCredentialsResult:
    if problem is None:
        return AlterUserScramCredentialsResult(user=user, error_message=None)
    return AlterUserScramCredentialsResult(user=user, error_code=int(problem.code), error_message=problem.message)
