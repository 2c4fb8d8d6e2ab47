"""Checks of new ACLs and of filters. Those that Apache Kafka has too use its messages."""

from typing import Protocol

from ottla.security.acls.hosts import network_of
from ottla.security.acls.model import (
    CLUSTER_NAME,
    WILDCARD,
    AclBinding,
    AclBindingFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
)
from ottla.wire.errors import ErrorCode, KafkaError


def parse_code[CodeT: (ResourceType, PatternType, Operation, Permission)](kind: type[CodeT], code: int) -> CodeT:
    """Return the member of ``kind`` for a code in a request. Raises INVALID_REQUEST."""
    try:
        return kind(code)
    except ValueError:
        raise _invalid(f"Unknown {kind.__name__} {code}") from None


class WireFilter(Protocol):
    """The fields that DescribeAcls and each filter of DeleteAcls have in common."""

    resource_type_filter: int
    resource_name_filter: str | None
    pattern_type_filter: int
    principal_filter: str | None
    host_filter: str | None
    operation: int
    permission_type: int


def parse_filter(wanted: WireFilter) -> AclBindingFilter:
    """Raises INVALID_REQUEST for an unknown code."""
    return AclBindingFilter(
        parse_code(ResourceType, wanted.resource_type_filter),
        wanted.resource_name_filter,
        wanted.principal_filter,
        parse_code(Operation, wanted.operation),
        parse_code(Permission, wanted.permission_type),
        wanted.host_filter,
        parse_code(PatternType, wanted.pattern_type_filter),
    )


def check_acl(acl: AclBinding, *, supports_cidr: bool) -> None:
    """Raise ``KafkaError`` if ``acl`` must not be stored."""
    for code in (acl.resource_type, acl.pattern_type, acl.operation, acl.permission):
        if code.name in ("ANY", "MATCH"):
            raise _invalid(f"{type(code).__name__} {code.name} is valid only in a filter")
    if acl.resource_type is ResourceType.CLUSTER and acl.resource_name != CLUSTER_NAME:
        raise _invalid(f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}")
    if not acl.resource_name:
        raise _invalid("Invalid empty resource name")
    if ":" not in acl.principal:
        raise _invalid(
            f"Could not parse principal from `{acl.principal}` (no colon is present separating the principal type "
            "from the principal name)"
        )
    if not acl.host:
        raise _invalid(f"The host is empty; {WILDCARD} stands for all hosts")
    if "/" in acl.host and not supports_cidr:
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, "A host in CIDR notation needs metadata.version 4.4-IV1")
    if "/" in acl.host and network_of(acl.host) is None:
        raise _invalid(f"The host {acl.host} is not valid CIDR notation")


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)
