"""The meaning of ``KAFKA_*`` variables: which configure the broker, as in the image ``apache/kafka``, and which do not.

Applications and Kubernetes use the same prefix, so there are three kinds of names:

1. Settings that only a broker has, such as ``KAFKA_NUM_PARTITIONS``, always apply.
2. Settings that clients have too, such as ``KAFKA_COMPRESSION_TYPE``, apply only if the environment *describes a node*:
   it gives the node's id, roles, listeners or controllers, as every compose file for a broker does.
3. Other names never apply. They are reported if the environment describes a node, or if they resemble the first kind.

Bitnami's prefix ``KAFKA_CFG_`` is used only for brokers, so such a name is always of the first kind.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from ottla.config.definitions import base_of_listener_key, broker_key, broker_key_names, is_plugin_key
from ottla.config.key import ConfigError, ConfigType
from ottla.config.security_checks import refuse_misspelt_restriction
from ottla.config.without_effect import explain_unknown
from ottla.settings.errors import SettingError
from ottla.settings.properties import parse_properties

PREFIX: Final = "KAFKA_"
BITNAMI_PREFIX: Final = "KAFKA_CFG_"
CLUSTER_ID: Final = "CLUSTER_ID"
CREATE_TOPICS: Final = "KAFKA_CREATE_TOPICS"
TOPICS_SEPARATOR: Final = "KAFKA_CREATE_TOPICS_SEPARATOR"
JAVA_OPTIONS: Final = "KAFKA_OPTS"
STORE_FILES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
}
PASSWORD_FILES: Final = {
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
NODE_KEYS: Final = frozenset(
    (
        "advertised.listeners",
        "broker.id",
        "controller.quorum.bootstrap.servers",
        "controller.quorum.voters",
        "listeners",
        "node.id",
        "process.roles",
    )
)
"""An environment with one of these settings describes a node."""

_CLUSTER_ID_KEY: Final = "ottla.cluster.id"
_SHARED_KEY: Final = re.compile(
    r"(ssl|sasl|compression|metrics?|config\.providers|socket\.connection\.setup)(\..*)?"
    r"|connections\.max\.idle\.ms|fetch\.max\.bytes|message\.max\.bytes|request\.timeout\.ms|security\.providers"
    r"|socket\.(send|receive)\.buffer\.bytes|transaction\.two\.phase\.commit\.enable|log\.dir"
)
"""Broker settings that Java's clients or librdkafka have too. An application's ``KAFKA_LOG_DIR`` is for its own log."""
_DOTS_IN_LISTENER_PREFIX: Final = "listener.name.LISTENER.MECHANISM.".count(".")
_SWITCH_VALUES: Final = ("true", "false", "yes", "no", "on", "off", "1", "0")
_SERVICE_LINK: Final = re.compile(r"KAFKA_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT_\d+_(TCP|UDP)(_.+)?)")
"""Kubernetes sets these in every pod, for each Service whose name begins with "kafka"."""

_KEY_IN_REASON: Final = re.compile(r"\b([a-z]+(\.[a-z]+)+|(?<=use )listeners|(?<=mean )listeners)\b")
_NO_JVM: Final = "Ottla has no JVM"
_NO_JMX: Final = "Ottla has no JMX; KAFKA_OTTLA_METRICS_LISTENER serves Prometheus metrics"
_REPLACEMENTS: Final = (
    (r"(HEAP|JVM_PERFORMANCE|GC_LOG)_OPTS", _NO_JVM),
    (r"JMX_.+", _NO_JMX),
    (r"(TOOLS_)?LOG4J_.+", "Ottla has no Log4j; use OTTLA_LOG_LEVEL"),
    (r"VERSION|HOME", "it describes an installation of Apache Kafka"),
    (r"ENABLE_KRAFT", "Ottla always uses KRaft"),
    (r"CLUSTER_ID", f"use {CLUSTER_ID}"),
    (r"CONFLUENT_.+", "it is a setting of Confluent Server"),
    (
        r"(CLIENT|INTER_BROKER|CONTROLLER)_(USERS?|PASSWORDS?)",
        "use KAFKA_SASL_JAAS_CONFIG for PLAIN, and KAFKA_OTTLA_BOOTSTRAP_SCRAM_CREDENTIALS for SCRAM",
    ),
    (r"CERTIFICATE_PASSWORD|TLS_TYPE", "use KAFKA_SSL_KEYSTORE_LOCATION, _TYPE and _PASSWORD"),
    (r"BOOTSTRAP_SERVERS?|BROKERS?|SECURITY_PROTOCOL|SASL_(MECHANISM|USERNAME|PASSWORD)|GROUP_ID", "it is for clients"),
)
"""Names of other images and of clients, without the prefix, each with the reason or the replacement."""
_RESTRICTIONS: Final = {"KAFKA_TLS_CLIENT_AUTH": "KAFKA_SSL_CLIENT_AUTH"}
"""Names of other images without which a listener would accept more clients, each with its replacement."""


class Variable(NamedTuple):
    name: str
    value: str


class ImageVariables(NamedTuple):
    """What an environment means for a broker."""

    describes_node: bool
    settings: dict[str, Variable]
    """The variable of each broker setting, by the setting's key."""
    indirect: dict[str, str]
    """The variables that name files or topics, and their values."""
    ignored: dict[str, str]
    """The reason for each variable that may be meant for the broker, but does not apply."""


def setting_key(name: str) -> str:
    """Return the setting that a variable stands for: ``_`` is a dot, ``__`` an underscore and ``___`` a hyphen."""
    prefix = BITNAMI_PREFIX if name.startswith(BITNAMI_PREFIX) else PREFIX
    dotted = name.removeprefix(prefix).lower().replace("_", ".")
    key = dotted.replace("...", "-").replace("..", "_")
    if prefix == BITNAMI_PREFIX:
        # Bitnami's image knows these two listeners without a doubled underscore.
        return re.sub(r"^listener\.name\.sasl\.(ssl|plaintext)\.(?=.*\b(ssl|sasl)\.)", r"listener.name.sasl_\1.", key)
    return key


def variable_name(key: str) -> str:
    """Return the variable that stands for a setting."""
    return PREFIX + key.upper().replace("_", "__").replace("-", "___").replace(".", "_")


def read_variables(environment: Mapping[str, str], *, has_node_file: bool = False) -> ImageVariables:
    """Sort the variables into their kinds. Raises ``ConfigError``.

    With ``has_node_file``, a file that is mounted into the container describes the node.
    """
    given = {name: value for name, value in sorted(environment.items()) if _is_candidate(name, value)}
    describes_node = has_node_file or any(setting_key(name) in NODE_KEYS for name in given)
    found = ImageVariables(describes_node=describes_node, settings={}, indirect={}, ignored={})
    for name, value in given.items():
        _sort(Variable(name, value), found)
    cluster_id = environment.get(CLUSTER_ID, "").strip()
    if cluster_id and (describes_node or found.settings):
        _add(_CLUSTER_ID_KEY, Variable(CLUSTER_ID, cluster_id), found)
    elif cluster_id:
        found.ignored[CLUSTER_ID] = f"other programs use this name too; use {variable_name(_CLUSTER_ID_KEY)}"
    return found


def _is_candidate(name: str, value: str) -> bool:
    if not name.startswith(PREFIX) or name == JAVA_OPTIONS or _SERVICE_LINK.fullmatch(name):
        return False
    if name.endswith("_PORT") and value.startswith(("tcp://", "udp://")):
        return False
    return bool(value.strip()) or name == TOPICS_SEPARATOR or _has_meaning_if_empty(setting_key(name))


def _has_meaning_if_empty(name: str) -> bool:
    """Compose passes an unset variable as an empty one, so that counts as unset, except where it clears a default:
    an empty ``ssl.endpoint.identification.algorithm`` turns the check of host names off."""
    key = broker_key(name)
    if key is None or name in NODE_KEYS:
        return False
    return key.type in (ConfigType.STRING, ConfigType.LIST) and bool(key.default)


def _sort(variable: Variable, found: ImageVariables) -> None:
    name = variable.name
    key = _CLUSTER_ID_KEY if name == "KAFKA_KRAFT_CLUSTER_ID" else setting_key(name)
    is_for_broker = found.describes_node or name.startswith(BITNAMI_PREFIX)
    if name == CREATE_TOPICS and variable.value.strip().lower() in _SWITCH_VALUES:
        found.ignored[name] = "its value is an application's switch, not a list of topics"
    elif name in (CREATE_TOPICS, TOPICS_SEPARATOR):
        found.indirect[name] = variable.value
    elif name in (*STORE_FILES, *PASSWORD_FILES):
        if found.describes_node:
            found.indirect[name] = variable.value
    elif _is_setting(name, key):
        if is_for_broker or not _SHARED_KEY.fullmatch(key):
            _add(key, variable, found)
        else:
            explicit = BITNAMI_PREFIX + name.removeprefix(PREFIX)
            found.ignored[name] = f"clients use this name too; for the broker, use {explicit}"
    elif is_for_broker or _resembles_broker_setting(key):
        found.ignored[name] = _explain(name, key)


def _is_setting(name: str, key: str) -> bool:
    if key.startswith(("connect.", "ksql.")):
        # KAFKA_CONNECT_URL and the like tell applications where these services are.
        return name.startswith(BITNAMI_PREFIX)
    base = base_of_listener_key(key)
    if base is not None and key.removesuffix(base).count(".") > _DOTS_IN_LISTENER_PREFIX:
        # The name of a listener with an underscore, which should have been doubled.
        return False
    return key.startswith("ottla.") or is_plugin_key(key) or broker_key(key) is not None


def _add(key: str, variable: Variable, found: ImageVariables) -> None:
    value = _unescape(variable)
    other = found.settings.get(key)
    if other is not None and other.value != value:
        raise ConfigError(key, f"{other.name} and {variable.name} give different values for {key}")
    found.settings[key] = Variable(variable.name, value)


def _unescape(variable: Variable) -> str:
    """Return the value as Apache's image reads it from a properties file, but with all of its lines."""
    one_line = re.sub(r"(?<!\\)\r?\n", r"\\n", variable.value)
    try:
        return parse_properties(f"key={one_line}")["key"].strip()
    except SettingError as error:
        raise ConfigError(setting_key(variable.name), error.reason, origin=variable.name) from None


def _resembles_broker_setting(key: str) -> bool:
    from difflib import get_close_matches

    if key.startswith(("zookeeper.", "advertised.")) or base_of_listener_key(key) is not None:
        return True
    near = get_close_matches(key, broker_key_names(), n=1, cutoff=0.92)
    return bool(near) and not _SHARED_KEY.fullmatch(near[0])


def _explain(name: str, key: str) -> str:
    """Return why a variable for the broker has no effect. Raises ``ConfigError`` if it is meant to restrict access."""
    if name in _RESTRICTIONS:
        raise ConfigError(key, f"{name} is not supported", suggestion=f"Use {_RESTRICTIONS[name]}")
    refuse_misspelt_restriction(key, name)
    short = name.removeprefix(BITNAMI_PREFIX).removeprefix(PREFIX)
    for pattern, reason in _REPLACEMENTS:
        if re.fullmatch(pattern, short):
            return reason
    if is_plugin_key(key):
        return f"clients use such names too; for the services of this node, use {BITNAMI_PREFIX}{short}"
    if key.startswith("listener.name."):
        return "it is not a setting of a listener; in a listener's name, write _ as __ and - as ___"
    reason = explain_unknown(key) or ""
    return _KEY_IN_REASON.sub(lambda match: variable_name(match[0]), reason)
