"""What the system catalogs say about tables and types now, which is not always what the WAL saw."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.postgres.connection import Connection, identifier, literal, row_of, text_array

FIRST_USER_OID: Final = 16384
_TABLES: Final = f"""
SELECT c.oid::bigint, n.nspname::text, c.relname::text, c.relkind = 'p', c.relreplident::text,
    c.relreplident = 'f' OR EXISTS (
        SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
        AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END),
    c.relpersistence = 'p',
    (SELECT inhparent::bigint FROM pg_inherits WHERE inhrelid = c.oid AND c.relispartition)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= {FIRST_USER_OID}
"""
_ATTRIBUTES: Final = """
SELECT a.attname::text, a.atttypid::bigint, a.atttypmod, a.attnotnull OR t.typnotnull,
    CASE WHEN a.attgenerated = '' THEN pg_get_expr(d.adbin, d.adrelid) END, a.attnum, a.attgenerated::text
FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE a.attrelid = {oid} AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum
"""
KEY: Final = """
SELECT ARRAY(
    SELECT a.attname::text FROM generate_series(0, i.indnkeyatts - 1) position
    JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[position] ORDER BY position)
FROM pg_index i JOIN pg_class index_class ON index_class.oid = i.indexrelid
WHERE i.indrelid = {oid} AND i.indisunique AND i.indisvalid AND i.indpred IS NULL AND i.indexprs IS NULL
ORDER BY i.indisprimary DESC, i.indisreplident DESC, index_class.relname LIMIT 1
"""
_COLUMN_LISTS: Final = """
SELECT r.prrelid::bigint, r.prattrs::int2[] FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
WHERE p.pubname = ANY ({names}) AND r.prattrs IS NOT NULL
"""
# A table's row filter does not apply if its whole schema is published too.
_ROW_FILTERS: Final = """
SELECT pg_get_expr(r.prqual, r.prrelid)
FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid JOIN pg_class c ON c.oid = r.prrelid
WHERE p.pubname = ANY ({names}) AND r.prrelid = {oid}
AND NOT EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = c.relnamespace)
"""
_WRITERS: Final = """
SELECT virtualtransaction FROM pg_locks WHERE mode = 'RowExclusiveLock' AND granted
AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
AND (relation = to_regclass({name}) OR relation IN (SELECT relid FROM pg_partition_tree(to_regclass({name}))))
"""
_TYPE: Final = """
SELECT typname::text, typbasetype::bigint, typtypmod, CASE WHEN typlen = -1 THEN typelem::bigint ELSE 0 END,
    CASE WHEN typtype = 'e' THEN
        ARRAY(SELECT enumlabel::text FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder) END,
    typtype = 'b' OR t.oid < {first_user_oid}
FROM pg_type t WHERE t.oid = {oid}
"""


class Table(Struct, frozen=True):
    oid: int
    id: TableId
    is_partitioned: bool
    identity: str
    """The kind of replica identity: `d`efault, `f`ull, `i`ndex or `n`othing."""
    has_identity: bool
    is_logged: bool
    parent: int | None
    """The OID of a partition's table."""


class Attribute(Struct, frozen=True):
    """A column."""

    name: str
    type_oid: int
    modifier: int
    """The type's length or precision in PostgreSQL's encoding, or -1."""
    not_null: bool = False
    default: str | None = None
    """An SQL expression."""
    number: int = 0
    """Its `attnum`, which the WAL does not have."""
    generated: str = ""
    """For a generated column, `s`tored or `v`irtual."""


class PublishedColumns(Struct, frozen=True, kw_only=True):
    """The columns that the server streams. Snapshots read the same."""

    column_lists: dict[int, list[int]]
    """Column numbers, by the OID of the table."""
    generated_kinds: tuple[str, ...]
    """The kinds of generated columns that a table without a column list has in the stream."""

    def includes(self, table_oid: int, attribute: Attribute) -> bool:
        if table_oid in self.column_lists:
            return attribute.number in self.column_lists[table_oid]
        return not attribute.generated or attribute.generated in self.generated_kinds


class SqlType(Struct, frozen=True, kw_only=True):
    """A type. A domain has the properties of its base type."""

    name: str
    base: str
    """The name of the built-in or extension type behind it; empty for an enum, a composite and the like."""
    modifier: int = -1
    is_domain: bool = False
    element: "SqlType | None" = None
    labels: list[str] | None = None


class Catalog:
    """Queries the catalogs, within the connection's transaction if there is one."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._built_in: dict[int, SqlType] = {}

    def tables(self) -> dict[TableId, Table]:
        """Return the user's tables in the order of their names."""
        return {table.id: table for table in sorted(self._tables("true"), key=lambda table: table.id)}

    def table(self, table: TableId) -> Table | None:
        return next(iter(self._tables(f"(n.nspname, c.relname) = {row_of(map(literal, table))}")), None)

    def attributes(self, table_oid: int) -> list[Attribute]:
        """Return a table's columns; none if it has been dropped."""
        return [Attribute(*row) for row in self._connection.query(_ATTRIBUTES.format(oid=table_oid))]

    def key(self, table_oid: int) -> list[str]:
        """Return the columns of the primary key, else those of a unique index, else none."""
        return self._connection.value(KEY.format(oid=table_oid)) or []

    def ordering(self, table_oid: int, columns: Sequence[str]) -> list[object]:
        """Return the number, the type and the collation of each of these columns."""
        sql = f"SELECT attname, attnum, atttypid, attcollation FROM pg_attribute WHERE attrelid = {table_oid}"
        found = {name: rest for name, *rest in self._connection.query(sql)}
        return [found.get(name) for name in columns]

    def has_deferrable_key(self, table_oid: int) -> bool:
        """Return True if a unique constraint of a table lets a transaction have duplicates for a while."""
        sql = f"SELECT EXISTS (SELECT FROM pg_index WHERE indrelid = {table_oid} AND indisunique AND NOT indimmediate)"
        return bool(self._connection.value(sql))

    def published_columns(self, publications: Sequence[str]) -> PublishedColumns:
        names = text_array(publications)
        column_lists = {}
        has_stored = False
        if self._connection.version >= 15:
            column_lists = dict(self._connection.query(_COLUMN_LISTS.format(names=names)))
        if self._connection.version >= 18:
            # A publication that does not exist yet will be created with them.
            has_stored = self._connection.value(
                f"SELECT coalesce(bool_and(pubgencols = 's'), true) FROM pg_publication WHERE pubname = ANY ({names})"
            )
        return PublishedColumns(column_lists=column_lists, generated_kinds=("s",) if has_stored else ())

    def row_filter(self, table_oid: int, publications: Sequence[str]) -> str | None:
        """Return the SQL condition for the rows that the server streams, or None if it streams all."""
        if self._connection.version < 15:
            return None
        rows = self._connection.query(_ROW_FILTERS.format(oid=table_oid, names=text_array(publications)))
        filters = [condition for (condition,) in rows]
        if not filters or None in filters:
            return None
        return " OR ".join(f"({condition})" for condition in filters)

    def writers(self, table: TableId) -> set[str]:
        """Return the open transactions that have written to a table or to its partitions."""
        return {writer for (writer,) in self._connection.query(_WRITERS.format(name=literal(identifier(*table))))}

    def type(self, oid: int) -> SqlType:
        if (known := self._built_in.get(oid)) is not None:
            return known
        found = self._read_type(oid)
        if oid < FIRST_USER_OID:
            self._built_in[oid] = found
        return found

    def _tables(self, condition: str) -> list[Table]:
        rows = self._connection.query(f"{_TABLES} AND {condition}")
        return [Table(oid, TableId(schema, name), *rest) for oid, schema, name, *rest in rows]

    def _read_type(self, oid: int) -> SqlType:
        rows = self._connection.query(_TYPE.format(oid=oid, first_user_oid=FIRST_USER_OID))
        if not rows:  # It was dropped after the change that is being streamed, whose value is still text.
            return SqlType(name="text", base="text")
        name, base_oid, modifier, element_oid, labels, is_base = rows[0]
        if base_oid:
            base = self.type(base_oid)
            modifier = max(modifier, base.modifier)
            return SqlType(
                name=name, base=base.base, modifier=modifier, is_domain=True, element=base.element, labels=base.labels
            )
        element = self.type(element_oid) if element_oid and name not in ("int2vector", "oidvector") else None
        return SqlType(name=name, base=name if is_base else "", element=element, labels=labels)
