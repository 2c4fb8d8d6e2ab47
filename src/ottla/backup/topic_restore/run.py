"""The steps of restoring topics into a running cluster, in their order."""

import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.backup.cut import CutError, Target, moment_text
from ottla.backup.deviations import Deviation, deviations_of
from ottla.backup.errors import BackupError
from ottla.backup.journal import Journal
from ottla.backup.offline import omissions_with
from ottla.backup.restore.selection import select
from ottla.backup.rows import TopicsReport
from ottla.backup.store import BackupStore
from ottla.backup.topic_restore.clients import Clients
from ottla.backup.topic_restore.destination import Destination
from ottla.backup.topic_restore.groups import ClusterGroups, move_groups, read_groups, stored_positions
from ottla.backup.topic_restore.lost_records import lost_offsets
from ottla.backup.topic_restore.moments import TopicHistories
from ottla.backup.topic_restore.schemas import Registry, TopicSchemas, stored_registry
from ottla.backup.topic_restore.source import Source, cut_source
from ottla.backup.topic_restore.topic import OnProgress, TopicRestore
from ottla.model.delays import belongs_to, queue_of
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.monitoring.jobs import RunningSink
from ottla.operations.findings import shown_names
from ottla.operations.rows import SeekRow
from ottla.registry.store.records import TOPIC as SCHEMAS_TOPIC

_ABOUT_RECORDS: Final = re.compile(r"\b(records|offsets|transactions?)\b")
"""Omissions are stored as sentences. Those about users and settings do not concern a running cluster."""


class Request(Struct, frozen=True, kw_only=True):
    names: Mapping[str, str]
    """The name that each topic of the backup gets."""
    at_ms: int | None = None
    replicas: int | None = None
    configs: Mapping[str, str] = {}
    apply_retention: bool = False
    without_schemas: bool = False
    schemas_topic: str | None = None
    """The topic of the cluster's registry, if it is not called as in the backup."""
    with_groups: bool | None = None
    """None moves the groups of the topics that keep their names."""


class TopicsRestore(Struct, frozen=True, kw_only=True):
    """A restore that has passed its checks."""

    plan: TopicsReport
    readers: Mapping[str, Sequence[str]]
    """For each topic that has any, the running groups that would consume the restored records as new ones."""
    share_groups: Collection[str]
    deviations: Sequence[Deviation]
    at_ms: int | None
    topics: Sequence[TopicRestore]
    registry: Registry

    @property
    def has_begun(self) -> bool:
        return any(topic.destination.checkpoint is not None for topic in self.topics)

    async def run(self, on_progress: OnProgress) -> TopicsReport:
        """Write the schemas, the records and the groups' offsets. After an error, the same request continues."""
        for topic in self.topics:
            await topic.check_unchanged()
        if self.plan.schemas:
            await self.registry.write([topic.schemas for topic in self.topics])
        for topic in self.topics:
            await topic.write(on_progress, moment_ms=self.plan.moment_ms, at_ms=self.at_ms)
        rows = [row for row in self.plan.group_offsets if row.group not in self.plan.unmoved_groups]
        errors = await move_groups(self.registry.clients.admin, rows, self.share_groups)
        for topic in self.topics:
            await topic.destination.remove_checkpoint()
        refusals = (f"the offsets of {group} are not committed: {reason}" for group, reason in errors.items())
        return replace(
            self.plan,
            is_dry_run=False,
            unmoved_groups=(*self.plan.unmoved_groups, *errors),
            notices=(*self.plan.notices, *refusals),
        )


async def prepare_restore(
    store: BackupStore,
    clients: Clients,
    request: Request,
    on_progress: OnProgress,
    sinks: Sequence[RunningSink] | None = (),
) -> TopicsRestore:
    """Check the cluster, and read the topics in the backup. Nothing is written. Raises ``OperationError``.

    ``sinks`` is None if it is not known which are running.
    """
    _check_names((*request.names, *request.names.values()))
    journal = await store.read_journal(skip_damaged=True)
    histories = TopicHistories(journal.points, list(request.names))
    destinations = {
        name: await Destination.inspect(clients.admin, clients.cluster, new_name, request.replicas)
        for name, new_name in request.names.items()
    }
    moment_ms, notices = _choose_moment(histories, list(destinations.values()), request.at_ms)
    target, source = await _cut(store, journal, moment_ms, list(request.names))
    notices += map(str, journal.damaged_entries.values())
    notices += omissions_of_records(omissions_with(target.point, target.topics))
    notices += (*target.notices, *source.plan.notices)
    stored = await stored_registry(source)
    topics = []
    for name, destination in destinations.items():
        topic = TopicRestore(source, source.topics[name], destination, TopicSchemas(stored, name, destination.name))
        await topic.choose_settings(request.configs)
        topics.append(topic)
        if any(belongs_to(other, name) for other in source.topics.keys() - request.names.keys()):
            notices.append(
                f"the delayed jobs and waiting retries of {name} are not restored; "
                f"`ottla backup restore --topic {name}` writes a data directory that has them"
            )
        if request.at_ms is None:
            notices += histories.predecessor_notices(name, topic.topic.topic_id)
            if lost := lost_offsets(journal.points, moment_ms, topic.topic):
                notices.append(f"{name} lacks {lost:,} or more later offsets that were deleted before they were copied")
    groups = await read_groups(clients.admin, list(request.names.values()), sinks)
    notices += groups.notices()
    rows: list[SeekRow] = []
    for topic in topics:
        rows += await _survey(topic, source, groups, request, on_progress)
        kept = None if request.apply_retention else request.configs
        topic.hold_retention(kept, moment_ms=target.moment_ms, now_ms=time.time_ns() // 1_000_000)
    schemas_topic = request.schemas_topic or source.schemas_topic or SCHEMAS_TOPIC
    registry = Registry(clients, schemas_topic, stored)
    versions = [] if request.without_schemas else await registry.plan([topic.schemas for topic in topics])
    for topic in topics:
        await topic.check_restored(clients)
        notices += (*topic.notices, *(() if request.without_schemas else topic.schemas.notices()))
    plan = TopicsReport(
        moment_ms=target.moment_ms,
        is_dry_run=True,
        topics=tuple(topic.summary() for topic in topics),
        schemas=tuple(versions),
        group_offsets=tuple(rows),
        unmoved_groups=tuple(sorted(filter(groups.is_in_use, {row.group for row in rows}))),
        notices=tuple(notices),
    )
    readers = {topic.destination.name: found for topic in topics if (found := _readers(topic, source, groups))}
    return TopicsRestore(
        plan=plan,
        readers=readers,
        share_groups=groups.share_groups(source.plan),
        deviations=deviations_of(source.plan.deviations),
        at_ms=request.at_ms,
        topics=topics,
        registry=registry,
    )


def omissions_of_records(omissions: Iterable[str]) -> list[str]:
    """Return those of a restore point that can concern restored topics and their groups."""
    return [omission for omission in omissions if _ABOUT_RECORDS.search(omission)]


def _check_names(names: Sequence[str]) -> None:
    """Refuse the topics that cannot be produced to a running cluster."""
    if internal := sorted(INTERNAL_TOPICS.intersection(names)):
        fix = "`ottla backup restore` restores a whole cluster."
        raise BackupError(f"only a broker can write {shown_names(internal)}", fix)
    for name in names:
        if (queue := queue_of(name)) is not None:
            # The progress of movers and workers does not hold for the new offsets, so jobs would be repeated.
            fix = f"`ottla backup restore --topic {queue}` writes a data directory that has them."
            raise BackupError(f"{name} is for delayed jobs or retries, which a running cluster cannot take back", fix)


def _choose_moment(
    histories: TopicHistories, destinations: Sequence[Destination], at_ms: int | None
) -> tuple[int, list[str]]:
    """Return the moment, and notices. An unfinished restore keeps its own, although the backup may have grown."""
    moment_ms = None
    for destination in destinations:
        if (begun := destination.checkpoint) is None:
            continue
        if at_ms not in (None, begun.at_ms, begun.moment_ms) or moment_ms not in (None, begun.moment_ms):
            at = moment_text(begun.moment_ms)
            fix = f"continue it with --at {at}, or delete the topic."
            raise BackupError(f"{destination.name} has the records of an unfinished restore as of {at}", fix)
        moment_ms = begun.moment_ms
    if moment_ms is not None:
        return moment_ms, []
    return histories.newest_common_moment() if at_ms is None else (at_ms, [])


async def _cut(store: BackupStore, journal: Journal, moment_ms: int, names: Sequence[str]) -> tuple[Target, Source]:
    try:
        target = (await select(store, journal, moment_ms, names)).target
        return target, await cut_source(store, journal, target, names)
    except CutError as error:
        raise BackupError(str(error), error.fix) from None


async def _survey(
    topic: TopicRestore, source: Source, groups: ClusterGroups, request: Request, on_progress: OnProgress
) -> list[SeekRow]:
    """Read a topic's records. Return where its groups continue."""
    keeps_name = topic.destination.name == topic.topic.name
    with_groups = keeps_name if request.with_groups is None else request.with_groups
    stored = stored_positions(source.plan, topic.topic.name) if with_groups else {}
    # An offset that is left from an earlier topic with this name is wrong in any case, unless the user keeps it.
    current = {} if request.with_groups is False else groups.positions(topic.destination.name)
    await topic.survey([stored, current], on_progress)
    return topic.group_offsets(current=current, stored=stored, share_groups=groups.share_groups(source.plan))


def _readers(topic: TopicRestore, source: Source, groups: ClusterGroups) -> list[str]:
    name = topic.destination.name
    former = set(groups.positions(name))
    if name == topic.topic.name:
        former.update(stored_positions(source.plan, name))
    return groups.readers(name, former)
