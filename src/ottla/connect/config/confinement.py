"""What a team's connector may not do. Each error says what to add, or what the operator can grant.

The settings of Kafka clients and registry clients are recognized by the ends of their names, below any prefix, so a
connector cannot forget one. The connector itself declares its other servers and files: ``confine`` and ``files``.
Nothing here opens a file, constructs a plugin or connects. See docs/design/security.md#connector-teams.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from ottla.client._internal import names_user
from ottla.connect.api.connector import Connector
from ottla.connect.api.connector_settings import (
    CONNECTOR_CLASS,
    CONVERTER_PREFIXES,
    LOGIN_PREFIX,
    OFFSETS_STORAGE_TOPIC,
    OFFSETS_TOPIC,
    OVERRIDES,
)
from ottla.connect.api.errors import ConfigError
from ottla.connect.api.remotes import Remote
from ottla.connect.config.client_settings import KINDS
from ottla.connect.config.teams import TEAMS, Team
from ottla.connect.converters import CONVERTERS
from ottla.connect.plugins import Plugins
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.model.hosts import canonical_url
from ottla.settings.definition import Definition, Values
from ottla.settings.setting import Support
from ottla.settings.values import parse_list

_BROKERS: Final = ("bootstrap.servers", "metadata.broker.list")
_BROKER: Final = re.compile(r"(?:\w+://)?(?:\[(?P<address>[^\]]*)\]|(?P<name>[^:]*)):(?P<port>[0-9]{1,5})")
_STORE: Final = re.compile(r"(?:ssl|https)\.[a-z.]+\.location$")
_TRUST_STORES: Final = ("ssl.ca.location", "ssl.truststore.location")
_CERTIFICATES: Final = (
    "ssl.keystore.location",
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
)
_PLUGIN_SETTINGS: Final[Mapping[str, Plugins[Any]]] = {
    r"(?:key|value|header)\.converter(?:\.delegate\.converter\.type)*": CONVERTERS,
    r"transforms\..*\.type": TRANSFORMS,
    r"predicates\..*\.type": PREDICATES,
}


def confinement_errors(
    team: Team, connector: Connector, definition: Definition, text: Mapping[str, str], values: Values
) -> Iterator[ConfigError]:
    """Yield the reasons for which a team may not run a configuration. ``text`` has the values of config providers."""
    if not team.is_declared:
        yield ConfigError(
            "name", f"the connector belongs to the team {team.name}, which is not in the worker's {TEAMS}"
        )
        return
    yield from _login_errors(team, values)
    if connector.kind == "source":
        yield from _source_errors(team, values)
    for key, value in text.items():
        setting = definition.find(key)
        if value.strip() and (setting is None or setting.support is Support.ACTIVE):
            try:
                _check_client_setting(team, key, text)
                if _is_refused_plugin(team, key, text):
                    yield ConfigError(key, _for_administrators(team, value.strip()))
            except (PermissionError, ValueError) as error:
                yield ConfigError(key, error.reason if isinstance(error, ConfigError) else str(error))
    # A connector with invalid settings does not run, and its hooks need not cope with them.
    if not values.errors:
        yield from _connector_errors(team, connector, values)


def without_refused_plugins(team: Team, text: Mapping[str, str]) -> dict[str, str]:
    """Return the settings without those that name a plugin which the team may not use, so that none is imported."""
    return {key: value for key, value in text.items() if not _is_refused_plugin(team, key, text)}


def _login_errors(team: Team, values: Values) -> Iterator[ConfigError]:
    clients = team.shared.clients.overridden(values)
    for kind in KINDS:
        settings = getattr(clients, kind)
        protocol = str(settings.get("security.protocol", "PLAINTEXT")).strip().upper()
        missing = f"the {kind} client of a team's connector needs its own Kafka login"
        if protocol == "SSL":
            if not any(name in settings for name in _CERTIFICATES):
                advice = f"set {LOGIN_PREFIX}ssl.keystore.key and {LOGIN_PREFIX}ssl.keystore.certificate.chain"
                yield ConfigError(f"{LOGIN_PREFIX}ssl.keystore.key", f"{missing}: {advice}")
        elif not protocol.startswith("SASL_"):
            yield ConfigError(f"{LOGIN_PREFIX}security.protocol", f"{missing}, which {protocol} does not have")
        elif not names_user(settings):
            advice = f"set {LOGIN_PREFIX}sasl.username and {LOGIN_PREFIX}sasl.password"
            yield ConfigError(f"{LOGIN_PREFIX}sasl.username", f"{missing}: {advice}")
        elif "sasl.username" in settings and "sasl.password" not in settings:
            yield ConfigError(f"{LOGIN_PREFIX}sasl.password", f"{missing}: the password is missing")


def _source_errors(team: Team, values: Values) -> Iterator[ConfigError]:
    if values[OFFSETS_STORAGE_TOPIC].strip() in ("", team.shared.offsets_topic):
        yield ConfigError(
            OFFSETS_TOPIC, f"a team's source needs its own topic: set {OFFSETS_TOPIC}={team.name}.offsets"
        )
    for kind in KINDS:
        for name in filter(values[OVERRIDES[kind]].get, _BROKERS):
            yield ConfigError(f"{kind}.override.{name}", "a team's source uses the worker's brokers: remove it")


def _check_client_setting(team: Team, key: str, text: Mapping[str, str]) -> None:
    """Raise for a setting of a Kafka client or a registry client that names a foreign file or server."""
    value = text[key]
    name = re.sub(r"\W+$", "", key)  # Clients ignore the padding of a name.
    is_converter = name.startswith(CONVERTER_PREFIXES)
    if "config.providers" in name:
        raise ValueError("only the worker's settings may define config providers")
    if name.endswith("sasl.jaas.config") and "token.endpoint" in value:
        raise ValueError("name the token endpoint in sasl.oauthbearer.token.endpoint.url")
    is_shared_store = is_converter and name.endswith(_TRUST_STORES) and value in team.shared.trust_stores
    if _STORE.search(name) and not is_shared_store:
        team.allowed_directories.resolve(value)
    remotes: Iterable[Remote] = ()
    if name.endswith(_BROKERS):
        remotes = [_broker(key, address) for address in parse_list(value)]
    elif name.endswith("endpoint.url") or (is_converter and name.endswith(".proxy")):
        remotes = [Remote.of_url(key, value)]
    elif is_converter and name.endswith(".proxy.host"):
        raise ValueError("name the proxy as a URL, in schema.registry.proxy")
    elif is_converter and name.endswith(".url"):
        urls = [url for url in parse_list(value) if canonical_url(url) not in team.shared.registries]
        remotes = [Remote.of_url(key, url) for url in urls]
    for remote in remotes:
        team.check_remote(remote.host, remote.port)


def _broker(key: str, address: str) -> Remote:
    match = _BROKER.fullmatch(address)
    if match is None:
        raise ValueError(f"{address!r} is not of the form HOST:PORT")
    return Remote(key, match["address"] or match["name"] or "", int(match["port"]))


def _is_refused_plugin(team: Team, key: str, text: Mapping[str, str]) -> bool:
    """Return True for a converter, a transform or a predicate that is not built in. It could do anything."""
    name = text[key].strip()
    for pattern, plugins in _PLUGIN_SETTINGS.items():
        if not re.fullmatch(pattern, key, re.DOTALL) or name in team.plugins:
            continue
        plugin = plugins.find(name)
        # An unknown class is reported later, with the alternatives. Not every `.type` is a class.
        if (":" in name and _is_listed(key, text)) or (plugin is not None and plugin not in plugins.builtin):
            return True
    return False


def _is_listed(key: str, text: Mapping[str, str]) -> bool:
    kind = key.partition(".")[0]
    return any(key == f"{kind}.{alias}.type" for alias in parse_list(text.get(kind, "")))


def _connector_errors(team: Team, connector: Connector, values: Values) -> Iterator[ConfigError]:
    class_name = values[CONNECTOR_CLASS].strip()
    # A plugin that only has the shape of the protocol does not inherit the method.
    confine = getattr(connector, "confine", None)
    try:
        needs = None if confine is None else confine(values)
        if needs is None and class_name not in team.plugins:
            yield ConfigError("connector.class", _for_administrators(team, class_name))
        for need in needs or ():
            yield from [need] if isinstance(need, ConfigError) else _remote_errors(team, need)
    except ConfigError as error:
        yield error
    for key, path in connector.files(values):
        try:
            team.allowed_directories.resolve(path)
        except (PermissionError, ValueError) as error:
            yield ConfigError(key, str(error))


def _remote_errors(team: Team, remote: Remote) -> Iterator[ConfigError]:
    try:
        team.check_remote(remote.host, remote.port)
    except ValueError as error:
        yield ConfigError(remote.setting, str(error))


def _for_administrators(team: Team, name: str) -> str:
    return (
        f"{name} could use the worker's files and credentials, so it is for administrators, unless the operator adds "
        f"it to {team.setting('plugins')}"
    )
