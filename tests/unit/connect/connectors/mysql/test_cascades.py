"""Which tables a row event may have changed without rows. Covers: connect/connectors/mysql/unlogged/cascades."""

from unittest.mock import Mock

import pytest

pytest.importorskip("pymysql", reason="the mysql extra is not installed")

from harness.tables import each_row
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.binlog.rows import OPERATIONS
from ottla.connect.connectors.mysql.ddl.model import ForeignKey, TableDefinition
from ottla.connect.connectors.mysql.unlogged.cascades import Cascades
from ottla.connect.connectors.mysql.unlogged.suspects import SuspectTables

WITHOUT_CHECKS = 2
WITH_LOGGED_CASCADES = 16
# The foreign keys as (child, parent, ON DELETE, ON UPDATE), an operation on `a`, its flags, and the suspect tables.
CASES = [
    ([("b", "a", "CASCADE", "")], "d", 0, "b"),
    ([("b", "a", "CASCADE", "")], "d", WITHOUT_CHECKS, ""),
    ([("b", "a", "CASCADE", "")], "d", WITH_LOGGED_CASCADES, ""),
    ([("b", "a", "CASCADE", "CASCADE")], "c", 0, ""),
    ([("b", "a", "CASCADE", "")], "u", 0, ""),
    ([("b", "a", "", "CASCADE")], "d", 0, ""),
    ([("b", "a", "", "SET NULL")], "u", 0, "b"),
    ([("b", "a", "CASCADE", ""), ("c", "b", "SET NULL", "")], "d", 0, "bc"),
    ([("b", "a", "SET NULL", ""), ("c", "b", "CASCADE", "")], "d", 0, "b"),
    ([("b", "a", "SET NULL", ""), ("c", "b", "", "CASCADE")], "d", 0, "bc"),
    ([("excluded", "a", "CASCADE", ""), ("c", "excluded", "CASCADE", "")], "d", 0, "c"),
    ([("b", "a", "CASCADE", ""), ("c", "b", "CASCADE", ""), ("b", "c", "CASCADE", "")], "d", 0, "bc"),
]


@each_row(("keys", "operation", "flags", "expected"), CASES)
def test_a_change_makes_the_tables_suspect_that_it_may_cascade_to(
    keys: list[tuple[str, str, str, str]], operation: str, flags: int, expected: str
) -> None:
    tables: dict[TableId, TableDefinition] = {}
    for child, parent, on_delete, on_update in keys:
        key = ForeignKey(
            name="",
            columns=["id"],
            parent=TableId("db", parent),
            parent_columns=["id"],
            on_delete=on_delete,
            on_update=on_update,
        )
        definition = tables.setdefault(TableId("db", child), TableDefinition(columns=[], charset=""))
        definition.foreign_keys = [*(definition.foreign_keys or ()), key]
    # The columns of `a` are unknown, so an update may have changed any.
    capture = Mock(**{"history.tables": tables, "server.describe.side_effect": ValueError})
    capture.is_captured = lambda table: table.name != "excluded"
    kind = next(kind for kind, name in OPERATIONS.items() if name == operation)
    queue = Mock(pending={}, backfills={})
    suspects = SuspectTables(queue)
    Cascades(capture).rows(TableId("db", "a"), b"", Mock(kind=kind, body=bytes([0] * 6 + [flags])), suspects)
    suspects.start_backfills()
    assert sorted(call.args[0].name for call in queue.backfill.call_args_list) == list(expected)
