"""Teams: the namespaces in which users without Alter on the cluster manage connectors.

The team ``a`` has the connectors whose names start with ``a.``. They get nothing of the worker but the addresses and
the trust stores of its cluster and registry, and what the operator grants in ``ottla.connect.team.a.*``.
See docs/design/security.md#connector-teams.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api.errors import ConfigError
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.config.client_settings import ConnectorClients
from ottla.settings.definition import Definition
from ottla.settings.setting import Setting, Type

TEAMS: Final = "ottla.connect.teams"
TEAM_PREFIX: Final = "ottla.connect.team."
_NAME: Final = re.compile(r"[A-Za-z0-9_-]+")
_HOST: Final = re.compile(r"[a-z0-9_][a-z0-9._-]*|[0-9a-f]*:[0-9a-f:.]+")
"""A name or an IP address. Drivers give a meaning to anything else: a Unix socket, a list, a default."""
_GRANTED_HOST: Final = re.compile(
    r"(?:\[(?P<address>[0-9a-f:.]+)\]|(?P<name>\*|(?:\*\.)?[a-z0-9_][a-z0-9._-]*))(?::(?P<port>[0-9]{1,5}))?"
)
_CREDENTIAL: Final = re.compile(
    r"(?:^|\.)(?:sasl\.(?!mechanisms?$|oauthbearer\.token\.endpoint\.url$)|ssl\.key|ssl\.certificate\.(?!verification)"
    r"|(?:basic|bearer)\.auth\.|oauth_cb|proxy)"
)
_USER_IN_URL: Final = re.compile(r"[^/,@\s]*@")


def _check_hosts(patterns: tuple[str, ...]) -> None:
    for pattern in patterns:
        if not _GRANTED_HOST.fullmatch(pattern.lower()):
            raise ValueError(f"{pattern!r} is not of the form HOST, *.DOMAIN or *, with an optional :PORT")


def check_team_names(names: tuple[str, ...]) -> None:
    for name in names:
        if not _NAME.fullmatch(name):
            raise ValueError(f"{name!r} is not a valid name of a team: use ASCII letters, digits, '_' and '-'")


GRANTS: Final = Definition(
    HOSTS := Setting(
        "hosts", Type.LIST, "The servers to which its connectors may connect.", (), validator=_check_hosts
    ),
    DIRECTORIES := Setting("directories", Type.STRING, "The directories in which they may open files.", ""),
    CONFIG_PROVIDERS := Setting("config.providers", Type.LIST, "The worker's config providers that they may use.", ()),
    PLUGINS := Setting(
        "plugins", Type.LIST, "The classes that they may use although the worker cannot confine them.", ()
    ),
    TASKS_MAX := Setting("tasks.max", Type.INT, "The most tasks of all its connectors together.", 16, minimum=0),
)


class Shared(Struct, frozen=True, kw_only=True):
    """What every team gets of the worker's settings."""

    clients: ConnectorClients = ConnectorClients()
    """The settings of the connectors' clients, without the worker's credentials."""
    offsets_topic: str = ""
    """The worker's own offsets topic, which no team may use."""
    registries: tuple[str, ...] = ()
    """The canonical URLs of the worker's schema registries."""
    trust_stores: tuple[str, ...] = ()
    """The paths of the trust stores for those registries."""


class Team(Struct, frozen=True, kw_only=True):
    """A team and its ``GRANTS``."""

    name: str
    is_declared: bool = True
    """False for the team of a stored connector that this worker's settings do not name."""
    hosts: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()
    providers: tuple[str, ...] = ()
    plugins: tuple[str, ...] = ()
    tasks_max: int = 0
    shared: Shared = Shared()

    def setting(self, grant: str) -> str:
        """Return the name of the worker's setting for one of ``GRANTS``."""
        return f"{TEAM_PREFIX}{self.name}.{grant}"

    @property
    def allowed_directories(self) -> AllowedDirectories:
        return AllowedDirectories(tuple(map(Path, self.directories)), self.setting("directories"))

    def check_remote(self, host: str, port: int) -> None:
        """Raise ``ValueError`` unless the team may connect to a server. Names are compared, not resolved."""
        host = host.lower()
        if not _HOST.fullmatch(host):
            raise ValueError(f"{host!r} is not one host name or IP address, which a team's connector needs")
        if not any(_matches(pattern, host, port) for pattern in self.hosts):
            address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
            raise ValueError(
                f"the team may not connect to {address}: the operator can add it to {self.setting('hosts')}"
            )


def parse_teams(names: tuple[str, ...], grants: Mapping[str, str], shared: Shared) -> dict[str, Team]:
    """Return the teams by name. ``grants`` are the settings below ``TEAM_PREFIX``. Raises ``ValueError``."""
    for key in grants:
        if key.partition(".")[0] not in names:
            raise ConfigError(TEAM_PREFIX + key, f"expected TEAM.SETTING for a team in {TEAMS}")
    return {name: _parse_team(name, grants, shared) for name in names}


def without_credentials(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of Kafka clients or converters without anything that identifies the worker."""
    return {
        key: _USER_IN_URL.sub("", value) if key.endswith("url") and isinstance(value, str) else value
        for key, value in settings.items()
        if not _CREDENTIAL.search(key)
    }


def _parse_team(name: str, grants: Mapping[str, str], shared: Shared) -> Team:
    prefix = f"{name}."
    values = GRANTS.validate({key.removeprefix(prefix): text for key, text in grants.items() if key.startswith(prefix)})
    for error in values.errors:
        raise ConfigError(TEAM_PREFIX + prefix + error.key, error.reason)
    directories = AllowedDirectories.parse(values[DIRECTORIES], f"{TEAM_PREFIX}{prefix}directories")
    return Team(
        name=name,
        hosts=tuple(pattern.lower() for pattern in values[HOSTS]),
        directories=tuple(map(str, directories.directories)),
        providers=values[CONFIG_PROVIDERS],
        plugins=values[PLUGINS],
        tasks_max=values[TASKS_MAX],
        shared=shared,
    )


def _matches(pattern: str, host: str, port: int) -> bool:
    granted = _GRANTED_HOST.fullmatch(pattern)
    assert granted is not None
    if granted["port"] is not None and int(granted["port"]) != port:
        return False
    name = granted["address"] or granted["name"]
    return host.endswith(name[1:]) if name.startswith("*") else host == name
