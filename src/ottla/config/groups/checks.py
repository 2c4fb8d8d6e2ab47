"""The checks of a group's own settings before the controller stores them, with Apache Kafka's messages."""

from collections.abc import Mapping

from ottla.config.definitions import require_group_key
from ottla.config.groups.dead_letters import NAME_PREFIX, name_problem
from ottla.config.groups.values import broker_value, group_bounds, group_value
from ottla.config.key import ConfigError
from ottla.wire.dead_letters import TOPIC_NAME


def check_group_settings(broker: Mapping[str, str], overrides: Mapping[str, str]) -> None:
    """Raise ``ConfigError`` unless a group may have these settings on a broker with the settings ``broker``."""
    for name, text in overrides.items():
        value = require_group_key(name).parse(text)
        if isinstance(value, int):
            _check_bounds(broker, name, value)
        elif name == "streams.assignor.name":
            _check_streams_assignor(broker, name, str(value))
        elif name == TOPIC_NAME and str(value).startswith("__"):
            raise ConfigError(name, f"{name}: DLQ topic name must not start with '__'")
    for protocol in ("consumer", "share", "streams"):
        _check_session_timeout(broker, overrides, protocol)


def check_dead_letter_topic(broker: Mapping[str, str], overrides: Mapping[str, str]) -> None:
    """Raise ``ConfigError`` for a dead-letter topic that can never be written. It need not exist yet."""
    name = group_value(broker, overrides, TOPIC_NAME)
    if name and (problem := name_problem(name, broker_value(broker, NAME_PREFIX))):
        raise ConfigError(TOPIC_NAME, f"{TOPIC_NAME}: {name} cannot be a dead-letter topic: {problem}")


def _check_bounds(broker: Mapping[str, str], name: str, value: int) -> None:
    lowest, highest = group_bounds(broker, name)
    if lowest is not None and highest is not None and not lowest <= value <= highest:
        raise ConfigError(name, f"{name} must be in the range {lowest} to {highest} inclusive.")
    if lowest is not None and value < lowest:
        raise ConfigError(name, f"{name} must be greater than or equal to {lowest}")
    if highest is not None and value > highest:
        raise ConfigError(name, f"{name} must be less than or equal to {highest}")


def _check_streams_assignor(broker: Mapping[str, str], name: str, assignor: str) -> None:
    registered = broker_value(broker, "group.streams.assignors")
    if assignor not in registered:
        known = f"Registered assignors are: [{', '.join(registered)}]."
        raise ConfigError(name, f"{name} '{assignor}' is not a registered task assignor. {known}")


def _check_session_timeout(broker: Mapping[str, str], overrides: Mapping[str, str], protocol: str) -> None:
    """Refuse times with which every member would be removed between two heartbeats."""
    timeout_key = f"{protocol}.session.timeout.ms"
    interval_key = f"{protocol}.heartbeat.interval.ms"
    if timeout_key not in overrides and interval_key not in overrides:
        return
    if group_value(broker, overrides, timeout_key) <= group_value(broker, overrides, interval_key):
        raise ConfigError(timeout_key, f"{timeout_key} must be greater than {interval_key}")
