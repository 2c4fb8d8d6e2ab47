"""The environment as a source of `ottla start`'s settings: it overrides the file, and the options override it.

Invariant: variables never change a broker that has run without them, unless ``--env`` asks for that. A shell may have
had them for another purpose all along, and another retention or another directory would look like lost data.
"""

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from ottla.cli.launch.image_variables import (
    CREATE_TOPICS,
    JAVA_OPTIONS,
    PASSWORD_FILES,
    STORE_FILES,
    TOPICS_SEPARATOR,
    Variable,
    read_variables,
    setting_key,
)
from ottla.cli.output.printing import say
from ottla.config.addresses import read_listeners
from ottla.config.definitions import require_broker_key
from ottla.config.key import ConfigError
from ottla.config.sources import HOST_OR_PORT, Settings
from ottla.runtime.logging import get_logger
from ottla.settings.properties import decode_text
from ottla.settings.references import references_in

log = get_logger(__name__)

SECRETS: Final = Path("/etc/kafka/secrets")
ENVIRONMENT_MARK: Final = ".ottla_environment"
"""The file in each data directory whose broker has been configured by variables."""
_DIRECTORY_KEYS: Final = ("metadata.log.dir", "log.dirs", "log.dir")
"""By precedence for the directory of the metadata log."""


class StartEnvironment:
    """The variables of one start. Methods are blocking, and raise ``ConfigError``."""

    def __init__(self, variables: Mapping[str, str], *, is_requested: bool, has_node_file: bool = False) -> None:
        """``is_requested``: the variables also apply to a broker that has run without them."""
        self._found = read_variables(variables, has_node_file=has_node_file)
        self._is_requested = is_requested
        self._applied: dict[str, Variable] = {}
        self._java_options = variables.get(JAVA_OPTIONS, "").strip()
        self._has_jaas_entries = False

    @property
    def describes_node(self) -> bool:
        return self._found.describes_node

    @property
    def assignments(self) -> tuple[str, ...]:
        """The settings for the node processes of ``--brokers``, which do not read the environment."""
        return tuple(f"{key}={variable.value}" for key, variable in self._applied.items())

    @property
    def topics(self) -> list[str]:
        """The declarations in ``KAFKA_CREATE_TOPICS``."""
        text = self._found.indirect.get(CREATE_TOPICS)
        if text is None:
            return []
        from ottla.cli.launch.declared_topics import split_declarations

        return split_declarations(text, self._found.indirect.get(TOPICS_SEPARATOR))

    def add_to(self, settings: Settings, options: Mapping[str, str]) -> None:
        """Add the variables to the settings of the file. ``options`` are the settings of the command line."""
        found = dict(self._found.settings)
        if any(key in options for key in _DIRECTORY_KEYS):
            # Else `--data` or `--ephemeral` would use, and the latter delete, the metadata.log.dir of another broker.
            for key in _DIRECTORY_KEYS:
                if key in found:
                    self._found.ignored[found.pop(key).name] = "the command line gives the data directory"
        without = {**settings.values, **options}
        together = {**settings.values, **{key: variable.value for key, variable in found.items()}, **options}
        for name in _referenced_names(together):
            # A config provider reads it.
            self._found.ignored.pop(name, None)
        if not self._is_requested and not _is_marked(together):
            # KAFKA_LOG_DIRS would move a broker away from its data, or onto that of an installation of Apache Kafka.
            for values in (without, together):
                if _has_run(values):
                    self._leave_out(_metadata_directory(values))
                    return
        self._refuse_zookeeper_cluster(together)
        self._applied = found | self._read_stores()
        for key, variable in self._applied.items():
            settings.add({key: variable.value}, variable.name)

    def derive_listeners(self, settings: Settings, host: str) -> None:
        """Listen on ``host`` at each advertised port if only ``KAFKA_ADVERTISED_LISTENERS`` gives the listeners."""
        variable = self._applied.get("advertised.listeners")
        if variable is None or "listeners" in settings.values:
            return
        try:
            advertised = read_listeners(settings.values, "advertised.listeners")
        except ConfigError as error:
            error.origin = settings.origins[error.key]
            raise
        listeners = ",".join(str(replace(listener, host=host)) for listener in advertised)
        settings.add({"listeners": listeners}, variable.name)

    def add_jaas_file(self, settings: Settings) -> None:
        """Add the entries of the JAAS file that ``KAFKA_OPTS`` names, for listeners and mechanisms that have none.

        So the file needs no ``--env``: it replaces no setting of a broker that has run without it.
        """
        if not self._java_options:
            return
        from ottla.cli.launch.referenced_settings import jaas_settings, sasl_listeners
        from ottla.runtime.config_sources.jaas_file import LOGIN_CONFIG, read_jaas_file, system_properties

        properties = system_properties(self._java_options)
        if self.describes_node and (LOGIN_CONFIG not in properties or len(self._java_options.split()) > 1):
            self._found.ignored[JAVA_OPTIONS] = f"Ottla has no JVM, and reads only -D{LOGIN_CONFIG}"
        if LOGIN_CONFIG not in properties:
            return
        try:
            if not sasl_listeners(settings.values):
                self._found.ignored[JAVA_OPTIONS] = "no listener uses SASL"
                return
            entries = jaas_settings(read_jaas_file(properties), settings.values)
        except ConfigError as error:
            error.origin = settings.origins.get(error.key, "")
            raise
        except ValueError as error:
            if self.describes_node:
                raise ConfigError(JAVA_OPTIONS, str(error), origin=JAVA_OPTIONS) from None
            # The variable may be for another program. A listener that needs the file fails for its missing entry.
            self._found.ignored[JAVA_OPTIONS] = str(error)
            return
        settings.add(entries, JAVA_OPTIONS)
        self._has_jaas_entries = bool(entries)
        if not entries:
            self._found.ignored[JAVA_OPTIONS] = "its JAAS file has no KafkaServer entry that the settings lack"

    def report(self, settings: Settings) -> None:
        """Name the variables that configure the broker, and those that do not. No value is shown."""
        ignored = dict(self._found.ignored)
        used = [CREATE_TOPICS] if CREATE_TOPICS in self._found.indirect else []
        if self._has_jaas_entries:
            used.append(JAVA_OPTIONS)
        for key, variable in self._applied.items():
            # --host and --port change one address of a list, and leave the rest as the variable has it.
            if settings.values[key] == variable.value or settings.origins[key] in (variable.name, HOST_OR_PORT):
                used.append(variable.name)
            else:
                ignored[variable.name] = f"{settings.origins[key]} sets {key}"
        if used:
            say(f"note: configured by {', '.join(sorted(used))}")
        for name, reason in sorted(ignored.items()):
            log.warning("variable without effect", name=name, reason=reason)

    def mark(self, metadata_directory: str) -> None:
        """Remember that variables configure the broker in this directory."""
        if self._applied or CREATE_TOPICS in self._found.indirect:
            # The node explains a directory that it cannot write to.
            with suppress(OSError):
                os.makedirs(metadata_directory, mode=0o700, exist_ok=True)
                Path(metadata_directory, ENVIRONMENT_MARK).touch()

    def _leave_out(self, directory: Path) -> None:
        names = sorted((*(variable.name for variable in self._found.settings.values()), *self._found.indirect))
        if names:
            say(f"warning: not applied, because the broker in {directory} has run without them: {', '.join(names)}")
            say("fix: add --env to apply them from now on, or --no-env to ignore the environment.")
        self._found = self._found._replace(describes_node=False, settings={}, indirect={})

    def _refuse_zookeeper_cluster(self, values: Mapping[str, str]) -> None:
        """Refuse the second broker of a file for ZooKeeper: each of its brokers would found a cluster of its own."""
        names = [name for name in self._found.ignored if setting_key(name) == "zookeeper.connect"]
        has_controllers = "controller.quorum.voters" in values or "controller.quorum.bootstrap.servers" in values
        broker_id = values.get("broker.id", "")
        # Files with one broker number it 0, 1 or, as ZooKeeper did, 1001.
        if names and not has_controllers and broker_id not in ("", "-1", "0", "1", "1001"):
            raise ConfigError(
                "zookeeper.connect",
                f"Ottla does not use ZooKeeper, so broker {broker_id} would not find the other brokers",
                origin=names[0],
                suggestion=f"List all of them in KAFKA_CONTROLLER_QUORUM_VOTERS, or remove {names[0]} to run it alone",
            )

    def _read_stores(self) -> dict[str, Variable]:
        """Return the settings of the variables that name a file in the directory of secrets."""
        settings = {}
        for name, file_name in self._found.indirect.items():
            path = SECRETS / file_name.strip()
            if name in STORE_FILES:
                settings[STORE_FILES[name]] = Variable(name, str(path))
            elif name in PASSWORD_FILES:
                settings[PASSWORD_FILES[name]] = Variable(name, _read_file(name, path).strip())
        for key in settings.keys() & self._found.settings.keys():
            self._found.ignored[self._found.settings[key].name] = f"{settings[key].name} sets {key}"
        return settings


def _read_file(name: str, path: Path) -> str:
    try:
        return decode_text(path.read_bytes())
    except OSError as error:
        raise ConfigError(name, f"cannot read {path}: {error.strerror}", origin=name) from None


def _referenced_names(values: Mapping[str, str]) -> set[str]:
    return {reference["key"] for value in values.values() for reference in references_in(value)}


def _metadata_directory(values: Mapping[str, str]) -> Path:
    given = next((values[key] for key in _DIRECTORY_KEYS if values.get(key)), None)
    directories = given or require_broker_key("log.dir").default or ""
    if references_in(directories):
        from ottla.runtime.config_sources.providers import ConfigProviders

        # The error is reported when all settings are resolved.
        with suppress(ValueError):
            directories = ConfigProviders(values).resolved({"": directories})[""]
    return Path(directories.partition(",")[0].strip())


def _has_run(values: Mapping[str, str]) -> bool:
    return os.path.exists(_metadata_directory(values) / "meta.properties")


def _is_marked(values: Mapping[str, str]) -> bool:
    return os.path.exists(_metadata_directory(values) / ENVIRONMENT_MARK)
