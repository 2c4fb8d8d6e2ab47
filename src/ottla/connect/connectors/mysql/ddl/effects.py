"""Tells whether a new definition of a column keeps all its values. The binlog has no rows for those that change."""

from typing import Final

from ottla.connect.connectors.mysql.ddl.model import BINARIES, FULL_UNICODE, INTEGER_BYTES, TEXTS, ColumnDefinition

_CAPACITIES: Final = {
    **dict.fromkeys(("tinytext", "tinyblob"), 1 << 8),
    **dict.fromkeys(("text", "blob"), 1 << 16),
    **dict.fromkeys(("mediumtext", "mediumblob"), 1 << 24),
    **dict.fromkeys(("longtext", "longblob"), 1 << 32),
}
CHARACTER_BYTES_MAX: Final = 4
_MILLISECOND_DIGITS: Final = 3


def keeps_values(old: ColumnDefinition, new: ColumnDefinition, *, is_strict: bool) -> bool:
    """Return True if every row has the same value after a statement that has succeeded. In doubt, return False.

    A strict statement fails for a value that does not fit. But it still rounds numbers and times, and cuts off spaces.
    """
    if new.auto_increment and not old.auto_increment:
        return False  # Zero and NULL get the next number.
    if old.nullable and not new.nullable and (not is_strict or new.type == "timestamp"):
        return False  # NULL becomes zero, or the current time.
    if old.has_charset and new.has_charset and not _keeps_characters(old.charset, new.charset):
        return False
    if old.type in INTEGER_BYTES and new.type in INTEGER_BYTES:
        return is_strict or _holds_integers(old, new)
    if old.type in TEXTS and new.type in TEXTS:
        return _holds_text(old, new, is_strict=is_strict)
    if old.type in BINARIES and new.type in BINARIES:
        if new.type == "binary":  # It is padded with zeros.
            return old.type == "binary" and old.length == new.length
        return is_strict or _capacity(new) >= _capacity(old)
    return old.type == new.type and _holds_same_type(old, new, is_strict=is_strict)


def keeps_notation(old: ColumnDefinition, new: ColumnDefinition) -> bool:
    """Return True if events write a value as before. A consumer without schemas could not tell two notations apart."""
    old_digits = old.length or 0
    new_digits = new.length or 0
    match old.type:
        case "decimal":  # It is an unscaled integer.
            return old.scale == new.scale
        case "datetime":
            return (old_digits <= _MILLISECOND_DIGITS) == (new_digits <= _MILLISECOND_DIGITS)
        case "timestamp":  # It is text with all digits.
            return old_digits == new_digits
    return True


def _keeps_characters(old: str | None, new: str | None) -> bool:
    return old == new or (new in FULL_UNICODE and old != "binary") or {old, new} == {"utf8", "utf8mb3"}


def _holds_integers(old: ColumnDefinition, new: ColumnDefinition) -> bool:
    if old.unsigned == new.unsigned:
        return INTEGER_BYTES[new.type] >= INTEGER_BYTES[old.type]
    return old.unsigned and INTEGER_BYTES[new.type] > INTEGER_BYTES[old.type]


def _holds_text(old: ColumnDefinition, new: ColumnDefinition, *, is_strict: bool) -> bool:
    if new.type == "char" and old.type != "char":
        return False  # Trailing spaces are lost.
    needed = _capacity(old)
    counts_bytes = new.type in _CAPACITIES
    if counts_bytes and not is_strict and (old.type not in _CAPACITIES or old.charset != new.charset):
        needed *= CHARACTER_BYTES_MAX
    return _capacity(new) >= needed


def _capacity(column: ColumnDefinition) -> int:
    return _CAPACITIES.get(column.type) or column.length or 0


def _holds_same_type(old: ColumnDefinition, new: ColumnDefinition, *, is_strict: bool) -> bool:
    added_length = (new.length or 0) - (old.length or 0)
    keeps_sign = is_strict or old.unsigned or not new.unsigned
    match old.type:
        case "enum":
            return set(old.labels) <= set(new.labels)
        case "set":  # A value lists its labels in the order of the definition.
            return tuple(label for label in new.labels if label in old.labels) == old.labels
        case "decimal":
            added_scale = (new.scale or 0) - (old.scale or 0)
            return keeps_sign and added_scale >= 0 and (is_strict or added_length >= added_scale)
        case "float" | "double":
            return keeps_sign and (new.scale is None or (new.scale == old.scale and added_length >= 0))
        case "time" | "datetime" | "timestamp":
            return added_length >= 0
        case "bit":  # The events have as many bytes as the column.
            return added_length == 0
    return True
