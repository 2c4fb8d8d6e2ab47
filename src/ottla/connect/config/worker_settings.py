"""The settings of a worker, under the names of Connect's own properties files, apart from those of Kafka's clients."""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.client._internal import CLIENT_SETTINGS
from ottla.connect.api.connector_settings import CONVERTER_PREFIXES, CONVERTER_SETTINGS
from ottla.connect.api.errors import ConfigError
from ottla.connect.config.allowed_directories import ALLOWED_DIRECTORIES, AllowedDirectories
from ottla.connect.config.client_settings import KINDS, PREFIXES, ConnectorClients, connector_clients
from ottla.connect.config.connector_config import Restrictions, default_converters
from ottla.connect.config.converter_settings import (
    CONVERTER_REGISTRY,
    converter_configs,
    registry_defaults,
    with_own_login,
    with_registry_defaults,
    with_registry_url,
)
from ottla.connect.config.providers import ConfigProviders
from ottla.connect.config.teams import TEAM_PREFIX, TEAMS, Shared, check_team_names, parse_teams, without_credentials
from ottla.model.hosts import canonical_url
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type, family, group, ignored, rejected
from ottla.settings.values import parse_list

PORT: Final = 8083

SETTINGS: Final = Definition(
    *group(
        "Cluster",
        GROUP_ID := Setting(
            "group.id", Type.STRING, "Workers with the same id share their connectors.", "connect-cluster"
        ),
        Setting(
            "listeners", Type.STRING, "The address of the REST API: one `http://HOST:PORT` or `https://HOST:PORT`."
        ),
        REST_ADVERTISED_HOST_NAME := Setting(
            "rest.advertised.host.name",
            Type.STRING,
            "The host that identifies this worker; by default that of the listener, or the machine's name.",
        ),
        REST_ADVERTISED_PORT := Setting(
            "rest.advertised.port",
            Type.INT,
            "The port that identifies this worker; by default that of the listener.",
            lenient=True,
        ),
        SESSION_TIMEOUT_MS := Setting(
            "session.timeout.ms", Type.INT, "How soon the connectors of a silent worker are reassigned.", 10_000
        ),
        HEARTBEAT_INTERVAL_MS := Setting(
            "heartbeat.interval.ms", Type.INT, "The time between heartbeats to the group coordinator.", 3000
        ),
        *ignored("connect.protocol, scheduled.rebalance.max.delay.ms", "there is one rebalance protocol"),
        *ignored("listeners.*", "the listener is not HTTPS"),
        *ignored("rest.advertised.listener", "workers do not forward requests"),
        *rejected("rest.*, ssl.client.auth"),
    ),
    *group(
        "Internal topics",
        CONFIG_STORAGE_TOPIC := Setting(
            "config.storage.topic", Type.STRING, "The topic for connector configurations.", "connect-configs"
        ),
        OFFSET_STORAGE_TOPIC := Setting(
            "offset.storage.topic", Type.STRING, "The topic for the offsets of sources.", "connect-offsets"
        ),
        STATUS_STORAGE_TOPIC := Setting(
            "status.storage.topic", Type.STRING, "The topic for the status of connectors.", "connect-status"
        ),
        _CONFIG_REPLICAS := Setting(
            "config.storage.replication.factor",
            Type.INT,
            "The replication factor of that topic, capped at the number of brokers; -1 means 3.",
            default=-1,
        ),
        _OFFSET_REPLICAS := Setting(
            "offset.storage.replication.factor", Type.INT, "Likewise; -1 means that of the config topic.", -1
        ),
        _STATUS_REPLICAS := Setting(
            "status.storage.replication.factor", Type.INT, "Likewise; -1 means that of the config topic.", -1
        ),
        *ignored(
            "config.storage.*, offset.storage.*, status.storage.*", "each topic is compacted and has one partition"
        ),
        *ignored("offset.flush.*", "offsets are committed with each transaction"),
        *ignored("internal.key.converter*, internal.value.converter*", "the internal topics hold JSON"),
    ),
    *group(
        "Connectors",
        *CONVERTER_SETTINGS,
        CONVERTER_REGISTRY_FAMILY := family(
            f"{CONVERTER_REGISTRY}*",
            "The `url` for converters that name no registry, and the `ssl.*` and credentials of all that use it.",
        ),
        family("producer.*", "Client settings for the producers of sources."),
        family("consumer.*", "Client settings for the consumers of sinks."),
        family("admin.*", "Client settings for topic creation and the offsets API."),
        CONNECT_ALLOWED_DIRECTORIES := Setting(
            ALLOWED_DIRECTORIES,
            Type.STRING,
            "The comma-separated directories in which connectors may open files; by default any.",
            default="",
        ),
        CONNECT_TEAMS := Setting(
            TEAMS,
            Type.LIST,
            "The teams whose users manage the connectors named `TEAM.*`, as far as their ACLs allow.",
            (),
            validator=check_team_names,
        ),
        CONNECT_TEAM_FAMILY := family(
            f"{TEAM_PREFIX}*",
            "What a team's connectors may use: `TEAM.hosts`, `TEAM.directories`, `TEAM.config.providers`, "
            "`TEAM.plugins` and `TEAM.tasks.max`.",
        ),
        CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY := Setting(
            "connector.client.config.override.policy",
            Type.STRING,
            "Which client settings a connector may override: all, only its principal, or none.",
            default="All",
            choices=("All", "Principal", "None"),
        ),
        Setting("config.providers", Type.LIST, "The names of the config providers that connectors may use.", ()),
        family("config.providers.*", "`NAME.class`, and the provider's settings as `NAME.param.*`."),
        TASK_CALL_TIMEOUT_MS := Setting(
            "task.call.timeout.ms",
            Type.INT,
            "How long one call of a task may block before its process is killed and the task restarts.",
            default=300_000,
            minimum=1000,
        ),
        TOPIC_TRACKING_ENABLE := Setting(
            "topic.tracking.enable", Type.BOOLEAN, "Whether to record the topics of each connector.", True
        ),
        TOPIC_TRACKING_ALLOW_RESET := Setting(
            "topic.tracking.allow.reset", Type.BOOLEAN, "Whether the REST API may reset that record.", True
        ),
        *ignored("plugin.path, plugin.discovery", "plugins are built in or installed with pip"),
        *ignored("exactly.once.source.support", "sources always deliver exactly once"),
        *ignored("topic.creation.enable", "sources can always create topics"),
        *ignored("task.shutdown.graceful.timeout.ms", "the timeout is not configurable"),
        *ignored("confluent.license*, confluent.topic.*", "no license is needed"),
        *rejected("connector.client.*"),
    ),
)


class WorkerSettings(Struct, frozen=True, kw_only=True):
    """One worker of a Connect cluster."""

    group_id: str = "connect-cluster"
    configs_topic: str = "connect-configs"
    offsets_topic: str = "connect-offsets"
    status_topic: str = "connect-status"
    replicas_max: int = 3
    """Of the configs topic, and of the other two unless they have their own."""
    offsets_replicas_max: int | None = None
    status_replicas_max: int | None = None
    session_timeout_ms: int = 10_000
    """How long a worker may be silent before the others take over its connectors."""
    heartbeat_interval_ms: int = 3_000
    worker_id: str = f"127.0.0.1:{PORT}"
    """The address under which others reach this worker."""
    converters: Mapping[str, str] = {}
    """Those of connectors that name none."""
    converter_registry: Mapping[str, str] = {}
    """The settings of one schema registry's client, without a prefix."""
    registry_needs_login: bool = False
    clients: Mapping[str, Any] = {}
    """For the worker's own clients: its group and its three topics."""
    security: SecuritySettings = SecuritySettings()
    connector_clients: ConnectorClients = ConnectorClients()
    restrictions: Restrictions = Restrictions()
    call_timeout_ms: int = 300_000
    tracks_topics: bool = True
    allows_topics_reset: bool = True
    warnings: tuple[str, ...] = ()
    """About settings that are accepted but not used."""

    @property
    def registry_url(self) -> str | None:
        """The registry of the converters that name none."""
        return self.converter_registry.get("url")

    def of_team(self, name: str | None) -> "WorkerSettings":
        """Return the settings for a team's connectors, which have no credentials; for None, those of administrators."""
        if name is None:
            return self
        restrictions = self.restrictions.of_team(name)
        assert restrictions.team is not None
        return replace(
            self,
            clients={},
            connector_clients=restrictions.team.shared.clients,
            converters=without_credentials(self.converters),
            converter_registry=without_credentials(self.converter_registry),
            restrictions=restrictions,
        )

    def with_converters(self, config: Mapping[str, str]) -> dict[str, str]:
        """Return the configuration of a connector with the worker's converters where it has none of its own."""
        config = {**default_converters(config), **config}
        inherited = {
            key: value
            for key, value in self.converters.items()
            if key.partition(".converter")[0] + ".converter" not in config
        }
        registry = self.converter_registry
        if self.registry_needs_login:
            registry = with_own_login(registry, config)
        return with_registry_defaults(with_registry_url(inherited | config, self.registry_url), registry)


def worker_settings(config: Mapping[str, Any]) -> WorkerSettings:
    """Parse the settings of a worker and separate those of its clients. Raises ``ConfigError``."""
    security, config = split_security(config)
    values = SETTINGS.parse(config, others=CLIENT_SETTINGS)
    converters = {key: value for key, value in config.items() if key.startswith(CONVERTER_PREFIXES)}
    restrictions = Restrictions(
        directories=AllowedDirectories.parse(values[CONNECT_ALLOWED_DIRECTORIES]),
        providers={key: value for key, value in config.items() if key.startswith("config.providers")},
        override_policy=values[CONNECTOR_CLIENT_CONFIG_OVERRIDE_POLICY],
    )
    providers = ConfigProviders(restrictions.providers, restrictions.directories)
    prefixed = {key: value for key, value in config.items() if key.startswith(PREFIXES)}
    # The worker starts regardless: its connectors may name their own converters.
    converter_warnings = [str(error) for part in converter_configs(converters).values() for error in part.errors]
    clients = connector_clients(values.others, prefixed)
    settings = WorkerSettings(
        group_id=values[GROUP_ID],
        configs_topic=values[CONFIG_STORAGE_TOPIC],
        offsets_topic=values[OFFSET_STORAGE_TOPIC],
        status_topic=values[STATUS_STORAGE_TOPIC],
        replicas_max=_replication_factor(values[_CONFIG_REPLICAS]) or 3,
        offsets_replicas_max=_replication_factor(values[_OFFSET_REPLICAS]),
        status_replicas_max=_replication_factor(values[_STATUS_REPLICAS]),
        session_timeout_ms=values[SESSION_TIMEOUT_MS],
        heartbeat_interval_ms=values[HEARTBEAT_INTERVAL_MS],
        worker_id=f"{values[REST_ADVERTISED_HOST_NAME] or '127.0.0.1'}:{values[REST_ADVERTISED_PORT] or PORT}",
        converters=converters,
        converter_registry=registry_defaults(values[CONVERTER_REGISTRY_FAMILY]),
        registry_needs_login=any("auth." in key for key in values[CONVERTER_REGISTRY_FAMILY]),
        clients=values.others,
        security=security,
        connector_clients=replace(clients, password_mechanism=next(iter(security.mechanisms), None)),
        restrictions=restrictions,
        call_timeout_ms=values[TASK_CALL_TIMEOUT_MS],
        tracks_topics=values[TOPIC_TRACKING_ENABLE],
        allows_topics_reset=values[TOPIC_TRACKING_ALLOW_RESET],
        warnings=(*values.warnings, *converter_warnings, *providers.warnings),
    )
    teams = parse_teams(values[CONNECT_TEAMS], values[CONNECT_TEAM_FAMILY], _shared_with_teams(settings))
    restrictions = replace(restrictions, teams=teams)
    _check_teams(restrictions)
    return replace(settings, restrictions=restrictions)


def _shared_with_teams(settings: WorkerSettings) -> Shared:
    clients = {kind: without_credentials(getattr(settings.connector_clients, kind)) for kind in KINDS}
    registries = without_credentials({**settings.converters, **settings.converter_registry})
    urls = [url for key, value in registries.items() if key.endswith("url") for url in parse_list(value)]
    return Shared(
        clients=replace(settings.connector_clients, **clients),
        offsets_topic=settings.offsets_topic,
        registries=tuple(map(canonical_url, urls)),
        trust_stores=tuple(value for key, value in registries.items() if key.endswith(".location")),
    )


def _check_teams(restrictions: Restrictions) -> None:
    """Raise ``ConfigError`` if the worker's other settings contradict a team's."""
    if restrictions.teams and restrictions.override_policy == "None":
        raise ConfigError(TEAMS, "teams need their own logins, which connector.client.config.override.policy forbids")
    for team in restrictions.teams.values():
        for provider in set(team.providers) - set(parse_list(restrictions.providers.get("config.providers", ""))):
            raise ConfigError(team.setting("config.providers"), f"{provider!r} is not in config.providers")
        confined = restrictions.of_team(team.name)
        for warning in ConfigProviders(confined.providers, confined.directories).warnings:
            raise ConfigError(team.setting("config.providers"), warning)


def _replication_factor(factor: int) -> int | None:
    return factor if factor > 0 else None
