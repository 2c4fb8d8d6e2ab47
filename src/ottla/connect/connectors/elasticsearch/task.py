"""Writes actions in bulk requests, and settles the result of each one."""

import math
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from ottla.connect.api import (
    BadRecordError,
    PermanentError,
    RetriableError,
    SinkContext,
    SinkRecord,
    TopicPartition,
    Values,
)
from ottla.connect.api.connector_settings import ERRORS_TOLERANCE
from ottla.connect.connectors.changes.errors import TableError, describe_record
from ottla.connect.connectors.changes.keyless import KeylessEvents
from ottla.connect.connectors.changes.rebuilding.held_tables import HeldTables
from ottla.connect.connectors.changes.rebuilding.rebuild import Input
from ottla.connect.connectors.changes.rebuilding.records import change_of
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.changes.unchanged import PLACEHOLDER
from ottla.connect.connectors.elasticsearch import settings
from ottla.connect.connectors.elasticsearch.actions import Action, Actions, Layout
from ottla.connect.connectors.elasticsearch.cluster import Cluster, Item, RequestError, UnavailableError
from ottla.connect.connectors.elasticsearch.conflicts import Conflicts, describe_loss
from ottla.connect.connectors.elasticsearch.copies import Copies
from ottla.connect.connectors.elasticsearch.incomplete import MARKER, IncompleteDocuments
from ottla.connect.connectors.elasticsearch.indexes import Indexes
from ottla.connect.connectors.elasticsearch.ownership import state_in
from ottla.connect.connectors.elasticsearch.rebuilding import IndexTarget, Tools
from ottla.connect.connectors.elasticsearch.replaced_topics import ReplacedTopics
from ottla.connect.connectors.http_sinks.resumable import ResumableTask
from ottla.model.backoff import backoff_delay
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

_BACKOFF_MS_MAX: Final = 60_000
RETRY_SECONDS: Final = 5.0
"""How long a held index waits before its records are tried again."""
_REQUESTS_PER_PUT: Final = 8
_READS_MAX: Final = 100
"""The documents of a batch whose unchanged values are read. Those values are large."""


class BulkTask(ResumableTask[Action]):
    """All records of a ``put`` are written when it returns."""

    def __init__(self, config: Values, context: SinkContext, layout: Layout, cluster: Cluster) -> None:
        super().__init__(context)
        self.records_max = _REQUESTS_PER_PUT * config[settings.BATCH_SIZE]
        self._config = config
        self._cluster = cluster
        self._actions = Actions(config, layout, context.partition_counts)
        self._replaced = ReplacedTopics(context)
        new_indexes = partial(
            Indexes, cluster, layout, self._replaced, compact_maps=config[settings.COMPACT_MAP_ENTRIES]
        )
        self._indexes = new_indexes()
        self._tools = Tools(
            context=context,
            cluster=cluster,
            actions=self._actions,
            new_indexes=new_indexes,
            merged_fields={} if config[settings.WRITE_METHOD] == "upsert" else None,
        )
        placeholder = config[PLACEHOLDER]
        self._held = HeldTables(
            self, Input(context=context, read=self._changes, placeholder=placeholder, backoff_seconds=RETRY_SECONDS)
        )
        self._copies = Copies(context, cluster, self._indexes, self._held)
        skips_bad_records = config[settings.DROP_INVALID_MESSAGE] or config[ERRORS_TOLERANCE] == "all"
        self._keyless = KeylessEvents(lambda topic: self._actions.ids(topic) == "record.key" and not skips_bad_records)
        can_replay = config[settings.BEHAVIOR_ON_VERSION_CONFLICT] in ("ignore", "warn")
        self._incomplete = IncompleteDocuments(cluster, can_replay=can_replay)
        self._can_replay = can_replay
        self._conflicts = Conflicts(context)
        self._losses: dict[str, str] = {}
        """For the status, by index."""
        self._other_retries = 0
        """Of the requests for held indexes. Unlike ``retries``, they continue no put."""

    def assigned(self, offsets: Mapping[TopicPartition, int]) -> Mapping[TopicPartition, int]:
        self._incomplete.notices.release(offsets)
        self._keyless.release(offsets)
        self._held.assigned(offsets)
        self._copies.forget()
        self._indexes.prepare_again()
        self._conflicts = Conflicts(self.context)
        return offsets

    def missed(self, partition: TopicPartition, offsets: range) -> None:
        if self._config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete" and self._can_replay:
            self._held.missed(partition, offsets)

    def put(self, records: Sequence[SinkRecord]) -> None:
        if not self.retries:
            with self._outside_of_steps():
                self._held.note_records(records)
        super().put(records)

    def plan(self, records: Sequence[SinkRecord]) -> Iterator[Action]:
        on_null = self._config[settings.BEHAVIOR_ON_NULL_VALUES]
        for record in self._keyless.others(records):
            if record.value is None and on_null != "delete":
                if on_null == "fail":
                    self.report(
                        record, ValueError("the value is null: set behavior.on.null.values to ignore or delete")
                    )
                continue
            try:
                action = self._actions.of(record)
            except (ValueError, TypeError) as error:
                self._reject(record, error, "warn" if self._config[settings.DROP_INVALID_MESSAGE] else "fail")
            else:
                if action is not None:
                    yield action

    def step(self) -> None:
        batch: list[Action] = []
        items: list[Item] = []
        try:
            if not (batch := self._admitted(self._next_batch())):
                return
            for action in batch:
                if MARKER in self._indexes.prepare(action):
                    self._incomplete.watch(action.index)
            if self._indexes.with_whole_events:
                batch = [self._in_form_of_index(action) for action in batch]
            completed = self._incomplete.completed([self._indexes.fitted(action) for action in batch])
            items = self._cluster.bulk([action.lines for action in completed])
            self._copies.confirm(batch)
            self._settle(batch, items)
        except (BadRecordError, RequestError) as error:
            if any(action.id is None and item.error is None for action, item in zip(batch, items, strict=False)):
                raise PermanentError(f"{error}; each restart would duplicate documents without an id") from error
            raise
        except UnavailableError as error:
            raise self._after_outage(error) from None

    def flush(self, offsets: Mapping[TopicPartition, int], *, closing: bool) -> Mapping[TopicPartition, int]:
        if not (closing or self.pending):
            with self._outside_of_steps():
                self._held.recover(offsets)
        self._incomplete.check()
        notices = self._incomplete.notices
        lines = [*notices.lines, *self._indexes.narrow_fields.values(), *self._actions.unapplied.values()]
        lines += [*self._replaced.lines.values(), *self._losses.values()]
        status = "; ".join(self._held.lines + lines + self._keyless.lines)
        self.context.waiting(status or None, kind="stalled" if self._held.is_stalled else "warning")
        return self._keyless.committable(notices.committable(self._held.committable(offsets)))

    def rebuild(self, topic: str) -> None:
        """Begin to replace a topic's index by the rows that it has. Raises ``TableError`` if the sink may not."""
        for index in self._held.force_rebuild(topic):
            self._copies.forget(index)

    def close(self) -> None:
        self._held.close()
        self._cluster.close()

    def can_rebuild(self, table: str) -> bool:
        mapping = self._cluster.mapping(table)
        return mapping is None or state_in(mapping) is not None

    def open_target(self, table: str, reason: str) -> IndexTarget:
        return IndexTarget(table, reason, self._copies.generation(table), self._tools)

    def forget(self, table: str) -> None:
        self._copies.forget(table)

    def write_again(self, table: str, records: Sequence[SinkRecord]) -> None:
        self.pending = deque(action for action in self._valid_actions(records) if action.index == table)
        try:
            while self.pending:
                self.step()
        finally:
            self.pending.clear()

    def _after_outage(self, error: UnavailableError) -> Exception:
        """Return the error that has the worker try again, unless ``max.retries`` are used up."""
        retries = self.retries + self._other_retries
        if retries >= self._config[settings.MAX_RETRIES]:
            return error
        backoff_ms = backoff_delay(retries, initial=self._config[settings.RETRY_BACKOFF_MS], longest=_BACKOFF_MS_MAX)
        return RetriableError(str(error), backoff_ms=backoff_ms)

    @contextmanager
    def _outside_of_steps(self) -> Iterator[None]:
        """Apply ``max.retries`` to requests that ``put`` does not count."""
        try:
            yield
        except (UnavailableError, RetriableError) as error:
            failure = self._after_outage(error) if isinstance(error, UnavailableError) else error
            self._other_retries += 1
            raise failure from None
        self._other_retries = 0

    def _valid_actions(self, records: Sequence[SinkRecord]) -> Iterator[Action]:
        """Yield the actions of records that are read again. The others were reported the first time."""
        deletes = self._config[settings.BEHAVIOR_ON_NULL_VALUES] == "delete"
        for record in records:
            with suppress(ValueError, TypeError, LookupError):
                if (record.value is not None or deletes) and (action := self._actions.of(record)) is not None:
                    yield action

    def _changes(self, records: Sequence[SinkRecord]) -> tuple[list[Change], int]:
        changes = [
            change_of(action.envelope or action.record, action.index, action.record.value, action.schema)
            for action in self._valid_actions(records)
            if action.is_rebuildable
        ]
        if (merged := self._tools.merged_fields) is not None:
            for index, layout in {(change.table, change.layout) for change in changes}:
                merged.setdefault(index, set()).update(field.name for field in layout.fields)
        return changes, len(records) - len(changes)

    def _admitted(self, batch: list[Action]) -> list[Action]:
        """Return the actions of a batch that are to be written now, and remove the others from the pending ones."""
        admitted = list(filter(self._copies.admits, batch))
        if len(admitted) < len(batch):
            for _ in batch:
                self.pending.popleft()
            self.pending.extendleft(reversed(admitted))
        return admitted

    def _next_batch(self) -> list[Action]:
        room = math.inf if self._config[settings.BULK_SIZE_BYTES] < 0 else self._config[settings.BULK_SIZE_BYTES]
        batch: list[Action] = []
        documents: set[tuple[str, str | None]] = set()
        incomplete = 0
        for action in self.pending:
            # Unchanged values are read before the batch is written, so they must not come from the batch itself.
            if action.unchanged and ((action.index, action.id) in documents or incomplete == _READS_MAX):
                break
            if action.unchanged:
                incomplete += 1
            documents.add((action.index, action.id))
            room -= len(action.lines)
            if batch and (room < 0 or len(batch) == self._config[settings.BATCH_SIZE]):
                break
            batch.append(action)
        return batch

    def _in_form_of_index(self, action: Action) -> Action:
        if action.envelope is None or action.index not in self._indexes.with_whole_events:
            return action
        return self._actions.of(action.envelope, unwraps=False) or action

    def _settle(self, batch: list[Action], items: list[Item]) -> None:
        """Remove a batch from the pending actions, except for those that have to be sent again."""
        again: list[Action] = []
        delayed: set[tuple[str, str | None]] = set()
        cause, conflicts = "", 0
        relaxed = self._relax_fields(batch, items)
        self._count_lost(batch, items)
        for action, item in zip(batch, items, strict=True):
            self.pending.popleft()
            outcome = item.outcome
            if outcome == "failed":
                raise RequestError(f"cannot write to {action.index}: {item.status} {item.error}")
            # An upsert only conflicts with a concurrent writer, and then it has not been applied.
            if outcome == "retriable" or (outcome == "conflict" and action.is_ordered):
                cause = f"{action.index}: {item.status} {item.error}"
                delayed.add((action.index, action.id))
                again.append(action)
            elif relaxed and action.is_captured and (action.index, item.rejected_field) in relaxed:
                delayed.add((action.index, action.id))
                again.append(action)
            elif action.is_ordered and (action.index, action.id) in delayed:
                again.append(action)  # The retry of an earlier action would overwrite it.
            elif outcome == "conflict" and self._config[settings.BEHAVIOR_ON_VERSION_CONFLICT] == "ignore":
                conflicts += 1
            elif outcome == "malformed" and self._holds_index(action):
                self._hold(action, item)
            elif outcome != "written":
                setting = (
                    settings.BEHAVIOR_ON_VERSION_CONFLICT
                    if outcome == "conflict"
                    else settings.BEHAVIOR_ON_MALFORMED_DOCUMENTS
                )
                self._reject(action.record, ValueError(f"{action.index}: {item.error}"), self._config[setting])
        if conflicts:
            log.info("documents already have this or a later version", connector=self.context.name, count=conflicts)
        self.pending.extendleft(reversed(again))
        if cause:
            if len(again) < len(batch):
                # A cluster that accepts a part of each request is slow, not unavailable.
                self.retries = 0
                self._other_retries = 0
            raise UnavailableError(cause)

    def _count_lost(self, batch: list[Action], items: list[Item]) -> None:
        """Count the ignored conflicts that are not from a replay."""
        ignores = self._config[settings.BEHAVIOR_ON_VERSION_CONFLICT] == "ignore"
        if not ignores or self._config[settings.EXTERNAL_VERSION_HEADER]:
            return
        for action in self._conflicts.unexplained(batch, items):
            self._losses[action.index] = describe_loss(action.index)
            self.drop(action.record, ValueError(self._losses[action.index]), "version conflict")

    def _holds_index(self, action: Action) -> bool:
        """Return True if a rejected document stops its index, instead of being skipped or failing the task."""
        is_fatal = (
            self._config[settings.BEHAVIOR_ON_MALFORMED_DOCUMENTS] == "fail" and self._config[ERRORS_TOLERANCE] != "all"
        )
        return is_fatal and action.is_captured and action.id is not None and self._can_replay

    def _hold(self, action: Action, item: Item) -> None:
        problem = f"{describe_record(action.record)} cannot be written: {item.error}"
        if action.is_rebuildable:
            problem += ": delete the index, and the sink builds a new one"
        problem += " (errors.tolerance=all would skip the record)"
        self._held.hold(TableError(action.index, problem), action.record)

    def _relax_fields(self, batch: list[Action], items: list[Item]) -> set[tuple[str, str]]:
        """Return the fields, with their indexes, that have rejected a captured row and accept it now."""
        rejecting = {
            (action.index, name)
            for action, item in zip(batch, items, strict=True)
            if action.is_captured and (name := item.rejected_field) is not None
        }
        return {(index, name) for index, name in rejecting if self._indexes.relax(index, name)}

    def _reject(self, record: SinkRecord, error: Exception, behavior: str) -> None:
        """Skip a record or fail. A skipped record goes to the dead letter queue if there is one."""
        if behavior in ("fail", "report") or self._config[ERRORS_TOLERANCE] == "all":
            self.report(record, error)
        else:
            self.drop(record, error, "rejected")
        if behavior == "warn":
            self.log_skipped(record, str(error))
