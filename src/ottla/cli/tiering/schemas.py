"""Find out which schemas a topic in the bucket needs, and add them to the cluster's registry.

They come from the brokers' copy of `_schemas` (``broker.tiered.schema_copies``). They are written to that topic
directly, so no registry has to be running, and one that is follows the topic.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final
from uuid import UUID

from ottla.cli.tiering.segments import StoredSegment
from ottla.cli.tiering.source import StoredTopic, in_batches
from ottla.client import Admin
from ottla.formats.framing import Headers, Part, framed, may_have_prefix, schema_header
from ottla.model.counts import count_text
from ottla.model.machine import Decision
from ottla.operations.errors import OperationError, Warn
from ottla.operations.findings import shown_names
from ottla.records.documents import decode_document
from ottla.records.reader import read_records
from ottla.registry.store.imports import Import, plan_import
from ottla.registry.store.records import TOPIC
from ottla.registry.store.state import State
from ottla.registry.store.subjects import Subjects
from ottla.runtime.object_store import ObjectNotFoundError
from ottla.services.topic_machine import MachineTopic, TopicDriver, TopicRecord
from ottla.tiering.layout import SchemaCopy, schemas_key
from ottla.wire import DecodeError
from ottla.wire.errors import KafkaError

SAMPLED_SEGMENTS: Final = 64
WITHOUT_SCHEMAS: Final = "--without-schemas restores only the records"


async def restore_schemas(
    admin: Admin, clients: Mapping[str, str], source: StoredTopic, *, name: str, dry_run: bool, warn: Warn
) -> None:
    """Give the topic ``name`` the schemas of ``source``. Raise ``OperationError`` if the registry has others there."""
    stored, sampled = await _stored_registry(source), await _sampled_ids(source)

    def plan(target: State) -> Import:
        planned = plan_import(stored, target, topic=source.name, new_topic=name, used=sampled)
        if planned.conflicts:
            raise OperationError(
                f"the records of {source.name} would be read with wrong schemas: {shown_names(planned.conflicts)}",
                f"restore it on a cluster whose registry does not use these yet. {WITHOUT_SCHEMAS}.",
            )
        return planned

    planned = plan(State())
    if planned.unknown:
        warn(
            f"the records seem to have the schema ids {shown_names(planned.unknown)}, but the bucket has no copy of "
            "these schemas. Unless the registry has them, import them with their ids before you read the topic"
        )
    if planned.records and (await admin.find_topics([TOPIC]) or (planned.versions and not dry_run)):
        subjects = Subjects()
        driver = TopicDriver(subjects, MachineTopic(name=TOPIC), clients)

        def command() -> Decision[TopicRecord, Import]:
            latest = plan(subjects.state)
            return Decision(records=() if dry_run else latest.records, response=latest)

        try:
            await driver.start()
            planned = await driver.submit(command)
            plan(subjects.state)  # A registry may have given one of the ids away at the same moment.
        finally:
            await driver.stop()
    if planned.versions:
        done = "would be restored" if dry_run else "restored"
        warn(f"schemas {done} with their ids: {count_text(planned.versions, 'version')}")


async def _stored_registry(source: StoredTopic) -> State:
    """Return the registry of the cluster that has uploaded the topic; an empty one if the bucket has no copy."""
    state = State()
    if source.origin is None:
        return state
    key = schemas_key(source.origin)
    try:
        copy = decode_document(await source.bucket.get_async(key), SchemaCopy)
    except ObjectNotFoundError:
        return state
    except ValueError as error:
        fix = f"put it back from a backup. {WITHOUT_SCHEMAS}."
        raise OperationError(f"{source.bucket.url}/{key} is corrupt: {error}", fix) from None
    for record_key, value in copy.records:
        with suppress(ValueError):  # The registry has skipped it too.
            state.apply(TopicRecord(record_key, value))
    return state


async def _sampled_ids(source: StoredTopic) -> set[int | UUID]:
    """Return the schemas that the first batches of evenly spread segments name."""
    segments = source.segments()
    step = max(1, len(segments) // SAMPLED_SEGMENTS)
    found = await in_batches(_ids_in_first_batch, segments[::-step])
    return set[int | UUID]().union(*found)


async def _ids_in_first_batch(segment: StoredSegment) -> set[int | UUID]:
    ids: set[int | UUID] = set()
    if (batch := await segment.first_batch()) is not None:
        with suppress(KafkaError, DecodeError):  # --verify is what reports a corrupt object.
            for record in read_records(bytes(batch)):
                ids.update(_schema_of("key", record.key, record.headers))
                ids.update(_schema_of("value", record.value, record.headers))
    return ids - {0}


def _schema_of(part: Part, data: bytes | None, headers: Headers) -> Iterator[int | UUID]:
    if data is not None and (may_have_prefix(data) or schema_header(part, headers) is not None):
        with suppress(ValueError):
            yield framed(part, data, headers).schema
