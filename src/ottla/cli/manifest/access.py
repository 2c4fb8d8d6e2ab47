"""The changes of ACLs, in an order that never locks out the user that makes them.

ACLs that only add permissions come first. The others come after all other changes, in one request that creates and one
that deletes. Between these two the cluster has every Allow of the result, and no Deny that is not in the result or was
there before. So a user that may change ACLs before and afterwards may also do so in between.
"""

from collections.abc import Iterator, Sequence

from ottla.cli.manifest.changes import Change, Findings, Phase
from ottla.cli.manifest.model import Manifest
from ottla.operations.acls import ClusterAcls
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import CLUSTER, AclBinding, Operation, Permission
from ottla.security.acls.pitfalls import with_warnings
from ottla.security.quotas.entities import user_of


def acl_changes(
    declared: Manifest, live: ClusterAcls, principal: str | None, findings: Findings
) -> Iterator[Change[AclBinding]]:
    """Yield the changes. ``principal`` is the user that makes them, if that is known."""
    existing, wanted = set(live.acls), set(declared.acls)
    missing = [acl for acl in declared.acls if acl not in existing]
    unwanted = {acl for acl in existing - wanted if declared.is_owner("acls", user_of(acl.principal))}
    # Apache Kafka hides the setting only if it is set, which is hardly ever done to keep its default.
    is_open = live.allow_if_no_acl is not False
    for acl, warning in with_warnings(missing, live.acls, allow_if_no_acl=is_open):
        if warning is not None:
            findings.warnings.append(f"{acl}: {warning}")
        only_grants = acl.permission is Permission.ALLOW and not is_open
        phase = Phase.GRANTS if only_grants else Phase.RESTRICTIONS
        yield Change(phase=phase, action="create", kind="acl", name=str(acl), request=acl)
    for acl in sorted(unwanted):
        effect = "loses" if acl.permission is Permission.ALLOW else "may gain"
        losses = (f"{acl.principal} {effect} this permission, unless another ACL has the same effect.",)
        yield Change(phase=Phase.OLD_ACLS, action="delete", kind="acl", name=str(acl), request=acl, losses=losses)
    findings.warnings += _undeclared_acls(declared, sorted(existing - wanted - unwanted))
    if principal is not None:
        findings.problems += _lockout(principal, live, sorted((existing | wanted) - unwanted), is_open=is_open)


def _undeclared_acls(declared: Manifest, kept: Sequence[AclBinding]) -> Iterator[str]:
    """A line that is removed from the file must not seem to have revoked a permission."""
    for principal in dict.fromkeys(acl.principal for acl in declared.acls):
        if others := [acl for acl in kept if acl.principal == principal]:
            yield (
                f"{principal} keeps ACLs that the file does not declare, such as `{others[0]}`. To delete them, add "
                f'"{user_of(principal)}" to owns.acls'
            )


def _lockout(principal: str, live: ClusterAcls, result: Sequence[AclBinding], *, is_open: bool) -> Iterator[str]:
    """A user that the present ACLs do not allow is a super user, or is refused by the brokers anyway."""
    before, after = (
        Authorizer(acls, super_users=live.super_users or (), allow_if_no_acl=is_open) for acls in (live.acls, result)
    )
    for operation in (Operation.ALTER, Operation.DESCRIBE):
        question = (principal, "", operation, CLUSTER)
        if before.authorize(*question).allowed and not after.authorize(*question).allowed:
            yield (
                f"these ACLs would take {operation.title} on the cluster from {principal}, which applies them: "
                "declare that permission, or apply the file as another user"
            )
            return
