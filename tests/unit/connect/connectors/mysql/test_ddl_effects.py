"""Which DDL is known to be harmless. Covers: connect/connectors/mysql/ddl."""

from harness.tables import each_row
from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.mysql.ddl.columns import ColumnClause
from ottla.connect.connectors.mysql.ddl.effects import keeps_values
from ottla.connect.connectors.mysql.ddl.model import ColumnDefinition, TableDefinition
from ottla.connect.connectors.mysql.ddl.statements import StatementParser, TableChange
from ottla.connect.connectors.mysql.ddl.tables import Dialect, TableEditor
from ottla.connect.connectors.mysql.ddl.tokens import tokenize

ALWAYS, IF_STRICT, NEVER = (True, True), (True, False), (False, False)
CASES = [
    ("int", "integer DEFAULT 0x01 COMMENT 'c'", ALWAYS),
    ("int(11) NOT NULL", "bigint NULL", ALWAYS),
    ("int", "int NOT NULL", IF_STRICT),
    ("timestamp NULL", "timestamp NOT NULL", NEVER),
    ("bigint", "int", NEVER),
    ("int", "int unsigned", NEVER),
    ("int NOT NULL", "int AUTO_INCREMENT", NEVER),
    ("int AUTO_INCREMENT", "int NOT NULL", ALWAYS),
    ("decimal(5,2)", "decimal(9,2)", ALWAYS),
    ("decimal(5,2)", "decimal(9,3)", NEVER),
    ("float", "double", NEVER),
    ("datetime(3)", "datetime(6)", NEVER),
    ("int", "varchar(20)", NEVER),
    ("char(3) CHARSET latin1", "varchar(9) CHARSET utf8mb4", ALWAYS),
    ("varchar(9) CHARSET utf8mb4", "varchar(9) CHARSET latin1", NEVER),
    ("varchar(9)", "char(9)", NEVER),
    ("varchar(9)", "varchar(8)", NEVER),
    ("varchar(200)", "tinytext", IF_STRICT),
    ("binary(3)", "binary(4)", NEVER),
    ("varbinary(3)", "blob", ALWAYS),
    ("enum('a','b')", "enum('c','b','a')", ALWAYS),
    ("enum('a','b')", "enum('A','b')", NEVER),
    ("set('a','b')", "set('a','b','c')", ALWAYS),
    ("set('a','b')", "set('b','a')", NEVER),
]


def column(definition: str) -> ColumnDefinition:
    return ColumnClause(tokenize(f"c {definition}"), lambda _: TableId("", ""), is_mariadb=False).column


@each_row(("old", "new", "expected"), CASES)
def test_a_change_of_a_column_is_harmless_only_if_it_keeps_all_values(
    old: str, new: str, expected: tuple[bool, bool]
) -> None:
    assert tuple(keeps_values(column(old), column(new), is_strict=mode) for mode in (True, False)) == expected


TABLE = "CREATE TABLE t (id int PRIMARY KEY, n int, s varchar(9), UNIQUE u (s), FOREIGN KEY (n) REFERENCES p (id))"
# What follows ALTER TABLE in each statement, and how the last one changes the rows.
STATEMENTS = [
    ("ADD c int", None),
    ("ADD (c int, d text), ADD KEY (n), COMMENT 'x'", None),
    ("ADD c int FIRST, MODIFY n bigint AFTER s", None),
    ("DROP s, DROP FOREIGN KEY t_ibfk_1", None),
    ("RENAME INDEX u TO v; DROP INDEX v, ALTER n SET DEFAULT 1", None),
    ("DROP COLUMN IF EXISTS absent, CONVERT TO CHARACTER SET utf8mb4", None),
    ("CONVERT TO CHARACTER SET ascii", "the column s has changed"),
    ("ADD c int DEFAULT 5", "the column c was added with values"),
    ("ADD c int NOT NULL", "the column c was added with values"),
    ("ADD c int AS (n + 1)", "the column c was added with values"),
    ("ADD c int; ALTER c SET DEFAULT 1", "the column c got a default after it was added"),
    ("DROP n, ADD n int", "the column n has replaced an earlier one"),
    ("RENAME COLUMN n TO m", "the column n was renamed"),
    ("CHANGE n m int", "the column n was renamed"),
    ("MODIFY n tinyint", "the column n has changed"),
    ("MODIFY id bigint", "the key column id has another type"),
    ("DROP PRIMARY KEY, ADD CONSTRAINT PRIMARY KEY (id, n)", "its key was changed"),
]


@each_row(("clauses", "expected"), STATEMENTS)
def test_a_statement_is_harmless_only_if_it_keeps_all_rows(clauses: str, expected: str | None) -> None:
    definition = TableDefinition(columns=[], charset="latin1", foreign_keys=[])
    for statement in (TABLE, *(f"ALTER TABLE t {clause}" for clause in clauses.split("; "))):
        editor = TableEditor(definition, "latin1", Dialect(is_mariadb=False), lambda name: TableId("db", name.name()))
        [change] = StatementParser(tokenize(statement), "db").changes()
        assert isinstance(change, TableChange)
        assert change.edit is not None
        change.edit(editor)
        definition = editor.result()
    assert editor.changed_values(is_strict=True) == expected
