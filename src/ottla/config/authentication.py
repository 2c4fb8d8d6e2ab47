"""The TLS and SASL settings of a node's listeners, and its own login to other nodes.

A setting is looked up as ``listener.name.<listener>.<mechanism>.<key>``, then ``listener.name.<listener>.<key>``, then
``<key>``. A setting that cannot be honoured is an error. A node with only plaintext listeners does not import this
module.
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.config.definitions import SERVICES_CLIENT_PREFIX, require_broker_key
from ottla.config.key import ConfigError
from ottla.config.roles import NodeRoles
from ottla.security.sasl.bearer import BearerSettings, ClaimRules
from ottla.security.sasl.jaas import LOGIN_MODULES, parse_jaas
from ottla.security.sasl.plain import PlainUsers
from ottla.security.tls.settings import ServerTlsSettings
from ottla.settings.errors import SettingError

JAAS: Final = "sasl.jaas.config"
UNSECURED_TOKENS: Final = "ottla.sasl.oauthbearer.allow.unsecured.tokens"
RESERVED_USERS: Final = "ottla.sasl.oauthbearer.reserved.users"
_STRONGEST_FIRST: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
_CLASS_KEYS: Final = (
    "sasl.server.callback.handler.class",
    "sasl.client.callback.handler.class",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.jwt.validator.class",
)
_BUILT_IN_CLASSES: Final = (
    *("PlainServerCallbackHandler", "ScramServerCallbackHandler", "SaslClientCallbackHandler", "DefaultLogin"),
    *("OAuthBearerValidatorCallbackHandler", "OAuthBearerUnsecuredValidatorCallbackHandler"),
    *("OAuthBearerLoginCallbackHandler", "OAuthBearerUnsecuredLoginCallbackHandler", "OAuthBearerRefreshingLogin"),
    *("DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "DefaultJwtValidator", "BrokerJwtValidator"),
)
"""Apache Kafka's classes whose behaviour Ottla has. Any other class could change which credentials are accepted."""
_KAFKA_PACKAGE: Final = "org.apache.kafka.common.security."
_IN_PLACE_OF_CLASSES: Final = {
    "PLAIN": f'list the users in {JAAS} as user_NAME="PASSWORD", or use SCRAM or OAUTHBEARER',
    "SCRAM-SHA-256": "store the users in the cluster with `ottla user create`",
    "SCRAM-SHA-512": "store the users in the cluster with `ottla user create`",
    "OAUTHBEARER": "set sasl.oauthbearer.jwks.endpoint.url, .expected.issuer and .expected.audience instead",
}
_REQUIRED_SCOPE: Final = "unsecuredValidatorRequiredScope"


class MechanismConfig(Struct, frozen=True, kw_only=True):
    """One enabled mechanism. ``options`` are those of its JAAS entry."""

    options: Mapping[str, str]
    session_ms_max: int | None

    def __repr__(self) -> str:
        return "MechanismConfig(...)"


class ListenerAuthentication(Struct, frozen=True, kw_only=True):
    """The settings of one listener. Without ``mechanisms`` it does not use SASL."""

    name: str
    tls: ServerTlsSettings | None
    mechanisms: Mapping[str, MechanismConfig]
    bearer: BearerSettings | None
    failure_delay_ms: int
    frame_bytes_max: int
    """The limit for requests before the authentication is complete."""


class LoginConfig(Struct, frozen=True, kw_only=True):
    """The SASL credentials of this node. For OAUTHBEARER they are a client's id and secret at ``token_url``, or without
    it the subject of an unsigned token."""

    mechanism: str
    name: str
    secret: str = ""
    token_url: str | None = None
    scope: str = ""
    extensions: Mapping[str, str] = {}

    def __repr__(self) -> str:
        return f"LoginConfig({self.mechanism}, {self.name!r}, ...)"


class AuthenticationConfig(Struct, frozen=True, kw_only=True):
    """``listeners`` has those with TLS or SASL by name, also the controllers' listener on a node that only connects to
    it. ``logins`` has this node's credentials by the name of the listener to which it connects."""

    listeners: Mapping[str, ListenerAuthentication]
    logins: Mapping[str, LoginConfig]
    warnings: tuple[str, ...]


class ListenerSettings:
    """The settings as one listener sees them, or one mechanism of it."""

    def __init__(self, properties: Mapping[str, str], listener: str, mechanism: str = "") -> None:
        self._properties = properties
        own = f"listener.name.{listener.lower()}."
        self._prefixes = (f"{own}{mechanism.lower()}.", own, "") if mechanism else (own, "")

    def own_key(self, key: str) -> str:
        """Return the most specific name of a setting."""
        return self._prefixes[0] + key

    def given_key(self, key: str) -> str:
        """Return the name under which a setting is given, or ``key`` if it is not."""
        return next((prefix + key for prefix in self._prefixes if prefix + key in self._properties), key)

    def text(self, key: str) -> str | None:
        text = self._properties.get(self.given_key(key))
        return None if text is None else text.strip()

    def __getitem__(self, key: str) -> Any:
        definition, text = require_broker_key(key), self.text(key)
        return definition.parse(definition.default if text is None else text)

    def error(self, key: str, reason: str) -> ConfigError:
        name = self.given_key(key)
        return ConfigError(name, f"{name}: {reason}")


def service_login_name(config: NodeRoles) -> str | None:
    """Return the user name with which the services of `ottla start` log in, or None if they have no password."""
    given = config.properties
    if name := given.get(f"{SERVICES_CLIENT_PREFIX}sasl.username"):
        return name
    try:
        if text := given.get(SERVICES_CLIENT_PREFIX + JAAS):
            return next((entry.options.get("username") for entry in parse_jaas(text)), None)
    except ValueError:  # The start of the services reports it.
        return None
    first = next(iter(config.broker_listeners), None)
    has_own_login = any(key.startswith(f"{SERVICES_CLIENT_PREFIX}sasl.") for key in given)
    if has_own_login or first is None or not first.protocol.startswith("SASL"):
        return None
    login = node_login(given, first.name)
    return None if login is None else login["sasl.username"]


def node_login(given: Mapping[str, str], listener: str) -> dict[str, str] | None:
    """Return the node's own password on a listener as client settings. The mechanism between nodes is preferred."""
    settings = ListenerSettings(given, listener)
    between_nodes = settings["sasl.mechanism.inter.broker.protocol"]
    mechanisms = [name for name in _STRONGEST_FIRST if name in settings["sasl.enabled.mechanisms"]]
    for mechanism in sorted(mechanisms, key=lambda name: name != between_nodes):
        text = ListenerSettings(given, listener, mechanism).text(JAAS)
        entries = [entry for entry in (parse_jaas(text) if text else ()) if entry.name == LOGIN_MODULES[mechanism]]
        options = entries[0].options if entries else {}
        if options.get("username") and options.get("password"):
            return {
                "sasl.mechanism": mechanism,
                "sasl.username": options["username"],
                "sasl.password": options["password"],
            }
    return None


def read_authentication(config: NodeRoles) -> AuthenticationConfig:
    """Return the settings of all listeners that the node serves or connects to. Raises ``ConfigError``."""
    properties, protocols = config.properties, config.security_protocols
    served = [listener.name for listener in (*config.broker_listeners, *config.controller_listeners)]
    dialed = {config.inter_broker_listener_name: "sasl.mechanism.inter.broker.protocol"} if config.is_broker else {}
    if config.is_clustered:
        dialed[config.controller_listener_names[0]] = "sasl.mechanism.controller.protocol"
    _check_prefixes(properties, protocols)
    warnings: list[str] = []
    listeners = {
        name: _listener(properties, name, protocols[name], warnings, is_served=name in served)
        for name in dict.fromkeys((*served, *dialed))
        if protocols[name] != "PLAINTEXT"
    }
    for name in dialed.keys() & served & listeners.keys() if config.is_clustered else ():
        if (tls := listeners[name].tls) is not None:
            listeners[name] = replace(listeners[name], tls=replace(tls, is_between_nodes=True))
    logins = {}
    for name, key in dialed.items():
        if config.is_clustered and protocols[name].startswith("SASL"):
            try:
                logins[name] = _login(properties, listeners[name], key, is_served=name in served)
            except ConfigError as error:
                if _has_other_nodes(config):
                    raise
                warnings.append(f"this node cannot connect to nodes that join later: {error.message}")
    return AuthenticationConfig(listeners=listeners, logins=logins, warnings=tuple(dict.fromkeys(warnings)))


def _has_other_nodes(config: NodeRoles) -> bool:
    has_both_roles = config.is_broker and config.is_controller
    return config.has_other_voters or len(config.quorum.bootstrap_servers) > 1 or not has_both_roles


def _check_prefixes(properties: Mapping[str, str], protocols: Mapping[str, str]) -> None:
    """Refuse security settings whose prefix matches no listener: the intended listener would lack them."""
    names = [name.lower() for name in protocols]
    for key in properties:
        if key.startswith("listener.name.") and (".ssl." in key or ".sasl." in key):
            listener = key.split(".")[2]
            if not key.startswith(tuple(f"listener.name.{name}." for name in names)):
                raise ConfigError(
                    key, f"{key}: {listener!r} is not a listener's name in lower case: {', '.join(names)}"
                )


def _listener(
    properties: Mapping[str, str], name: str, protocol: str, warnings: list[str], *, is_served: bool
) -> ListenerAuthentication:
    settings = ListenerSettings(properties, name)
    mechanisms = _mechanisms(properties, name) if protocol.startswith("SASL") and is_served else {}
    bearer = None
    if "OAUTHBEARER" in mechanisms:
        bearer = _bearer(ListenerSettings(properties, name, "OAUTHBEARER"), mechanisms["OAUTHBEARER"].options, warnings)
    if settings["connection.failed.authentication.delay.ms"] >= settings["connections.max.idle.ms"] >= 0:
        raise settings.error("connection.failed.authentication.delay.ms", "must be less than connections.max.idle.ms")
    return ListenerAuthentication(
        name=name,
        tls=_tls(settings, protocol, warnings, is_served=is_served) if protocol.endswith("SSL") else None,
        mechanisms=mechanisms,
        bearer=bearer,
        failure_delay_ms=settings["connection.failed.authentication.delay.ms"],
        frame_bytes_max=settings["sasl.server.max.receive.size"],
    )


def _tls(settings: ListenerSettings, protocol: str, warnings: list[str], *, is_served: bool) -> ServerTlsSettings:
    client_auth = "ssl.client.auth"
    is_inherited = protocol == "SASL_SSL" and settings.given_key(client_auth) == client_auth
    if is_inherited and settings[client_auth] != "none":
        warnings.append(f"{client_auth} does not apply to a SASL_SSL listener; set {settings.own_key(client_auth)}")
    try:
        tls = ServerTlsSettings.read(lambda key: None if key == client_auth and is_inherited else settings.text(key))
    except SettingError as error:
        raise settings.error(error.key, error.reason) from None
    if is_served and tls.client_auth != "none" and tls.truststore is None:
        warnings.append(
            f"{settings.given_key(client_auth)} without a trust store accepts the client certificates of all the "
            "system's authorities; set ssl.truststore.location"
        )
    if is_served and tls.keystore is None:
        raise ConfigError(
            "listeners",
            f"a listener with {protocol} needs a certificate: set ssl.keystore.location or "
            f"{settings.own_key('ssl.keystore.location')}",
        )
    return tls


def _mechanisms(properties: Mapping[str, str], listener: str) -> dict[str, MechanismConfig]:
    of_listener, key = ListenerSettings(properties, listener), "sasl.enabled.mechanisms"
    supported = ", ".join(LOGIN_MODULES)
    if not of_listener.text(key):
        raise of_listener.error(key, f"listener {listener} needs one or more of {supported}")
    mechanisms = {}
    for mechanism in of_listener[key]:
        if mechanism not in LOGIN_MODULES:
            raise of_listener.error(key, f"{mechanism} is not supported; valid values are {supported}")
        settings = ListenerSettings(properties, listener, mechanism)
        options = _jaas_options(settings, listener, mechanism)
        if mechanism == "PLAIN" and not PlainUsers(options):
            raise ConfigError(
                settings.own_key(JAAS),
                f"listener {listener} has no users for PLAIN: set {settings.own_key(JAAS)}={_KAFKA_PACKAGE}plain."
                'PlainLoginModule required user_NAME="PASSWORD";',
            )
        session_ms = settings["connections.max.reauth.ms"]
        mechanisms[mechanism] = MechanismConfig(options=options, session_ms_max=session_ms if session_ms > 0 else None)
    return mechanisms


def _jaas_options(settings: ListenerSettings, listener: str, mechanism: str) -> Mapping[str, str]:
    """Return the options of the mechanism's login module, which may be one of several in a pasted JAAS file."""
    for key in _CLASS_KEYS:
        name = settings.text(key)
        if name and not (name.startswith(_KAFKA_PACKAGE) and name.rpartition(".")[2] in _BUILT_IN_CLASSES):
            raise settings.error(key, f"the Java class {name} cannot be loaded; {_IN_PLACE_OF_CLASSES[mechanism]}")
    text = settings.text(JAAS)
    if text is None:
        return {}
    try:
        modules = parse_jaas(text)
    except ValueError as error:
        raise settings.error(JAAS, str(error)) from None
    for section in (f"{listener.lower()}.KafkaServer", "KafkaServer", ""):
        fitting = [module for module in modules if (module.section, module.name) == (section, LOGIN_MODULES[mechanism])]
        if len(fitting) > 1:
            raise settings.error(JAAS, f"JAAS config contains {len(fitting)} login modules for {mechanism}, not 1")
        if fitting:
            return fitting[0].options
    if settings.given_key(JAAS) == settings.own_key(JAAS):
        raise settings.error(JAAS, f"{mechanism} needs the login module {LOGIN_MODULES[mechanism]}")
    return {}


def _bearer(settings: ListenerSettings, options: Mapping[str, str], warnings: list[str]) -> BearerSettings:
    url_key = "sasl.oauthbearer.jwks.endpoint.url"
    url = settings[url_key]
    if not url:
        if not settings[UNSECURED_TOKENS]:
            raise settings.error(
                url_key,
                "OAUTHBEARER needs the URL of the identity provider's keys. Unsigned tokens let any client act as any "
                f"user; for development, {UNSECURED_TOKENS}=true accepts them",
            )
        if _REQUIRED_SCOPE in options:
            raise settings.error(JAAS, f"the option {_REQUIRED_SCOPE} is not supported")
        claims = ClaimRules(
            subject_claim=options.get("unsecuredValidatorPrincipalClaimName", "sub"),
            clock_skew_ms=int(skew)
            if (skew := options.get("unsecuredValidatorAllowableClockSkewMs", "")).isdigit()
            else 0,
            reserved_users=settings[RESERVED_USERS],
        )
        return BearerSettings(jwks_url=None, claims=claims)
    if not url.startswith(("https://", "http://", "file:")):
        raise settings.error(url_key, "must be an https://, http:// or file: URL")
    for claim in ("issuer", "audience"):
        _check_expected_claim(settings, claim, warnings)
    if settings["sasl.oauthbearer.jwks.endpoint.refresh.ms"] <= 0:
        raise settings.error("sasl.oauthbearer.jwks.endpoint.refresh.ms", "must be positive")
    return BearerSettings(
        jwks_url=url,
        refresh_ms=settings["sasl.oauthbearer.jwks.endpoint.refresh.ms"],
        claims=ClaimRules(
            issuer=settings["sasl.oauthbearer.expected.issuer"] or None,
            audiences=settings["sasl.oauthbearer.expected.audience"],
            subject_claim=settings["sasl.oauthbearer.sub.claim.name"],
            clock_skew_ms=settings["sasl.oauthbearer.clock.skew.seconds"] * 1000,
            reserved_users=settings[RESERVED_USERS],
        ),
    )


def _check_expected_claim(settings: ListenerSettings, claim: str, warnings: list[str]) -> None:
    """Require the expected issuer or audience of tokens unless the operator waives it, as Kafka 4.4 does."""
    expected, waiver = f"sasl.oauthbearer.expected.{claim}", f"sasl.oauthbearer.allow.unverified.{claim}"
    if settings[expected]:
        if settings[waiver]:
            warnings.append(f"{settings.given_key(waiver)} has no effect: {settings.given_key(expected)} is set")
    elif settings[waiver]:
        warnings.append(f"{settings.given_key(waiver)} accepts signed tokens with any {claim}, or without one")
    else:
        raise settings.error(
            expected,
            f"must be set, or tokens that were issued for other services would be accepted; {waiver}=true accepts them",
        )


def _login(
    properties: Mapping[str, str], listener: ListenerAuthentication, key: str, *, is_served: bool
) -> LoginConfig:
    """Return the credentials for the mechanism that the setting ``key`` names."""
    of_listener = ListenerSettings(properties, listener.name)
    mechanism, enabled = of_listener[key], listener.mechanisms if is_served else LOGIN_MODULES
    if mechanism not in enabled:
        raise of_listener.error(
            key, f"must be a mechanism of listener {listener.name} ({', '.join(enabled)}), not {mechanism}"
        )
    settings = ListenerSettings(properties, listener.name, mechanism)
    options = _jaas_options(settings, listener.name, mechanism)
    if mechanism == "OAUTHBEARER":
        login, needed = _bearer_login(settings, options), "clientId and clientSecret"
    else:
        login = LoginConfig(mechanism=mechanism, name=options.get("username", ""), secret=options.get("password", ""))
        needed = "username and password"
    is_unsigned = mechanism == "OAUTHBEARER" and login.token_url is None
    if not login.name or not (login.secret or is_unsigned):
        needed += ", and sasl.oauthbearer.token.endpoint.url must be set" if is_unsigned else ""
        raise ConfigError(
            settings.own_key(JAAS), f"to log in to other nodes, {settings.own_key(JAAS)} needs the options {needed}"
        )
    return login


def _bearer_login(settings: ListenerSettings, options: Mapping[str, str]) -> LoginConfig:
    url = settings["sasl.oauthbearer.token.endpoint.url"]
    if not url:
        return LoginConfig(mechanism="OAUTHBEARER", name=options.get("unsecuredLoginStringClaim_sub", ""))
    prefix = "extension_"
    return LoginConfig(
        mechanism="OAUTHBEARER",
        name=settings["sasl.oauthbearer.client.credentials.client.id"] or options.get("clientId", ""),
        secret=settings["sasl.oauthbearer.client.credentials.client.secret"] or options.get("clientSecret", ""),
        token_url=url,
        scope=settings["sasl.oauthbearer.scope"] or options.get("scope", ""),
        extensions={name.removeprefix(prefix): value for name, value in options.items() if name.startswith(prefix)},
    )
