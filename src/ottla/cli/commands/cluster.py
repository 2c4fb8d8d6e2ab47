"""`ottla cluster`: info, health, acknowledge, brokers, quorum, logdirs, features, apis."""

from typing import Any, Final

import click

from ottla.cli.commands.cluster_changes import CHANGES
from ottla.cli.connection import Connection, run_client
from ottla.cli.options import (
    HELP_NAMES,
    Failure,
    Scope,
    connection_options,
    output_option,
    scope_options,
    service_url_options,
)
from ottla.cli.output.printing import (
    Column,
    count_text,
    moment,
    print_columns,
    print_data,
    print_pairs,
    put,
    say,
    show_all,
    size_text,
)
from ottla.operations.rows import (
    Acknowledged,
    ApiRow,
    BalancerInfo,
    BrokerRow,
    ClusterHealth,
    ClusterInfo,
    FeatureRow,
    JobName,
    LogDirRow,
    Quorum,
)

BROKERS: Final = (
    Column("NODE", lambda row: row.node_id),
    Column("ADDRESS", lambda row: f"{row.host}:{row.port}"),
    Column("RACK", lambda row: row.rack),
    Column("CONTROLLER", lambda row: row.controller),
    Column("FENCED", lambda row: row.fenced),
    Column("LEADERS", lambda row: row.leaders),
    Column("REPLICAS", lambda row: row.replicas),
    Column("BEHIND", lambda row: row.behind, if_any=True),
)
REPLICAS: Final = (
    Column("NODE", lambda row: row.node_id),
    Column("ROLE", lambda row: row.role),
    Column("LOG-END", lambda row: row.log_end_offset),
    Column("LAG", lambda row: row.lag),
    Column("LAST-CAUGHT-UP", lambda row: moment(row.last_caught_up_ms)),
    Column("LAST-FETCH", lambda row: moment(row.last_fetch_ms), wide=True),
    Column("DIRECTORY", lambda row: row.directory_id, wide=True),
)
DIRECTORIES: Final = (
    Column("BROKER", lambda row: row.broker),
    Column("DIRECTORY", lambda row: row.directory),
    Column("STATE", lambda row: row.error or "online"),
    Column("PARTITIONS", lambda row: row.partitions),
    Column("SIZE", lambda row: size_text(row.size)),
    Column("DISK-FREE", lambda row: None if row.usable_bytes is None else size_text(row.usable_bytes)),
    Column("DISK", lambda row: None if row.total_bytes is None else size_text(row.total_bytes), wide=True),
    Column("LARGEST", lambda row: row.largest, wide=True),
)
LOADS: Final = (
    Column("BROKER", lambda row: row.broker),
    Column("STATE", lambda row: row.state),
    Column("SIZE", lambda row: size_text(row.size)),
    Column("DISK", lambda row: size_text(row.capacity) if row.capacity else None),
    Column("TRAFFIC", lambda row: f"{size_text(row.bytes_per_second)}/s"),
    Column("REPLICAS", lambda row: row.replicas),
    Column("LEADERS", lambda row: row.leaders),
)
BALANCER_MOVES: Final = (
    Column("PARTITION", lambda row: f"{row.topic}-{row.partition}"),
    Column("FROM", lambda row: row.source),
    Column("TO", lambda row: row.target),
    Column("SIZE", lambda row: size_text(row.size)),
    Column("COPIED", lambda row: size_text(row.copied)),
    Column("REASON", lambda row: row.reason),
    Column("STATE", lambda row: row.state if row.detail is None else f"{row.state}: {row.detail}"),
)
FEATURES: Final = (
    Column("FEATURE", lambda row: row.feature),
    Column("FINALIZED", lambda row: row.finalized),
    Column("SUPPORTED", lambda row: f"{row.min_supported}-{row.max_supported}"),
)
APIS: Final = (
    Column("API", lambda row: row.api),
    Column("KEY", lambda row: row.key),
    Column("VERSIONS", lambda row: f"{row.min_version}-{row.max_version}"),
    Column("USED", lambda row: row.used),
)


@click.group(name="cluster", context_settings=HELP_NAMES)
def command() -> None:
    """Inspect a cluster, remove nodes, and migrate from or to Apache Kafka."""


for change in CHANGES:
    command.add_command(change)


@command.command()
@connection_options
@output_option(ClusterInfo)
def info(*, connection: Connection, output: str) -> None:
    """Show the brokers and the number of topics and partitions."""
    from ottla.operations import cluster as calls

    cluster: ClusterInfo = run_client(connection.with_admin(calls.cluster_info))
    if output not in ("table", "wide"):
        _data(output, cluster)
        return
    print_pairs(
        (
            ("cluster", cluster.cluster_id),
            ("controller", None if cluster.controller < 0 else cluster.controller),
            ("topics", cluster.topics),
            ("partitions", cluster.partitions),
            ("under-replicated", cluster.under_replicated),
            ("without leader", cluster.offline),
        )
    )
    put("\n")
    print_columns(cluster.brokers, BROKERS, wide=output == "wide")


@command.command()
@connection_options
@output_option(list[BrokerRow])
def brokers(*, connection: Connection, output: str) -> None:
    """List brokers. Includes fenced ones if the cluster reports them."""
    from ottla.operations import cluster as calls

    show_all(output, run_client(connection.with_admin(calls.cluster_info)).brokers, BROKERS)


@command.command()
@scope_options
@connection_options
@output_option(ClusterHealth)
def health(*, scope: Scope, connection: Connection, output: str) -> int:
    """Check the brokers, and jobs such as connectors, queries and queues. Exits with 1 if something needs attention.

    That includes a failed or stalled job. Dropped records, until they are acknowledged, and a service that cannot be
    checked are warnings. The probe of a broker's container and a rolling restart should use --brokers-only.
    """
    from ottla.cli.checks.services import examine
    from ottla.cli.output.health import print_health

    result = run_client(examine(connection, scope, deep=False))
    if output in ("table", "wide"):
        print_health(result)
    else:
        _data(output, result)
    return 0 if result.healthy else 1


@command.command()
@click.argument("kind", required=False)
@click.argument("name", required=False)
@click.option("--all", "is_all", is_flag=True, help="Acknowledge the dropped records of all jobs.")
@service_url_options
@connection_options
@output_option(Acknowledged)
def acknowledge(
    kind: str | None,
    name: str | None,
    *,
    is_all: bool,
    connect_url: str | None,
    sql_url: str | None,
    connection: Connection,
    output: str,
) -> None:
    """Acknowledge the records that a job has dropped so far, which ends the warning and the alert about them.

    `ottla cluster health` shows KIND and NAME, such as `connector orders-sink`. A later loss is reported again.
    """
    from ottla.cli.checks.services import acknowledge_losses

    job = None if kind is None or name is None else JobName(kind=kind, name=name)
    if (kind is not None) if is_all else (job is None):
        raise click.UsageError("pass either KIND and NAME, or --all")
    result = run_client(acknowledge_losses(connection, job, connect_url=connect_url, sql_url=sql_url))
    if output not in ("table", "wide"):
        _data(output, result)
        return
    for loss in result.losses:
        say(f"acknowledged {count_text(loss.records, 'dropped record')} of {loss.kind} {loss.name}")
    if not result.losses:
        say("nothing to acknowledge")
    for omission in result.not_checked:
        say(f"warning: {omission}")


@command.command()
@connection_options
@output_option(Quorum)
def quorum(*, connection: Connection, output: str) -> None:
    """Show the quorum's voters and observers with their lag."""
    from ottla.operations import cluster as calls

    description: Quorum = run_client(connection.with_admin(calls.describe_quorum))
    if output not in ("table", "wide"):
        _data(output, description)
        return
    print_pairs(
        (
            ("leader", description.leader),
            ("epoch", description.leader_epoch),
            ("high watermark", description.high_watermark),
        )
    )
    put("\n")
    print_columns(description.replicas, REPLICAS, wide=output == "wide")


@command.command()
@click.option("--broker", "node_ids", type=int, multiple=True, metavar="ID", help="Only this broker; repeatable.")
@connection_options
@output_option(list[LogDirRow])
def logdirs(node_ids: tuple[int, ...], *, connection: Connection, output: str) -> int:
    """Show each log directory's state, size and free space."""
    from ottla.cli.errors.messages import say_outcomes
    from ottla.operations import cluster as calls

    rows, errors = run_client(connection.with_admin(lambda admin: calls.log_directories(admin, node_ids)))
    if errors and not rows:
        raise next(iter(errors.values()))
    show_all(output, rows, DIRECTORIES)
    return say_outcomes("listed", {f"broker {node_id}": error for node_id, error in errors.items()})


@command.command()
@connection_options
@output_option(BalancerInfo)
def balancer(*, connection: Connection, output: str) -> None:
    """Show what the continuous balancer does and why.

    Lists the load of each broker at the last plan, the moves in progress, and the last ones that have ended. Turn the
    balancer on with `ottla config set broker default confluent.balancer.enable=true`.
    """
    import msgspec

    described = run_client(connection.with_admin(lambda admin: admin.describe_balancer()))
    if described is None:
        raise Failure(
            "the active controller has no continuous balancer: it runs Apache Kafka or an earlier release",
            "`ottla partition balance` balances any cluster once.",
        )
    status = msgspec.convert(described, BalancerInfo, from_attributes=True)
    if output not in ("table", "wide"):
        _data(output, status)
        return
    pairs = [("state", status.state), ("queued partitions", status.queued), ("waiting for", status.waiting_for)]
    print_pairs([*(pair for pair in pairs if pair[1]), *(("blocked", reason) for reason in status.problems)])
    for rows, columns in ((status.brokers, LOADS), (status.moves, BALANCER_MOVES)):
        if rows:
            put("\n")
            print_columns(rows, columns)
    if status.state == "off":
        say("`ottla config set broker default confluent.balancer.enable=true` turns it on, with two or more brokers")


@command.command()
@connection_options
@output_option(list[FeatureRow])
def features(*, connection: Connection, output: str) -> None:
    """Show the finalized and supported feature levels."""
    from ottla.operations import cluster as calls

    show_all(output, run_client(connection.with_admin(calls.features)), FEATURES)


@command.command()
@connection_options
@output_option(list[ApiRow])
def apis(*, connection: Connection, output: str) -> None:
    """List a broker's API versions and those this client uses."""
    from ottla.operations import cluster as calls

    async def ask() -> list[ApiRow]:
        async with connection.cluster() as cluster:
            return await calls.api_versions(cluster)

    show_all(output, run_client(ask()), APIS)


def _data(output: str, value: Any) -> None:
    import msgspec

    print_data(output, msgspec.to_builtins(value))
