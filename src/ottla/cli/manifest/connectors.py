"""The connectors of a manifest in a Connect cluster, Ottla's or Apache Kafka's.

References such as ``${env:DB_PASSWORD}`` are sent as they are: the worker's config providers resolve them.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cached_property
from typing import Final

from ottla.cli.connect.client import ConnectClient
from ottla.cli.manifest import difference
from ottla.cli.manifest.changes import Change, Findings
from ottla.cli.manifest.model import Manifest, Settings
from ottla.cli.options import Failure
from ottla.cli.service_address import ServiceUnreachable
from ottla.masking.connect_responses import password_settings
from ottla.masking.messages import Secrets
from ottla.masking.names import HIDDEN
from ottla.masking.round_trip import PLACEHOLDER_GIVEN, restored

USE_REFERENCE: Final = "write a reference such as ${env:NAME}, which a config provider of the worker resolves"


class Connectors:
    """Plans and makes the changes of one manifest. Methods raise ``Failure``."""

    def __init__(self, client: ConnectClient, declared: Manifest) -> None:
        self._client = client
        self._declared = declared
        self._uncompared: dict[str, Settings] = {}
        """The connectors without a change whose declared secrets the worker hides."""

    def export(self, findings: Findings) -> dict[str, Settings]:
        exported: dict[str, Settings] = {}
        for name, config in self._live.items():
            shown = exported[name] = difference.shown_settings(config, self._passwords(config))
            if hidden := [key for key, value in shown.items() if HIDDEN in value]:
                findings.warnings.append(
                    f"connector {name} has a secret in {', '.join(hidden)}, which the file has as {HIDDEN}. For "
                    f"another cluster, {USE_REFERENCE}"
                )
        return exported

    def plan(self, findings: Findings) -> list[Change[Settings]]:
        changes = list(difference.connector_deletions(self._declared, self._live))
        for name, config in self._declared.connectors.items():
            try:
                changes += self._plan_connector(name, config, findings)
            except ServiceUnreachable:
                raise
            except Failure as error:
                findings.problems.append(f"connector {name}: {Secrets(config).mask(error.message)}")
        unchanged = self._declared.connectors.keys() - {change.name for change in changes}
        for row in self._client.connectors() if unchanged else ():
            if row.connector in unchanged and "FAILED" in (row.state, *(task.state for task in row.tasks)):
                findings.failures.append(
                    f"connector {row.connector} has failed: `ottla connect status {row.connector}` shows why"
                )
        return changes

    def topics_in_use(self, deleted: Collection[str]) -> set[str]:
        """Return the topics of the declared connectors, and of the others that are not ``deleted``."""
        kept = {name: config for name, config in self._live.items() if name not in deleted}
        declared = self._declared.connectors.values()
        # A renamed source writes the topics of the deleted one, and would lose its first records with them.
        prefixes = tuple(config["topic.prefix"] for config in declared if config.get("topic.prefix"))
        topics = {
            topic
            for name in self._live
            for topic in self._client.call("GET", name, "/topics")[name]["topics"]
            if name in kept or topic.startswith(prefixes)
        }
        return topics.union(*map(difference.named_topics, (*kept.values(), *declared)))

    def make(self, change: Change[Settings]) -> None:
        if change.action == "delete":
            self._client.call("DELETE", change.name)
        else:
            self._put(change.name, change.request)

    def send_secrets(self, tell: Callable[[str], None]) -> None:
        """Send the secrets that the plan could not compare. A worker restarts a connector only if one is new."""
        for name, config in self._uncompared.items():
            self._put(name, config)
            tell(f"sent the secrets of connector {name}")

    def _put(self, name: str, config: Settings) -> None:
        secrets = Secrets(config, self._passwords(config))
        try:
            self._client.call("PUT", name, "/config", {**config, "name": name})
        except Failure as error:
            raise type(error)(secrets.mask(error.message), error.fix) from None

    @cached_property
    def _live(self) -> dict[str, Settings]:
        return {
            name: {key: value for key, value in config.items() if key != "name" and value is not None}
            for name, config in self._client.configs().items()
        }

    def _plan_connector(self, name: str, declared: Settings, findings: Findings) -> Iterator[Change[Settings]]:
        live = self._live.get(name)
        passwords = self._passwords(declared)
        shown = difference.shown_settings(declared, passwords)
        if plain := [key for key, value in declared.items() if shown[key] != value and HIDDEN not in value]:
            findings.warnings.append(
                f"connector {name} has a secret in {', '.join(plain)}. If the worker hides it, a plan cannot compare "
                f"it, and every apply sends it: {USE_REFERENCE}"
            )
        # Apache Kafka's workers return secrets, and would store a placeholder.
        config = restored(declared, live or {})
        if config == live:
            return
        values = self._client.validate({**config, "name": name})
        echo = {value["name"]: value["value"] for value in values}
        errors = {value["name"]: "; ".join(value["errors"]) for value in values if value["errors"]}
        for key, value in config.items():
            if HIDDEN in value and HIDDEN not in (live or {}).get(key, ""):
                errors[key] = PLACEHOLDER_GIVEN
        secrets = Secrets(config, passwords)
        findings.problems += [f"connector {name}: {key}: {secrets.mask(error)}" for key, error in errors.items()]
        if change := difference.connector_change(name, config, live, echo=echo, passwords=passwords):
            yield change
        else:
            self._uncompared[name] = config

    def _passwords(self, config: Settings) -> list[str]:
        """Return the settings of type PASSWORD. Those of a plugin that the worker lacks are known by their names."""
        try:
            return password_settings(self._client.plugin_settings(config.get("connector.class", "")))
        except ServiceUnreachable:
            raise
        except Failure:
            return []
