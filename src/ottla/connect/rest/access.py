"""The permissions to see and change a connector (docs/design/security.md#connector-teams).

An administrator may do everything. For a team's connector NAME, the ACLs of the group ``connect-NAME`` decide too.
The ACL is checked before the connector is looked up, so a refusal says nothing about another team's connectors.
"""

from collections.abc import Collection
from typing import Final

from starlette.requests import Request

from ottla.connect.config.teams import TEAMS
from ottla.connect.rest.herder import Herder
from ottla.connect.runtime.config_store import Author
from ottla.security.acls.model import CLUSTER, Operation, Resource, ResourceType
from ottla.services.http import HttpError, path_value
from ottla.services.security.authors import Permission
from ottla.services.security.callers import Caller, topic

_SEE: Final = (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)
"""Describe alone is too common, as a failed task's trace may quote a record; but without it a broker reports no other
permission. Read on the config topic would reveal its passwords."""
_MANAGE: Final = (Operation.DESCRIBE, Operation.ALTER_CONFIGS)


def author_needs(name: str, *, is_member: bool) -> tuple[Permission, ...]:
    """Return the permissions that the author of a connector must keep."""
    if is_member:
        return tuple((operation, _group(name)) for operation in reversed(_MANAGE))
    return ((Operation.ALTER, CLUSTER),)


class Access:
    """``reader``, ``manager`` and ``team_or_administrator`` are rules of routes. All raise ``HttpError``."""

    def __init__(self, connect: Herder) -> None:
        self._connect = connect

    async def reader(self, caller: Caller, request: Request) -> None:
        """Require the permission to see the connector in the path."""
        name = path_value(request, "name")
        if await self._sees_all(caller):
            return
        if self._connect.configs.namespace_of(name) is None:
            await self._require_all(caller)
        else:
            await self._require_member(caller, name, _SEE)

    async def manager(self, caller: Caller, request: Request) -> None:
        """Require the permission to change the connector in the path."""
        await self.require_manager(caller, path_value(request, "name"))

    async def team_or_administrator(self, caller: Caller, _: Request) -> None:
        """The rule of a route whose body names the connector. Its handler calls ``require_manager``."""
        if not self._connect.settings.restrictions.teams:
            await caller.require_administrator()

    async def require_manager(self, caller: Caller, name: str) -> None:
        if self._connect.configs.namespace_of(name) is not None and not await caller.is_administrator():
            await self._require_member(caller, name, _MANAGE)
            return
        try:
            await caller.require_administrator()
        except HttpError as error:
            if error.status != 403 or not self._connect.settings.restrictions.teams:
                raise
            advice = f"A team's connector is named TEAM.NAME, for a team in the worker's {TEAMS}"
            raise HttpError(403, f"{error.message}. {advice}") from None

    async def author(self, caller: Caller, name: str) -> Author:
        """Return the author to record for a caller that may change a connector."""
        is_member = not await caller.is_administrator()
        principal = await self._connect.authors.author_of(caller, author_needs(name, is_member=is_member))
        return Author(principal, is_member)

    async def visible(self, caller: Caller) -> Collection[str]:
        """Return the connectors that a caller may see. A user without any such permission is refused."""
        configs = self._connect.configs
        if not await self._sees_all(caller):
            # A team's prefix stands for the connectors that it does not have yet.
            prefixes = [f"{team}." for team in self._connect.settings.restrictions.teams]
            names = [*prefixes, *filter(configs.namespace_of, configs.teams)]
            groups = await caller.permitted(Operation.DESCRIBE_CONFIGS, map(_group, names))
            if groups := await caller.permitted(Operation.DESCRIBE, groups):
                return {name for name in configs.teams if _group(name) in groups}
            await self._require_all(caller)
        return set(configs.connectors)

    async def _sees_all(self, caller: Caller) -> bool:
        if await caller.is_administrator():
            return True
        configs_topic = topic(self._connect.settings.configs_topic)
        return all([await caller.may(operation, configs_topic) for operation in _SEE])

    async def _require_all(self, caller: Caller) -> None:
        for operation in _SEE:
            await caller.require(operation, topic(self._connect.settings.configs_topic))

    async def _require_member(self, caller: Caller, name: str, operations: Collection[Operation]) -> None:
        for operation in operations:
            await caller.require(operation, _group(name))
        self._connect.configs.require_team(name)


def _group(connector: str) -> Resource:
    return Resource(ResourceType.GROUP, f"connect-{connector}")
