"""Unchanged TOAST values: PostgreSQL omits them from an update, and the event has a placeholder in their place.

A sink never stores a placeholder. It keeps the value that the target has.
"""

from collections.abc import Mapping
from enum import Enum
from functools import lru_cache
from typing import Any, Final

from ottla.connect.api import DataType, Setting, Type
from ottla.formats.types.placeholders import DEFAULT_PLACEHOLDER, placeholder_forms

_SCHEMAS_MAX: Final = 1024
_HEX_PREFIX: Final = "hex:"


class _Unchanged(Enum):
    UNCHANGED = "unchanged"


UNCHANGED: Final = _Unchanged.UNCHANGED
"""Stands for an unchanged value in a row. It differs from None, which is NULL, and from an absent field."""


def _placeholder_bytes(setting: str) -> bytes:
    return bytes.fromhex(setting.removeprefix(_HEX_PREFIX)) if setting.startswith(_HEX_PREFIX) else setting.encode()


PLACEHOLDER: Final = Setting(
    "unavailable.value.placeholder",
    Type.STRING,
    "The value by which Debezium marks an unchanged column. Such a column is left as it is.",
    default=DEFAULT_PLACEHOLDER,
    validator=_placeholder_bytes,
    importance="LOW",
)


class Placeholders:
    """Recognizes the placeholder in each of the types that the source gives it. An empty setting recognizes none."""

    def __init__(self, setting: str) -> None:
        self._data = _placeholder_bytes(setting or "")
        self._schemaless = self.forms(DataType("any"))
        self._candidates = lru_cache(_SCHEMAS_MAX)(self._fields_with_forms)

    def forms(self, data_type: DataType) -> tuple[Any, ...]:
        """Return the values of a type that mean "unchanged"."""
        return placeholder_forms(self._data, data_type)

    def unchanged_fields(self, row: Mapping[str, Any], schema: DataType | None) -> list[str]:
        """Return the names of a row's fields that have the placeholder."""
        if schema is None or schema.kind != "struct":
            forms = self._schemaless
            return [name for name, value in row.items() if isinstance(value, str | list | dict) and value in forms]
        return [name for name, forms in self._candidates(schema) if row.get(name) in forms]

    def mark(self, row: dict[str, Any], schema: DataType | None) -> dict[str, Any]:
        """Return a row with ``UNCHANGED`` for each placeholder; the same object if it has none."""
        names = self.unchanged_fields(row, schema)
        return row | dict.fromkeys(names, UNCHANGED) if names else row

    def _fields_with_forms(self, schema: DataType) -> list[tuple[str, tuple[Any, ...]]]:
        return [(field.name, forms) for field in schema.fields if (forms := self.forms(field.type))]


def fill_unchanged(earlier: Mapping[str, Any], later: dict[str, Any]) -> dict[str, Any]:
    """Return the later row, with the earlier row's value for each ``UNCHANGED`` that it has a value for."""
    known = {name: earlier[name] for name, value in later.items() if value is UNCHANGED and name in earlier}
    return later | known if known else later
