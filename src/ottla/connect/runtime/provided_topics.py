"""The offsets topics that config providers name (``offsets.storage.topic=${provider:...}``).

A source keeps the topic that is pinned in the config topic, because its offsets would stay behind otherwise. Release
0.4.0 and Java's workers store no pin, so their sources get the first valid name that a worker reads. When a provider
names another topic, the source's status says so. Like all values of providers, the names are never shown or logged.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from ottla.client import KafkaError
from ottla.connect.api.connector_settings import OFFSETS_TOPIC, check_topic_name
from ottla.connect.config.connector_config import Restrictions, kind_of
from ottla.connect.config.providers import ConfigProviders
from ottla.connect.runtime.config_store import Configs
from ottla.model.machine import Decision
from ottla.runtime.futures import wait_for
from ottla.runtime.logging import get_logger
from ottla.services.topic_machine import TopicRecord
from ottla.settings.references import references_in

log = get_logger(__name__)

CHECK_SECONDS: Final = 30.0
PROVIDER_SECONDS: Final = 5.0
OUTDATED: Final = (
    f"The config provider names another {OFFSETS_TOPIC} than the one in use. "
    "To move the offsets there, stop the connector and store its configuration again."
)

Submit = Callable[[Callable[[], Decision[TopicRecord, bool]]], Awaitable[bool]]


class ProvidedTopics:
    """Compares the pinned topics of all sources with the values that this worker's providers have now."""

    def __init__(self, configs: Configs, restrictions: Restrictions, submit: Submit) -> None:
        """``submit`` runs a command on the config topic."""
        self._configs = configs
        self._restrictions = restrictions
        self._submit = submit
        self._outdated: dict[str, str] = {}
        """For a source whose provider names another topic, the pinned one at the last check."""
        self._changed = asyncio.Event()

    def warning(self, name: str) -> str | None:
        """Return the text for the status of a source whose provider names another topic."""
        is_outdated = name in self._outdated and self._outdated[name] == self._configs.pinned_topics.get(name)
        return OUTDATED if is_outdated else None

    def changed(self) -> None:
        """Check again: the config topic has a new record."""
        self._changed.set()

    async def run(self) -> None:
        while True:
            self._changed.clear()
            await self.check()
            if self._references():
                await wait_for(self._changed, CHECK_SECONDS)
            else:
                await self._changed.wait()

    async def check(self) -> None:
        """Pin the topics that are not pinned yet, and find those that are outdated."""
        references = self._references()
        topics = await asyncio.gather(*(self._resolve(name, reference) for name, reference in references.items()))
        outdated = {}
        for (name, reference), topic in zip(references.items(), topics, strict=True):
            if topic is None:
                continue
            pinned = self._configs.pinned_topics.get(name)
            if pinned is None:
                await self._pin(name, reference, topic)
            elif pinned.strip() != topic:
                outdated[name] = pinned
                if self.warning(name) is None:
                    log.warning("offsets topic is outdated", connector=name, reason=OUTDATED)
        self._outdated = outdated

    def _references(self) -> dict[str, str]:
        return {
            name: config[OFFSETS_TOPIC]
            for name, config in self._configs.connectors.items()
            if references_in(config.get(OFFSETS_TOPIC, "")) and kind_of(config) == "source"
        }

    async def _resolve(self, name: str, reference: str) -> str | None:
        """Return the topic that a reference names now, or None if it names no valid one."""
        restrictions = self._restrictions.of_team(self._configs.teams.get(name))
        try:
            async with asyncio.timeout(PROVIDER_SECONDS):
                return await asyncio.to_thread(_provided_topic, reference, restrictions)
        except Exception as error:  # An installed provider can raise anything.
            # A pinned source does not need the value. Any other fails at its start, and its status has the cause.
            log.debug("offsets topic cannot be resolved", connector=name, error=type(error).__name__)
            return None

    async def _pin(self, name: str, reference: str, topic: str) -> None:
        try:
            await self._submit(partial(self._configs.pin_topic, name, reference, topic))
        except (ConnectionError, KafkaError) as error:
            log.warning("cannot store the name of an offsets topic", connector=name, reason=error)


def _provided_topic(reference: str, restrictions: Restrictions) -> str:
    providers = ConfigProviders(restrictions.providers, restrictions.directories)
    topic = providers.resolved({OFFSETS_TOPIC: reference})[OFFSETS_TOPIC].strip()
    team = restrictions.team
    if team is not None and topic in ("", team.shared.offsets_topic):
        raise ValueError("a team's source needs its own topic")
    if topic:  # An empty name stands for the worker's topic.
        check_topic_name(topic)
    return topic
