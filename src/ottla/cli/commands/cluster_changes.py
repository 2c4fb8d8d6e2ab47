"""The commands of `ottla cluster` that change it: upgrade, decommission, recommission, unregister, migrate."""

from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.connection import Connection, run_client
from ottla.cli.options import Failure, Number, byte_rate, confirm, connection_options, output_option, yes_option
from ottla.cli.output.printing import count_text, print_data, put, say
from ottla.cli.output.rows import MigrationState, NewNode

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.operations.membership.members import Membership
    from ottla.operations.rows import ClusterInfo

node_argument: Final = click.argument("node_id", metavar="NODE", type=Number(0))
throttle_option: Final = click.option(
    "--throttle",
    default="50M",
    show_default=True,
    callback=byte_rate,
    metavar="BYTES/S",
    help="Limit each broker's replication to this rate while replicas move. It must exceed the produce rate.",
)
force_option: Final = click.option(
    "--force", is_flag=True, help="Continue even if partitions lose a rack, or the disks seem too small."
)
wait_option: Final = click.option(
    "--wait/--no-wait",
    default=True,
    show_default=True,
    help="Wait until you have stopped a node of Apache Kafka. Otherwise run the command again after that.",
)
dry_run_option: Final = click.option("--dry-run", is_flag=True, help="Only run the checks and show what comes next.")


@click.command()
@node_argument
@throttle_option
@force_option
@wait_option
@dry_run_option
@yes_option
@connection_options
def decommission(node_id: int, *, dry_run: bool, yes: bool, connection: Connection, **options: Any) -> int:
    """Remove a running or dead node: move its replicas, remove its vote, and unregister it.

    Runs checks first, and asks for confirmation. A node of Ottla then stops by itself; you stop one of Apache Kafka
    when the command says so. After an interruption, run the command again.
    """
    from ottla.cli.calls.decommission import Decommissioning, Options
    from ottla.cli.output.health import print_checks
    from ottla.operations.membership.members import read_membership

    async def act(admin: "Admin") -> int:
        cluster = await read_membership(admin)
        if node_id not in cluster.members and node_id not in cluster.decommissioned:
            raise Failure(f"the cluster has no node {node_id}", "`ottla cluster brokers` and `quorum` list the nodes.")
        decommissioning = Decommissioning(admin, node_id, Options(**options))
        assessment = await decommissioning.assess(cluster)
        if steps := assessment.preview():
            print_checks(assessment.checks)
            if assessment.failures:
                raise Failure(f"node {node_id} cannot be decommissioned; nothing was changed")
            say(f"node {node_id}: {', '.join(steps)}")
            _warn_of_bootstrap(connection, cluster, node_id)
        if dry_run:
            say("nothing was changed")
            return 0
        if steps:
            confirm(f"Decommission node {node_id}?", (), yes=yes)
        await decommissioning.run()
        return 0

    try:
        return run_client(connection.with_admin(act))
    except KeyboardInterrupt:
        say(f"run the command again to continue; `ottla cluster recommission {node_id}` keeps the node")
        raise


def _warn_of_bootstrap(connection: Connection, cluster: "Membership", node_id: int) -> None:
    from ottla.client import parse_bootstrap

    node = cluster.members[node_id].broker
    if node is not None and set(parse_bootstrap(connection.bootstrap)) == {(node.host, node.port)}:
        say(f"warning: {connection.bootstrap} is this node's address; give your clients that of another broker")


@click.command()
@node_argument
@connection_options
def recommission(node_id: int, *, connection: Connection) -> None:
    """Cancel the decommissioning of NODE, or allow the id of a decommissioned node again.

    The node takes new replicas again. Replicas that have moved or are moving stay away; `ottla partition balance`
    gives it its share.
    """
    from ottla.cli.calls import decommission as calls
    from ottla.operations.membership.members import read_membership

    async def act(admin: "Admin") -> None:
        cluster = await read_membership(admin)
        if not await calls.recommission(admin, cluster, node_id):
            raise Failure(f"node {node_id} is not decommissioned")
        say(f"recommissioned node {node_id}")
        if node_id not in cluster.members or not cluster.members[node_id].settings:
            say("if it runs Apache Kafka, repeat this once it has started: its log directories are still cordoned")

    run_client(connection.with_admin(act))


@click.command()
@click.option("--to", "target", type=click.Choice(["ottla", "kafka"]), required=True, help="What the new nodes run.")
@click.option("--host", metavar="HOST", help="The host name of the next new node.")
@click.option(
    "--port",
    "ports",
    type=Number(1, 65535),
    multiple=True,
    help="The port of its first listener; repeat it for the others, which otherwise get the following ports.",
)
@click.option("--data", metavar="DIR", help="Its data directory.")
@click.option("--node-id", type=Number(0), metavar="ID", help="Its node id.  [default: the next unused one]")
@click.option("--save", is_flag=True, help="Write its configuration to node-ID.properties instead of printing it.")
@throttle_option
@force_option
@wait_option
@dry_run_option
@yes_option
@connection_options
@output_option(MigrationState)
def migrate(*, save: bool, yes: bool, connection: Connection, output: str, **given: Any) -> int:
    """Move a running cluster from Apache Kafka to Ottla or back, node by node, with the same offsets.

    Checks whether the cluster qualifies, and prints the configuration and command of the next new node. Start that
    node and run this again: it decommissions an old node, after confirmation, and prints the next new one. Exits with
    1 if a check fails.
    """
    from ottla.cli.calls.decommission import Options
    from ottla.cli.migration.new_node import Place
    from ottla.cli.migration.run import Migrating, Request
    from ottla.cli.output.health import print_checks

    is_table = output in ("table", "wide")
    request = Request(
        target=given["target"],
        place=Place(node_id=given["node_id"], host=given["host"], ports=given["ports"], data=given["data"]),
        options=Options(throttle=given["throttle"], force=given["force"], wait=given["wait"]),
        dry_run=given["dry_run"],
        show_checks=print_checks if is_table else lambda _rows: None,
        confirm=lambda question: confirm(question, (), yes=yes),
    )
    try:
        state = run_client(connection.with_admin(lambda admin: Migrating(admin, request).run()))
    except KeyboardInterrupt:
        say("run the command again to continue")
        raise
    if state.new_node is not None and save:
        _save(state.new_node)
    if not is_table:
        import msgspec

        print_data(output, msgspec.to_builtins(state))
    elif state.new_node is not None:
        _print_new_node(state.new_node, is_saved=save)
    return 1 if state.next_step == "blocked" else 0


def _save(node: NewNode) -> None:
    path = Path(node.file)
    if path.exists() and path.read_text(encoding="utf-8") != node.properties:
        raise Failure(f"{path} exists, with other content", "remove it, or leave out --save.")
    path.write_text(node.properties, encoding="utf-8")


def _print_new_node(node: NewNode, *, is_saved: bool) -> None:
    from ottla.cli.migration.new_node import UNKNOWN_HOST

    put(f"\nNext, start node {node.node_id}, which replaces node {node.replaces}. ")
    if is_saved:
        put(f"Its configuration is in {node.file}.\n")
    else:
        put(f"Save this as {node.file}:\n\n{node.properties}")
    if UNKNOWN_HOST in node.properties:
        put(f"\nReplace {UNKNOWN_HOST} with its host name, or pass --host.\n")
    if node.hidden:
        put(f"\nFill in {', '.join(node.hidden)}.\n")
    put("\nStart it, and then run this command again:\n\n" + "".join(f"{command}\n" for command in node.commands))


@click.command()
@click.argument("node_id", metavar="ID", type=Number(0))
@yes_option
@connection_options
def unregister(node_id: int, *, yes: bool, connection: Connection) -> None:
    """Unregister the permanently stopped broker ID.

    Asks for confirmation. It must have no replicas; `ottla cluster decommission` takes all the steps.
    """
    from ottla.operations import cluster as calls

    cluster: ClusterInfo = run_client(connection.with_admin(calls.describe_cluster))
    found = next((broker for broker in cluster.brokers if broker.node_id == node_id), None)
    if found is None:
        raise Failure(f"the cluster has no broker {node_id}", "`ottla cluster brokers` lists the brokers.")
    if found.replicas:
        held = count_text(found.replicas, "replica")
        raise Failure(f"broker {node_id} has {held}", f"`ottla cluster decommission {node_id}` moves them too.")
    if not found.fenced:
        raise Failure(f"broker {node_id} is still running", "stop it first: a running broker registers again.")
    confirm(f"Unregister broker {node_id}?", (), yes=yes)
    run_client(connection.with_admin(lambda admin: admin.unregister_broker(node_id)))
    say(f"unregistered broker {node_id}")


@click.command()
@click.argument("updates", metavar="FEATURE=LEVEL...", nargs=-1, required=True)
@yes_option
@connection_options
def upgrade(updates: tuple[str, ...], *, yes: bool, connection: Connection) -> None:
    """Raise finalized feature levels, such as metadata.version=33.

    Asks for confirmation. Every node must support the new levels; `ottla cluster features` shows one broker's.
    """
    levels = dict(map(_feature_level, updates))

    async def update(admin: "Admin", *, validate_only: bool) -> None:
        for error in (await admin.update_features(levels, validate_only=validate_only)).values():
            if error is not None:
                raise error

    wanted = ", ".join(f"{name}={level}" for name, level in levels.items())
    run_client(connection.with_admin(lambda admin: update(admin, validate_only=True)))
    confirm(f"Finalize {wanted}? Releases that do not support this can no longer open the data.", (), yes=yes)
    run_client(connection.with_admin(lambda admin: update(admin, validate_only=False)))
    say(f"finalized {wanted}")


def _feature_level(setting: str) -> tuple[str, int]:
    name, _, level = setting.partition("=")
    if not (name and level.isascii() and level.isdigit() and len(level) < 5):
        raise click.BadParameter(f"{setting!r} is not FEATURE=LEVEL, such as metadata.version=33")
    return name, int(level)


CHANGES: Final = (decommission, recommission, unregister, migrate, upgrade)
