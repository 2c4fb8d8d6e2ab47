"""The settings of a secured cluster on one machine, and of its clients: `ottla start --secure` and the test broker.

The administrator and the nodes log in with PLAIN, whose users are settings. So they exist before the metadata log has
a leader, and on a directory that was used without security. All other users are SCRAM users.
"""

from collections.abc import Mapping
from typing import Final, Literal

from ottla.config.authorization import STANDARD_AUTHORIZER
from ottla.config.key import ConfigError
from ottla.security.local_users import ADMIN, NODE

SaslProtocol = Literal["SASL_SSL", "SASL_PLAINTEXT"]

PASSWORD_FILE: Final = "admin.password"  # noqa: S105 - the name of a file
MECHANISMS: Final = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
PLAIN_LOGIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_RESERVED: Final = (
    *("listeners", "listener.security.protocol.map", "inter.broker.listener.name", "security.inter.broker.protocol"),
    *("controller.listener.names", "controller.quorum.voters", "controller.quorum.bootstrap.servers"),
    *("ssl.keystore.", "ssl.key.", "ssl.truststore.", "sasl.enabled.mechanisms", "sasl.mechanism.", "sasl.jaas.config"),
    "authorizer.class.name",
)


def refuse_reserved(given: Mapping[str, str], protocol: SaslProtocol, option: str) -> None:
    """Raise ``ConfigError`` for a setting that would replace one of ``node_settings``, which ``option`` applies."""
    for key in given:
        is_of_listener = key.startswith("listener.name.") and any(f".{reserved}" in key for reserved in _RESERVED)
        if is_of_listener or key.startswith(_RESERVED):
            raise ConfigError(key, f"{key} cannot be combined with {option}, which configures listeners and security")
    advertised = given.get("advertised.listeners", f"{protocol}://").strip()
    if not advertised.upper().startswith(f"{protocol}://"):
        key = "advertised.listeners"
        raise ConfigError(key, f"with {option}, {key} must be of the form {protocol}://HOST:PORT")


def node_settings(
    protocol: SaslProtocol, *, admin_password: str, node_password: str, super_users: str
) -> dict[str, str]:
    """Return the settings for SASL and ACLs of a node whose listener is named ``protocol``.

    The passwords need no quoting. ``super_users`` are those besides the administrator and the nodes.
    """
    users = f'user_{ADMIN}="{admin_password}" user_{NODE}="{node_password}"'
    return {
        "listener.security.protocol.map": f"{protocol}:{protocol},CONTROLLER:{protocol}",
        "sasl.enabled.mechanisms": MECHANISMS,
        "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.jaas.config": f'{PLAIN_LOGIN} username="{NODE}" password="{node_password}" {users};',
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": ";".join(filter(None, (f"User:{ADMIN}", f"User:{NODE}", super_users))),
    }


def token_settings(given: Mapping[str, str], *, issuer: str, jwks_url: str) -> dict[str, str]:
    """Return the changes to ``node_settings`` with which brokers also accept the tokens of an identity provider.

    An account at the provider with the name of the administrator or of the nodes must not be a super user.
    """
    defaults = {"sasl.oauthbearer.expected.issuer": issuer, "sasl.oauthbearer.jwks.endpoint.url": jwks_url}
    reserved = "ottla.sasl.oauthbearer.reserved.users"
    return {
        **{key: value for key, value in defaults.items() if not given.get(key)},
        "sasl.enabled.mechanisms": f"{MECHANISMS},OAUTHBEARER",
        reserved: ",".join(filter(None, (ADMIN, NODE, given.get(reserved)))),
    }


def client_settings(name: str, password: str, ca_file: str | None) -> dict[str, str]:
    """Return the settings with which a user logs in, under librdkafka's names. Without ``ca_file`` there is no TLS."""
    return {
        "security.protocol": "SASL_PLAINTEXT" if ca_file is None else "SASL_SSL",
        "sasl.mechanism": "PLAIN" if name == ADMIN else "SCRAM-SHA-512",
        "sasl.username": name,
        "sasl.password": password,
        **({} if ca_file is None else {"ssl.ca.location": ca_file}),
    }
