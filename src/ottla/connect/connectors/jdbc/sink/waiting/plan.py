"""Decides which waiting changes can be applied, given their obstacles. Pure.

A change is ready if it has no obstacle. It is blocked if one of its obstacles is not removed by another change, or
only by a blocked one. The rest can be applied together: cycles of foreign keys, swaps of unique values, and chains.
"""

from collections.abc import Mapping
from typing import Any, Literal

from msgspec import Struct

from ottla.connect.connectors.databases.model import Column
from ottla.connect.connectors.jdbc.sink.waiting.store import Pending

Kind = Literal["parent", "child", "staying child", "holder", "row"]
"""A missing parent; a child of a row to delete; a child that no change at hand removes; a row that has a unique value;
the missing row of an update."""


class Obstacle(Struct, frozen=True, kw_only=True):
    """Why a change cannot be applied now."""

    kind: Kind
    identity: str | None
    """Of the row that has to change first."""
    reason: str
    columns: tuple[Column, ...] = ()
    values: tuple[Any, ...] = ()
    """What a holder has in the columns of the unique index."""
    cascades: bool = False
    """The database would remove this child itself."""

    def is_removed_by(self, change: Pending) -> bool:
        """Return True if a change of the obstacle's row removes it."""
        if self.kind == "parent":
            return change.write is not None
        if self.kind == "holder" and change.write is not None:
            new = change.write.by_name
            pairs = zip(self.columns, self.values, strict=True)
            return any(new.get(column.name, value) != value for column, value in pairs)
        return self.kind in ("child", "holder")


class Plan(Struct, frozen=True, kw_only=True):
    """What to do with each change."""

    ready: list[Pending]
    groups: list[list[Pending]]
    """The changes of a group depend on each other, and on ready ones."""
    blocked: dict[str, Obstacle]


def decide(changes: Mapping[str, Pending], obstacles: Mapping[str, list[Obstacle]], cascade_before: float) -> Plan:
    """Return the plan. A delete that has waited since ``cascade_before`` is left to cascade to its children."""
    blocked = _blocked(changes, obstacles)
    ready = [change for identity, change in changes.items() if identity not in obstacles]
    dependent = [identity for identity in obstacles if identity not in blocked]
    for identity in list(blocked):
        if changes[identity].since <= cascade_before and all(obstacle.cascades for obstacle in obstacles[identity]):
            del blocked[identity]
            ready.append(changes[identity])
    groups = [[changes[identity] for identity in group] for group in _connected(dependent, obstacles)]
    return Plan(ready=ready, groups=groups, blocked=blocked)


def respellings(changes: Mapping[str, Pending], obstacles: Mapping[str, list[Obstacle]]) -> dict[str, Pending]:
    """Return the writes whose key the table takes for that of a deleted row with children, by that delete's identity.

    When the key 'a' becomes 'A', the children refer to both. Neither the delete nor the write could ever be applied.
    """
    found: dict[str, Pending] = {}
    for identity, own in obstacles.items():
        change = changes[identity]
        for obstacle in own:
            if obstacle.kind != "holder" or set(obstacle.columns) != set(change.row.statement.keys):
                continue
            holder = changes.get(obstacle.identity or "")
            if holder is not None and holder.write is None and holder.identity in obstacles:
                found.setdefault(holder.identity, change)
    return found


def _blocked(changes: Mapping[str, Pending], obstacles: Mapping[str, list[Obstacle]]) -> dict[str, Obstacle]:
    blocked: dict[str, Obstacle] = {}
    dependents: dict[str | None, list[tuple[str, Obstacle]]] = {}
    for identity, own in obstacles.items():
        for obstacle in own:
            other = changes.get(obstacle.identity or "")
            if other is None or not obstacle.is_removed_by(other):
                blocked.setdefault(identity, obstacle)
            dependents.setdefault(obstacle.identity, []).append((identity, obstacle))
    unvisited = list(blocked)
    while unvisited:
        for identity, obstacle in dependents.get(unvisited.pop(), ()):
            if identity not in blocked:
                blocked[identity] = obstacle
                unvisited.append(identity)
    return blocked


def _connected(identities: list[str], obstacles: Mapping[str, list[Obstacle]]) -> list[list[str]]:
    """Return the connected components of the graph of obstacles among these changes."""
    neighbors: dict[str, list[str]] = {identity: [] for identity in identities}
    for identity in identities:
        for obstacle in obstacles[identity]:
            if obstacle.identity in neighbors:
                neighbors[identity].append(obstacle.identity)
                neighbors[obstacle.identity].append(identity)
    groups = []
    for first in identities:
        group, unvisited = [], [first]
        while unvisited:
            identity = unvisited.pop()
            if identity in neighbors:
                group.append(identity)
                unvisited += neighbors.pop(identity)
        if group:
            groups.append(group)
    return groups
