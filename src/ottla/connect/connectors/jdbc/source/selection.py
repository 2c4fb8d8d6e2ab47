"""Which tables a configuration selects, and which of its patterns apply to a table."""

import re
from collections.abc import Sequence
from functools import lru_cache

from ottla.connect.api import Setting, Values
from ottla.connect.connectors.databases.model import TableName
from ottla.connect.connectors.jdbc.source.settings import (
    CATALOG_PATTERN,
    SCHEMA_PATTERN,
    TABLE_BLACKLIST,
    TABLE_EXCLUDE_LIST,
    TABLE_INCLUDE_LIST,
    TABLE_TYPES,
    TABLE_WHITELIST,
)
from ottla.formats.java.regex import Regex

_pattern = lru_cache(256)(Regex)


def chosen_tables(config: Values, tables: Sequence[TableName], database: str = "") -> tuple[list[TableName], list[str]]:
    """Return the selected tables, and the entries of the include lists that match no table.

    A table outside the current ``database`` is selected only by its full name or by ``catalog.pattern``. Raises
    ``ConfigError`` for a name that matches several tables, and if no entry matches any.
    """
    tables = [table for table in tables if _is_candidate(config, table)]
    near = {table for table in tables if not database or config[CATALOG_PATTERN] or table.parts[0] == database}
    chosen: list[TableName] = []
    missing: dict[str, str] = {}
    for setting in (TABLE_WHITELIST, TABLE_INCLUDE_LIST):
        for entry in config[setting]:
            found = [
                table for table in tables if (table in near and _selects(setting, entry, table)) or entry == table.full
            ]
            if len(found) > 1 and setting == TABLE_WHITELIST:
                names = ", ".join(table.full for table in found)
                raise config.error(setting, f"{entry!r} is ambiguous: it matches {names}")
            if not found:
                missing[entry] = setting.name
            chosen += found
    if missing and not chosen:
        raise config.error(max(missing.values()), f"table {' or '.join(map(repr, missing))} does not exist")
    excluded = [(setting, entry) for setting in (TABLE_BLACKLIST, TABLE_EXCLUDE_LIST) for entry in config[setting]]
    included = dict.fromkeys(chosen or (table for table in tables if table in near))
    return [table for table in included if not any(_selects(*entry, table) for entry in excluded)], list(missing)


def mapped_columns(mapping: Sequence[str], table: TableName | None) -> list[str]:
    """Return the columns of the first entry `pattern:[a|b]` that matches a table. A query has an empty name."""
    for entry in mapping:
        pattern, _, columns = entry.rpartition(":")
        if _matches(pattern.strip(), table or TableName(("",))):
            return [column.strip() for column in columns.strip().removeprefix("[").removesuffix("]").split("|")]
    return []


def _is_candidate(config: Values, table: TableName) -> bool:
    kinds = config[TABLE_TYPES]
    if table.kind not in kinds and not (table.kind == "PARTITIONED TABLE" and "TABLE" in kinds):
        return False
    patterns = (config[CATALOG_PATTERN], config[SCHEMA_PATTERN])
    return all(
        not pattern or re.fullmatch(re.escape(pattern).replace("%", ".*").replace("_", "."), part)
        for pattern, part in zip(patterns, table.parts[:-1], strict=False)
    )


def _selects(setting: Setting[tuple[str, ...]], entry: str, table: TableName) -> bool:
    return entry in table.spellings or (setting.name.endswith(".list") and _matches(entry, table))


def _matches(pattern: str, table: TableName) -> bool:
    return any(map(_pattern(pattern).fullmatch, table.spellings))
