"""`ottla start`: a broker in the foreground, until SIGINT, SIGTERM or SIGHUP."""

import sys
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from ottla.cli.launch.service_choice import ServiceChoice
from ottla.cli.launch.start_settings import (
    CONTAINER,
    DEFAULT_HOST,
    DEFAULT_PORT,
    SECURE,
    check_stays_secured,
    find_environment,
    read_settings,
    warn_of_registry_settings,
    warn_without_effect,
)
from ottla.cli.options import log_level_option
from ottla.cli.output.printing import say

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from ottla.broker.node import Node
    from ottla.cli.launch.declared_topics import DeclaredTopics
    from ottla.cli.launch.embedded_services import ServicesPlan
    from ottla.cli.launch.environment import StartEnvironment
    from ottla.cli.launch.secure_cluster import SecureCluster
    from ottla.cli.manifest.startup import StartupManifest
    from ottla.config.broker import BrokerConfig
    from ottla.config.listeners import Listener
    from ottla.config.sources import Settings
    from ottla.services.launcher import ServicesProcess


class StartOptions(NamedTuple):
    """The options of the command, under the names of its parameters."""

    host: str | None
    port: int | None
    data: Path | None
    ephemeral: bool
    config_file: Path | None
    services: str | None
    brokers: int
    secure: bool
    topics: tuple[str, ...]
    manifest: Path | None
    manifest_topics: tuple[str, ...]
    use_environment: bool | None
    container: bool
    container_member: bool
    ends_with_stdin: bool
    settings_from_stdin: bool
    cluster_size: int | None
    assignments: tuple[str, ...]
    log_level: str


class Start(NamedTuple):
    """A start whose settings have been checked. The options include the topics and settings of the environment."""

    options: StartOptions
    config: "BrokerConfig"
    services: ServiceChoice
    security: "SecureCluster | None"
    topics: "DeclaredTopics | None"
    manifest: "StartupManifest | None"


@click.command(name="start", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--host", help=f"Address to listen on.  [default: {DEFAULT_HOST}]")
@click.option("--port", type=click.IntRange(0, 65535), help=f"Port, 0 for a free one.  [default: {DEFAULT_PORT}]")
@click.option("--data", type=click.Path(path_type=Path, file_okay=False), help="Data directory.  [default: ./.ottla]")
@click.option("--ephemeral", is_flag=True, help="Keep data in a temporary directory that is removed on exit.")
@click.option(
    "--config",
    "config_file",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    help="A server.properties or a .toml file.",
)
@click.option(
    "--services",
    metavar="NAME[:PORT],...",
    envvar="OTTLA_SERVICES",
    show_envvar=True,
    help="Services to run with the broker: registry, connect, sql, console, rest, all or none.  [default: all on "
    "port 9092, otherwise none]",
)
@click.option(
    "--brokers",
    type=click.IntRange(1, 99),
    default=1,
    show_default=True,
    help="Run a local cluster of this many brokers, with consecutive ports and data directories.",
)
@click.option(
    SECURE,
    is_flag=True,
    help="Require TLS, SASL and ACLs. Creates certificates, the user admin and a client profile, or reuses them.",
)
@click.option(
    "--topic",
    "topics",
    metavar="NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]...",
    multiple=True,
    help="Create this topic unless it exists, before clients can connect; repeatable.",
)
@click.option(
    "--apply",
    "manifest",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    help="Apply this manifest as `ottla apply` does, and then print `ready apply=FILE`.",
)
@click.option(
    "--env/--no-env",
    "use_environment",
    default=None,
    help="Read settings from KAFKA_* variables, as the image apache/kafka does.  [default: yes, unless the data "
    "directory has been used without them]",
)
@click.option(
    CONTAINER,
    is_flag=True,
    envvar="OTTLA_CONTAINER",
    show_envvar=True,
    help="Use the defaults of the container image: all interfaces, its volumes, and --env.",
)
@click.option("--cluster-size", type=int, hidden=True, help="The number of brokers that start together.")
@click.option("--container-member", is_flag=True, hidden=True, help="Report to the health check of the container.")
@click.option("--manifest-topic", "manifest_topics", multiple=True, hidden=True, help="A topic of --apply, as JSON.")
@click.option("--ends-with-stdin", is_flag=True, hidden=True, help="End when standard input is closed.")
@click.option("--settings-from-stdin", is_flag=True, hidden=True, help="Read a JSON list of KEY=VALUE from stdin.")
@click.option(
    "-c", "assignments", metavar="KEY=VALUE", multiple=True, help="Broker, ksql.* or connect.* setting; repeatable."
)
@log_level_option
def command(**given: Any) -> int:
    """Run a broker and the platform's services.

    Once ready, it prints `ready bootstrap=HOST:PORT` as the first line on stdout, then a line for each service, such as
    `ready registry=http://HOST:PORT`. A service uses no memory until its first client connects. A controller-only node
    serves no clients and prints `ready controller=HOST:PORT`.
    """
    from ottla.runtime import garbage_collector

    garbage_collector.relax()
    from ottla.runtime import loop
    from ottla.runtime.logging import log_to_stderr

    options = StartOptions(**given)
    if options.ephemeral and options.data is not None:
        raise click.UsageError("--data and --ephemeral are mutually exclusive")
    log_to_stderr(options.log_level)
    with ExitStack() as cleanup:
        start = _prepare(_complete(options, cleanup), cleanup)
        if not start.config.is_broker:
            return loop.run(_serve_controller(start))
        if options.brokers > 1:
            return loop.run(_serve_cluster(start, cleanup))
        return loop.run(_serve(start, cleanup))


def _complete(options: StartOptions, cleanup: ExitStack) -> StartOptions:
    """Return the options with those that follow from them."""
    if options.ends_with_stdin:
        # The program that has started this node gives it all its settings; the variables are those of that program.
        options = options._replace(use_environment=False, container=False)
    if options.settings_from_stdin:
        from ottla.runtime.children import receive_settings

        options = options._replace(assignments=receive_settings(tuple[str, ...]) + options.assignments)
    if options.container:
        from ottla.cli.launch.container.health import forget_ready

        forget_ready()
        options = options._replace(use_environment=options.use_environment is not False)
    if options.ephemeral:
        import shutil
        import tempfile

        temporary = tempfile.mkdtemp(prefix="ottla-")
        cleanup.callback(shutil.rmtree, temporary, ignore_errors=True)
        # The other nodes of a cluster have their directories beside the first one's.
        options = options._replace(data=Path(temporary, "node-1"))
    return options


def _prepare(options: StartOptions, cleanup: ExitStack) -> Start:
    """Read the settings from all sources, and check them."""
    from ottla.config.broker import BrokerConfig

    mounted = None
    if options.container and options.config_file is None:
        from ottla.cli.launch.container.defaults import mounted_config

        mounted = mounted_config()
        options = options._replace(config_file=mounted)
    environment = find_environment(use=options.use_environment, has_node_file=mounted is not None)
    settings = read_settings(
        options.host,
        options.port,
        options.data,
        options.config_file,
        options.assignments,
        secure=options.secure,
        environment=environment,
        container=options.container,
        brokers=options.brokers,
    )
    if environment is not None:
        options = _with_environment(options, environment)
    is_described = environment is not None and environment.describes_node
    services = ServiceChoice(options.services, is_in_container=options.container, is_node_described=is_described)
    if options.container and options.services != "none" and (options.services is not None or not is_described):
        _add_container_service_settings(settings)
    security = None
    if options.secure:
        from ottla.cli.launch.secure_cluster import SecureCluster

        security = SecureCluster(settings, ephemeral=options.ephemeral)
        cleanup.callback(security.release_profile)
        settings.add(security.settings, SECURE)
        options = options._replace(assignments=options.assignments + security.assignments)
    if environment is not None:
        environment.report(settings)
    config = BrokerConfig.parse(settings.values, settings.origins, settings.resolved)
    warn_without_effect(settings)
    if not options.ends_with_stdin:
        warn_of_registry_settings(config)
    check_stays_secured(config)
    if options.container and not options.ephemeral:
        from ottla.cli.launch.container.volumes import warn_of_brokers_off_volume, warn_of_unused_volumes

        warn_of_unused_volumes((*config.log_dirs, config.metadata_log_dir), options.brokers)
        warn_of_brokers_off_volume(Path(config.log_dirs[0]), options.brokers)
    if options.brokers > 1:
        _check_local_cluster(config, secure=options.secure)
    elif not config.has_other_voters:
        _check_starts_alone(config)
    manifest = _read_manifest(options, config, security, cleanup)
    topics = _declared_topics(options, config, manifest)
    if environment is not None:
        environment.mark(config.metadata_log_dir)
    return Start(options=options, config=config, services=services, security=security, topics=topics, manifest=manifest)


def _with_environment(options: StartOptions, environment: "StartEnvironment") -> StartOptions:
    if options.brokers > 1 and environment.describes_node:
        raise click.UsageError(
            "--brokers chooses the ids and listeners of its nodes, but KAFKA_* variables describe a single node. "
            "Add --no-env, or start each node with its own `ottla start`"
        )
    return options._replace(
        topics=(*environment.topics, *options.topics), assignments=environment.assignments + options.assignments
    )


def _add_container_service_settings(settings: "Settings") -> None:
    from ottla.cli.launch.container.defaults import ALL_INTERFACES, CONNECT_FILES

    defaults = {"ottla.connect.allowed.directories": CONNECT_FILES}
    # A bind mount hides the directory of the image. If it cannot be created, the check of the setting says so.
    with suppress(OSError):
        Path(CONNECT_FILES).mkdir(exist_ok=True)
    if settings.origins.get("listeners", "").startswith("KAFKA_"):
        # The first listener of a compose file is often for other containers only.
        defaults["ottla.services.host"] = ALL_INTERFACES
    settings.add({key: value for key, value in defaults.items() if key not in settings.values}, CONTAINER)


def _read_manifest(
    options: StartOptions, config: "BrokerConfig", security: "SecureCluster | None", cleanup: ExitStack
) -> "StartupManifest | None":
    if options.manifest is None:
        return None
    if not config.is_broker:
        raise click.UsageError("--apply needs the broker role, but process.roles is 'controller'")
    from ottla.cli.manifest.startup import StartupManifest

    return StartupManifest(options.manifest, config, None if security is None else security.login, cleanup)


def _declared_topics(
    options: StartOptions, config: "BrokerConfig", manifest: "StartupManifest | None"
) -> "DeclaredTopics | None":
    if not options.topics and not options.manifest_topics and manifest is None:
        return None
    import msgspec

    from ottla.cli.launch.declared_topics import DeclaredTopics, parse_declarations
    from ottla.metadata.controller.topics import NewTopic

    topics = parse_declarations(options.topics)
    if not config.is_broker:
        # Compose files often give all nodes the same variables.
        say("warning: this node is only a controller, and creates no topics: declare them on a broker")
        return None
    if manifest is None:
        of_manifest = [msgspec.json.decode(topic, type=NewTopic) for topic in options.manifest_topics]
    else:
        of_manifest = manifest.topics(
            None if config.has_other_voters or config.quorum.bootstrap_servers else options.brokers
        )
    return DeclaredTopics(topics, config, options.cluster_size, of_manifest)


def _check_local_cluster(config: "BrokerConfig", *, secure: bool) -> None:
    if not config.is_broker:
        raise click.UsageError("--brokers needs the broker role, but process.roles is 'controller'")
    if config.is_secured and not secure:
        raise click.UsageError(
            f"--brokers starts plaintext listeners, or those of {SECURE}. With your own TLS or SASL settings, start "
            "each node with its own `ottla start`"
        )
    if config.metrics_access.tls:
        raise click.UsageError("--brokers serves metrics over plain HTTP: remove ottla.metrics.tls.enable")
    if {*config.log_dirs, config.metadata_log_dir} != {config.log_dirs[0]}:
        raise click.UsageError(
            "--brokers gives each broker one directory. With several log.dirs or a metadata.log.dir, start each node "
            "with its own `ottla start`"
        )


def _check_starts_alone(config: "BrokerConfig") -> None:
    from ottla.cli.launch.node_directories import WrongBrokers, check_starts_alone, check_voter_survives

    try:
        check_starts_alone(Path(config.metadata_log_dir))
        if not config.quorum.bootstrap_servers:
            check_voter_survives(Path(config.metadata_log_dir))
    except WrongBrokers as error:
        raise click.UsageError(str(error)) from None


async def _serve_cluster(start: Start, cleanup: ExitStack) -> int:
    import asyncio

    from ottla.cli.launch import node_metrics
    from ottla.cli.launch.local_cluster import READY, SharedOptions, plan_cluster, run_cluster
    from ottla.cli.launch.node_directories import WrongBrokers
    from ottla.cli.launch.node_lifecycle import stop_on_signals

    config = start.config
    security = start.security
    brokers = start.options.brokers
    stop = asyncio.Event()
    stop_on_signals(stop)
    listener = config.broker_listeners[0]
    chosen = _plan_services(start)
    scraped, data = node_metrics.with_console_listener(config, chosen), Path(config.log_dirs[0])
    try:
        plan = plan_cluster(
            brokers, cleanup, host=listener.host, port=listener.port, data=data, metrics=scraped.metrics_listener
        )
    except WrongBrokers as error:
        raise click.UsageError(str(error)) from None

    if security is not None:
        security.prepare(config, brokers)
    _check_service_stores(chosen)
    chosen, registry = _open_registry(chosen, config, cleanup)

    def holds_records(topic: str) -> bool:
        files = (file for node in plan.nodes for file in (node.directory / f"{topic}-0").glob("*.log"))
        return any(file.stat().st_size for file in files)

    def on_ready(bootstrap: str) -> "ServicesProcess | None":
        if security is not None:
            security.save_profile(bootstrap, {})
        _record_ready(start, listener, plan.nodes[0].bootstrap)
        click.echo(f"{READY}{bootstrap}")
        node_metrics.announce(config, plan.metrics_urls)
        metrics = node_metrics.with_login(plan.metrics_urls, scraped)
        return _start_services(start, chosen, bootstrap, holds_records, metrics)

    settings = start.options.assignments + node_metrics.login_assignments(scraped)
    settings += tuple(f"{key}={value}" for key, value in registry.items())
    shared = SharedOptions(arguments=_node_arguments(start), settings=settings)
    return await run_cluster(plan, shared, stop, on_ready)


def _plan_services(start: Start) -> "ServicesPlan | None":
    plan = start.services.plan(start.config)
    if start.manifest is not None:
        start.manifest.check_services(plan)
    return plan


def _node_arguments(start: Start) -> tuple[str, ...]:
    """Return the options that all nodes of ``--brokers`` get."""
    import msgspec

    options = start.options
    arguments = ["--log-level", options.log_level]
    if options.container:
        arguments.append("--container-member")
    if options.config_file is not None:
        arguments += ["--config", str(options.config_file)]
    if start.topics is not None:
        arguments += ["--cluster-size", str(options.brokers)]
        arguments += [f"--topic={topic}" for topic in options.topics]
        arguments += [f"--manifest-topic={msgspec.json.encode(topic).decode()}" for topic in start.topics.of_manifest]
    return tuple(arguments)


def _check_service_stores(plan: "ServicesPlan | None") -> None:
    """The services start later, in another process: a store that they cannot use has to fail this command."""
    if plan is not None and "security.protocol" in plan.settings:
        from ottla.cli.launch.embedded_security import check_stores

        try:
            check_stores(plan.settings)
        except ValueError as error:
            raise click.UsageError(f"the services: {error}") from None


def _open_registry(
    plan: "ServicesPlan | None", config: "BrokerConfig", cleanup: ExitStack
) -> tuple["ServicesPlan | None", dict[str, str]]:
    """Return the plan with its registry listening, and the settings with which the brokers validate against it."""
    if plan is None:
        return None, {}
    from ottla.cli.launch.embedded_services import open_registry, validation_settings

    plan = open_registry(plan)
    if plan.registry_socket is not None:
        cleanup.callback(plan.registry_socket.close)
    return plan, validation_settings(plan, config)


async def _serve(start: Start, cleanup: ExitStack) -> int:
    import asyncio

    from msgspec.structs import replace

    from ottla.broker.node import Node
    from ottla.cli.launch import node_metrics
    from ottla.cli.launch.node_lifecycle import start_node, stop_on_signals, stop_with_stdin, watch_node
    from ottla.config.addresses import explain_reach
    from ottla.runtime import garbage_collector
    from ottla.runtime.limits import raise_open_files_limit

    config = start.config
    security = start.security
    chosen = _plan_services(start)
    if security is not None:
        security.prepare(config, 1)
    _check_service_stores(chosen)
    chosen, registry = _open_registry(chosen, config, cleanup)
    raise_open_files_limit()
    stop = asyncio.Event()
    stop_on_signals(stop)
    cluster_stops = asyncio.Event()
    if start.options.ends_with_stdin:
        stop_with_stdin(stop, cluster_stops)
    node = Node(
        replace(node_metrics.with_console_listener(config, chosen), properties={**config.properties, **registry}),
        ephemeral=start.options.ephemeral,
        before_clients=None if start.topics is None else start.topics.create,
    )
    status = await start_node(node, stop)
    if status is not None:
        return status
    garbage_collector.settle()
    try:
        if security is not None:
            security.save_profile(node.bootstrap, {})
        _record_ready(start, config.broker_listeners[0], node.bootstrap, node)
        _greet(node.bootstrap)
        hint = explain_reach(config.broker_listeners, config.advertised_listeners, node.bootstrap)
        # A node that variables describe advertises what its author has chosen, for example a published port.
        if hint is not None and not start.services.is_node_described:
            say(hint)
        node_metrics.announce(config, node.metrics.urls)
        metrics = node_metrics.with_login(node.metrics.urls, node.config)
        bootstrap = _own_address(node) if start.options.container else node.bootstrap
        process = _start_services(start, chosen, bootstrap, partial(_holds_records, node), metrics)
        await watch_node(node, stop)
        node.expect_stop()
        if process is not None:
            await process.stop()
    finally:
        await node.stop(with_all_others=cluster_stops.is_set())
    return 0


async def _serve_controller(start: Start) -> int:
    import asyncio

    from ottla.broker.controller_node import ControllerNode
    from ottla.cli.launch import node_metrics
    from ottla.cli.launch.node_lifecycle import start_node, stop_on_signals, watch_node
    from ottla.runtime.limits import raise_open_files_limit

    config = start.config
    if start.services.names not in (None, "none"):
        raise click.UsageError("--services needs the broker role, but process.roles is 'controller'")
    raise_open_files_limit()
    stop = asyncio.Event()
    stop_on_signals(stop)
    node = ControllerNode(config, ephemeral=start.options.ephemeral)
    status = await start_node(node, stop)
    if status is not None:
        return status
    try:
        _record_ready(start, config.controller_listeners[0], node.address)
        sys.stdout.write(f"ready controller={node.address}\n")
        sys.stdout.flush()
        node_metrics.announce(config, node.metrics.urls)
        await watch_node(node, stop)
    finally:
        await node.stop()
    return 0


def _start_services(
    start: Start,
    plan: "ServicesPlan | None",
    bootstrap: str,
    holds_records: "Callable[[str], bool]",
    metrics_urls: tuple[str, ...],
) -> "ServicesProcess | None":
    """Start the services, and then apply the manifest."""
    urls: dict[str, str] = {}

    def on_listening(addresses: "Mapping[str, str]") -> None:
        urls.update(addresses)
        if start.security is not None:
            start.security.save_profile(bootstrap, addresses)

    process = None
    if plan is None:
        start.services.say_if_off(start.config)
    else:
        from ottla.cli.launch.embedded_services import start_services

        in_container = start.options.container
        process = start_services(plan, bootstrap, holds_records, metrics_urls, on_listening, in_container=in_container)
    if start.manifest is not None:
        start.manifest.begin(bootstrap, urls)
    return process


def _own_address(node: "Node") -> str:
    """Return the address at which the services in a container reach its broker.

    The first listener may advertise a port that exists only on the host. The one between brokers is always in reach.
    """
    from ottla.config.addresses import authority

    config = node.config
    name = config.inter_broker_listener_name
    endpoint = node.partitions.image.brokers[config.node_id].endpoint(name)
    # With TLS or SASL the services have the credentials of the first listener.
    if endpoint is None or {config.security_protocols[name], config.broker_listeners[0].protocol} != {"PLAINTEXT"}:
        return node.bootstrap
    return authority(endpoint.host, endpoint.port)


def _record_ready(start: Start, listener: "Listener", advertised: str, node: "Node | None" = None) -> None:
    if not start.options.container and not start.options.container_member:
        return
    from ottla.cli.launch.container.health import lagging_replicas, record_ready

    def find_lagging() -> list[str]:
        return [] if node is None else lagging_replicas(node.partitions.image, node.config.node_id)

    member = start.config.node_id if start.options.container_member else None
    record_ready(listener, listener.port or int(advertised.rpartition(":")[2]), find_lagging, member)


def _holds_records(node: "Node", topic: str) -> bool:
    from ottla.wire.errors import KafkaError

    try:
        return node.partitions.get(topic, 0).log.log_end_offset > 0
    except KafkaError:
        return False


def _greet(bootstrap: str) -> None:
    sys.stdout.write(f"ready bootstrap={bootstrap}\n")
    if sys.stdout.isatty():
        option = "" if bootstrap == f"{DEFAULT_HOST}:{DEFAULT_PORT}" else f" -b {bootstrap}"
        sys.stdout.write(
            f"  ottla topic create hello{option}\n"
            f"  echo 'hello, world' | ottla produce hello{option}\n"
            f"  ottla consume hello -n 1{option}\n"
        )
    sys.stdout.flush()
