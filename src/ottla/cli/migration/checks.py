"""Whether a cluster qualifies for a migration without downtime."""

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from ottla.cli.migration.new_node import Place, inherited, listeners_of, node_settings
from ottla.cli.migration.steps import AddNode, Migration
from ottla.config.broker import BrokerConfig
from ottla.config.definitions import broker_key, is_plugin_key, is_topic_extension, topic_key
from ottla.config.key import ConfigError, is_default_value
from ottla.config.without_effect import find_without_effect
from ottla.metadata.features import FRESH_LEVELS, LATEST_KAFKA_RELEASE, SUPPORTED
from ottla.operations.findings import ok, problem, shown_names, warning
from ottla.operations.membership.decommission import BOOTSTRAP_SERVERS, MAKE_DYNAMIC
from ottla.operations.membership.members import PRODUCT_NAMES, Member, Membership
from ottla.operations.rows import HealthRow
from ottla.security.sasl.jaas import LOGIN_MODULES

OTHER_WAYS: Final = "copy the cluster with `ottla backup`, or with the mirror connectors"
TESTED_KAFKA_RELEASE: Final = "4.3"
"""The release whose feature levels are ``FRESH_LEVELS``."""
_MANAGED_DOMAINS: Final = (".aivencloud.com", ".confluent.cloud", ".redpanda.com", ".servicebus.windows.net")
_SERVICE_TOPICS: Final = ("_schemas", "connect-configs", "_confluent-ksql-")
_SUPER_USERS: Final = "super.users"
_STAND_IN: Final = "hidden"
_STAND_IN_LOGINS: Final = " ".join(
    f'{module} required username="{_STAND_IN}" password="{_STAND_IN}" user_{_STAND_IN}="{_STAND_IN}" '
    f'clientId="{_STAND_IN}" clientSecret="{_STAND_IN}" unsecuredLoginStringClaim_sub="{_STAND_IN}";'
    for module in dict.fromkeys(LOGIN_MODULES.values())
)


class Contents(Struct, frozen=True, kw_only=True):
    """What a cluster holds."""

    topics: Mapping[str, Mapping[str, str | None]]
    """The settings that each topic has of its own."""
    dead_letter_groups: tuple[str, ...] = ()


def check_cluster(migration: Migration, cluster: Membership, contents: Contents) -> list[HealthRow]:
    rows = [*_provider(cluster), *_quorum(cluster), *_nodes(cluster), *_tiered_topics(contents)]
    old = [member for member in migration.old_nodes(cluster) if member.product == migration.source]
    if migration.target == "ottla":
        rows.extend(_levels_for_ottla(cluster))
        rows.extend(_topics_for_ottla(contents))
        for member in old:
            rows.extend(_settings_for_ottla(cluster, member))
    else:
        rows.extend(_levels_for_kafka(cluster))
        rows.extend(_topics_for_kafka(contents))
        rows.extend(_services_for_kafka(cluster, contents))
    for member in old:
        rows.extend(_left_to_the_operator(migration, member))
    if migration.old_controllers & cluster.members.keys():
        finding = "a node without the broker role does not reveal its settings; its successor gets those of a broker"
        rows.append(warning("settings", finding, "compare the two configurations."))
    # Brokers with the same configuration have the same findings.
    return list(dict.fromkeys(rows))


def _provider(cluster: Membership) -> Iterator[HealthRow]:
    for member in cluster.brokers:
        host = "" if member.broker is None else member.broker.host
        if host.endswith(_MANAGED_DOMAINS) or (".kafka." in host and host.endswith(".amazonaws.com")):
            yield problem("cluster", "it is a managed service, which admits no other nodes", f"{OTHER_WAYS}.")


def _quorum(cluster: Membership) -> Iterator[HealthRow]:
    is_standalone = any(
        voter.product == "ottla" and not voter.setting("controller.quorum.voters") for voter in cluster.voters
    )
    if cluster.is_static and is_standalone:
        fix = f"restart it with -c {BOOTSTRAP_SERVERS}=HOST:PORT, where PORT is its client port plus one."
        yield problem("quorum", "the node has no controller listener at which others could join it", fix)
    elif cluster.is_static:
        fix = f"{MAKE_DYNAMIC} Apache Kafka can do that from 4.1 on. Or {OTHER_WAYS}."
        yield problem("quorum", "the quorum is static, so its voters cannot change", fix)
    else:
        yield ok("quorum", f"KRaft with the dynamic voters {shown_names([voter.node_id for voter in cluster.voters])}")


def _nodes(cluster: Membership) -> Iterator[HealthRow]:
    staying = [member for member in cluster.members.values() if member.node_id not in cluster.decommissioned]
    if down := [member.node_id for member in staying if not _answers(member)]:
        fix = f"start it. If it is permanently gone: `ottla cluster decommission {down[0]}`."
        yield problem("nodes", f"not running, or not reachable from here: {shown_names(down)}", fix)
    elif behind := [member.node_id for member in staying if member.broker is not None and member.broker.behind]:
        if not any(member.replicas for member in cluster.brokers if member.node_id in cluster.decommissioned):
            fix = "wait until `ottla cluster health --brokers-only` passes."
            yield problem("nodes", f"replicas are not in sync on broker {shown_names(behind)}", fix)
    else:
        yield ok("nodes", "all are running, and their replicas are in sync")


def _answers(member: Member) -> bool:
    return member.is_running and (member.broker is None or bool(member.settings))


def _tiered_topics(contents: Contents) -> Iterator[HealthRow]:
    if tiered := sorted(name for name, own in contents.topics.items() if own.get("remote.storage.enable") == "true"):
        finding = f"neither product reads the other's tiered storage: {shown_names(tiered)}"
        yield problem("topics", finding, f"{OTHER_WAYS}, which read the remote records too.")


def _levels_for_ottla(cluster: Membership) -> Iterator[HealthRow]:
    beyond = [
        f"{name}={level}"
        for name, level in sorted(cluster.features.items())
        if level > (SUPPORTED[name].highest if name in SUPPORTED else 0)
    ]
    version = cluster.features.get("metadata.version", 0)
    if beyond:
        yield problem("features", f"Ottla does not support {', '.join(beyond)}", f"upgrade Ottla, or {OTHER_WAYS}.")
    elif version < dict(FRESH_LEVELS)["metadata.version"]:
        finding = f"metadata.version={version} is older than the tested Apache Kafka {TESTED_KAFKA_RELEASE}"
        yield warning("features", finding, "upgrade first, or try the migration on a copy of the cluster.")
    else:
        yield ok("features", f"Ottla supports metadata.version={version} and the other finalized levels")


def _levels_for_kafka(cluster: Membership) -> Iterator[HealthRow]:
    is_newer = any(cluster.features.get(name, 0) > level for name, level in FRESH_LEVELS)
    release = LATEST_KAFKA_RELEASE if is_newer else TESTED_KAFKA_RELEASE
    yield ok("features", f"the finalized levels need Apache Kafka {release} or later")


def _topics_for_ottla(contents: Contents) -> Iterator[HealthRow]:
    lacking: dict[str, list[str]] = {}
    for topic, own in sorted(contents.topics.items()):
        for name, value in own.items():
            if not _is_valid_for_topic(name, value):
                lacking.setdefault(name, []).append(topic)
    for name, topics in lacking.items():
        fix = f"remove it: `ottla config unset topic TOPIC {name}`."
        yield problem("topics", f"Ottla does not support the {name} of {shown_names(topics)}", fix)


def _is_valid_for_topic(name: str, value: str | None) -> bool:
    key = topic_key(name)
    if key is None:
        return False
    try:
        key.parse(key.default if value is None else value)
    except ConfigError:
        return False
    return True


def _topics_for_kafka(contents: Contents) -> Iterator[HealthRow]:
    lacking: dict[str, list[str]] = {}
    for topic, own in sorted(contents.topics.items()):
        for name, value in own.items():
            if is_topic_extension(name) and not is_default_value(topic_key(name), value or ""):
                lacking.setdefault(name, []).append(topic)
    for name, topics in lacking.items():
        fix = f"stop the writers that rely on it, and remove it: `ottla config unset topic TOPIC {name}`."
        yield problem("topics", f"Apache Kafka would ignore the {name} of {shown_names(topics)}", fix)


def _services_for_kafka(cluster: Membership, contents: Contents) -> Iterator[HealthRow]:
    if contents.dead_letter_groups and cluster.features.get("share.version", 0) < 2:
        finding = f"Apache Kafka would write no dead letters for {shown_names(list(contents.dead_letter_groups))}"
        fix = "run `ottla cluster upgrade metadata.version=33 share.version=2`, and move to Apache Kafka 4.4."
        yield problem("groups", finding, fix)
    if any(topic.startswith(_SERVICE_TOPICS) for topic in contents.topics):
        finding = "a registry, Connect or SQL uses this cluster, and those of `ottla start` stop with their node"
        yield warning("services", finding, "run them with `ottla registry`, `ottla connect` and `ottla sql`.")


def _settings_for_ottla(cluster: Membership, member: Member) -> Iterator[HealthRow]:
    """Apply the checks of `ottla start` to the configuration of the broker's successor."""
    step = AddNode(replaces=member, is_broker=True, is_controller=member.vote is not None)
    given = node_settings(cluster, step, "ottla", Place(), brokers=len(cluster.brokers))
    hidden = inherited(member, "ottla").hidden
    settings = {name: value for name, value in given.items() if broker_key(name) is not None}
    # Apache Kafka hides passwords, and reads logins also from a JAAS file.
    secrets = {name: _STAND_IN for name in hidden if _is_password(name) and not name.endswith("sasl.jaas.config")}
    # The nodes' own user is hidden too. If there are super users, it is taken to be one of them.
    if _SUPER_USERS in hidden:
        settings[_SUPER_USERS] = "User:ANONYMOUS"
    if _SUPER_USERS in settings:
        settings[_SUPER_USERS] += f";User:{_STAND_IN}"
    errors = list(_refusals({**settings, **secrets, "sasl.jaas.config": _STAND_IN_LOGINS}))
    for error in errors:
        fix = f"change that on Apache Kafka first, or {OTHER_WAYS}."
        reason = error.message.replace(f"User:{_STAND_IN}", "its SASL user")
        yield problem("settings", f"Ottla would not start: {reason}", fix)
    if errors:
        return
    yield ok("settings", "Ottla supports the listeners, their security, and the authorizer")
    unknown = [name for name in (*given, *hidden) if broker_key(name) is None and not is_plugin_key(name)]
    if ignored := sorted([*unknown, *(name for name, _ in find_without_effect(settings))]):
        fix = "check that nothing depends on them."
        yield warning("settings", f"these have no effect in Ottla: {', '.join(ignored)}", fix)


def _is_password(name: str) -> bool:
    key = broker_key(name)
    return key is not None and key.sensitive


def _refusals(settings: dict[str, str]) -> Iterator[ConfigError]:
    """Yield the errors of a configuration. One ends the search if removing its setting would only cause others."""
    while True:
        try:
            BrokerConfig.parse(settings)
        except ConfigError as error:
            yield error
            if error.key.endswith((".class", ".class.name")) and settings.pop(error.key, None) is not None:
                continue
        return


def _left_to_the_operator(migration: Migration, member: Member) -> Iterator[HealthRow]:
    passed = inherited(member, migration.target)
    if passed.hidden:
        finding = f"a broker does not reveal {', '.join(passed.hidden)}"
        yield warning("settings", finding, "copy them into the configuration of each new node.")
    if passed.dropped:
        finding = f"{PRODUCT_NAMES[migration.target]} has no equivalent of {', '.join(passed.dropped)}"
        yield warning("settings", finding, "check that nothing depends on them.")
    listeners = listeners_of(member)
    if secured := [listener.name for listener in listeners if listener.protocol != "PLAINTEXT"]:
        finding = f"these listeners use TLS or SASL: {', '.join(secured)}"
        fix = "give each new node a certificate for its host or the JAAS file, and the permissions of the old nodes."
        yield warning("listeners", finding, fix)
    advertised = listeners_of(member, "advertised.listeners")
    ports = {listener.name: listener.port for listener in listeners}
    is_forwarded = any(ports.get(listener.name) not in (0, listener.port) for listener in advertised)
    if is_forwarded or len({listener.host for listener in advertised}) > 1:
        finding = "a broker advertises several hosts, or a port on which it does not listen"
        yield warning("listeners", finding, "edit advertised.listeners in the configuration of each new node.")
