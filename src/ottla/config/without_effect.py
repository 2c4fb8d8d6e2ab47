"""Settings without effect: those of older Kafka versions and other products, and those that Ottla does not need.

Like Apache Kafka, the broker warns of an unknown key and starts, so a file that was written for another broker works.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from ottla.config.authorization import OF_THE_AUTHORIZER
from ottla.config.definitions import (
    ONLY_FOR_TOPICS,
    base_of_listener_key,
    broker_key,
    broker_key_names,
    is_plugin_key,
    is_topic_extension,
)
from ottla.config.key import Effect
from ottla.config.listeners import parse_protocol_map

_OLDER: Final = {
    "advertised.host.name": "use advertised.listeners",
    "advertised.port": "use advertised.listeners",
    "delegation.token.master.key": "use delegation.token.secret.key",
    "host.name": "use listeners",
    "inter.broker.protocol.version": "the cluster stores its version in its metadata: `ottla cluster features`",
    "log.message.format.version": "all records use the current message format",
    "log.message.timestamp.difference.max.ms": (
        "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms"
    ),
    "port": "use listeners",
}
"""Keys of Kafka up to 3.9, with the keys that replaced them."""

_REASONS: Final = {
    Effect.INERT: "it does not apply to Ottla",
    Effect.PLANNED: "its feature is not implemented yet",
}
_MECHANISMS: Final = ("plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi")


def explain_unknown(name: str) -> str | None:
    """Return the reason why a setting of another broker has no effect here; ``None`` for any other key."""
    if is_plugin_key(name) or name.startswith("ottla.") or broker_key(name) is not None:
        return None
    if is_topic_extension(name):
        return f"it {ONLY_FOR_TOPICS}"
    if name.startswith("zookeeper."):
        return "Kafka 4 does not use ZooKeeper"
    from difflib import get_close_matches  # noqa: PLC0415 - only for a key that is unknown

    near = get_close_matches(name, broker_key_names(), n=1, cutoff=0.88)
    return _OLDER.get(name) or (f"did you mean {near[0]}?" if near else "it is not a Kafka 4 setting")


def find_without_effect(settings: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the known keys that have no effect although their value is not the default, each with the reason."""
    for name, text in settings.items():
        key = broker_key(name)
        if key is not None and key.effect in _REASONS and key.parse(text) != key.parse(key.default):
            yield name, _REASONS[key.effect]
        elif name in OF_THE_AUTHORIZER and text and not settings.get("authorizer.class.name"):
            yield name, "authorizer.class.name is not set, so every client may do everything"
        elif (prefix := _unknown_prefix(name, settings)) is not None:
            yield name, f"{prefix} is not a listener, nor a listener followed by one of {', '.join(_MECHANISMS)}"


def _unknown_prefix(name: str, settings: Mapping[str, str]) -> str | None:
    """Return the words between ``listener.name.`` and a key if they are neither LISTENER nor LISTENER.MECHANISM."""
    base = base_of_listener_key(name)
    if base is None:
        return None
    prefix = name.removeprefix("listener.name.").removesuffix(f".{base}")
    before, _, last = prefix.rpartition(".")
    listener = before if before and last in _MECHANISMS else prefix
    # Only the protocol map can introduce a name with dots.
    protocols = parse_protocol_map(settings.get("listener.security.protocol.map", ""))
    return prefix if "." in listener and listener.upper() not in protocols else None
