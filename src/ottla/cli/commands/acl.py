"""`ottla acl`: list, allow, deny, delete, explain."""

import shlex
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final, Self

import click
import msgspec
from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.calls.acl_arguments import check_roles, parse_acls, parse_operations, parse_pattern
from ottla.cli.calls.user_names import parse_principal
from ottla.cli.connection import Connection, run_client
from ottla.cli.options import HELP_NAMES, Failure, confirm, connection_options, output_option, yes_option
from ottla.cli.output.printing import Column, print_columns, print_data, put, say, show_all
from ottla.security.acls.authorizer import Reason
from ottla.security.acls.model import ANY_USER, AclBinding, Operation, PatternType, Permission, Resource
from ottla.security.acls.pitfalls import with_warnings
from ottla.security.acls.super_users import misspelt_super_user

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.operations.acls import ClusterAcls


class AclRow(Struct, frozen=True, kw_only=True):
    permission: str
    principal: str
    operation: str
    resource_type: str
    resource_name: str
    prefixed: bool
    host: str

    @classmethod
    def of(cls, acl: AclBinding) -> Self:
        return cls(
            permission=acl.permission.title,
            principal=acl.principal,
            operation=acl.operation.title,
            resource_type=acl.resource_type.title,
            resource_name=acl.resource_name,
            prefixed=acl.pattern_type is PatternType.PREFIXED,
            host=acl.host,
        )


class Explanation(Struct, frozen=True, kw_only=True):
    allowed: bool
    rule: str
    acls: list[AclRow]
    hints: list[str]


COLUMNS: Final = (
    Column("PERMISSION", lambda row: row.permission),
    Column("PRINCIPAL", lambda row: row.principal),
    Column("OPERATION", lambda row: row.operation),
    Column("RESOURCE", lambda row: f"{row.resource_type}:{row.resource_name}{'*' if row.prefixed else ''}"),
    Column("HOST", lambda row: row.host),
)
hosts_option: Final = click.option(
    "--host", "hosts", metavar="ADDRESS", multiple=True, help="Only for clients at this IP address; repeatable."
)


@click.group(name="acl", context_settings=HELP_NAMES)
def command() -> None:
    """Manage ACLs, and explain why access is allowed or denied.

    USER is a name, or * for all users. RESOURCE is cluster, or TYPE:NAME with the type topic, group, transactional-id,
    delegation-token or user. A NAME that ends with * is a prefix. OPERATIONS are separated by commas; produce and
    consume stand for the operations that a producer or a consumer needs.
    """


@command.command(name="list")
@click.argument("resource", required=False)
@click.option("--user", metavar="USER", help="Only the ACLs that apply to this user, including those for all users.")
@connection_options
@output_option(list[AclRow])
def list_acls(resource: str | None, user: str | None, *, connection: Connection, output: str) -> None:
    """List all ACLs, or those that cover RESOURCE."""
    from ottla.operations import acls as calls

    pattern = None if resource is None else parse_pattern(resource)
    acls: list[AclBinding] = _run(connection, calls.list_acls)
    if pattern is not None:
        acls = [acl for acl in acls if acl.resource_type is pattern[0] and acl.covers(pattern[1])]
    if user is not None:
        acls = [acl for acl in acls if acl.principal in (parse_principal(user), ANY_USER)]
    show_all(output, list(map(AclRow.of, acls)), COLUMNS)


@command.command()
@click.argument("user")
@click.argument("operations")
@click.argument("resources", metavar="RESOURCE...", nargs=-1, required=True)
@hosts_option
@connection_options
def allow(
    user: str, operations: str, resources: tuple[str, ...], hosts: tuple[str, ...], *, connection: Connection
) -> None:
    """Allow USER the OPERATIONS on each RESOURCE."""
    _create(connection, parse_acls(Permission.ALLOW, user, operations, resources, hosts))


@command.command()
@click.argument("user")
@click.argument("operations")
@click.argument("resources", metavar="RESOURCE...", nargs=-1, required=True)
@hosts_option
@connection_options
def deny(
    user: str, operations: str, resources: tuple[str, ...], hosts: tuple[str, ...], *, connection: Connection
) -> None:
    """Deny USER the OPERATIONS on each RESOURCE. A Deny wins over every Allow."""
    _create(connection, parse_acls(Permission.DENY, user, operations, resources, hosts))


@command.command()
@click.argument("user")
@click.argument("resources", metavar="[RESOURCE]...", nargs=-1)
@click.option("--operations", metavar="OPERATIONS", help="Only the ACLs with these operations.")
@click.option("--permission", type=click.Choice(["allow", "deny"]), help="Only the ACLs with this permission.")
@yes_option
@connection_options
def delete(
    user: str,
    resources: tuple[str, ...],
    *,
    operations: str | None,
    permission: str | None,
    yes: bool,
    connection: Connection,
) -> None:
    """Delete the ACLs of USER: all, or those for exactly these patterns. Wider ACLs that cover a RESOURCE stay."""
    from ottla.operations import acls as calls

    patterns = [parse_pattern(resource) for resource in resources]
    doomed = [
        acl
        for acl in _run(connection, calls.list_acls)
        if acl.principal == parse_principal(user)
        and (not patterns or (acl.resource_type, acl.resource_name, acl.pattern_type) in patterns)
        and permission in (None, acl.permission.name.lower())
        and (operations is None or acl.operation in parse_operations(operations, acl.resource_type))
    ]
    if not doomed:
        raise Failure("no ACL matches", f"`ottla acl list --user {shlex.quote(user)}` lists the ACLs of this user.")
    confirm("Delete these ACLs?", list(map(str, doomed)), yes=yes)
    _run(connection, lambda admin: calls.delete_acls(admin, doomed))
    say(f"deleted {len(doomed)} ACL{'' if len(doomed) == 1 else 's'}")


@command.command()
@click.argument("user")
@click.argument("operation")
@click.argument("resource")
@click.option("--host", metavar="ADDRESS", default="", help="The client's IP address, for ACLs that name a host.")
@click.option(
    "--super-user", "super_users", metavar="USER", multiple=True, help="Assume this entry of super.users; repeatable."
)
@click.option("--allow-everyone", is_flag=True, help="Assume allow.everyone.if.no.acl.found=true.")
@connection_options
@output_option(Explanation)
def explain(
    user: str,
    operation: str,
    resource: str,
    *,
    host: str,
    super_users: tuple[str, ...],
    allow_everyone: bool,
    connection: Connection,
    output: str,
) -> None:
    """Show whether USER may perform OPERATION on RESOURCE, and the rule that decides it.

    With several operations, or produce or consume, each of them must be allowed.
    """
    from ottla.operations import acls as calls

    kind, name, pattern_type = parse_pattern(resource)
    check_roles(operation, {kind})
    principal, asked = parse_principal(user), parse_operations(operation, kind)
    if pattern_type is PatternType.PREFIXED or Operation.ALL in asked:
        raise click.UsageError("name single operations and one resource, as a request does")
    cluster: ClusterAcls = _run(connection, calls.load_acls)
    if super_users:
        cluster = replace(cluster, super_users=tuple(map(parse_principal, super_users)))
    if allow_everyone:
        cluster = replace(cluster, allow_if_no_acl=True)
    explanation = _combined({each: _explain(cluster, principal, host, each, Resource(kind, name)) for each in asked})
    if output not in ("table", "wide"):
        print_data(output, msgspec.to_builtins(explanation))
        return
    put(f"{'allowed' if explanation.allowed else 'denied'}: {explanation.rule}\n")
    put("".join(f"hint: {hint}\n" for hint in explanation.hints))
    if explanation.acls:
        put("\n")
        print_columns(explanation.acls, COLUMNS)


def _combined(explanations: dict[Operation, Explanation]) -> Explanation:
    """Return one explanation for several operations: that of the denied ones, if there are any."""
    deciding = {operation: part for operation, part in explanations.items() if not part.allowed} or explanations
    first = next(iter(deciding.values()))
    if len(explanations) == 1:
        return first
    rule = "; ".join(f"{operation.title}: {part.rule}" for operation, part in deciding.items())
    hints = dict.fromkeys(hint for part in deciding.values() for hint in part.hints)
    return replace(first, rule=rule, hints=list(hints))


def _explain(
    cluster: "ClusterAcls", principal: str, host: str, operation: Operation, resource: Resource
) -> Explanation:
    authorizer = cluster.authorizer()
    verdict = authorizer.authorize(principal, host, operation, resource)
    covering = sorted(authorizer.covering(resource))
    hints = []
    if not host and any(acl.host != "*" and acl.principal in (principal, ANY_USER) for acl in covering):
        hints.append("ACLs for single hosts were not applied; name the client's address with --host")
    if not verdict.allowed:
        if (misspelt := misspelt_super_user(principal, authorizer.super_users)) is not None:
            hints.append(f"super.users has {misspelt}; it must be exactly {principal}")
        if cluster.super_users is None:
            hints.append("the brokers hide super.users, whose members are always allowed; see --super-user")
        if cluster.allow_if_no_acl is None and verdict.reason is Reason.DEFAULT_DENY:
            hints.append("the brokers hide allow.everyone.if.no.acl.found; if it is true, pass --allow-everyone")
        if verdict.acl is None:
            hints.append(f"ottla acl allow {shlex.join((principal, operation.title, str(resource)))}")
    return Explanation(allowed=verdict.allowed, rule=verdict.rule, acls=list(map(AclRow.of, covering)), hints=hints)


def _create(connection: Connection, acls: list[AclBinding]) -> None:
    from ottla.operations import acls as calls

    async def create(admin: "Admin") -> "ClusterAcls":
        before = await calls.load_acls(admin)
        await calls.create_acls(admin, acls)
        return before

    before: ClusterAcls = _run(connection, create)
    existing = set(before.acls)
    # Apache Kafka hides the setting only if it is set, which is hardly ever done to keep its default.
    for acl, warning in with_warnings(acls, before.acls, allow_if_no_acl=before.allow_if_no_acl is not False):
        say(f"{'exists' if acl in existing else 'created'}: {acl}")
        if warning is not None:
            say(f"warning: {warning}")


def _run(connection: Connection, act: "Callable[[Admin], Awaitable[Any]]") -> Any:
    async def connected() -> Any:
        async with connection.admin() as admin:
            return await act(admin)

    return run_client(connected())
