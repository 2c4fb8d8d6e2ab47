"""An index as the target of a rebuild. Its new version is a hidden index, which then gets its name as an alias.

The new index has the old one's settings, aliases and mapping, except for the fields that need another type.
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, Final
from uuid import uuid4

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import SinkContext, TopicPartition
from ottla.connect.connectors.changes.errors import STALE_ROW_REMEDY, TableError, describe_record
from ottla.connect.connectors.changes.rebuilding import absence
from ottla.connect.connectors.changes.rebuilding.notations import stored_key_converter
from ottla.connect.connectors.changes.rebuilding.positions import Position
from ottla.connect.connectors.changes.rebuilding.rebuild import Steps
from ottla.connect.connectors.changes.rebuilding.records import general_type, key_of, row_of, struct_for
from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.elasticsearch.actions import Action, Actions, id_of
from ottla.connect.connectors.elasticsearch.cluster import Cluster, RequestError, UnavailableError
from ottla.connect.connectors.elasticsearch.incomplete import MARKER
from ottla.connect.connectors.elasticsearch.indexes import Indexes, has_own_rules
from ottla.connect.connectors.elasticsearch.ownership import (
    CopyState,
    meta_with,
    state_in,
    types_of,
    unfit_fields,
)

_NAME_BYTES_MAX: Final = 200
"""Of the part of a new index's name that is the old one's."""
_SERVER_SETTINGS: Final = frozenset(
    {"uuid", "version", "creation_date", "provided_name", "history", "resize", "verified_before_close", "blocks"}
)


class Tools(Struct, frozen=True, kw_only=True):
    """What the rebuilds of a task have in common."""

    context: SinkContext
    cluster: Cluster
    actions: Actions
    new_indexes: Callable[[], Indexes]
    merged_fields: dict[str, set[str]] | None
    """If the sink merges rows into documents, which others may write too: the fields that it has read, by index."""


class IndexTarget:
    """Implements ``ContestedTarget``. Its methods also raise ``UnavailableError`` and ``RequestError``.

    ``generation`` is the one that needs the rebuild, if that is known.
    """

    def __init__(self, name: str, reason: str, generation: str | None, tools: Tools) -> None:
        self._name = name
        self._reason = reason
        self._tools = tools
        self._cluster = tools.cluster
        self._prefix = f"{name.encode()[:_NAME_BYTES_MAX].decode(errors='ignore')}-rebuilt-{tools.context.task}-"
        self._new: str | None = None
        self._new_state = CopyState(key={}, types={})
        self._old = ""
        self._old_key: dict[str, str] = {}
        self._generation = generation
        self._stop_writers()

    def is_superseded(self) -> bool:
        state = state_in(self._cluster.mapping(self._name) or {})
        return state is not None and state.generation not in ("", self._generation)

    def exists(self) -> bool:
        return self._cluster.mapping(self._name) is not None

    def obstacle(self) -> str | None:
        definitions = self._cluster.definitions(self._name)
        if len(definitions) > 1 or any(state_in(found["mappings"]) is None for found in definitions.values()):
            return "replacing it would drop an index that the sink has not created: remove that"
        return None

    def old_keys(self) -> Generator[Iterable[str]]:
        if (state := state_in(self._cluster.mapping(self._name) or {})) is not None:
            self._old_key = state.key
            yield from self._cluster.document_ids(self._name)

    def old_keys_of(self, changes: Sequence[Change]) -> Iterator[str]:
        for change in changes:
            yield id_of(change.record)
            # An earlier rebuild may have taken the document's key from its values, and written it in its notation.
            row = row_of(change)
            with suppress(KeyError, ValueError):
                key = {name: row[name] for name in self._old_key}
                for field in change.layout.fields:
                    if field.name in key and (convert := stored_key_converter(field.type, self._old_key[field.name])):
                        key[field.name] = convert(key[field.name])
                yield id_of(replace(change.record, key=key))

    def load(self, samples: Sequence[Change], batches: Iterable[Sequence[Change]]) -> Steps:
        self._drop_leftovers()
        yield from self._require_only_own_fields()
        indexes = self._tools.new_indexes()
        new = self._create(samples, indexes)
        for batch in batches:
            actions = [self._action(change, new, indexes) for change in batch]
            while actions:
                actions = self._write(actions)
                yield bool(actions)
        yield from self._require_only_own_fields()

    def swap(self, ends: Mapping[TopicPartition, int]) -> None:
        new = self._new
        assert new is not None
        ids = {topic: self._tools.context.input.topic_id(topic) for topic in {partition.topic for partition in ends}}
        positions = [
            Position(topic, topic_id, number, end)
            for (topic, number), end in ends.items()
            if (topic_id := ids[topic]) is not None
        ]
        old = self._cluster.definitions(self._old).get(self._old)
        if old is None:
            raise RequestError(f"{self._old} was replaced meanwhile; starting again")
        state = replace(self._new_state, positions=tuple(positions))
        self._cluster.put_mapping(new, meta_with(state, old["mappings"]))
        self._cluster.refresh(new)
        self._cluster.put_settings(new, {"index.hidden": old["settings"]["index"].get("hidden")})
        self._cluster.replace_index(self._old, new, {self._name: {}, **old["aliases"]})
        self._new = None

    def close(self) -> None:
        if self._new is not None:
            with suppress(RequestError, UnavailableError):  # The next rebuild tries again.
                self._drop_leftovers()

    def _require_only_own_fields(self) -> Steps:
        """Raise ``TableError`` if a document has another writer's field. A mapping need not have those."""
        state = state_in(self._cluster.mapping(self._name) or {})
        if self._tools.merged_fields is None or state is None:
            return
        own = {*self._tools.merged_fields.get(self._name, ()), *state.types, MARKER}
        with closing(self._cluster.other_fields(self._name, own)) as batches:
            for others in batches:
                if others:
                    lost = ", ".join(f"the field {name}" for name in sorted(others))
                    remedy = "remove that from the documents, or delete the index, and the sink builds a new one"
                    raise TableError(self._name, f"replacing it would drop {lost}: {remedy}")
                yield False

    def _stop_writers(self) -> None:
        """Keep the other tasks from writing to the old index, unless it is only going to be checked."""
        reason = "" if self._reason == absence.REASON else self._reason
        if reason and not self.exists():
            # Only one task can replace an index that exists.
            state = CopyState(key={}, types={}, rebuild_reason=reason)
            self._cluster.create_index(self._name, {"mappings": meta_with(state, {})})
        for index, definition in self._cluster.definitions(self._name).items():
            found = state_in(definition["mappings"])
            if found is not None and self._generation is None:
                self._generation = found.generation
            if reason and found and not found.rebuild_reason and found.generation in ("", self._generation):
                self._cluster.put_mapping(
                    index, meta_with(replace(found, rebuild_reason=reason), definition["mappings"])
                )

    def _drop_leftovers(self) -> None:
        """Delete this task's new indexes that were never swapped in, also after a kill."""
        for index, definition in self._cluster.definitions(f"{self._prefix}*").items():
            state = state_in(definition["mappings"])
            if (
                state is not None
                and index == self._prefix + state.generation
                and self._name not in definition["aliases"]
            ):
                self._cluster.delete_index(index)

    def _create(self, samples: Sequence[Change], indexes: Indexes) -> str:
        self._stop_writers()
        self._old, old = next(iter(self._cluster.definitions(self._name).items()))
        mapping = old["mappings"]
        old_state = state_in(mapping)
        if old_state is None or old_state.generation not in ("", self._generation):
            raise RequestError(f"{self._name} was replaced meanwhile; starting again")
        key = old_state.key
        wanted = {}
        if samples:
            row = general_type(struct_for(sample.layout) for sample in samples if sample.action != "delete")
            newest = samples[0].layout
            key = key_of(replace(row, fields=newest.fields[: newest.key_size]))
            wanted = indexes.fields(row, is_captured=True)
        unfit = unfit_fields(old_state, mapping, wanted)
        kept = {name: field for name, field in mapping.get("properties", {}).items() if name not in unfit}
        added = {} if has_own_rules(mapping) else {name: field for name, field in wanted.items() if name not in kept}
        self._new_state = CopyState(key=key, types=old_state.types | types_of(added), generation=uuid4().hex[:8])
        settings = {name: value for name, value in old["settings"]["index"].items() if name not in _SERVER_SETTINGS}
        definition: dict[str, Any] = {
            "settings": {"index": settings | {"hidden": True}},
            "mappings": mapping | meta_with(self._new_state, mapping) | {"properties": kept | added},
        }
        self._new = self._prefix + self._new_state.generation
        self._cluster.create_index(self._new, definition)
        return self._new

    def _action(self, change: Change, index: str, indexes: Indexes) -> Action:
        try:
            return indexes.fitted(self._tools.actions.for_rebuild(change, index))
        except (ValueError, TypeError) as error:
            raise self._misfit(describe_record(change.record), error) from None

    def _write(self, actions: list[Action]) -> list[Action]:
        """Write actions, and return those that have to be sent again."""
        items = self._cluster.bulk([action.lines for action in actions])
        for position, (action, item) in enumerate(zip(actions, items, strict=True)):
            if item.outcome == "retriable":
                return actions[position:]
            if item.outcome in ("malformed", "failed"):
                raise self._misfit(describe_record(action.record), item.error)
        return []

    def _misfit(self, record: str, error: object) -> TableError:
        return TableError(self._name, f"{record} does not fit the new index: {error}: {STALE_ROW_REMEDY}")
