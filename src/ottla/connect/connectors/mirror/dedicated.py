"""``mm2.properties``, the file of a dedicated MirrorMaker 2 cluster, as workers with their connectors."""

from collections.abc import Mapping
from itertools import permutations
from typing import Final

from msgspec import Struct

from ottla.client._internal import CLIENT_SETTINGS, overridden
from ottla.connect.api import ConfigError
from ottla.connect.config.worker_settings import SETTINGS as WORKER_SETTINGS
from ottla.settings.values import parse_boolean, parse_list

_CLIENT_KINDS: Final = ("consumer.", "producer.", "admin.")
_CONVERTERS: Final = ("key.converter", "value.converter", "header.converter")
_WITHOUT_EFFECT: Final = ("clusters", "name", "dedicated.mode.enable.internal.rest", "listeners")


class Deployment(Struct, frozen=True):
    """A worker on one flow's target, and its connectors by name."""

    worker: dict[str, str]
    connectors: dict[str, dict[str, str]]


def deployments(properties: Mapping[str, str]) -> list[Deployment]:
    """Return one deployment for each flow that is enabled, and for the heartbeats that it mirrors.

    Groups, topics and connectors have MirrorMaker's names, so its offsets are resumed. Raises ``ConfigError``.
    """
    aliases = parse_list(properties["clusters"])
    for alias in aliases:
        if f"{alias}.bootstrap.servers" not in properties:
            raise ConfigError(f"{alias}.bootstrap.servers", "this setting is missing")
    pairs = list(permutations(aliases, 2))
    prefixes = (*(f"{alias}." for alias in aliases), *(f"{source}->{target}." for source, target in pairs))
    shared = {
        key: value for key, value in properties.items() if not key.startswith(prefixes) and key not in _WITHOUT_EFFECT
    }
    for key in (key for key in shared if "->" in key):
        raise ConfigError(key, f"it names a cluster that is not in clusters: {', '.join(aliases)}")
    enabled = [pair for pair in pairs if _is_enabled(properties, *pair)]
    if not enabled:
        raise ConfigError("clusters", "no flow is enabled: set SOURCE->TARGET.enabled=true")
    return [
        _deployment(properties, shared, source, target)
        for source, target in pairs
        if (source, target) in enabled or (target, source) in enabled
    ]


def _deployment(properties: Mapping[str, str], shared: Mapping[str, str], source: str, target: str) -> Deployment:
    flow = {**shared, **_below(properties, f"{source}->{target}.")}
    clients = {key: value for key, value in shared.items() if key in CLIENT_SETTINGS}
    clusters = {
        "source": overridden(clients, _below(properties, f"{source}.")),
        "target": overridden(clients, _below(properties, f"{target}.")),
    }
    of_worker = {
        key: value
        for key, value in flow.items()
        if key in clients or (WORKER_SETTINGS.find(key) and not key.startswith((*_CLIENT_KINDS, *_CONVERTERS)))
    }
    config = {key: value for key, value in flow.items() if key not in of_worker}
    config |= {"source.cluster.alias": source, "target.cluster.alias": target}
    for side, settings in clusters.items():
        config |= {f"{side}.cluster.{key}": value for key, value in settings.items() if key in CLIENT_SETTINGS}
        config |= {f"{side}.{key}": value for key, value in settings.items() if key.startswith(_CLIENT_KINDS)}
    topics = {"config": "configs", "offset": "offsets", "status": "status"}
    worker = {f"{kind}.storage.topic": f"mm2-{name}.{source}.internal" for kind, name in topics.items()}
    worker |= {"group.id": f"{source}-mm2"} | overridden(of_worker, clusters["target"])
    kinds = ("Source", "Checkpoint", "Heartbeat") if _is_enabled(properties, source, target) else ("Heartbeat",)
    names = [f"Mirror{kind}Connector" for kind in kinds]
    classes = {name: f"org.apache.kafka.connect.mirror.{name}" for name in names}
    return Deployment(worker, {name: config | {"name": name, "connector.class": classes[name]} for name in names})


def _is_enabled(properties: Mapping[str, str], source: str, target: str) -> bool:
    key = f"{source}->{target}.enabled"
    try:
        return parse_boolean(properties.get(key, "false"))
    except ValueError as error:
        raise ConfigError(key, str(error)) from None


def _below(properties: Mapping[str, str], prefix: str) -> dict[str, str]:
    return {key.removeprefix(prefix): value for key, value in properties.items() if key.startswith(prefix)}
