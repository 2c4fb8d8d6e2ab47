"""Destinations: creating them, and keeping their mappings able to take the rows of a captured table.

The type of a mapped field never changes. So a column is mapped from its schema, with the widest type of its family. A
field that is too narrow nevertheless gets ``ignore_malformed``: documents then have every value, and the status says
that searches miss some. An index that the sink has created for a copy is rebuilt instead (``copies``).
"""

from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from ottla.connect.api import DataType
from ottla.connect.connectors.elasticsearch.actions import Action, Layout
from ottla.connect.connectors.elasticsearch.cluster import Cluster, RequestError
from ottla.connect.connectors.elasticsearch.mappings import index_mapping
from ottla.connect.connectors.elasticsearch.replaced_topics import ReplacedTopics
from ottla.connect.connectors.elasticsearch.semantic_fields import semantic_fields
from ottla.formats.types.debezium import logical_type

_SCHEMAS_MAX: Final = 1000
_INTEGERS: Final = frozenset({"byte", "short", "integer", "long", "unsigned_long"})
_NUMBERS: Final = _INTEGERS | {"half_float", "scaled_float", "float", "double"}
RELAXED: Final = {"ottla": "too narrow"}
"""The metadata of a field whose ``ignore_malformed`` is the sink's, and not a choice of the index's owner."""


class Indexes:
    """The destinations of one task. Methods raise ``UnavailableError`` and ``RequestError``."""

    def __init__(self, cluster: Cluster, layout: Layout, replaced: ReplacedTopics, *, compact_maps: bool) -> None:
        self.narrow_fields: dict[tuple[str, str], str] = {}
        """For the status, by index and field."""
        self.with_whole_events: set[str] = set()
        """The indexes whose documents are envelopes, as all were in earlier releases. They must not get rows too."""
        self._cluster = cluster
        self._layout = layout
        self._replaced = replaced
        self._compact_maps = compact_maps
        self._prepared: set[tuple[str, bool]] = set()
        """Indexes that exist, and whether that was checked for a record with a schema."""
        self._relaxed: set[tuple[str, str]] = set()
        self._logical_fields = lru_cache(_SCHEMAS_MAX)(self._map_new_fields)

    def prepare(self, action: Action) -> dict[str, Any]:
        """Create an action's destination if it is missing, and its mapping unless it or a template has one.

        Returns the mappings of the fields that it had, for the first action of a destination.
        """
        index = action.index
        schema = action.schema
        if (index, schema is not None) in self._prepared:
            return {}
        mapping = self._cluster.mapping(index)
        if mapping is None:
            self._create(action)
            mapping = self._cluster.mapping(index) or {}
        self._replaced.check(index, mapping)
        if not mapping.keys() - {"_meta"} and schema is not None and schema.kind == "struct":
            self._cluster.put_mapping(index, {"properties": self.fields(schema, is_captured=action.is_captured)})
        fields: dict[str, Any] = mapping.get("properties", {})
        if "op" in fields and "connector" in fields.get("source", {}).get("properties", ()):
            self.with_whole_events.add(index)
        for name, field in fields.items():
            if field.get("meta") == RELAXED:
                self._name_narrow_field(index, name, field)
        self._prepared.add((index, schema is not None))
        return fields

    def fields(self, schema: DataType, *, is_captured: bool) -> dict[str, Any]:
        """Return the mapping that the sink gives each field of a struct."""
        return index_mapping(schema, compact_maps=self._compact_maps, is_captured=is_captured)

    def forget(self, index: str) -> None:
        """Forget what is known of an index that has been replaced."""
        self.narrow_fields = {field: line for field, line in self.narrow_fields.items() if field[0] != index}
        self.with_whole_events.discard(index)
        self._prepared -= {(index, True), (index, False)}
        self._relaxed = {field for field in self._relaxed if field[0] != index}
        self._logical_fields.cache_clear()

    def prepare_again(self) -> None:
        """Have the next action of each destination check it, because a topic may have been created again."""
        self._prepared.clear()

    def fitted(self, action: Action) -> Action:
        """Map the new fields of an action, and return it with its values in the form that the index has."""
        if action.schema is None or action.schema.kind != "struct":
            return action
        names = self._logical_fields(action.index, action.schema, action.is_captured)
        return action.with_logical_values(names) if names else action

    def relax(self, index: str, name: str) -> bool:
        """Make a field of numbers or dates accept any value. Return True if a rejected document may fit now."""
        if (index, name) in self._relaxed:
            return False
        field = (self._cluster.mapping(index) or {}).get("properties", {}).get(name, {})
        if field.get("type") not in (*_NUMBERS, "date"):
            return False
        relaxed = {**field, "ignore_malformed": True, "meta": field.get("meta", RELAXED)}
        try:
            self._cluster.put_mapping(index, {"properties": {name: relaxed}})
        except RequestError:
            return False  # The rejection of the document says more.
        self._relaxed.add((index, name))
        self._name_narrow_field(index, name, field)
        return True

    def _create(self, action: Action) -> None:
        index = action.index
        if self._layout.is_external:
            raise RequestError(f"{index} does not exist, and external.resource.usage forbids creating it")
        if self._layout.data_streams is None:
            mapping = {} if action.id is None else self._replaced.mapping_for(action.record)
            self._cluster.create_index(index, {"mappings": mapping} if mapping else None)
        else:
            self._cluster.create_data_stream(index, self._layout.data_streams)

    def _map_new_fields(self, index: str, schema: DataType, is_captured: bool) -> list[str]:
        """Map the fields that an index lacks, and return the semantic fields that it has as dates and numbers."""
        semantic = semantic_fields(schema)
        if not semantic and not is_captured:
            return []
        mapping = self._cluster.mapping(index) or {}
        # Dynamic mapping guesses from the first value: a text that looks like a date, or a decimal without a fraction.
        if is_captured and not has_own_rules(mapping):
            wanted = self.fields(schema, is_captured=True)
        else:
            wanted = {name: field.mapping for name, field in semantic.items()}
        if new := {name: field for name, field in wanted.items() if name not in mapping.get("properties", {})}:
            # The user may lack the privilege, or a task with an older release may have been faster.
            with suppress(RequestError):
                self._cluster.put_mapping(index, {"properties": new})
            mapping = self._cluster.mapping(index) or {}
        existing = mapping.get("properties", {})
        for field in schema.fields if is_captured else ():
            # The server cuts off a fraction without an error.
            if existing.get(field.name, {}).get("type") in _INTEGERS and _has_fractions(field.type):
                self._name_narrow_field(index, field.name, existing[field.name])
        return [name for name, field in semantic.items() if _takes(existing.get(name, {}), field.mapping)]

    def _name_narrow_field(self, index: str, name: str, field: dict[str, Any]) -> None:
        self.narrow_fields[index, name] = (
            f"the field {name} of {index} is mapped as {field['type']}, which cannot hold all values of its column: "
            "the documents have them, but searches miss them until you reindex with another type"
        )


def has_own_rules(mapping: dict[str, Any]) -> bool:
    """Return True if the owner of an index has said how new fields are mapped."""
    return bool(mapping.get("dynamic_templates")) or mapping.get("dynamic", True) not in (True, "true")


def _has_fractions(data_type: DataType) -> bool:
    logical, _ = logical_type(data_type) or (data_type, None)
    if logical.kind == "decimal":
        return logical.scale is None or logical.scale > 0
    return logical.kind in ("float32", "float64")


def _takes(existing: dict[str, Any], wanted: dict[str, str]) -> bool:
    """Return True if a field reads the values that are written for the wanted mapping."""
    if wanted["type"] == "date":
        return existing.get("type") == "date" and "format" not in existing
    return existing.get("type") in _NUMBERS
