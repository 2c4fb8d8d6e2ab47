"""Which records of Avro unions are read with their names, and where the name is.

A record needs its name if another one in its union has the same fields. Queries and tables depend on the shape of a
value, so the version of the subject that introduces a record decides it:

| the record                         | its value                          |
|------------------------------------|------------------------------------|
| needed its name when it was added  | ``{"Spent": {"points": 1}}``       |
| has needed it only since           | ``{"_type": "Spent", "points": 1}``|
| has never needed it                | ``{"points": 1}``                  |

Only earlier versions count, so a new version never changes how a stored value is read.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from ottla.formats.avro_schema import AvroSchema, all_types
from ottla.formats.values.avro_unions import RECORDS

TYPE_FIELD: Final = "_type"
_Fields = frozenset[tuple[str, str, tuple[str, ...]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordNames:
    """The full names of the records that are read with them."""

    wrapped: frozenset[str]
    """These are ``{name: record}``, as in Avro's JSON encoding."""
    tagged: frozenset[str]
    """These have their name in ``TYPE_FIELD``."""


@dataclass(slots=True, kw_only=True, eq=False)
class _History:
    """One record in the versions so far."""

    is_wrapped: bool
    is_tagged: bool = False
    fields: set[_Fields] = field(default_factory=set)


def has_record_union(schema: AvroSchema) -> bool:
    """Return True if a schema has a union of several records. No other needs ``record_names``."""
    return any(len(records) > 1 for records in _unions(schema))


def record_names(versions: Sequence[AvroSchema]) -> RecordNames | None:
    """Return the records that have names in the last of some versions, from old to new; None if none has."""
    histories: dict[str, _History] = {}
    for version in versions:
        _add_version(histories, version)
    names = {record.name for records in _unions(versions[-1]) if len(records) > 1 for record in records}
    wrapped = frozenset(name for name in names if histories[name].is_wrapped)
    tagged = frozenset(name for name in names if histories[name].is_tagged)
    return RecordNames(wrapped=wrapped, tagged=tagged) if wrapped or tagged else None


def with_record_names(value: Any, names: RecordNames) -> Any:
    """Return a value that ``fastavro`` read with ``return_record_name``, with only the names that ``names`` has."""
    if isinstance(value, tuple):
        name, record = value[0], with_record_names(value[1], names)
        if name in names.wrapped:
            return {name: record}
        return _with_type_field(record, name) if name in names.tagged else record
    if isinstance(value, dict):
        return {key: with_record_names(item, names) for key, item in value.items()}
    return [with_record_names(item, names) for item in value] if isinstance(value, list) else value


def _with_type_field(record: dict[str, Any], name: str) -> dict[str, Any]:
    key = TYPE_FIELD
    while key in record:
        key += "_"
    return {key: name} | record


def _add_version(histories: dict[str, _History], version: AvroSchema) -> None:
    unions = _unions(version)
    records = {record.name: record for union in unions for record in union}
    dropped = {name: history for name, history in histories.items() if name not in records}
    alike = {record.name for union in unions for record in _with_same_fields(union)}
    for name, record in records.items():
        if name not in histories:
            histories[name] = _former_history(record, dropped) or _History(is_wrapped=name in alike)
        histories[name].fields.add(_fields(record))
    for union in unions:
        bare = {histories[record.name]: _fields(record) for record in union if not histories[record.name].is_wrapped}
        for history, fields in bare.items():
            # The topic still has values with the other record's former fields.
            if any(fields in other.fields for other in bare if other is not history):
                history.is_tagged = True


def _former_history(record: AvroSchema, dropped: dict[str, _History]) -> _History | None:
    """Return a copy of the history of a renamed record. As in Avro's schema resolution, namespaces do not count."""
    short_names = {name.rpartition(".")[2] for name in (record.name, *record.aliases)}
    former = next((name for name in dropped if name.rpartition(".")[2] in short_names), None)
    if former is None:
        return None
    history = dropped[former]
    return replace(history, fields=set(history.fields))


def _with_same_fields(records: Iterable[AvroSchema]) -> list[AvroSchema]:
    by_fields: dict[_Fields, list[AvroSchema]] = {}
    for record in records:
        by_fields.setdefault(_fields(record), []).append(record)
    return [record for group in by_fields.values() if len(group) > 1 for record in group]


def _unions(schema: AvroSchema) -> list[list[AvroSchema]]:
    """Return the records of each union. The whole schema counts as one, because a later version can make it one."""
    unions = [[schema], *(part.branches for part in all_types(schema))]
    return [[branch for branch in branches if branch.kind in RECORDS] for branches in unions if branches]


def _fields(record: AvroSchema) -> _Fields:
    return frozenset((member.name, member.schema.kind, member.schema.symbols) for member in record.fields)
