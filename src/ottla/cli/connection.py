"""The connection of a command to a cluster: settings under Kafka's names, and the clients that use them.

Settings are combined from these sources; later ones override earlier ones: the current profile, a JAAS file,
``KAFKA_BOOTSTRAP_SERVERS``, a profile named with ``--profile`` (or ``OTTLA_PROFILE``), ``--command-config``, a
service's ``--config``, ``-X``, ``-b``, a service's ``-c``. A current profile with ``OWN_ADDRESSES_ONLY`` is left out if
the other sources name other brokers.
"""

import os
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, Literal

import click
from msgspec import Struct

if TYPE_CHECKING:
    from ottla.client import Admin, Consumer, Producer, ShareConsumer
    from ottla.client._internal import Cluster

DEFAULT_BOOTSTRAP: Final = "127.0.0.1:9092"
CLIENT_ID: Final = "ottla-cli"
OWN_ADDRESSES_ONLY: Final = "ottla.own.addresses.only"
"""In a profile. In a ``Connection`` it remains only while the credentials are those of such a current profile."""
OF_CONSUMER_GROUPS: Final = (
    *("auto.offset.reset", "enable.auto.commit", "group.protocol", "partition.assignment.strategy"),
    *("session.timeout.ms", "heartbeat.interval.ms"),
)
"""Common in profiles, and refused by a share consumer. ``isolation.level`` stays an error."""

Kind = Literal["producer", "consumer", "share consumer", "admin"]


class Connection(Struct, frozen=True, kw_only=True):
    """The settings of a client under Kafka's names, including ``bootstrap.servers``."""

    config: Mapping[str, str]

    @property
    def bootstrap(self) -> str:
        return self.config["bootstrap.servers"]

    def at(self, address: str) -> "Connection":
        """Return the same settings with ``address`` as the only bootstrap address."""
        return Connection(config={**self.config, "bootstrap.servers": address})

    def check(self) -> None:
        """Raise ``ValueError`` for settings that a client would refuse. Warn of credentials that it would ignore."""
        from ottla.client import parse_bootstrap

        parse_bootstrap(self.bootstrap)
        if len(self.config) > 1:
            from ottla.cli.output.printing import say
            from ottla.client._internal import without_effect

            self._options("admin")
            for name, reason in without_effect(self.config).items():
                say(f"warning: {name} has no effect: {reason}")

    def cluster(self) -> "Cluster":
        """Return the part of a client that has connections and metadata only."""
        from ottla.client._internal import Cluster

        options = self._options("admin")
        shared = {name: options[name] for name in ("client_id", "tls", "sasl") if name in options}
        return Cluster(options["bootstrap_servers"], **shared)

    def admin(self) -> "Admin":
        from ottla.client import Admin

        return Admin(**self._options("admin"))

    async def with_admin[T](self, act: "Callable[[Admin], Awaitable[T]]") -> T:
        async with self.admin() as admin:
            return await act(admin)

    def consumer(self, **arguments: Any) -> "Consumer":
        """Return a consumer. ``arguments`` come from the command line and override the settings."""
        from ottla.client import Consumer

        return Consumer(**(self._options("consumer") | arguments))

    def share_consumer(self, **arguments: Any) -> "ShareConsumer":
        """Return a share consumer. ``arguments`` come from the command line and override the settings."""
        from ottla.client import ShareConsumer

        return ShareConsumer(**(self.share_consumer_options() | arguments))

    def share_consumer_options(self) -> dict[str, Any]:
        """Return the arguments of a share consumer, asynchronous or blocking."""
        from ottla.cli.output.printing import say

        for name in OF_CONSUMER_GROUPS:
            if name in self.config:
                say(f"warning: {name} has no effect on a member of a share group")
        return self._options("share consumer", without=OF_CONSUMER_GROUPS)

    def producer(self, **arguments: Any) -> "Producer":
        """Return a producer. ``arguments`` come from the command line and override the settings."""
        from ottla.client import Producer

        return Producer(**(self._options("producer") | arguments))

    def effective_config(self) -> dict[str, str]:
        """Return the settings without those that `check` has warned of: a command may make several clients."""
        from ottla.client._internal import without_effect

        ignored = without_effect(self.config)
        return {name: value for name, value in self.config.items() if name not in ignored}

    def _options(self, kind: Kind, without: Sequence[str] = ()) -> dict[str, Any]:
        if len(self.config) == 1:
            # Without further settings, the module with their names does not have to be imported.
            return {"bootstrap_servers": self.bootstrap, "client_id": CLIENT_ID}
        from ottla.client._internal import applicable, client_options

        config = {name: value for name, value in self.effective_config().items() if name not in without}
        # Use the defaults of Kafka's own tools, so that both send a key to the same partition.
        return {"client_id": CLIENT_ID} | client_options(kind, applicable(config, kind), "java")


def connect(
    bootstrap: str | None, profile: str | None, settings: Sequence[str], command_config: str | None
) -> Connection:
    """Combine the options, the environment and the profiles. Raises ``click.UsageError`` for an invalid setting."""
    try:
        connection = Connection(config=resolved(_combined(bootstrap, profile, settings, command_config, ({}, {}))))
        connection.check()
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    return connection


def service_settings(name: str, path: str | None, assignments: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of the running command, with a service's file and ``-c``. Raises ``ValueError``."""
    config = _unresolved_service_settings(name, path, assignments)
    return resolved({key: value for key, value in config.items() if key != OWN_ADDRESSES_ONLY}, name)


def uses_current_login(name: str, path: str | None, assignments: Mapping[str, str]) -> bool:
    """Return True if a service takes its login from the current profile, which the running command has not named."""
    from ottla.client._internal import login_of

    current, _ = _profiles(click.get_current_context().params["profile"])
    # The profile may only refer to its login, so the settings are compared before they are resolved.
    return bool(current) and login_of(_unresolved_service_settings(name, path, assignments)) == login_of(current)


def resolved(config: dict[str, str], service: str = "") -> dict[str, str]:
    """Return the settings with the values of config providers and of a JAAS file. Raises ``ValueError``."""
    if len(config) == 1 and "${" not in config["bootstrap.servers"]:
        return config
    from ottla.cli.launch.client_references import resolve_client_settings

    return resolve_client_settings(config, service)


def _unresolved_service_settings(name: str, path: str | None, assignments: Mapping[str, str]) -> dict[str, str]:
    given = click.get_current_context().params
    own = ({} if path is None else _read_properties(path), assignments)
    return _combined(given["bootstrap"], given["profile"], given["settings"], given["command_config"], own, name)


def _combined(
    bootstrap: str | None,
    profile: str | None,
    settings: Sequence[str],
    command_config: str | None,
    of_service: tuple[Mapping[str, str], Mapping[str, str]],
    service: str = "",
) -> dict[str, str]:
    current, named = _profiles(profile)
    sources = [
        _servers(os.environ.get("KAFKA_BOOTSTRAP_SERVERS") or None),
        named,
        {} if command_config is None else _read_properties(command_config),
        of_service[0],
        key_values(None, None, settings),
        _servers(bootstrap),
        of_service[1],
    ]
    plain = _servers(DEFAULT_BOOTSTRAP) | current | {key: value for source in sources for key, value in source.items()}
    if len(plain) == 1:
        return plain
    from ottla.cli.launch.client_references import login_from_jaas_file
    from ottla.client._internal import names_user, overridden

    is_bound = _is_bound(current)
    if is_bound and not _addresses(plain) <= _addresses(current):
        current, is_bound = {}, False
    if names_user(current) and not any(map(names_user, sources)):
        sources.insert(0, login_from_jaas_file(plain, service, is_required=False))
    config = overridden(_servers(DEFAULT_BOOTSTRAP), current, *sources)
    if not is_bound or any(map(names_user, sources)):
        config.pop(OWN_ADDRESSES_ONLY, None)
    return config


def _profiles(name: str | None) -> tuple[dict[str, str], dict[str, str]]:
    """Return the current profile and the named one. A named one replaces the current one."""
    from ottla.cli.profiles import ProfileError, load

    try:
        profiles = load()
        if name is not None:
            return {}, profiles.named(name)
        return {} if profiles.current is None else profiles.named(profiles.current), {}
    except ProfileError as error:
        raise click.UsageError(str(error)) from None


def _servers(bootstrap: str | None) -> dict[str, str]:
    return {} if bootstrap is None else {"bootstrap.servers": bootstrap}


def _is_bound(profile: Mapping[str, str]) -> bool:
    from ottla.settings.values import parse_boolean

    try:
        return parse_boolean(profile.get(OWN_ADDRESSES_ONLY, False))
    except ValueError as error:
        raise ValueError(f"{OWN_ADDRESSES_ONLY}: {error}") from None


def _addresses(config: Mapping[str, str]) -> set[tuple[str, int]]:
    from ottla.client import parse_bootstrap
    from ottla.model.hosts import canonical_host

    servers = (config.get("bootstrap.servers", DEFAULT_BOOTSTRAP), config.get("kafkastore.bootstrap.servers", ""))
    return {(canonical_host(host), port) for host, port in parse_bootstrap(",".join(servers))}


def key_values(_ctx: click.Context | None, _parameter: click.Parameter | None, values: Sequence[str]) -> dict[str, str]:
    """Parse ``KEY=VALUE`` arguments to a mapping. Also the callback of click options."""
    pairs = {}
    for value in values:
        key, equals, text = value.partition("=")
        if not equals or not key:
            from ottla.settings.properties import without_value

            raise click.BadParameter(f"{without_value(value)!r} is not of the form KEY=VALUE")
        pairs[key] = text
    return pairs


def run_client[T](main: Coroutine[Any, Any, T]) -> T:
    """Run the coroutine of a command on a new event loop and return its result."""
    from ottla.runtime import loop

    return loop.run(main)


def _read_properties(path: str) -> dict[str, str]:
    from pathlib import Path

    from ottla.client._internal import read_properties

    return read_properties(Path(path))
