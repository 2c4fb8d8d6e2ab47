"""Which tables a configuration selects, and which of its patterns apply to a table."""

import re
from collections.abc import Sequence
from functools import lru_cache

from ottla.connect.api import Values
from ottla.connect.connectors.databases.model import TableName
from ottla.formats.java.regex import Regex

_pattern = lru_cache(256)(Regex)


def chosen_tables(config: Values, tables: Sequence[TableName], database: str = "") -> tuple[list[TableName], list[str]]:
    """Return the selected tables, and the entries of the include lists that match no table.

    A table outside the current ``database`` is selected only by its full name or by ``catalog.pattern``. Raises
    ``ConfigError`` for a name that matches several tables, and if no entry matches any.
    """
    tables = [table for table in tables if _is_candidate(config, table)]
    near = {table for table in tables if not database or config["catalog.pattern"] or table.parts[0] == database}
    chosen: list[TableName] = []
    missing: dict[str, str] = {}
    for setting in ("table.whitelist", "table.include.list"):
        for entry in config[setting]:
            found = [
                table for table in tables if (table in near and _selects(setting, entry, table)) or entry == table.full
            ]
            if len(found) > 1 and setting == "table.whitelist":
                names = ", ".join(table.full for table in found)
                raise config.error(setting, f"{entry!r} is ambiguous: it matches {names}")
            if not found:
                missing[entry] = setting
            chosen += found
    if missing and not chosen:
        raise config.error(max(missing.values()), f"table {' or '.join(map(repr, missing))} does not exist")
    excluded = [(setting, entry) for setting in ("table.blacklist", "table.exclude.list") for entry in config[setting]]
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
    kinds = config["table.types"]
    if table.kind not in kinds and not (table.kind == "PARTITIONED TABLE" and "TABLE" in kinds):
        return False
    patterns = (config["catalog.pattern"], config["schema.pattern"])
    return all(
        not pattern or re.fullmatch(re.escape(pattern).replace("%", ".*").replace("_", "."), part)
        for pattern, part in zip(patterns, table.parts[:-1], strict=False)
    )


def _selects(setting: str, entry: str, table: TableName) -> bool:
    return entry in table.spellings or (setting.endswith(".list") and _matches(entry, table))


def _matches(pattern: str, table: TableName) -> bool:
    return any(map(_pattern(pattern).fullmatch, table.spellings))
