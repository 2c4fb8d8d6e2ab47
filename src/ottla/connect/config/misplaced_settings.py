"""Settings that exist, but not for the connector that is given them.

Kafka Connect ignores such names, so working configurations collect them: a source's setting in a sink, a worker's in a
connector. They are accepted with a warning that says where they belong. A name that nothing has remains an error.
"""

from collections.abc import Mapping
from difflib import get_close_matches
from functools import cache
from typing import Final

from ottla.client._internal import CLIENT_SETTINGS
from ottla.connect.api.connector_settings import SINK, SOURCE
from ottla.connect.connectors import CONNECTORS
from ottla.settings.definition import Definition
from ottla.settings.setting import Support, ignored

_ELSEWHERE: Final = Definition(
    *ignored(
        "bootstrap.servers, group.id, plugin.path, rest.*, config.providers*, config.storage.*, offset.storage.*, "
        "status.storage.*, task.shutdown.graceful.timeout.ms, connector.client.config.override.policy",
        "it is a setting of the worker",
    ),
    *ignored("producer.*", "a connector's producer takes producer.override.*"),
    *ignored("consumer.*", "a sink's consumer takes consumer.override.*"),
    *ignored(
        "schemas.enable, schema.registry.*, auto.register.schemas",
        "a converter's settings start with key.converter. or value.converter.",
    ),
    *ignored(
        "partitions, replication.factor, cleanup.policy, min.insync.replicas, retention.*, log.retention.*",
        "the settings of a source's topics start with topic.creation.default.",
    ),
    *ignored(
        "input.data.format, output.data.format",
        "it is a setting of Confluent Cloud; value.converter chooses the format",
    ),
    *ignored("clusters", "it is a setting of a dedicated MirrorMaker"),
)
_MISSPELLED: Final = 0.8
"""The similarity to one of the connector's own settings from which a name is taken for a misspelling of it."""


def misplaced_settings(config: Mapping[str, str], definition: Definition) -> dict[str, str]:
    """Return the names that ``definition`` lacks and another component has, each with the reason for a warning.

    A name that resembles an unset setting of the connector is left out, since that one is probably meant.
    """
    unset = [
        setting.name
        for setting in definition
        if setting.support is Support.ACTIVE and config.keys().isdisjoint((setting.name, *setting.aliases))
    ]
    reasons = {}
    for key in (key for key in config if definition.find(key) is None):
        if (setting := _ELSEWHERE.find(key)) is not None:
            reasons[key] = setting.documentation
        elif (reason := _owner(key)) and not get_close_matches(key, unset, n=1, cutoff=_MISSPELLED):
            reasons[key] = reason
    return reasons


def _owner(key: str) -> str | None:
    if key in CLIENT_SETTINGS:
        return "it is a client setting, which takes the prefix producer.override. or consumer.override."
    connector = _connectors_by_setting().get(key)
    return connector and f"it is a setting of other connectors, such as {connector}"


@cache
def _connectors_by_setting() -> dict[str, str]:
    """Return, for each setting of a built-in connector, the first class that has it."""
    owners: dict[str, str] = {}
    for plugin in CONNECTORS.builtin:
        connector = plugin.load()
        for setting in (*connector.settings, *(SOURCE if connector.kind == "source" else SINK)):
            if setting.prefix is None:
                owners = dict.fromkeys((setting.name, *setting.aliases), plugin.class_name) | owners
    return owners
