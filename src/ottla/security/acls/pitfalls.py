"""Valid ACLs that do not do what they appear to. Apache Kafka stores them without a word."""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.hosts import network_of
from ottla.security.acls.model import (
    OPERATIONS_OF,
    WILDCARD,
    AclBinding,
    Operation,
    PatternType,
    Resource,
    ResourceType,
)

_OPENSSL_NAME: Final = r"User:(/[A-Z]+=|[A-Z]+ = |[A-Z]+=.*[^\\], [A-Z]+ ?=)"


def with_warnings(
    new: Iterable[AclBinding], existing: Iterable[AclBinding], *, allow_if_no_acl: bool
) -> Iterator[tuple[AclBinding, str | None]]:
    """Yield each new ACL with a warning if it has no effect, or an effect that is easily overlooked."""
    authorizer = Authorizer(existing if allow_if_no_acl else ())
    for acl in new:
        resource = Resource(acl.resource_type, acl.resource_name)
        warning = why_ineffective(acl)
        if warning is None and allow_if_no_acl and not authorizer.has_acls(resource):
            warning = (
                f"this is the first ACL for {resource}, so allow.everyone.if.no.acl.found no longer applies to it: "
                "every user now needs an ACL"
            )
        authorizer.add(acl)
        yield acl, warning


def why_ineffective(acl: AclBinding) -> str | None:
    """Return the reason why a valid ACL does not do what it appears to, or None."""
    if acl.host != WILDCARD and network_of(acl.host) is None:
        return f"the host {acl.host} is not an IP address or a network, and names are not resolved"
    operations = OPERATIONS_OF[acl.resource_type]
    if acl.operation is not Operation.ALL and acl.operation not in operations:
        known = ", ".join(operation.title for operation in operations)
        return f"{acl.operation.title} is not an operation on a {acl.resource_type.title}, which has {known}"
    if not acl.principal.startswith("User:"):
        return f"the principal of a client begins with User:, unlike {acl.principal}"
    if re.match(_OPENSSL_NAME, acl.principal):
        return "this is OpenSSL's form of a name; `ottla user principal CERTIFICATE` prints the principal"
    if acl.resource_type is ResourceType.TOPIC and re.search(r"[,\s]", acl.resource_name):
        return "the name of a topic has no comma or space; each topic needs an ACL of its own"
    is_wildcard = acl.resource_name == WILDCARD and acl.pattern_type is PatternType.LITERAL
    if acl.resource_type is ResourceType.TOPIC and WILDCARD in acl.resource_name and not is_wildcard:
        return f"{WILDCARD} is a wildcard only as a whole literal name; use a prefixed pattern without it"
    return None
