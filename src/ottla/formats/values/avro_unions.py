"""Which record of a union a value is. A wrong guess would store one kind of event as another, so nothing is guessed."""

from collections.abc import Collection, Sequence
from typing import Final

from ottla.formats.avro_schema import AvroSchema

RECORDS: Final = ("record", "error")


def branch_name(branch: AvroSchema) -> str:
    """Return the name by which Avro's JSON encoding and ``fastavro`` select a branch."""
    return branch.name or branch.kind


def record_of_class(records: Sequence[AvroSchema], kind: type) -> AvroSchema | None:
    """Return the only record that is named after a class, or else after its nearest base class."""
    for base in kind.__mro__:
        named = [record for record in records if record.short_name == base.__name__]
        if named:
            return named[0] if len(named) == 1 else None
    return None


def only_match(matches: Sequence[AvroSchema], fields: Collection[str], naming: str) -> AvroSchema:
    """Return the branch for a value with ``fields``, of the records and the map that it fits: the only record, or the
    only one that needs no defaults. Raises ``ValueError`` that shows ``naming``, a template for naming the record."""
    records = [branch for branch in matches if branch.kind in RECORDS]
    if len(records) < 2 or matches[0].kind == "map":
        return matches[0]
    complete = [record for record in records if all(field.name in fields for field in record.fields)]
    if len(complete) == 1:
        return complete[0]
    names = [record.name for record in complete or records]
    raise ValueError(f"ambiguous: the value matches {' and '.join(names)}; name the record: {naming % names[0]}")
