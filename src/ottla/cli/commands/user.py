"""`ottla user`: list, create, set-password, delete, principal.

Passwords are read from the terminal or from standard input, because arguments are visible in the process list.
"""

import codecs
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

import click
from msgspec import Struct

from ottla.cli.calls.user_names import parse_user
from ottla.cli.connection import Connection, run_client
from ottla.cli.options import HELP_NAMES, Failure, confirm, connection_options, output_option, yes_option
from ottla.cli.output.printing import Column, put, say, show_all

if TYPE_CHECKING:
    from ottla.client._internal import ScramMechanism
    from ottla.operations.acls import ClusterAcls

MECHANISMS: Final = ("SCRAM-SHA-256", "SCRAM-SHA-512")
_WITH_PASSWORD: Final = {"allow_extra_args": True}
"""click would repeat a further argument, which is probably the password, in its error."""
COLUMNS: Final = (
    Column("USER", lambda row: row.user),
    Column("MECHANISM", lambda row: row.mechanism),
    Column("ITERATIONS", lambda row: row.iterations),
)


class CredentialRow(Struct, frozen=True):
    user: str
    mechanism: str
    iterations: int


name_argument: Final = click.argument("name", callback=lambda _context, _parameter, text: parse_user(text))
mechanism_option: Final = click.option(
    "--mechanism",
    "mechanisms",
    type=click.Choice(MECHANISMS, case_sensitive=False),
    multiple=True,
    help="Only the credential for this mechanism; repeatable.",
)
iterations_option: Final = click.option(
    "--iterations", type=click.IntRange(4096, 16384), default=8192, show_default=True, help="Rounds of the hash."
)


@click.group(name="user", context_settings=HELP_NAMES)
def command() -> None:
    """Manage SCRAM users; show the principal of a certificate."""


@command.command(name="list")
@connection_options
@output_option(list[CredentialRow])
def list_users(*, connection: Connection, output: str) -> None:
    """List the users and their mechanisms."""
    show_all(output, run_client(_credentials(connection, None)), COLUMNS)


@command.command(context_settings=_WITH_PASSWORD)
@name_argument
@mechanism_option
@iterations_option
@connection_options
def create(name: str, mechanisms: tuple[str, ...], iterations: int, *, connection: Connection) -> None:
    """Create the user NAME, by default for both mechanisms.

    The password is asked for on the terminal, or is the first line of standard input.
    """
    _refuse_password_argument()
    mechanisms = mechanisms or MECHANISMS
    if any(row.mechanism in mechanisms for row in run_client(_credentials(connection, name))):
        raise Failure(f"user {name!r} already exists", "change its password with `ottla user set-password`.")
    run_client(_alter(connection, name, dict.fromkeys(mechanisms, _read_password()), iterations))
    say(f"created user {name} ({', '.join(mechanisms)})")
    if f"User:{name}" in (run_client(_acls(connection)).super_users or ()):
        say(f"warning: User:{name} is in super.users, so this password gives every permission")


@command.command(name="set-password", context_settings=_WITH_PASSWORD)
@name_argument
@mechanism_option
@iterations_option
@connection_options
def set_password(name: str, mechanisms: tuple[str, ...], iterations: int, *, connection: Connection) -> None:
    """Change the password of the user NAME, by default for all its mechanisms.

    The password is asked for on the terminal, or is the first line of standard input.
    """
    _refuse_password_argument()
    existing = _existing(connection, name, mechanisms)
    run_client(_alter(connection, name, dict.fromkeys(existing, _read_password()), iterations))
    say(f"changed the password of user {name} ({', '.join(existing)})")


@command.command()
@name_argument
@mechanism_option
@yes_option
@connection_options
def delete(name: str, mechanisms: tuple[str, ...], *, yes: bool, connection: Connection) -> None:
    """Delete the credentials of the user NAME. Its ACLs and its open connections remain."""
    existing = _existing(connection, name, mechanisms)
    confirm(f"Delete the credentials of user {name} ({', '.join(existing)})?", (), yes=yes)
    run_client(_alter(connection, name, dict.fromkeys(existing)))
    say(f"deleted user {name} ({', '.join(existing)})")
    if any(acl.principal == f"User:{name}" for acl in run_client(_acls(connection)).acls):
        deletion = f"ottla acl delete {shlex.quote(name)}"
        say(f"note: its ACLs remain, and apply to any user of this name; `{deletion}` deletes them")


@command.command()
@click.argument("certificate", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option("--rules", default="DEFAULT", show_default=True, help="A value of ssl.principal.mapping.rules.")
def principal(certificate: Path, rules: str) -> None:
    """Print the principal of a PEM certificate, as ACLs and super.users need it."""
    from ottla.security.identity import AuthenticationFailed
    from ottla.security.tls.certificates import first_certificate, subject_of
    from ottla.security.tls.principal_mapping import PrincipalMapping

    try:
        subject = subject_of(first_certificate(certificate.read_text(errors="replace")))
    except ValueError as error:
        raise click.UsageError(f"{certificate} is not a PEM certificate: {error}") from None
    try:
        put(PrincipalMapping(rules).principal_of(subject) + "\n")
    except (ValueError, AuthenticationFailed) as error:
        raise click.BadParameter(str(error), param_hint="--rules") from None


def _refuse_password_argument() -> None:
    if click.get_current_context().args:
        raise click.UsageError("only NAME is an argument; the password is asked for, or read from standard input")


def _read_password() -> str:
    if sys.stdin.isatty():
        return str(click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True))
    from ottla.settings.properties import decode_marked

    line = sys.stdin.buffer.readline()
    if line.startswith(codecs.BOM_UTF16_LE) and line.endswith(b"\n"):
        line += sys.stdin.buffer.read(1)  # The second byte of the line feed.
    try:
        password = decode_marked(line).removesuffix("\n").removesuffix("\r")
    except UnicodeDecodeError:
        raise click.UsageError("the password on standard input is not valid UTF-8") from None
    if not password:
        raise click.UsageError("the first line of standard input must be the password")
    return password


def _existing(connection: Connection, name: str, wanted: Sequence[str]) -> list[str]:
    """Return the ``wanted`` mechanisms, or all that the user has. Raises ``Failure`` if it lacks one."""
    existing = [row.mechanism for row in run_client(_credentials(connection, name))]
    missing = [mechanism for mechanism in wanted if mechanism not in existing]
    if missing or not existing:
        from ottla.config.local_security import PASSWORD_FILE
        from ottla.security.local_users import ADMIN

        hint = "`ottla user list` lists the users."
        if name == ADMIN and not existing:
            hint = (
                f"with `ottla start --secure`, its password is the file {PASSWORD_FILE} in the data directory: "
                "change that file and start again."
            )
        raise Failure(f"user {name!r} has no {' or '.join(missing) or 'SCRAM'} credential", hint)
    return list(wanted or existing)


async def _credentials(connection: Connection, name: str | None) -> list[CredentialRow]:
    from ottla.client import ErrorCode, KafkaError

    async with connection.admin() as admin:
        users = await admin.describe_users(None if name is None else [name])
    rows = []
    for user, credentials in sorted(users.items()):
        if not isinstance(credentials, KafkaError):
            rows += [CredentialRow(user, credential.mechanism, credential.iterations) for credential in credentials]
        elif credentials.code is not ErrorCode.RESOURCE_NOT_FOUND:
            raise credentials
    return rows


async def _acls(connection: Connection) -> "ClusterAcls":
    """Return the cluster's ACLs, or none if they cannot be read: they are only needed for notes."""
    from ottla.client import KafkaError
    from ottla.operations.acls import ClusterAcls, load_acls

    try:
        async with connection.admin() as admin:
            return await load_acls(admin)
    except KafkaError, ConnectionError:
        return ClusterAcls(acls=[], super_users=None, allow_if_no_acl=None)


async def _alter(
    connection: Connection, name: str, passwords: Mapping[str, str | None], iterations: int = 4096
) -> None:
    async with connection.admin() as admin:
        # A request can change only one credential of a user.
        for mechanism, password in passwords.items():
            change = {(name, cast("ScramMechanism", mechanism)): password}
            if error := (await admin.alter_users(change, iterations=iterations))[name]:
                raise error
