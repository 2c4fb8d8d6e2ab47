"""What becomes of the settings of the source's brokers. Pure.

Values count, not the sources that DescribeConfigs names: it calls a ``retention.ms`` that comes from
``log.retention.hours`` a default. Each value that is not Ottla's default takes the first of these ways that is open:

1. It is left behind, and named, if it describes the source's machines or Ottla cannot use it.
2. It becomes a dynamic default of all brokers, which applies however the restored cluster is started.
3. It becomes an option of the command that starts the restored cluster.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct

from ottla.config.broker import BrokerConfig
from ottla.config.definitions import TOPIC_SYNONYMS, broker_key, is_plugin_key
from ottla.config.describe import ConfigLayers
from ottla.config.dynamic import check_broker_settings
from ottla.config.key import ConfigError, Effect, is_default_value
from ottla.config.log import topic_default
from ottla.metadata.controller.configs import GROWTH_EXCLUDED, MIN_ISR

Described = Mapping[str, str | None]
"""The settings of one broker. None stands for a secret."""

_OF_NODES: Final = "The addresses, directories and resources of the source's nodes"
_OF_SECURITY: Final = "The security settings of the source"
_OF_REPLICAS: Final = "The settings for replicas and for the coordinators' topics, which are written anew"
_OF_BUCKET: Final = "The source's bucket for tiered storage"
_NOT_REVEALED: Final = "The broker settings that the source does not reveal"
_UNSUPPORTED: Final = "The broker settings that Ottla does not support"
_WITHOUT_EFFECT: Final = "The broker settings that have no effect in Ottla"

_LEFT_BEHIND: Final[Mapping[str, tuple[str, ...]]] = {
    _OF_SECURITY: (
        "allow.everyone.if.no.acl.found",
        "authorizer.class.name",
        "delegation.token.*",
        "listener.name.*",
        "ottla.bootstrap.scram.credentials",
        "ottla.console.oidc.*",
        "ottla.sasl.*",
        "ottla.services.allowed.*",
        "ottla.services.authentication",
        "ottla.services.client.*",
        "ottla.services.sasl.*",
        "ottla.services.ssl.*",
        "ottla.services.tls.*",
        "ottla.services.trusted.proxies",
        "principal.builder.class",
        "sasl.*",
        "security.*",
        "ssl.*",
        "super.users",
    ),
    _OF_NODES: (
        "*listeners",
        "broker.id",
        "broker.rack",
        "config.providers*",
        "confluent.schema.registry.url",
        "controller.listener.names",
        "controller.quorum.*",
        "cordoned.log.dirs",
        "inter.broker.listener.name",
        "listener.security.protocol.map",
        "log.dir",
        "log.dirs",
        "metadata.log.dir",
        "node.id",
        "ottla.balancer.incoming.replicas",
        "ottla.cluster.id",
        "ottla.connect.allowed.directories",
        "ottla.decommissioned.node.*",
        "ottla.disk.reserve.bytes",
        "ottla.metrics.*",
        "ottla.migration.*",
        "ottla.services.host",
        "ottla.services.worker.processes",
        "process.roles",
        "socket.*.buffer.bytes",
        "socket.listen.backlog.size",
    ),
    # With the source's values, the only broker could create no topics, and the internal topics would not grow.
    _OF_REPLICAS: (
        "*.min.isr",
        "*.replication.factor",
        "offsets.topic.num.partitions",
        "ottla.growing.topics",
        "share.coordinator.state.topic.num.partitions",
        "transaction.state.log.num.partitions",
        GROWTH_EXCLUDED,
        MIN_ISR,
    ),
    _OF_BUCKET: (
        "ottla.remote.storage.endpoint",
        "ottla.remote.storage.read.only",
        "ottla.remote.storage.take.over",
        "ottla.remote.storage.url",
        "remote.log.metadata.*",
        "remote.log.storage.*",
        "rlmm.config.*",
        "rsm.config.*",
    ),
}
"""Patterns of the keys that no restored cluster gets, by the words with which the report lists them."""

_IN_OTHER_UNITS: Final = frozenset(
    name for synonyms in TOPIC_SYNONYMS.values() for name, factor in synonyms if factor != 1
)
_NO_SETTINGS: Final = ConfigLayers(static={}, cluster={}, broker={})


class BrokerSettings(Struct, frozen=True, kw_only=True):
    dynamic: Mapping[str, str]
    """The dynamic defaults of all brokers."""
    static: Mapping[str, str]
    """The settings that a broker takes only when it starts."""
    had_authorizer: bool
    omissions: tuple[str, ...]
    notices: tuple[str, ...]


def restored_broker_settings(cluster: Mapping[str, str], brokers: Mapping[int, Described] | None) -> BrokerSettings:
    """Sort the source's dynamic defaults, and the effective settings of its brokers if the backup has them."""
    described = {**cluster, **(brokers[min(brokers)] if brokers else {})}
    left: defaultdict[str, list[str]] = defaultdict(list)
    wanted = {}
    for name, text in _in_milliseconds(described).items():
        is_default = text is not None and is_default_value(broker_key(name), text)
        reason = _reason_to_leave(name, text, is_dynamic=name in cluster)
        if reason is not None and not is_default:
            left[reason].append(name)
        elif reason is None and text is not None and (name in cluster or not is_default):
            wanted[name] = text
    dynamic = _accepted(wanted, lambda settings: check_broker_settings(settings, _NO_SETTINGS, per_broker=False))
    others = {name: text for name, text in wanted.items() if name not in dynamic}
    static = _accepted(others, lambda settings: BrokerConfig.parse({**dynamic, **settings}))
    left[_UNSUPPORTED] += others.keys() - static.keys()
    # All names: after a disaster there may be no other list.
    omissions = [f"{reason}: {', '.join(sorted(names))}." for reason, names in sorted(left.items()) if names]
    if "delegation.token.secret.key" in described:
        omissions.append("Delegation tokens, if there were any. Create them again.")
    return BrokerSettings(
        dynamic={**dynamic, MIN_ISR: "1"},
        static=dict(sorted(static.items())),
        had_authorizer=bool(described.get("authorizer.class.name")),
        omissions=(*omissions, *_differences(brokers or {})),
        notices=_notices(cluster, brokers, dynamic),
    )


def _in_milliseconds(described: Described) -> dict[str, str | None]:
    """Replace the keys in hours and minutes, which cannot be dynamic, with those in milliseconds."""
    converted = {name: text for name, text in described.items() if name not in _IN_OTHER_UNITS}
    for topic_name, synonyms in TOPIC_SYNONYMS.items():
        given = {name: text for name, _ in synonyms if (text := described.get(name)) is not None}
        preferred, _ = synonyms[0]
        if given and preferred not in given:
            converted[preferred] = str(topic_default(topic_name, given))
    return converted


def _reason_to_leave(name: str, text: str | None, *, is_dynamic: bool) -> str | None:
    for reason, patterns in _LEFT_BEHIND.items():
        if any(fnmatchcase(name, pattern) for pattern in patterns):
            return reason
    key = broker_key(name)
    if key is None and not is_plugin_key(name):
        return _UNSUPPORTED
    if key is None or text is None:
        return _NOT_REVEALED
    try:
        key.parse(text)
    except ConfigError:
        return _UNSUPPORTED
    # A dynamic one is kept, because Apache Kafka can open the directory too.
    return None if key.effect is Effect.ACTIVE or is_dynamic else _WITHOUT_EFFECT


def _accepted(settings: Mapping[str, str], check: Callable[[Mapping[str, str]], object]) -> dict[str, str]:
    """Return as many of the settings as pass ``check`` together."""

    def passes(candidates: Mapping[str, str]) -> bool:
        try:
            check(candidates)
        except ConfigError:
            return False
        return True

    if passes(settings):
        return dict(settings)
    accepted: dict[str, str] = {}
    while True:
        count = len(accepted)
        for name, text in settings.items():
            if name not in accepted and passes({**accepted, name: text}):
                accepted[name] = text
        # A value may become valid only after its bound has been accepted.
        if len(accepted) == count:
            return accepted


def _differences(brokers: Mapping[int, Described]) -> list[str]:
    """Return a sentence for each broker whose settings are not those that were restored."""
    sentences = []
    node_ids = sorted(brokers)
    for node_id in node_ids[1:]:
        first = brokers[node_ids[0]]
        other = brokers[node_id]
        differing = [
            f"{name}={other.get(name, 'the default')}"
            for name in sorted(first.keys() | other.keys())
            if first.get(name) != other.get(name)
            and _reason_to_leave(name, other.get(name, first.get(name)), is_dynamic=False) is None
        ]
        if differing:
            sentences.append(
                f"The settings in which broker {node_id} differed from broker {node_ids[0]}: {', '.join(differing)}."
            )
    return sentences


def _notices(
    cluster: Mapping[str, str], brokers: Mapping[int, Described] | None, dynamic: Mapping[str, str]
) -> tuple[str, ...]:
    if brokers is None:
        notice = (
            "Ottla 0.4.0 or earlier wrote this restore point, without the brokers' configuration files. If those set "
            "log.retention.hours, log.retention.minutes or log.roll.hours, the topics that inherited the value have "
            "the default of 7 days now. Start with the source's settings, such as `-c log.retention.hours=2160`."
        )
        return (notice,)
    if made_dynamic := [f"{name}={text}" for name, text in sorted(dynamic.items()) if name not in cluster]:
        notice = (
            "These settings of the source's brokers are now dynamic defaults, which override -c and configuration "
            f"files: {', '.join(made_dynamic)}. To remove one, run `ottla config unset broker default KEY`."
        )
        return (notice,)
    return ()
