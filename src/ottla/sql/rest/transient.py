"""The push queries and PRINT statements that this server is streaming to clients."""

from typing import Final

from msgspec import Struct

from ottla.services.quotas.fairness import is_within_share
from ottla.services.quotas.user_quota import UserQuota
from ottla.services.security.callers import Caller
from ottla.sql.plan.steps import Plan
from ottla.sql.properties import Properties
from ottla.sql.rest.protocol import TOO_MANY_QUERIES, StatementError

PUSH_QUERIES_MAX: Final = 100
"""Concurrent push queries and PRINT statements: each has a consumer."""


class TransientQuery(Struct, frozen=True):
    """A PRINT statement has no plan."""

    id: str
    text: str
    plan: Plan | None
    properties: Properties
    owner: str | None
    """The ``Caller.user_key`` of its request."""
    quota: UserQuota


class TransientQueries:
    """A query ends as soon as it sees that it was removed."""

    def __init__(self) -> None:
        self._by_id: dict[str, TransientQuery] = {}
        """By the id in upper case: TERMINATE takes it without quotes."""

    def add(self, query: TransientQuery) -> None:
        """Raises ``StatementError`` beyond the limit, and beyond a user's share of it."""
        if len(self._by_id) >= PUSH_QUERIES_MAX:
            reason = f"{PUSH_QUERIES_MAX} push queries are running, which is the limit: close one first"
            raise StatementError(reason, query.text, TOO_MANY_QUERIES)
        user = query.quota.user
        held = sum(other.quota.user == user for other in self._by_id.values())
        if user is not None and not is_within_share(held, len(self._by_id), PUSH_QUERIES_MAX):
            rest = f"the rest of the server's {PUSH_QUERIES_MAX} is kept for other users"
            reason = f"user {user} runs {held} push queries, and {rest}: close one first"
            raise StatementError(reason, query.text, TOO_MANY_QUERIES)
        self._by_id[query.id.upper()] = query

    def find(self, query_id: str) -> TransientQuery | None:
        return self._by_id.get(query_id.upper())

    def remove(self, query_id: str) -> TransientQuery | None:
        return self._by_id.pop(query_id.upper(), None)

    async def of(self, caller: Caller) -> "TransientQueries":
        """Return the queries that a user may see and close: an administrator all, any other user their own."""
        if await caller.is_administrator():
            return self
        own = TransientQueries()
        own._by_id = {key: query for key, query in self._by_id.items() if query.owner == caller.user_key}
        return own

    async def close(self, query_id: str, caller: Caller) -> TransientQuery | None:
        """Remove a query for a user. Return None if the user has none with this id."""
        return (await self.of(caller)).find(query_id) and self.remove(query_id)

    def clear(self) -> None:
        self._by_id.clear()

    def push_queries(self) -> list[TransientQuery]:
        return [query for query in self._by_id.values() if query.plan is not None]
