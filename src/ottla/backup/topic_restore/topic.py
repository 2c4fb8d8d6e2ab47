"""The restore of one topic: its checks, and then its writes."""

from collections.abc import Callable, Collection, Mapping
from contextlib import aclosing

from ottla.backup.errors import BackupError
from ottla.backup.layout import TopicState
from ottla.backup.restore.settings import UNLIMITED
from ottla.backup.rows import RestoredTopic
from ottla.backup.topic_restore import settings as rules
from ottla.backup.topic_restore.appender import BATCH_BYTES_MAX, Appender, new_producer_id, other_producer_error
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.destination import Checkpoint, Destination
from ottla.backup.topic_restore.groups import Positions, new_offset
from ottla.backup.topic_restore.schemas import TopicSchemas
from ottla.backup.topic_restore.source import Source
from ottla.backup.topic_restore.survey import PartitionSurvey
from ottla.model import TopicPartition
from ottla.operations.offset_reset import seek_row
from ottla.operations.rows import SeekRow
from ottla.records.reader import Record
from ottla.wire.conditions import rename_unchecked

OnProgress = Callable[[int, int], None]
"""Gets the numbers of records and bytes since the last call."""


class TopicRestore:
    """Call the methods in their order. Those before ``write`` change nothing."""

    def __init__(self, source: Source, topic: TopicState, destination: Destination, schemas: TopicSchemas) -> None:
        self.topic = topic
        self.destination = destination
        self.schemas = schemas
        self.notices: list[str] = []
        self._source = source
        self._indexes = range(len(topic.partitions))
        self._surveys: list[PartitionSurvey] = []
        self._settings: dict[str, str] = {}
        self._retention_held: dict[str, str] = {}
        self._has_key_index = False

    async def choose_settings(self, given: Mapping[str, str]) -> None:
        """Take the source's settings that the cluster accepts, and ``given``."""
        destination = self.destination
        await destination.check_partitions(len(self._indexes))
        stored, notices = rules.source_settings(
            self.topic, inherited=destination.inherited, own=destination.own, replicas=destination.replicas
        )
        self.notices += notices
        self._settings = stored | dict(given)
        if await destination.refusal_of(self._settings, len(self._indexes)) is not None:
            await self._leave_out_refused(stored, given)
        if (refusal := await destination.refusal_of(self._while_restoring(), len(self._indexes))) is not None:
            raise refusal
        self._has_key_index = (destination.inherited | self._settings).get(rules.KEY_INDEX, "").lower() == "true"

    async def survey(self, positions: list[Positions], on_progress: OnProgress) -> None:
        """Read all records. This verifies their checksums too."""
        for index in self._indexes:
            offsets = [own[index] for groups in positions for own in groups.values() if index in own]
            survey = PartitionSurvey(len(self.destination.restored_of(index)), offsets)
            async with aclosing(self._source.batches(TopicPartition(self.topic.name, index))) as batches:
                async for batch in batches:
                    survey.add(batch.records, batch.size)
                    self.schemas.add(batch.records)
                    on_progress(len(batch.records), batch.size)
            self._surveys.append(survey)
        if not any(survey.records for survey in self._surveys):
            self.notices.append(f"{self.topic.name} has no committed records at that moment; --at chooses another")

    def hold_retention(self, kept: Mapping[str, str] | None, *, moment_ms: int, now_ms: int) -> None:
        """Lift the limits that would delete restored records, except those in ``kept``. None keeps all."""
        effective = self.destination.inherited | self._settings
        for name, limit in rules.expiring(effective, self._surveys, moment_ms=moment_ms, now_ms=now_ms).items():
            if kept is None or name in kept:
                self.notices.append(f"{name}={limit} will soon delete restored records of {self.destination.name}")
            else:
                self._retention_held[name] = limit
                self._settings[name] = UNLIMITED

    async def check_restored(self, clients: Clients) -> None:
        """Refuse a topic whose records are not the beginning of the source's."""
        destination = self.destination
        if destination.checkpoint is not None and destination.checkpoint.source_topic_id != self.topic.topic_id:
            raise destination.other_records_error("the records of an unfinished restore of another topic")
        for index, survey in enumerate(self._surveys):
            last = survey.last_restored
            if not destination.restored_of(index):
                continue
            if last is None or not await destination.holds(index, self._rewritten(last), clients):
                raise destination.other_records_error("records that the unfinished restore has not written")

    def group_offsets(self, *, current: Positions, stored: Positions, share_groups: Collection[str]) -> list[SeekRow]:
        was_emptied = self.destination.topic_id == self.topic.topic_id
        rows = []
        for group in sorted({*current, *stored}):
            for index, survey in enumerate(self._surveys):
                before = current.get(group, {}).get(index)
                after = new_offset(
                    current=before,
                    stored=stored.get(group, {}).get(index),
                    restored=self.destination.restored_of(index),
                    survey=survey,
                    # The start offset of a share group also passes the jobs that were deleted before they ran.
                    trusts_current=was_emptied and group not in share_groups,
                )
                if after is not None:
                    rows.append(seek_row(group, TopicPartition(self.destination.name, index), before, after))
        return rows

    def summary(self) -> RestoredTopic:
        return RestoredTopic(
            name=self.destination.name,
            source_name=self.topic.name,
            partitions=len(self._indexes),
            replication_factor=self.destination.replicas,
            records=sum(survey.records for survey in self._surveys),
            size=sum(survey.size for survey in self._surveys),
            resumed_records=sum(map(len, self.destination.restored.values())),
            configs=self._settings,
            retention_held=self._retention_held,
        )

    async def check_unchanged(self) -> None:
        """Refuse a topic that has grown while the backup was read."""
        for index in self.destination.restored:
            await self._check_end(index)

    async def write(self, on_progress: OnProgress, *, moment_ms: int, at_ms: int | None) -> None:
        """Create the topic, append the records that it lacks, and give it its settings."""
        destination = self.destination
        temporary = self._while_restoring()
        checkpoint = Checkpoint(
            topic_id=await destination.create(temporary, len(self._indexes)),
            source_topic_id=self.topic.topic_id,
            moment_ms=moment_ms,
            at_ms=at_ms,
            inherited=destination.inherited,
            own=destination.own,
        )
        await destination.write_checkpoint(checkpoint)
        await destination.configure(temporary)
        producer = await new_producer_id(destination.cluster, destination.name)
        # Consumers and mirrors of the topic may be sized for its largest batch.
        batch_bytes = int((destination.inherited | self._settings).get("max.message.bytes", BATCH_BYTES_MAX))
        for index in self._indexes:
            await self._check_end(index)
            partition = TopicPartition(destination.name, index)
            end_offset = destination.restored_of(index).stop
            appender = Appender(
                destination.cluster, producer, partition, end_offset=end_offset, batch_bytes=batch_bytes
            )
            await self._append(index, appender, on_progress)
        await destination.configure(dict.fromkeys(temporary) | self._settings)

    async def _leave_out_refused(self, stored: Mapping[str, str], given: Mapping[str, str]) -> None:
        """Find the settings that this cluster lacks, such as a key index on Apache Kafka, or tiered storage."""
        partitions = len(self._indexes)
        self._settings = {}
        for name, value in stored.items():
            if name in given:
                continue
            refusal = await self.destination.refusal_of(self._settings | {name: value}, partitions)
            if refusal is None:
                self._settings[name] = value
            else:
                self.notices.append(f"{name}={value} of {self.topic.name} is not restored: {refusal.message}")
        self._settings |= given
        if (refusal := await self.destination.refusal_of(self._settings, partitions)) is not None:
            raise BackupError(f"the cluster refuses the settings: {refusal.message}", "correct the -c options.")

    def _while_restoring(self) -> dict[str, str]:
        return rules.while_restoring(self._settings, {*self.destination.inherited, *self.destination.own})

    async def _check_end(self, index: int) -> None:
        if await self.destination.end_offset(index) != self.destination.restored_of(index).stop:
            raise other_producer_error(TopicPartition(self.destination.name, index))

    async def _append(self, index: int, appender: Appender, on_progress: OnProgress) -> None:
        skipped = len(self.destination.restored_of(index))
        if skipped == self._surveys[index].records:
            on_progress(skipped, self._surveys[index].size)
            return
        async with aclosing(self._source.batches(TopicPartition(self.topic.name, index))) as batches:
            async for batch in batches:
                await appender.append(map(self._rewritten, batch.records[skipped:]), batch.codec)
                skipped = max(skipped - len(batch.records), 0)
                on_progress(len(batch.records), batch.size)
        await appender.flush()

    def _rewritten(self, record: Record) -> Record:
        if record.headers and self._has_key_index:
            # A condition that was stored before the topic had its index would be checked now.
            record = record._replace(headers=rename_unchecked(record.headers))
        return self.schemas.renamed(record)
