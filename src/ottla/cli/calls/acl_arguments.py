"""The arguments of `ottla acl`: users, operations and resources. The parsers raise ``click.UsageError``."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import click

from ottla.cli.calls.user_names import parse_principal
from ottla.security.acls.model import (
    CLUSTER_NAME,
    WILDCARD,
    AclBinding,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from ottla.security.acls.pitfalls import why_ineffective

ROLES: Final[Mapping[str, Mapping[ResourceType, tuple[Operation, ...]]]] = {
    "produce": {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
    },
    "consume": {ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE), ResourceType.GROUP: (Operation.READ,)},
}
"""The operations of ``--producer`` and ``--consumer`` of Apache Kafka's ACL tool."""

_OPERATIONS: Final = {operation.title.lower(): operation for operation in Operation if operation is not Operation.ANY}
_TYPES: Final = {kind.title.lower(): kind for kind in ResourceType if kind is not ResourceType.ANY}


def parse_operation(text: str) -> Operation:
    operation = _OPERATIONS.get(_normalized(text))
    if operation is None:
        known = ", ".join(operation.title for operation in _OPERATIONS.values())
        raise click.UsageError(f"unknown operation {text!r}; the operations are {known}")
    return operation


def parse_pattern(text: str) -> tuple[ResourceType, str, PatternType]:
    """Parse ``cluster``, ``TYPE:NAME``, ``TYPE:PREFIX*`` or ``TYPE:*``."""
    type_name, _, name = text.partition(":")
    kind = _TYPES.get(_normalized(type_name))
    if kind is ResourceType.CLUSTER and name in ("", CLUSTER_NAME):
        return kind, CLUSTER_NAME, PatternType.LITERAL
    if kind is None or kind is ResourceType.CLUSTER or not name:
        raise click.UsageError(
            f"{text!r} is not a resource; write cluster, or TYPE:NAME with the type topic, group, transactional-id, "
            "delegation-token or user"
        )
    if name != WILDCARD and name.endswith(WILDCARD):
        return kind, name.removesuffix(WILDCARD), PatternType.PREFIXED
    return kind, name, PatternType.LITERAL


def parse_operations(text: str, kind: ResourceType) -> list[Operation]:
    """Parse a list of operations and roles, separated by commas, for one type of resource. A role that does not fit
    the type stands for no operation."""
    operations: list[Operation] = []
    for word in text.split(","):
        role = ROLES.get(_normalized(word))
        operations += [parse_operation(word)] if role is None else role.get(kind, ())
    return list(dict.fromkeys(operations))


def check_roles(text: str, kinds: Collection[ResourceType]) -> None:
    """Refuse a role that fits none of the types of resources, and a type for which there is no operation."""
    is_covered = all(parse_operations(text, kind) for kind in kinds)
    for word in text.split(","):
        role = ROLES.get(_normalized(word))
        if role is not None and not (is_covered and role.keys() & kinds):
            raise click.UsageError(f"{word} applies to a {' or a '.join(known.title for known in role)}")


def parse_acls(
    permission: Permission, user: str, operations: str, resources: Sequence[str], hosts: Sequence[str]
) -> list[AclBinding]:
    """Return an ACL for each combination. An ACL that could match no request is refused."""
    if "," in user and (",user:" in user.lower().replace(" ", "") or not ("=" in user or user.startswith("User:"))):
        raise click.UsageError(f"{user!r}: name one user per command; if the comma is part of a name, write User:NAME")
    patterns = list(map(parse_pattern, resources))
    check_roles(operations, {kind for kind, _, _ in patterns})
    acls = [
        AclBinding(kind, name, parse_principal(user), operation, permission, host, pattern_type)
        for kind, name, pattern_type in patterns
        for operation in parse_operations(operations, kind)
        for host in hosts or (WILDCARD,)
    ]
    for acl in acls:
        if (reason := why_ineffective(acl)) is not None:
            raise click.UsageError(f"`{acl}` would have no effect: {reason}")
    return acls


def _normalized(word: str) -> str:
    return word.strip().lower().replace("-", "").replace("_", "")
