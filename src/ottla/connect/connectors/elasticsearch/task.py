"""Writes actions in bulk requests, and settles the result of each one."""

import math
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final

from ottla.connect.api import BadRecordError, DataType, PermanentError, RetriableError, SinkContext, SinkRecord, Values
from ottla.connect.connectors.elasticsearch.actions import Action, Actions, Layout
from ottla.connect.connectors.elasticsearch.cluster import Cluster, Item, RequestError, UnavailableError
from ottla.connect.connectors.elasticsearch.mappings import index_mapping
from ottla.connect.connectors.elasticsearch.semantic_fields import semantic_fields
from ottla.connect.connectors.http.resumable import ResumableTask
from ottla.model.backoff import backoff_delay
from ottla.runtime.logging import get_logger

log = get_logger(__name__)

_BACKOFF_MS_MAX: Final = 60_000
_REQUESTS_PER_PUT: Final = 8
_SCHEMAS_MAX: Final = 1000
_READS_MAX: Final = 100
"""The documents of a batch whose unchanged values are read. Those values are large."""


class BulkTask(ResumableTask[Action]):
    """All records of a ``put`` are written when it returns."""

    def __init__(self, config: Values, context: SinkContext, layout: Layout, cluster: Cluster) -> None:
        super().__init__(context)
        self.records_max = _REQUESTS_PER_PUT * config["batch.size"]
        self._config, self._layout, self._cluster = config, layout, cluster
        self._actions = Actions(config, layout)
        self._logical_fields = lru_cache(_SCHEMAS_MAX)(self._map_semantic_fields)
        self._prepared: set[tuple[str, bool]] = set()
        """Indexes that exist, and whether that was checked for a record with a schema."""

    def plan(self, records: Sequence[SinkRecord]) -> Iterator[Action]:
        on_null = self._config["behavior.on.null.values"]
        for record in records:
            if record.value is None and on_null != "delete":
                if on_null == "fail":
                    self.report(
                        record, ValueError("the value is null: set behavior.on.null.values to ignore or delete")
                    )
                continue
            try:
                action = self._actions.of(record)
            except (ValueError, TypeError) as error:
                self._reject(record, error, "warn" if self._config["drop.invalid.message"] else "fail")
            else:
                if action is not None:
                    yield action

    def step(self) -> None:
        batch, items = self._next_batch(), []
        try:
            for action in batch:
                self._prepare(action)
            items = self._cluster.bulk(self._lines(batch))
            self._settle(batch, items)
        except (BadRecordError, RequestError) as error:
            if any(action.id is None and item.error is None for action, item in zip(batch, items, strict=False)):
                raise PermanentError(f"{error}; each restart would duplicate documents without an id") from error
            raise
        except UnavailableError as error:
            if self.retries >= self._config["max.retries"]:
                raise
            backoff_ms = backoff_delay(self.retries, initial=self._config["retry.backoff.ms"], longest=_BACKOFF_MS_MAX)
            raise RetriableError(str(error), backoff_ms=backoff_ms) from None

    def close(self) -> None:
        self._cluster.close()

    def _next_batch(self) -> list[Action]:
        room = math.inf if self._config["bulk.size.bytes"] < 0 else self._config["bulk.size.bytes"]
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
            if batch and (room < 0 or len(batch) == self._config["batch.size"]):
                break
            batch.append(action)
        return batch

    def _lines(self, batch: list[Action]) -> list[bytes]:
        """Return the lines of each action, with the stored values in place of unchanged ones."""
        incomplete = [action for action in batch if action.unchanged]
        stored = iter(self._cluster.stored_fields(incomplete) if incomplete else ())
        lines = []
        for action in map(self._with_logical_values, batch):
            if not action.unchanged:
                lines.append(action.lines)
                continue
            fields = next(stored)
            lines.append(action.completed(fields).lines)
            if lacking := [name for name in action.unchanged if name not in fields]:
                self.context.waiting(
                    f"the document {action.id} of {action.index} may lack {', '.join(lacking)}: "
                    "its event had no value, nor had the index; take a snapshot of the source's table"
                )
        return lines

    def _with_logical_values(self, action: Action) -> Action:
        if action.schema is None or not (names := self._logical_fields(action.index, action.schema)):
            return action
        return action.with_logical_values(names)

    def _map_semantic_fields(self, index: str, schema: DataType) -> list[str]:
        """Map the semantic fields that an index lacks, and return those that it has as dates and numbers."""
        fields = semantic_fields(schema)
        if not fields:
            return []
        existing = self._cluster.field_mappings(index)
        if new := {name: field.mapping for name, field in fields.items() if name not in existing}:
            # The user may lack the privilege, or a task with an older release may have been faster.
            with suppress(RequestError):
                self._cluster.put_mapping(index, {"properties": new})
            existing = self._cluster.field_mappings(index)
        return [name for name, field in fields.items() if existing.get(name) == field.mapping]

    def _prepare(self, action: Action) -> None:
        """Create an action's destination if it is missing, and its mapping unless it or a template has one."""
        index, schema, cluster = action.index, action.schema, self._cluster
        if (index, schema is not None) in self._prepared:
            return
        has_mapping = cluster.has_mapping(index)
        if has_mapping is None:
            if self._layout.is_external:
                raise RequestError(f"{index} does not exist, and external.resource.usage forbids creating it")
            if self._layout.data_streams is None:
                cluster.create_index(index)
            else:
                cluster.create_data_stream(index, self._layout.data_streams)
            has_mapping = cluster.has_mapping(index)
        if not has_mapping and schema is not None and schema.kind == "struct":
            cluster.put_mapping(index, index_mapping(schema, compact_maps=self._config["compact.map.entries"]))
        self._prepared.add((index, schema is not None))

    def _settle(self, batch: list[Action], items: list[Item]) -> None:
        """Remove a batch from the pending actions, except for those that have to be sent again."""
        again: list[Action] = []
        delayed: set[tuple[str, str | None]] = set()
        cause, conflicts = "", 0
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
            elif action.is_ordered and (action.index, action.id) in delayed:
                again.append(action)  # The retry of an earlier action would overwrite it.
            elif outcome == "conflict" and self._config["behavior.on.version.conflict"] == "ignore":
                conflicts += 1
            elif outcome != "written":
                setting = "behavior.on.version.conflict" if outcome == "conflict" else "behavior.on.malformed.documents"
                self._reject(action.record, ValueError(f"{action.index}: {item.error}"), self._config[setting])
        if conflicts:
            log.info("documents already have this or a later version", connector=self.context.name, count=conflicts)
        self.pending.extendleft(reversed(again))
        if again:
            if len(again) < len(batch):
                self.retries = 0  # A cluster that accepts a part of each request is slow, not unavailable.
            raise UnavailableError(cause)

    def _reject(self, record: SinkRecord, error: Exception, behavior: str) -> None:
        """Skip a record or fail. A skipped record goes to the dead letter queue if there is one."""
        if behavior in ("fail", "report") or self._config["errors.tolerance"] == "all":
            self.report(record, error)
        if behavior == "warn":
            self.log_skipped(record, str(error))
