"""A connector's whole configuration, validated: its own settings, converters, transforms and client overrides."""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, cached_property
from typing import Final

from msgspec import Struct

from ottla.connect.api.connector import SinkConnector, SourceConnector
from ottla.connect.api.connector_settings import (
    COMMON,
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME,
    MAX_TASKS,
    NAME,
    OFFSETS_STORAGE_TOPIC,
    OFFSETS_TOPIC,
    OVERRIDES,
    SINK,
    SOURCE,
    TOPICS,
    TOPICS_REGEX,
)
from ottla.connect.api.errors import ConfigError
from ottla.connect.config.allowed_directories import UNRESTRICTED, AllowedDirectories
from ottla.connect.config.client_settings import KINDS, override_errors
from ottla.connect.config.confinement import confinement_errors
from ottla.connect.config.converter_settings import converter_configs
from ottla.connect.config.misplaced_settings import misplaced_settings
from ottla.connect.config.providers import ConfigProviders
from ottla.connect.config.teams import Team
from ottla.connect.config.topic_groups import topic_groups
from ottla.connect.config.transform_chain import transform_chain
from ottla.connect.connectors import CONNECTORS
from ottla.connect.plugins import Plugin
from ottla.masking.messages import Secrets
from ottla.masking.names import HIDDEN
from ottla.masking.round_trip import PLACEHOLDER_GIVEN
from ottla.masking.settings import masked_settings
from ottla.settings.definition import Definition
from ottla.settings.errors import InvalidSettingsError
from ottla.settings.references import with_references_shown

ConnectorPlugin = Plugin[SourceConnector | SinkConnector]
_MATCHED_BY_SIMPLE_NAME: Final = tuple(
    f".{name}{suffix}" for name in ("FileStreamSource", "FileStreamSink", "JdbcSource") for suffix in ("", "Connector")
)
"""Release 0.2.0 accepted these in any package, so stored configurations may have any."""


class Restrictions(Struct, frozen=True, kw_only=True):
    """What a worker allows its connectors."""

    directories: AllowedDirectories = UNRESTRICTED
    providers: Mapping[str, str] = {}
    """The worker's settings ``config.providers*``."""
    override_policy: str = "All"
    teams: Mapping[str, Team] = {}
    team: Team | None = None
    """The team to which these restrictions confine a connector."""

    def of_team(self, name: str | None) -> "Restrictions":
        """Return what the connectors of a team may do; for None, those of administrators."""
        if name is None:
            return self
        team = self.teams.get(name) or Team(name=name, is_declared=False)
        prefixes = tuple(f"config.providers.{provider}." for provider in team.providers)
        providers = {key: value for key, value in self.providers.items() if key.startswith(prefixes)}
        return Restrictions(
            directories=team.allowed_directories,
            providers=providers | {"config.providers": ",".join(team.providers)},
            override_policy=self.override_policy,
            team=team,
        )


class ConnectorConfig:
    """A parsed configuration. It is usable if it has no ``errors``."""

    def __init__(
        self,
        config: Mapping[str, str],
        restrictions: Restrictions | None = None,
        *,
        stored: bool = False,
        plugin: ConnectorPlugin | None = None,
    ) -> None:
        """Raises ``ConfigError`` if there is no ``plugin`` and the class is unknown, and if a team may not run it.

        In a ``stored`` configuration unknown settings are only warnings: Kafka Connect accepts any name.
        """
        self.restrictions = restrictions = restrictions or Restrictions()
        self.plugin = plugin or plugin_of(config, stored=stored)
        self.connector = _load(self.plugin)()
        providers = ConfigProviders(restrictions.providers, restrictions.directories)
        self.text, self._provided, self._unresolved = providers.resolve({**self.connector.converters, **config})
        definition = definition_of(self.plugin)
        misplaced = misplaced_settings(self.text, definition) if self.plugin in CONNECTORS.builtin else {}
        self.values = values = definition.validate(
            {"name": self.plugin.simple_name, "connector.class": self.plugin.class_name, **self.text},
            others=config.keys() if stored else misplaced.keys(),
        )
        values.warnings += [f"{key} has no effect: {misplaced.get(key, 'it is unknown')}" for key in values.others]
        if restrictions.team is not None:
            # Before any converter, transform or check can act on the settings.
            self._confine(restrictions.team, definition)
        self.converters = converter_configs(self.text, stored=stored)
        values.warnings += [warning for converter in self.converters.values() for warning in converter.warnings]
        self.transforms = transform_chain(values)
        self.topic_groups = topic_groups(values) if self.connector.kind == "source" else []

    @property
    def name(self) -> str:
        name: str = self.values[NAME]
        return name

    @cached_property
    def errors(self) -> list[ConfigError]:
        """At most one for each setting."""
        return self._first_errors(self._all_errors())

    @property
    def is_confined(self) -> bool:
        """True for a team's connector."""
        return self.restrictions.team is not None

    @property
    def warnings(self) -> list[str]:
        """About settings that are accepted but have no effect."""
        _ = self.errors  # The checks add warnings too.
        return [self.without_secrets(warning) for warning in dict.fromkeys(self.values.warnings)]

    def raise_errors(self) -> None:
        if self.errors:
            raise InvalidSettingsError(self.errors)

    def without_secrets(self, text: str) -> str:
        """Return a message without the configuration's passwords and the values of its config providers."""
        return self._secrets.mask(text)

    @cached_property
    def _secrets(self) -> Secrets:
        return Secrets(self.text, secret_keys(self.plugin, self.text), self._provided)

    def _confine(self, team: Team, definition: Definition) -> None:
        advice = f". A team has only the providers in {team.setting('config.providers')}"
        unresolved = [ConfigError(error.key, error.reason + advice) for error in self._unresolved]
        refusals = [*unresolved, *confinement_errors(team, self.connector, definition, self.text, self.values)]
        if refusals:
            raise InvalidSettingsError(self._first_errors([*self.values.errors, *refusals]))

    def _first_errors(self, errors: Iterable[ConfigError]) -> list[ConfigError]:
        first: dict[str, ConfigError] = {}
        for error in errors:
            first.setdefault(error.key, ConfigError(error.key, self.without_secrets(error.reason)))
        return list(first.values())

    def _all_errors(self) -> Iterator[ConfigError]:
        values, directories = self.values, self.restrictions.directories
        yield from self._unresolved
        for key in (key for key, value in self.text.items() if HIDDEN in value):
            yield ConfigError(key, PLACEHOLDER_GIVEN)
        yield from values.errors
        for converter in self.converters.values():
            yield from converter.errors
        yield from override_errors(values, self.restrictions.override_policy, directories)
        if self.connector.kind == "sink":
            yield from self._subscription_errors()
        elif values[OFFSETS_STORAGE_TOPIC].strip():
            yield from self._offsets_topic_errors()
        yield from self.connector.check(values)
        for key, path in self.connector.files(values):
            try:
                directories.resolve(path)
            except (PermissionError, ValueError) as error:
                yield ConfigError(key, str(error))

    def _subscription_errors(self) -> Iterator[ConfigError]:
        topics, pattern = self.values[TOPICS], self.values[TOPICS_REGEX]
        if bool(topics) == bool(pattern):
            yield ConfigError("topics", "set exactly one of topics and topics.regex")
        dead_letters = self.values[ERRORS_DEADLETTERQUEUE_TOPIC_NAME].strip()
        if dead_letters and (dead_letters in topics or re.fullmatch(pattern, dead_letters)):
            yield ConfigError("errors.deadletterqueue.topic.name", "the sink would consume its own dead letters")

    def _offsets_topic_errors(self) -> Iterator[ConfigError]:
        if len({self.values[OVERRIDES[kind]].get("bootstrap.servers") for kind in KINDS}) > 1:
            yield ConfigError(OFFSETS_TOPIC, "its producer, consumer and admin client need the same bootstrap.servers")


def problems(config: Mapping[str, str], restrictions: Restrictions | None = None) -> list[ConfigError]:
    """Return the errors of a configuration, at most one for each setting. The name may be absent."""
    try:
        return ConnectorConfig(config, restrictions).errors
    except ConfigError as error:
        return errors_in(error)


def errors_in(error: ConfigError) -> list[ConfigError]:
    """Return the errors of single settings for which ``ConnectorConfig`` has raised."""
    return list(error.errors) if isinstance(error, InvalidSettingsError) else [error]


def plugin_of(config: Mapping[str, str], *, stored: bool = False) -> ConnectorPlugin:
    """Return the plugin that ``connector.class`` names. Raises ``ConfigError``."""
    name = config.get("connector.class", "")
    if stored and CONNECTORS.find(name) is None and name.endswith(_MATCHED_BY_SIMPLE_NAME):
        name = name.rpartition(".")[2]
    try:
        return CONNECTORS.get(name)
    except ValueError as error:
        raise ConfigError("connector.class", str(error)) from None


@cache
def definition_of(plugin: ConnectorPlugin) -> Definition:
    """Return all settings of a connector. Its own replace common ones of the same name. Raises ``ConfigError``."""
    connector = _load(plugin)
    own = {name for setting in connector.settings for name in (setting.name, *setting.aliases)}
    common = (*COMMON, *(SOURCE if connector.kind == "source" else SINK))
    return Definition(*(setting for setting in common if setting.name not in own), *connector.settings)


def secret_keys(plugin: ConnectorPlugin, config: Mapping[str, str]) -> list[str]:
    """Return the keys of a configuration that its connector declares as passwords."""
    definition = definition_of(plugin)
    return [key for key in config if (setting := definition.find(key)) is not None and setting.secret]


def masked(config: Mapping[str, str]) -> dict[str, str]:
    """Return a stored configuration as it may be shown. A reference to a config provider is no secret."""
    declared = stored_secret_keys(config)
    return with_references_shown(config, lambda settings: masked_settings(settings, declared))


def stored_secret_keys(config: Mapping[str, str]) -> list[str]:
    """Like ``secret_keys``, for a connector whose class may be unknown to this worker."""
    try:
        return secret_keys(plugin_of(config, stored=True), config)
    except ConfigError:
        return []


def default_converters(config: Mapping[str, str]) -> Mapping[str, str]:
    """Return the converters that a stored connector prefers to the worker's."""
    try:
        return _load(plugin_of(config, stored=True)).converters
    except ConfigError:
        return {}


def kind_of(config: Mapping[str, str]) -> str:
    """Return `source` or `sink` for a stored connector, or `unknown` for one that only Java's workers have."""
    try:
        return _load(plugin_of(config, stored=True)).kind
    except ConfigError:
        return "unknown"


def task_count(config: Mapping[str, str]) -> int:
    """Return the number of tasks of a stored connector. All workers come to the same result."""
    # An invalid configuration gets one task, whose status then shows the error.
    with suppress(Exception):
        plugin = plugin_of(config, stored=True)
        values = definition_of(plugin).validate(config, others=config.keys())
        return max(1, min(int(values[MAX_TASKS]), _load(plugin)().task_count(values)))
    return 1


def _load(plugin: ConnectorPlugin) -> type[SourceConnector | SinkConnector]:
    try:
        return plugin.load()
    except ValueError as error:
        raise ConfigError("connector.class", str(error)) from None
