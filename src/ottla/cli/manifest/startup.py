"""`ottla start --apply`: the manifest's topics exist before a client can connect, and a child process applies the rest.

The child needs the running brokers and services, so it starts after their `ready` lines. A failure does not stop them:
only a running cluster can be repaired.
"""

import subprocess
import threading
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec
from msgspec import Struct

from ottla.cli.manifest.file.documents import ManifestError
from ottla.cli.manifest.file.reading import read_manifest
from ottla.metadata.controller.topics import NewTopic
from ottla.runtime.children import module_command

if TYPE_CHECKING:
    from ottla.cli.launch.embedded_services import ServicesPlan
    from ottla.config.broker import BrokerConfig


class ChildSettings(Struct, frozen=True, kw_only=True):
    file: str
    client: dict[str, str]
    urls: dict[str, str]


class StartupManifest:
    """Methods raise ``click.UsageError``."""

    def __init__(self, path: Path, config: "BrokerConfig", login: Mapping[str, str] | None, cleanup: ExitStack) -> None:
        """Read the file. Without a ``login``, it is applied with the credentials of the services."""
        try:
            self._manifest = read_manifest(path)
        except ManifestError as error:
            raise click.UsageError(str(error)) from None
        self._path = path
        self._login = dict(_services_login(config) if login is None else login)
        self._cleanup = cleanup

    def topics(self, brokers: int | None) -> list[NewTopic]:
        """Return the topics for a cluster of this size, if that is known."""
        topics = []
        for name, topic in self._manifest.topics.items():
            replicas = 1 if brokers == 1 else topic.replicas or -1
            if brokers is not None and replicas > brokers:
                raise click.UsageError(f"{self._path}: topic {name} has {replicas} replicas: pass --brokers {replicas}")
            configs = tuple(topic.config.items())
            topics.append(
                NewTopic(name=name, partitions=topic.partitions or -1, replication_factor=replicas, configs=configs)
            )
        return topics

    def check_services(self, plan: "ServicesPlan | None") -> None:
        needed = self._manifest.services
        if missing := [service for service in needed if plan is None or service not in plan.ports]:
            raise click.UsageError(
                f"{self._path} needs the service {missing[0]}: pass --services all, or --services {','.join(needed)}"
            )

    def begin(self, bootstrap: str, urls: Mapping[str, str]) -> None:
        """Start the child, which prints the last `ready` line. It is terminated with this command."""
        client = {**self._login, "bootstrap.servers": bootstrap}
        settings = ChildSettings(file=str(self._path), client=client, urls=dict(urls))
        child = subprocess.Popen(module_command("ottla.cli.manifest.startup_child"), stdin=subprocess.PIPE)
        sender = threading.Thread(target=child.communicate, args=(msgspec.json.encode(settings) + b"\n",), daemon=True)
        sender.start()
        self._cleanup.callback(sender.join)
        self._cleanup.callback(child.terminate)


def _services_login(config: "BrokerConfig") -> dict[str, str]:
    if config.broker_listeners[0].protocol == "PLAINTEXT":
        return {}
    from ottla.cli.launch.embedded_security import secured_settings

    try:
        settings = secured_settings(config)
    except ValueError as error:
        raise click.UsageError(f"--apply logs in as the services do: {error}") from None
    return {key: value for key, value in settings.items() if not key.startswith("ottla.")}
