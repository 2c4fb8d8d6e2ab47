"""Makes the rows of one statement from changes: one at a time, or many column by column."""

from collections.abc import Sequence
from itertools import repeat
from operator import itemgetter
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple

from ottla.connect.connectors.changes.rows import Change
from ottla.connect.connectors.jdbc.sink.batches import Row, Statement
from ottla.connect.connectors.jdbc.sink.encoding.encoders import ENCODING_ERRORS
from ottla.connect.connectors.jdbc.sink.encoding.fitting import Check, ColumnValueError, MisfitError
from ottla.formats.types.conversion import Convert
from ottla.records.columns import has_null


class Step(Struct, frozen=True):
    """What is done with one value of a row."""

    position: int
    field_name: str
    placeholders: tuple[Any, ...]
    check: Check | None
    convert: Convert | None
    forbids_null: bool


class RowEncoder:
    """``written`` has the indexes of the fields that are written, and ``unknown`` those without a column."""

    def __init__(self, target: Statement, written: list[int], unknown: dict[int, str], steps: list[Step]) -> None:
        self._target = target
        self._written = written
        self._unknown = unknown
        self._steps = [astuple(step) for step in steps]

    def encode(self, change: Change) -> Row:
        """Return the row of a change. Raises ``MisfitError``, and ``ValueError`` for a bad record."""
        target = self._target
        for index, name in self._unknown.items():
            if change.values[index] is not None:
                raise ValueError(f"table {target.table.name} has no column for the field {name!r}")
        is_whole = len(self._written) == len(change.values)
        values = list(change.values) if is_whole else [change.values[index] for index in self._written]
        unavailable = _convert(values, self._steps, target)
        if target.action != "truncate" and len(unavailable) == len(values):
            raise ValueError(f"it has no value for any column of table {target.table.name}")
        row = Row(change.record, target, values)
        return row.without(unavailable) if unavailable else row

    def encode_run(self, changes: Sequence[Change]) -> list[Row] | None:
        """Return the rows of changes. If one of them needs ``encode``, returns None or raises ``ENCODING_ERRORS``."""
        if self._unknown or not self._written:
            return None
        fields = [change.values for change in changes]
        columns = [list(map(itemgetter(index), fields)) for index in self._written]
        for position, _, placeholders, check, convert, forbids_null in self._steps:
            column = columns[position]
            if (forbids_null and has_null(column)) or any(placeholder in column for placeholder in placeholders):
                return None
            if check is not None:
                for value in column:
                    if value is not None:
                        check(value)
            if convert is not None:
                columns[position] = [None if value is None else convert(value) for value in column]
        records = [change.record for change in changes]
        return list(map(Row, records, repeat(self._target), zip(*columns, strict=True)))


def _convert(values: list[Any], steps: list[tuple[Any, ...]], target: Statement) -> list[int]:
    """Check and encode values in place, and return the positions of the placeholders."""
    unavailable = []
    for position, field_name, placeholders, check, convert, forbids_null in steps:
        value = values[position]
        if value is None:
            if forbids_null:
                column = target.columns[position]
                raise MisfitError(column, f"the NOT NULL column {column.name} cannot hold null")
        elif value in placeholders:
            unavailable.append(position)
        else:
            try:
                if check is not None:
                    check(value)
                if convert is not None:
                    values[position] = convert(value)
            except MisfitError:
                raise
            except ENCODING_ERRORS as error:
                reason = f"the field {field_name} does not fit its column: {error}"
                raise ColumnValueError(target.columns[position], reason) from None
    return unavailable
