"""Decides for each change event whether its index takes it, has it already, or has to be rebuilt first.

Tasks need no lock. A rebuild flags the old index before it reads the topic, and each task looks for that after it has
written. If it finds none, a later rebuild reads those records; otherwise it holds the index.
"""

import time
from collections.abc import Sequence
from typing import Any, Final

from msgspec import Struct

from ottla.connect.api import DataType, SinkContext, TopicPartition
from ottla.connect.connectors.changes.errors import RebuildNeededError, TableError
from ottla.connect.connectors.changes.rebuilding import positions
from ottla.connect.connectors.changes.rebuilding.held_tables import HeldTables
from ottla.connect.connectors.changes.rebuilding.records import describe_key, key_of
from ottla.connect.connectors.elasticsearch.actions import Action
from ottla.connect.connectors.elasticsearch.cluster import Cluster
from ottla.connect.connectors.elasticsearch.indexes import Indexes
from ottla.connect.connectors.elasticsearch.ownership import CopyState, meta_with, state_in, types_of, unfit_fields

CHECK_SECONDS: Final = 1.0
"""How long a task writes to an index before it checks that the index has not been deleted or replaced."""
_SCHEMAS_MAX: Final = 1000


class _Known(Struct, kw_only=True):
    state: CopyState | None
    check_time: float
    ends: dict[TopicPartition, int] = {}
    fitting: set[tuple[DataType | None, DataType | None]] = set()
    """The schemas of keys and rows that need no rebuild."""


class Copies:
    """The indexes of one task that get captured rows. Methods raise ``UnavailableError`` and ``RequestError``."""

    def __init__(self, context: SinkContext, cluster: Cluster, indexes: Indexes, held: HeldTables) -> None:
        self._context = context
        self._cluster = cluster
        self._indexes = indexes
        self._held = held
        self._known: dict[str, _Known] = {}
        self._keys: dict[tuple[str, str], dict[str, str]] = {}
        """By topic, for the indexes that the sink has not created."""

    def admits(self, action: Action) -> bool:
        """Return True if an action is to be written now."""
        index = action.index
        record = action.record
        if self._held.drops(index, record):
            return False
        if not action.is_rebuildable:
            return True
        known = self._known.get(index)
        if known is None or time.monotonic() >= known.check_time:
            known = self._load(action)
        if known.state is None:
            return self._keeps_key(action, known)
        if self._held.is_from_another_log(index, known.state.positions):
            self._held.hold(RebuildNeededError(index, positions.REASON), record)
            return False
        if record.offset < known.ends.get(record.topic_partition, 0):
            return False
        reason = known.state.rebuild_reason or self._rebuild_reason(action, known, known.state)
        if reason:
            self._held.hold(RebuildNeededError(index, reason), record)
        return not reason

    def confirm(self, written: Sequence[Action]) -> None:
        """Hold the indexes that another task has begun to rebuild, or has rebuilt, while actions were written."""
        if self._context.task_count == 1:
            return
        firsts = {(action.index, action.record.topic_partition): action for action in reversed(written)}
        reasons: dict[str, str] = {}
        for (index, _), action in firsts.items():
            if not action.is_rebuildable or index not in self._known:
                continue
            if index not in reasons:
                generation = self.generation(index)
                state = self._load(action).state
                reasons[index] = "" if state is None else state.rebuild_reason
                if generation != self.generation(index):
                    reasons[index] = "another task has rebuilt it during a write"
            if reasons[index]:
                self._held.hold(RebuildNeededError(index, reasons[index]), action.record)

    def generation(self, index: str) -> str | None:
        """Return that of an index when it was last checked, or None if it was not the sink's."""
        known = self._known.get(index)
        return None if known is None or known.state is None else known.state.generation

    def forget(self, index: str | None = None) -> None:
        """Forget what is known of an index, or of all."""
        for name in list(self._known) if index is None else [index]:
            self._known.pop(name, None)
            self._indexes.forget(name)

    def _keeps_key(self, action: Action, known: _Known) -> bool:
        """Hold a user's index at another key. An ID has only the key's values, so the two keys' documents would mix."""
        index = action.index
        record = action.record
        if (record.key_schema, None) in known.fitting:
            return True
        key = key_of(record.key_schema)
        place = (index, record.topic_partition.topic)
        if place not in self._keys:
            earlier = self._held.earlier_change(*place)
            fields = () if earlier is None else earlier.layout.fields[: earlier.layout.key_size]
            self._keys[place] = key_of(DataType("struct", fields=fields)) or key
        if key != self._keys[place]:
            problem = (
                f"the key of its records has changed from {describe_key(self._keys[place])} to "
                f"{describe_key(key)}, and the sink replaces only indexes that it has created: "
                "delete the index, and the sink builds a new one"
            )
            self._held.hold(TableError(index, problem), record)
            return False
        if len(known.fitting) < _SCHEMAS_MAX:
            known.fitting.add((record.key_schema, None))
        return True

    def _load(self, action: Action) -> _Known:
        index = action.index
        mapping = self._cluster.mapping(index)
        if mapping is None:
            self.forget(index)
            self._create(action)
            mapping = self._cluster.mapping(index) or {}
        state = state_in(mapping)
        known = self._known.get(index)
        if known is None or self.generation(index) != (None if state is None else state.generation):
            self.forget(index)
            known = self._known[index] = _Known(state=state, check_time=0.0, ends=self._ends(state))
        known.state = state
        known.check_time = time.monotonic() + CHECK_SECONDS
        return known

    def _create(self, action: Action) -> None:
        lacks_rows = self._held.has_earlier_records(action.index, action.record)
        topic, number = action.record.topic_partition
        topic_id = self._context.input.topic_id(topic)
        state = CopyState(
            key=key_of(action.record.key_schema),
            types=types_of(self._wanted(action)),
            positions=() if topic_id is None else (positions.Position(topic, topic_id, number, 0),),
            rebuild_reason="it is new, and its topic has earlier records" if lacks_rows else "",
        )
        self._cluster.create_index(action.index, {"mappings": meta_with(state, {})})

    def _ends(self, state: CopyState | None) -> dict[TopicPartition, int]:
        stored = () if state is None else state.positions
        return {TopicPartition(position.topic, position.partition): position.end for position in stored}

    def _rebuild_reason(self, action: Action, known: _Known, state: CopyState) -> str:
        schemas = (action.record.key_schema, action.schema)
        if schemas in known.fitting:
            return ""
        key = key_of(action.record.key_schema)
        reasons = []
        if key != state.key:
            reasons.append(f"its key is {describe_key(state.key)}, and a record has the key {describe_key(key)}")
        elif action.schema is not None:
            mapping = self._cluster.mapping(action.index) or {}
            reasons += unfit_fields(state, mapping, self._wanted(action)).values()
        if reasons and not self._held.is_merged(action.index):
            return reasons[0]
        # The next schema is compared with the fields of this one.
        self._indexes.fitted(action)
        if len(known.fitting) >= _SCHEMAS_MAX:
            known.fitting.clear()
        known.fitting.add(schemas)
        return ""

    def _wanted(self, action: Action) -> dict[str, Any]:
        has_fields = action.schema is not None and action.schema.kind == "struct"
        return self._indexes.fields(action.schema, is_captured=True) if action.schema and has_fields else {}
