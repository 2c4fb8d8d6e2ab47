"""Which indexes the sink has created as copies, and when one has to be rebuilt. The rules are pure.

Such an index has a ``CopyState`` in the ``_meta`` of its mapping, so that goes when a user deletes the index.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.connect.connectors.changes.rebuilding.positions import Position
from ottla.connect.connectors.elasticsearch.indexes import RELAXED, has_own_rules
from ottla.connect.connectors.elasticsearch.mappings import TEXT

_META: Final = "ottla"
_PLAIN_TYPES: Final = ("boolean", "long", "double", "binary", "date")

Fields = Mapping[str, dict[str, Any]]


class CopyState(Struct, frozen=True, kw_only=True, omit_defaults=True):
    key: dict[str, str]
    """The family of each field of the records' key."""
    types: dict[str, str]
    """Those that the sink wanted for the first fields. A field with another one has it from a user's template."""
    generation: str = ""
    """Each rebuild changes it."""
    positions: tuple[Position, ...] = ()
    """Those at its creation, or at its last rebuild."""
    rebuild_reason: str = ""
    """If it has one, no task writes to the index."""


def state_in(mapping: Mapping[str, Any]) -> CopyState | None:
    """Return None for a user's index, or one of a release up to 0.4."""
    try:
        return msgspec.convert(mapping.get("_meta", {}).get(_META), CopyState)
    except msgspec.ValidationError:
        return None


def meta_with(state: CopyState, mapping: Mapping[str, Any]) -> dict[str, Any]:
    """Return the part of a mapping that stores a state."""
    return {"_meta": {**mapping.get("_meta", {}), _META: msgspec.to_builtins(state)}}


def types_of(fields: Fields) -> dict[str, str]:
    return {name: _type_of(field) for name, field in fields.items()}


def unfit_fields(state: CopyState, mapping: dict[str, Any], wanted: Fields) -> dict[str, str]:
    """Return the fields that the sink has mapped, and that need another type now. Each has the reason."""
    unfit = {}
    for name, field in () if has_own_rules(mapping) else mapping.get("properties", {}).items():
        old = _type_of(field)
        new = _type_of(wanted.get(name, field))
        is_own = state.types.get(name, old) == old and _is_plain(field)
        if is_own and old != new and (old, new) != ("double", "long"):
            unfit[name] = f"the field {name} is mapped as {old}, and a record needs {new}"
    return unfit


def _type_of(field: dict[str, Any]) -> str:
    return str(field.get("type", "object"))


def _is_plain(field: dict[str, Any]) -> bool:
    """Return True if a field has nothing that the sink would not give it."""
    if field.get("meta") == RELAXED or field.keys() == {"properties"}:
        return True
    return field == TEXT or (len(field) == 1 and field.get("type") in _PLAIN_TYPES)
