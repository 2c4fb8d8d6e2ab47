"""What a command needs in the cluster before it is written, and what it leaves to delete: topics, schemas, offsets.

Everything is checked before anything is created. All functions raise ``SqlError`` and ``KafkaError``.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from ottla.client import ErrorCode, KafkaError, NewTopic, TopicMetadata, TopicPartition
from ottla.formats.contracts import rules
from ottla.formats.registry_client import RegistryClientError, topic_subject
from ottla.runtime.logging import get_logger
from ottla.sql.errors import SqlError
from ottla.sql.execution.cluster import Cluster, replicas_of
from ottla.sql.formats.layout import layouts_of, registered_layouts, uses_registry
from ottla.sql.formats.serdes import check_writer_schemas, writer_schemas
from ottla.sql.metastore.inference import check_given_schemas
from ottla.sql.metastore.options import TopicOptions
from ottla.sql.operators.topology import topology_of
from ottla.sql.plan import steps
from ottla.sql.plan.commands import Query
from ottla.sql.plan.relation import Relation
from ottla.streams.runtime.settings import RECORD_BYTES_MAX
from ottla.streams.runtime.topics import create_with_size_limits

log = get_logger(__name__)

DEFAULT_RETENTION_MS: Final = 7 * 86_400_000
"""Kafka's default. The topic of a windowed table is kept longer if its windows are."""
DEFAULT_MESSAGE_BYTES_MAX: Final = 1_048_588
"""Kafka's default for ``max.message.bytes``."""
CONTRACT_LOOKUP_SECONDS: Final = 3.0


async def provide_source(source: Relation, options: TopicOptions, cluster: Cluster) -> None:
    """Provide for CREATE STREAM or TABLE. It creates a missing topic if it says with how many partitions."""
    topic = (await cluster.find_topics(source.topic)).get(source.topic)
    if topic is not None:
        await _check_topic(topic, options, cluster)
    elif options.partitions is None:
        raise SqlError(f"topic {source.topic!r} does not exist; to create it, add PARTITIONS=1 to WITH")
    if not source.read_only:
        await _register_first_schemas(source, cluster)
    if topic is None:
        config = _topic_config(source, options.cleanup_policy, options.retention_ms)
        await _create_topic(NewTopic(source.topic, options.partitions or 1, options.replicas or -1, config), cluster)


async def provide_sink(query: Query, options: TopicOptions, cluster: Cluster) -> None:
    """Provide for a query that writes a topic. A new one has the partitions, replicas and retention of its source."""
    sink, sources, late_topic = query.sink, query.plan.sources, query.plan.late_topic
    assert sink is not None
    names = [relation.topic for relation in (*sources, sink)]
    topics = await cluster.find_topics(*names, *([] if late_topic is None else [late_topic]))
    for relation in (*sources, sink) if query.kind == "INSERTQUERY" else sources:
        if relation.topic not in topics:
            raise topic_gone(relation)
    topology_of(query, "check")  # A query that cannot be built must leave no topic behind.
    if sink.topic in topics:
        await _check_topic(topics[sink.topic], options, cluster)
    if late_topic is not None and late_topic in topics:
        await _check_late_topic(late_topic, cluster)
    await check_given_schemas(sink, cluster.schemas)
    await _check_contracts(sink, cluster)
    await register_schemas(sink, cluster)
    if sink.topic not in topics:
        left = topics[sources[0].topic]
        retention_ms = _window_retention_ms(query.plan) if options.retention_ms is None else options.retention_ms
        if options.retention_ms is None and (sink.kind == "STREAM" or sink.window is not None):
            retention_ms = _longer(retention_ms, await _own_retention_ms(left.name, cluster))
        config = _topic_config(sink, options.cleanup_policy, retention_ms)
        config |= await _size_config(sources, cluster)
        partitions, replicas = options.partitions or len(left.partitions), options.replicas or replicas_of(left)
        await _create_topic(NewTopic(sink.topic, partitions, replicas, config), cluster)
    await provide_late_topic(query, cluster)


async def provide_late_topic(query: Query, cluster: Cluster) -> None:
    """Create the topic for a query's late rows if it is missing, with the partitions and replicas of its result.

    Late rows keep their timestamps, so it has the longest retention of the query's topics, if that exceeds the default.
    """
    if (name := query.plan.late_topic) is None or query.sink is None:
        return
    topics = await cluster.find_topics(*query.topics)
    if name not in topics and (result := topics.get(query.sink.topic)) is not None:
        longest_ms = _longer(DEFAULT_RETENTION_MS, *[await _own_retention_ms(topic, cluster) for topic in topics])
        config = _stated_config("delete", None if longest_ms == DEFAULT_RETENTION_MS else longest_ms)
        late = NewTopic(name, len(result.partitions), replicas_of(result), config)
        await create_with_size_limits(cluster.admin, [late], {name: RECORD_BYTES_MAX})


async def register_schemas(relation: Relation, cluster: Cluster) -> None:
    """Register the schemas with which a relation is written. Repeat it: a cached id may have been deleted."""
    for schema in writer_schemas(relation):
        await cluster.schemas.fetch(schema)


async def result_retention_ms(query: Query, cluster: Cluster) -> int | None:
    """Return after how long a result is deleted by its timestamp; None if it is not, or if that is unknown."""
    if query.sink is None:
        return None
    try:
        config = {entry.name: entry.value or "" for entry in await cluster.admin.describe_config(query.sink.topic)}
    except KafkaError:
        return None
    if "delete" not in config.get("cleanup.policy", "") or config.get("message.timestamp.type") == "LogAppendTime":
        return None
    retention_ms = int(config.get("retention.ms") or -1)
    return retention_ms if retention_ms >= 0 else None


async def skip_history(query: Query, group: str, cluster: Cluster) -> None:
    """Commit the end offsets of a new query's streams: it reads exactly what is written after its statement."""
    names = [source.topic for source in query.plan.sources if source.kind == "STREAM"]
    ends = {
        TopicPartition(topic.name, number): end
        for topic in (await cluster.admin.describe_topics(names) if names else ())
        for number, (_, end) in (await cluster.admin.offsets(topic)).items()
    }
    for error in (await cluster.admin.alter_group_offsets(group, ends)).values() if ends else ():
        if error is not None:
            raise error


async def has_records(name: str, cluster: Cluster) -> bool:
    """Return True if a topic exists, and is not empty."""
    topic = (await cluster.find_topics(name)).get(name)
    return topic is not None and any(end > start for start, end in (await cluster.admin.offsets(topic)).values())


async def delete_topic(relation: Relation, cluster: Cluster) -> None:
    """Delete the topic of a dropped relation, and soft-delete its subjects."""
    error = (await cluster.admin.delete_topics([relation.topic]))[relation.topic]
    if error is not None and error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        raise SqlError(f"{relation.name} was dropped, but its topic {relation.topic!r} is still there: {error}")
    await delete_subjects(relation, cluster)


async def delete_subjects(relation: Relation, cluster: Cluster) -> None:
    """Soft-delete the subjects of a relation whose topic is deleted."""
    for layout in registered_layouts(relation):
        subject = topic_subject(relation.topic, layout.part)
        try:
            await cluster.schemas.delete(subject)
        except SqlError as refusal:
            raise SqlError(
                f"{relation.name} was dropped, but its subject {subject!r} is still there: {refusal}"
            ) from None


async def kept_retention_ms(plan: steps.Plan, topic: str, cluster: Cluster) -> int | None:
    """Return the retention that is set on a topic, if any, but at least that of a plan's windows."""
    own_ms = await _own_retention_ms(topic, cluster)
    return None if own_ms is None else _longer(own_ms, _window_retention_ms(plan))


def topic_gone(relation: Relation) -> SqlError:
    return SqlError(f"topic {relation.topic!r} of {relation.name} no longer exists")


async def _register_first_schemas(source: Relation, cluster: Cluster) -> None:
    """Register schemas under the subjects that have none from the topic's producers.

    A registry that is read-only or unreachable does not reject the statement: reading needs no registration, and each
    INSERT registers again.
    """
    try:
        for schema in writer_schemas(source):
            if await cluster.schemas.find(schema.subject, None) is None:
                check_writer_schemas(source)
                await cluster.schemas.fetch(schema)
    except SqlError as error:
        if not isinstance(error.__cause__, RegistryClientError):
            raise
        log.warning("the schemas of a source were not registered", source=source.name, reason=error)


async def _check_contracts(sink: Relation, cluster: Cluster) -> None:
    """Refuse a format without a schema where the topic's subject has rules, which it would bypass.

    Such formats do not need the registry, so one that cannot be asked does not reject the statement.
    """
    for layout in layouts_of(sink):
        if uses_registry(layout.format) or not cluster.schemas.has_registry:
            continue
        subject = topic_subject(sink.topic, layout.part)
        if (found := await _write_rule(subject, cluster, is_optional=True)) is not None:
            schema_id, rule = found
            raise SqlError(
                f"{layout.option} would bypass rule {rule!r} of the subject {subject}; write the "
                f"format of its schema with {layout.part.upper()}_SCHEMA_ID={schema_id}, or another topic"
            )


async def check_contracts_kept(old: Relation, new: Relation, cluster: Cluster) -> None:
    """Refuse to move a result to a topic whose subject lacks the rules of its old one.

    If either has a registered schema, a registry that cannot be asked rejects the statement.
    """
    registered = {
        layout.part for relation in (old, new) for layout in layouts_of(relation) if uses_registry(layout.format)
    }
    for layout in layouts_of(new):
        if layout.format.schema_id is not None or not cluster.schemas.has_registry:
            continue
        old_subject = topic_subject(old.topic, layout.part)
        new_subject = topic_subject(new.topic, layout.part)
        found = await _write_rule(old_subject, cluster, is_optional=layout.part not in registered)
        if found is not None and await _write_rule(new_subject, cluster, is_optional=False) is None:
            _, rule = found
            raise SqlError(
                f"the new topic of {new.name} would bypass rule {rule!r} of the subject {old_subject}; register its "
                f"schema with the rules under {new_subject} first"
            )


async def _write_rule(subject: str, cluster: Cluster, *, is_optional: bool) -> tuple[int, str | None] | None:
    """Return the id of a subject's latest schema and its first rule for writers, if the registry has one.

    Raises ``SqlError`` if the registry cannot be asked, unless the check ``is_optional``.
    """
    try:
        async with asyncio.timeout(CONTRACT_LOOKUP_SECONDS):
            latest = await cluster.schemas.find(subject, None)
    except (SqlError, TimeoutError) as error:
        if is_optional:
            return None
        reason = str(error) or "the registry has not answered in time"
        raise SqlError(f"the rules of the subject {subject} cannot be checked: {reason}") from error
    if latest is None or not (enabled := rules.steps(latest.rules, "WRITE")):
        return None
    return latest.id, enabled[0].rule.name


async def _check_topic(topic: TopicMetadata, options: TopicOptions, cluster: Cluster) -> None:
    """Check that an existing topic is as a statement wants it. It may have more replicas."""
    name, partitions, replicas = topic.name, len(topic.partitions), replicas_of(topic)
    if options.partitions not in (None, partitions):
        raise SqlError(f"topic {name!r} exists with {partitions} partitions, not {options.partitions}: omit PARTITIONS")
    if options.replicas is not None and options.replicas > replicas:
        raise SqlError(f"topic {name!r} exists with REPLICAS={replicas}, not {options.replicas}: omit REPLICAS")
    wanted = _stated_config(options.cleanup_policy, options.retention_ms)
    for entry in await cluster.admin.describe_config(name) if wanted else ():
        if entry.name in wanted and set(wanted[entry.name].split(",")) != set((entry.value or "").split(",")):
            option = entry.name.upper().replace(".", "_")
            raise SqlError(
                f"topic {name!r} exists with {option}={entry.value}, not {wanted[entry.name]}: omit {option}"
            )


async def _check_late_topic(name: str, cluster: Cluster) -> None:
    for entry in await cluster.admin.describe_config(name):
        if entry.name == "cleanup.policy" and "compact" in (entry.value or ""):
            raise SqlError(f"LATE_TOPIC {name!r} is compacted, but late rows have no key: choose another")


def _window_retention_ms(plan: steps.Plan) -> int | None:
    """Return the retention that a query's own window needs, or else that of a window whose final rows it reads."""
    windows = steps.open_windows(plan.root)
    windows += [step.window for step in steps.walk(plan.root) if isinstance(step, steps.Aggregate) and step.window]
    return next((window.retention_ms for window in windows if window.retention_ms > DEFAULT_RETENTION_MS), None)


async def _own_retention_ms(topic: str, cluster: Cluster) -> int | None:
    return await _own_number(topic, "retention.ms", cluster)


async def _size_config(sources: Iterable[Relation], cluster: Cluster) -> dict[str, str]:
    """Return the setting with which a result accepts the large records that its sources were set up for."""
    limit = 0
    for source in sources:
        with suppress(KafkaError):  # A query does not need the permission to describe configurations.
            limit = max(limit, await _own_number(source.topic, "max.message.bytes", cluster) or 0)
    return {"max.message.bytes": str(limit)} if limit > DEFAULT_MESSAGE_BYTES_MAX else {}


async def _own_number(topic: str, name: str, cluster: Cluster) -> int | None:
    """Return the value of a setting if it is set on the topic itself."""
    for entry in await cluster.admin.describe_config(topic):
        if entry.name == name and entry.value is not None and entry.source_name == "topic":
            return int(entry.value)
    return None


def _longer(*retentions_ms: int | None) -> int | None:
    return -1 if -1 in retentions_ms else max((ms for ms in retentions_ms if ms is not None), default=None)


def _topic_config(relation: Relation, cleanup_policy: str | None, retention_ms: int | None) -> dict[str, str]:
    usual = "delete" if relation.kind == "STREAM" else "compact" if relation.window is None else "compact,delete"
    return _stated_config(cleanup_policy or usual, retention_ms)


def _stated_config(cleanup_policy: str | None, retention_ms: int | None) -> dict[str, str]:
    config = {"cleanup.policy": cleanup_policy, "retention.ms": retention_ms}
    return {name: str(value) for name, value in config.items() if value is not None}


async def _create_topic(topic: NewTopic, cluster: Cluster) -> None:
    result = (await cluster.admin.create_topics([topic]))[topic.name]
    if isinstance(result, KafkaError) and result.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
        raise result
