"""The fast path for JSON objects: msgspec checks names, integers, strings and booleans while it parses.

So no dictionary is made, and such a column costs nothing more unless it is selected. Each record is parsed by itself:
the parsers of Arrow and DuckDB take a batch as one text or coerce values. If any record is unusual, the general path
reads the batch; a property test holds the two equal.
"""

from collections.abc import Collection, Mapping, Sequence
from decimal import Decimal
from operator import attrgetter
from typing import Annotated, Any, Final, NoReturn

import msgspec
import pyarrow as pa

from ottla.analytics.decoding.arrays import build_array
from ottla.analytics.decoding.columns import to_arrow, value_columns
from ottla.analytics.decoding.encodings import JSON_ERRORS
from ottla.formats.types.model import DataType, Kind
from ottla.records.columns import has_null

_CHECKED: Final[Mapping[Kind, Any]] = {
    "boolean": bool | None,
    "int64": Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)] | None,
    "string": str | None,
}


class JsonRows:
    """Reads the JSON objects of one struct."""

    def __init__(self, struct: DataType) -> None:
        """Raises ``ValueError`` for a type that only the general path reads, as for field names with quotes."""
        if struct.kind != "struct" or (struct.field("schema") and struct.field("payload")):
            raise ValueError("the values are not plain objects")
        self._columns = value_columns(struct)
        fields = {f"field_{index}": field for index, field in enumerate(struct.fields)}
        self._getters = dict(zip(self._columns, map(attrgetter, fields), strict=True))
        row = msgspec.defstruct(
            "Row",
            [(attribute, _CHECKED.get(field.type.kind, Any), None) for attribute, field in fields.items()],
            rename={attribute: field.name for attribute, field in fields.items()},
            forbid_unknown_fields=True,
            gc=False,
        )
        self._parse = msgspec.json.Decoder(row, float_hook=Decimal).decode

    def read(self, data: Sequence[Any], selected: Collection[str]) -> dict[str, pa.Array] | None:
        """Return at least the selected columns, or None unless all records fit."""
        if has_null(data):
            data = [b"{}" if item is None else item for item in data]
        arrays = {}
        try:
            rows = list(map(self._parse, data))
            for name, column in self._columns.items():
                values = map(self._getters[name], rows)
                if column.kind not in _CHECKED:
                    arrays[name] = build_array(list(values), column, _give_up)
                elif name in selected:
                    arrays[name] = pa.array(list(values), to_arrow(column))
        except JSON_ERRORS:
            return None
        return arrays


def _give_up(_index: int, reason: str) -> NoReturn:
    raise ValueError(reason)
