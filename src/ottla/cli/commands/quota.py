"""`ottla quota`: list, explain, set and remove the quotas of users, client ids and IP addresses."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import click

from ottla.cli.calls.user_names import parse_user
from ottla.cli.connection import Connection, key_values, run_client
from ottla.cli.options import HELP_NAMES, connection_options, output_option
from ottla.cli.output.printing import Column, say, show_all
from ottla.cli.output.rows import QuotaRow
from ottla.security.quotas.keys import CLIENT_ID, CLIENT_KEYS, CONNECTION_CREATION_RATE, IP, USER

DEFAULT: Final = "<default>"
"""Stands for the default entity in the output, as in Apache Kafka's tools."""


def _shown_value(row: QuotaRow) -> str | None:
    from ottla.operations.changes.units import with_readable

    return with_readable(row.key, _number(row.value))


COLUMNS: Final = (
    Column("USER", lambda row: _shown(row.entity, USER)),
    Column("CLIENT-ID", lambda row: _shown(row.entity, CLIENT_ID)),
    Column("IP", lambda row: _shown(row.entity, IP)),
    Column("KEY", lambda row: row.key),
    Column("VALUE", _shown_value),
)

Entity = dict[str, str | None]
"""The name for each entity type; ``None`` is the default."""


def entity_options(function: Callable[..., None]) -> Callable[..., None]:
    for entity_type, noun in ((IP, "IP address"), (CLIENT_ID, "client id"), (USER, "user")):
        default_help = f"The default for each {noun} without a quota of its own."
        function = click.option(f"--default-{entity_type}", is_flag=True, help=default_help)(function)
        function = click.option(f"--{entity_type}", metavar="NAME", help=f"This {noun}.")(function)
    return function


@click.group(name="quota", context_settings=HELP_NAMES)
def command() -> None:
    """List, set and remove client quotas.

    Users and client ids have the KEYs producer_byte_rate and consumer_byte_rate (bytes per second and broker),
    request_percentage and controller_mutation_rate (partitions per second). IP addresses have connection_creation_rate.
    """


@command.command(name="list")
@entity_options
@connection_options
@output_option(list[QuotaRow])
def list_quotas(*, connection: Connection, output: str, **options: Any) -> None:
    """List all quotas, or those of the entities that the options select."""
    rows = [
        QuotaRow(entity=dict(entity), key=key, value=value)
        for entity, values in run_client(_describe(connection, _entity(options))).items()
        for key, value in values.items()
    ]
    rows.sort(key=lambda row: ([_shown(row.entity, part) or "" for part in (IP, USER, CLIENT_ID)], row.key))
    show_all(output, rows, COLUMNS)


@command.command()
@click.argument("user")
@click.argument("client_id")
@connection_options
@output_option(list[QuotaRow])
def explain(user: str, client_id: str, *, connection: Connection, output: str) -> None:
    """Show the quotas that apply to a client, each with the entity that sets it.

    USER is ANONYMOUS on a listener without authentication.
    """
    from ottla.security.quotas.entities import QuotaEntity, matching_entities

    described = run_client(_describe(connection, {}))
    quotas = {QuotaEntity.of(dict(entity)): values for entity, values in described.items()}
    rows: dict[str, QuotaRow] = {}
    user = parse_user(user)
    is_exempt = bool(quotas) and user == run_client(_services_user(connection))
    for entity in matching_entities(user=user, client_id=client_id, with_defaults=not is_exempt):
        for key, value in quotas.get(entity, {}).items():
            rows.setdefault(key, QuotaRow(entity=dict(entity.parts), key=key, value=value))
    show_all(output, [rows[key] for key in sorted(rows)], COLUMNS)
    if is_exempt:
        say(f"note: no default quota applies to {user}, the user of the services")
    if rows:
        say("note: each broker allows the full byte rates and request percentage")


@command.command(name="set")
@click.argument("values", metavar="KEY=VALUE...", nargs=-1, required=True, callback=key_values)
@entity_options
@click.option("--dry-run", is_flag=True, help="Validate only.")
@connection_options
def set_quotas(values: dict[str, str], *, dry_run: bool, connection: Connection, **options: Any) -> None:
    """Set quotas of a user, a client id, both together, or an IP address. A byte rate may have a unit: 10MiB."""
    from ottla.operations.changes.units import parse_quota

    numbers: dict[str, float | None] = {}
    for key, text in values.items():
        try:
            numbers[key] = parse_quota(key, text)
        except ValueError as error:
            raise click.UsageError(f"{key}: {error}") from None
    run_client(_alter(connection, _entity(options), numbers, dry_run=dry_run))


@command.command()
@click.argument("keys", metavar="KEY...", nargs=-1, required=True)
@entity_options
@click.option("--dry-run", is_flag=True, help="Validate only.")
@connection_options
def unset(keys: tuple[str, ...], *, dry_run: bool, connection: Connection, **options: Any) -> None:
    """Remove quotas of a user, a client id, both together, or an IP address."""
    run_client(_alter(connection, _entity(options), dict.fromkeys(keys), dry_run=dry_run))


def _entity(options: Mapping[str, Any]) -> Entity:
    entity: Entity = {}
    for entity_type in (USER, CLIENT_ID, IP):
        option = entity_type.replace("-", "_")
        name, is_default = options[option], options[f"default_{option}"]
        if name is not None and is_default:
            raise click.UsageError(f"--{entity_type} and --default-{entity_type} exclude each other")
        if name == "":
            raise click.UsageError(f"--{entity_type} is empty; --default-{entity_type} selects the default")
        if name is not None or is_default:
            entity[entity_type] = parse_user(name) if name and entity_type == USER else name
    if IP in entity and len(entity) > 1:
        raise click.UsageError("an IP address cannot be combined with a user or a client id")
    return entity


async def _describe(connection: Connection, entity: Entity) -> Mapping[Any, Mapping[str, float]]:
    async with connection.admin() as admin:
        return await admin.describe_quotas({entity_type: name or "" for entity_type, name in entity.items()})


async def _services_user(connection: Connection) -> str | None:
    """Return the user that the brokers exempt from default quotas. Apache Kafka has none."""
    from ottla.client import ConfigResource, KafkaError
    from ottla.config.definitions import SERVICES_USER

    async with connection.admin() as admin:
        broker = ConfigResource("broker", str((await admin.describe_cluster()).brokers[0].node_id))
        entries = (await admin.describe_configs([broker], names=[SERVICES_USER]))[broker]
    if isinstance(entries, KafkaError):
        raise entries
    return next((entry.value for entry in entries if entry.name == SERVICES_USER), None)


async def _alter(connection: Connection, entity: Entity, values: Mapping[str, float | None], *, dry_run: bool) -> None:
    if not entity:
        raise click.UsageError("name an entity with --user, --client-id, --ip, or their --default options")
    known = (CONNECTION_CREATION_RATE,) if IP in entity else CLIENT_KEYS
    for key in values:
        if key not in known:
            raise click.UsageError(f"{key!r} is not a quota of this entity; the keys are {', '.join(known)}")
    async with connection.admin() as admin:
        (error,) = (await admin.alter_quotas({tuple(entity.items()): values}, validate_only=dry_run)).values()
    if error is not None:
        raise error
    subject = ", ".join(f"{entity_type} {_shown(entity, entity_type)}" for entity_type in entity)
    for key, value in values.items():
        change = f"{key} removed" if value is None else f"{key}={_number(value)}"
        say(f"{subject}: {change}")
    if dry_run:
        say("dry run: nothing was changed")


def _shown(entity: Mapping[str, str | None], entity_type: str) -> str | None:
    return (entity[entity_type] or DEFAULT) if entity_type in entity else None


def _number(value: float) -> str:
    return str(int(value)) if value.is_integer() else str(value)
