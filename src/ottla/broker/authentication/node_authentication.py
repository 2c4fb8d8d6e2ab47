"""The authentication of one node: its secured listeners, and its logins to other brokers and to the controllers."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ottla.broker.authentication.node_login import SecuredLogin
from ottla.broker.authentication.secured_listener import SecuredListener
from ottla.config.addresses import LOCAL_ADDRESSES
from ottla.config.authentication import ListenerAuthentication, ListenerSettings, read_authentication
from ottla.config.authorization import check_node_is_super_user
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.metadata.image import ClusterImage
from ottla.metadata.security.delegation_tokens import TokenSettings
from ottla.metadata.security.scram_users import ScramUsers
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.security.identity import AuthenticationFailed
from ottla.security.sasl.scram import SCRAM_MECHANISMS
from ottla.security.tls.certificates import covers_host
from ottla.settings.errors import SettingError

log = get_logger(__name__)


class NodeAuthentication:
    """Exists if the node serves, or connects to, a listener with TLS or SASL."""

    def __init__(self, config: BrokerConfig, image: Callable[[], ClusterImage]) -> None:
        """Read the stores and fetch the identity providers' keys. Blocking. Raises ``ConfigError``."""
        authentication = read_authentication(config)
        self.listeners: dict[str, SecuredListener] = {}
        self.logins: dict[str, SecuredLogin] = {}
        """By the name of the listener to which this node connects."""
        for name, settings in authentication.listeners.items():
            login = authentication.logins.get(name)
            # The credentials in the metadata log need a quorum, and the quorum needs credentials. So a controller
            # also accepts the user as which it logs in itself.
            is_for_quorum = login and login.mechanism in SCRAM_MECHANISMS and name in config.controller_listener_names
            users = ScramUsers(
                image,
                tokens=TokenSettings.read(config.properties),
                static_passwords={login.name: login.secret} if login and is_for_quorum else {},
            )
            with _as_config_error(config, name):
                listener = self.listeners[name] = SecuredListener(settings, users.find)
                self.logins[name] = SecuredLogin(listener.tls, login)
        self._check_own_certificate(config)
        for warning in (*authentication.warnings, *self._unusable_certificates(), *self._uncovered_hosts(config)):
            log.warning("security setting", reason=warning)

    def _check_own_certificate(self, config: BrokerConfig) -> None:
        """Refuse a voter whose certificate is not that of a super user."""
        name = config.controller_listener_names[0]
        if config.security_protocols[name] == "SSL" and name in self.listeners and (tls := self.listeners[name].tls):
            try:
                check_node_is_super_user(config, config.authorization, lambda: tls.own_identity().principal)
            except AuthenticationFailed as error:
                raise ConfigError("ssl.principal.mapping.rules", f"this node's certificate: {error}") from None

    def _unusable_certificates(self) -> Iterator[str]:
        for name, listener in self.listeners.items():
            yield from (f"listener {name}: {reason}" for reason in (listener.tls.warnings() if listener.tls else ()))

    def _uncovered_hosts(self, config: BrokerConfig) -> Iterator[str]:
        """Yield a warning for each advertised host that clients will reject, without learning the valid ones."""
        advertised = {listener.name: listener.host for listener in (*config.listeners, *config.advertised_listeners)}
        for name, host in advertised.items():
            tls = self.listeners[name].tls if name in self.listeners else None
            hosts = [] if tls is None else tls.hosts()
            if hosts and host not in LOCAL_ADDRESSES and not covers_host(hosts, host):
                yield f"listener {name} advertises {host}, but its certificate is for {', '.join(hosts)}"

    def start(self, supervisor: Supervisor) -> None:
        """Start the tasks that refresh the identity providers' keys."""
        for listener in self.listeners.values():
            if listener.tokens is not None:
                supervisor.spawn(listener.tokens.keep_keys_fresh(), name="signing keys")

    def check(self, config: BrokerConfig) -> None:
        """Raise ``ConfigError`` if the listeners cannot use a changed configuration."""
        for listener, settings in self._with_settings(config):
            with _as_config_error(config, settings.name):
                listener.check(settings)

    def set_config(self, config: BrokerConfig) -> None:
        """Apply a changed configuration to new connections. A listener that cannot use it keeps its settings."""
        for listener, settings in self._with_settings(config):
            try:
                listener.reconfigure(settings)
            except SettingError as error:
                log.error("a dynamic setting cannot be used", listener=settings.name, reason=error)

    def _with_settings(self, config: BrokerConfig) -> list[tuple[SecuredListener, ListenerAuthentication]]:
        changed = read_authentication(config).listeners
        return [(listener, changed[name]) for name, listener in self.listeners.items() if name in changed]


@contextmanager
def _as_config_error(config: BrokerConfig, listener: str) -> Iterator[None]:
    """Report a setting under the name that the configuration gives it."""
    try:
        yield
    except SettingError as error:
        raise ListenerSettings(config.properties, listener).error(error.key, error.reason) from None
