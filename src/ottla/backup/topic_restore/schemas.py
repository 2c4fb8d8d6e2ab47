"""Bring the schemas of restored topics into the cluster's registry.

As in `ottla topic restore`, they are written to the registry's topic: its REST API lets only an empty subject choose
ids and versions. No registry has to be running, and one that is follows the topic.
"""

from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final, NamedTuple

from ottla.backup.errors import BackupError
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.schema_ids import SchemaName, SchemaUsage
from ottla.backup.topic_restore.source import Source
from ottla.client import AuthorizationError
from ottla.formats.framing import HEADERS
from ottla.model import TopicPartition
from ottla.model.machine import Decision
from ottla.operations.findings import shown_names
from ottla.records.reader import Record
from ottla.registry.store import contexts
from ottla.registry.store.imports import schema_names, subjects_of
from ottla.registry.store.merges import Merge
from ottla.registry.store.state import State
from ottla.registry.store.subjects import Subjects
from ottla.services.topic_machine import MachineTopic, TopicDriver, TopicRecord

WITHOUT_SCHEMAS: Final = "--without-schemas restores only the records, with their old ids"


class TopicSchemas:
    """The schemas that the records of one topic name, and their names in the cluster's registry."""

    def __init__(self, stored: State, name: str, new_name: str) -> None:
        self.name = name
        self.new_name = new_name
        self.new_names: Mapping[SchemaName, SchemaName] = {}
        """Only those that change."""
        self._known = schema_names(list(stored.every()))
        subjects = subjects_of(stored, name, name)
        self._usages = {
            part: SchemaUsage(part, self._known, has_subject=any(found.endswith(f"-{part}") for found in subjects))
            for part in HEADERS
        }

    @property
    def used(self) -> set[SchemaName]:
        return self._usages["key"].names | self._usages["value"].names

    def add(self, records: Sequence[Record]) -> None:
        for usage in self._usages.values():
            usage.add(records)

    def renamed(self, record: Record) -> Record:
        if self.new_names:
            for usage in self._usages.values():
                record = usage.renamed(record, self.new_names)
        return record

    def notices(self) -> list[str]:
        notices = []
        if self.new_names:
            changes = sorted(f"{old} to {new}" for old, new in self.new_names.items())
            notices.append(f"schema ids change in the records of {self.new_name}: {shown_names(changes)}")
        if self._usages["key"].names & self.new_names.keys():
            notices.append(
                f"the keys of {self.new_name} change with their schema id, and stay in their partitions: a producer "
                "may send the same key to another partition"
            )
        if unknown := sorted(map(str, self.used - self._known)):
            notices.append(
                f"the records of {self.name} seem to have the schema ids {shown_names(unknown)}, which the backup "
                "lacks. They stay as they are: check that the registry has the same schemas under these ids"
            )
        for part, usage in self._usages.items():
            if ambiguous := sorted(map(str, usage.ambiguous_ids)):
                notices.append(
                    f"{part}s of {self.name} begin like the schema ids {shown_names(ambiguous)}, but may be numbers or "
                    f"other data, as the topic has no subject {self.name}-{part}. They stay as they are: if they have "
                    "schemas, check that the registry has the same schemas under these ids"
                )
        return notices


class Registry(NamedTuple):
    """The cluster's registry: its topic, and how to reach it. ``stored`` is the registry in the backup."""

    clients: Clients
    topic: str
    stored: State

    async def plan(self, topics: Sequence[TopicSchemas]) -> list[str]:
        """Set the topics' ``new_names``. Return the versions that the registry lacks. Nothing is written."""
        if not self._merge(State(), topics)[0].records:
            return []
        target = await self._read()
        merge, new_names = self._merge(target, topics)
        for topic, names in zip(topics, new_names, strict=True):
            topic.new_names = names
        for version in merge.added:
            owners = (version.subject, contexts.scope(version.subject), None)
            mode = next((target.modes[owner] for owner in owners if owner in target.modes), "")
            if mode.startswith("READONLY"):
                fix = f"set its mode to READWRITE. {WITHOUT_SCHEMAS}."
                raise BackupError(f"the registry is read-only for the subject {version.subject}", fix)
        return [f"{version.subject} version {version.version} (id {version.id})" for version in merge.added]

    async def write(self, topics: Sequence[TopicSchemas]) -> None:
        """Add what ``plan`` has found missing. Raises ``BackupError`` if that plan no longer holds."""
        subjects = Subjects()
        driver = TopicDriver(subjects, MachineTopic(name=self.topic), self.clients.config)

        def missing() -> Decision[TopicRecord, bool]:
            merge, new_names = self._merge(subjects.state, topics)
            if new_names != [topic.new_names for topic in topics]:
                raise BackupError("the registry has given away a schema id meanwhile", "run the command again.")
            return Decision(records=merge.records, response=True)

        try:
            await driver.start()
            await driver.submit(missing)
            missing()  # A running registry may have taken one of the ids at the same moment.
        finally:
            await driver.stop()

    def _merge(
        self, target: State, topics: Sequence[TopicSchemas]
    ) -> tuple[Merge, list[Mapping[SchemaName, SchemaName]]]:
        merge = Merge(self.stored, target)
        return merge, [merge.add_topic(topic.name, topic.new_name, topic.used) for topic in topics]

    async def _read(self) -> State:
        """Return the registry's state, with permission to read only. A driver would also create or repair its topic."""
        state = State()
        try:
            if await self.clients.admin.find_topics([self.topic]):
                async with self.clients.reader("read_committed") as consumer:
                    async for batch in consumer.read_ranges([TopicPartition(self.topic, 0)]):
                        for record in batch:
                            _apply(state, record.key, record.value)
        except AuthorizationError as error:
            fix = f"schemas need Read and Write on the topic {self.topic}. {WITHOUT_SCHEMAS}."
            raise BackupError(f"the registry cannot be read: {error}", fix) from None
        return state


async def stored_registry(source: Source) -> State:
    """Return the registry of the restored moment; an empty one if the backup has none."""
    state = State()
    if source.schemas_topic is not None:
        async with aclosing(source.batches(TopicPartition(source.schemas_topic, 0))) as batches:
            async for batch in batches:
                for record in batch.records:
                    _apply(state, record.key, record.value)
    return state


def _apply(state: State, key: bytes | None, value: bytes | None) -> None:
    with suppress(ValueError):  # The registry has skipped it too.
        state.apply(TopicRecord(key or b"", value))
