"""The value of a setting for one group: its override within the broker's bounds, or else the broker's default."""

from collections.abc import Mapping
from typing import Any

from ottla.config.definitions import broker_key, group_synonym, require_broker_key, require_group_key


def broker_value(broker: Mapping[str, str], name: str) -> Any:
    """Return the value of a broker key. ``broker`` has the merged static and dynamic settings."""
    key = require_broker_key(name)
    return key.parse(broker.get(name, key.default))


def group_value(broker: Mapping[str, str], overrides: Mapping[str, str], name: str) -> Any:
    """Return the value of a group key, for a group whose own settings are ``overrides``.

    An override can be out of bounds if the bounds have changed since it was set. The nearest bound applies then.
    """
    key = require_group_key(name)
    if name not in overrides:
        synonym = group_synonym(name)
        return key.parse(key.default) if synonym is None else broker_value(broker, synonym)
    value: Any = key.parse(overrides[name])
    lowest, highest = group_bounds(broker, name)
    if lowest is not None:
        value = max(value, lowest)
    if highest is not None:
        value = min(value, highest)
    return value


def group_bounds(broker: Mapping[str, str], name: str) -> tuple[int | None, int | None]:
    """Return the lowest and the highest value that the broker allows for a group key, or None where it has no bound.

    For example, ``group.streams.max.standby.replicas`` is the upper bound of ``streams.num.standby.replicas``.
    """
    protocol, _, setting = name.partition(".")
    setting = setting.removeprefix("num.")
    lower_key = f"group.{protocol}.min.{setting}"
    upper_key = f"group.{protocol}.max.{setting}"
    lowest = broker_value(broker, lower_key) if broker_key(lower_key) else None
    highest = broker_value(broker, upper_key) if broker_key(upper_key) else None
    return lowest, highest
