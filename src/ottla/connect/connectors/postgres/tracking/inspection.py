"""Reads the fingerprints of the captured tables from the catalogs, within the connection's transaction.

Nothing here locks a user's table, so DDL in progress never holds up the stream. That rules out `pg_publication_tables`
and `pg_partition_tree`, which also ignore the transaction's snapshot: ``_Inspection`` applies their rules itself.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import Final, NamedTuple

from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.postgres.catalog import FIRST_USER_OID, KEY, Attribute
from ottla.connect.connectors.postgres.column_types import notation
from ottla.connect.connectors.postgres.connection import identifier, text_array
from ottla.connect.connectors.postgres.database import Database
from ottla.connect.connectors.postgres.tracking.fingerprint import Column, Fingerprint, InspectedTable, Part

_IS_USER_TABLE: Final = f"c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't' AND c.oid >= {FIRST_USER_OID}"
_WATCHED: Final = (
    f"pg_class c WHERE {_IS_USER_TABLE}",
    f"pg_attribute WHERE attnum > 0 AND attrelid IN (SELECT oid FROM pg_class c WHERE {_IS_USER_TABLE})",
    f"pg_index WHERE indisunique AND indrelid IN (SELECT oid FROM pg_class c WHERE {_IS_USER_TABLE})",
    "pg_attribute WHERE attrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c')",
    "pg_namespace",
    "pg_inherits",
    "pg_enum",
    "pg_publication",
    "pg_publication_rel",
)
_TABLES: Final = f"""
SELECT c.oid::bigint, n.nspname::text, c.relname::text, c.relnamespace::bigint, c.relkind::text,
    c.relpersistence = 'p', c.relfilenode::bigint, i.inhparent::bigint, coalesce(i.xmin::text::bigint, 0)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_inherits i ON i.inhrelid = c.oid AND c.relispartition
WHERE {_IS_USER_TABLE}
"""
# The row of the system column `ctid` is written once, so `birth` has the transaction and the command that created the
# table. The row type is renamed and moved with the table, and ATTACH PARTITION updates the row of every column.
_DETAILS: Final = f"""
SELECT c.oid::bigint, ({KEY.format(oid="c.oid")}),
    (SELECT ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY (i.indkey))
     FROM pg_index i WHERE i.indrelid = c.oid
     AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END),
    c.relnatts, own.last_dropped, coalesce(own.filled, ARRAY[]::text[]),
    CASE WHEN own.is_altered THEN 0 ELSE c.xmin::text::bigint END,
    coalesce(own.has_original, false),
    t.xmin = birth.xmin AND t.cmin = birth.cmin, age(birth.xmin),
    (SELECT max(d.xmin::text::bigint) FROM pg_depend d
     WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.refclassid = 'pg_namespace'::regclass),
    coalesce((SELECT oid::bigint FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p'),
        (SELECT min(indexrelid::bigint) FROM pg_index WHERE indrelid = c.oid AND indisunique), 0),
    c.relreplident = 'f',
    ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attnotnull
        AND NOT EXISTS (SELECT FROM pg_index i WHERE indrelid = c.oid AND attnum = ANY (indkey)
            AND to_jsonb(i) ->> 'indnullsnotdistinct' = 'true')
        AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary))
FROM pg_class c JOIN pg_type t ON t.oid = c.reltype
JOIN pg_attribute birth ON birth.attrelid = c.oid AND birth.attnum = -1,
LATERAL (
    SELECT coalesce(max(a.attnum) FILTER (WHERE a.attisdropped), 0) AS last_dropped,
        array_agg(a.attname::text) FILTER (WHERE a.atthasmissing) AS filled,
        bool_or(a.xmin = c.xmin) AS is_altered,
        bool_or(a.xmin = birth.xmin AND a.cmin = birth.cmin) AS has_original
    FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0) own
WHERE c.oid = ANY ({{oids}})
"""
_COLUMNS: Final = """
SELECT attrelid::bigint, attname::text, atttypid::bigint, atttypmod, attnum, attgenerated::text, atthasdef,
    attcollation::bigint
FROM pg_attribute WHERE attrelid = ANY ({oids}) AND attnum > 0 AND NOT attisdropped ORDER BY attrelid, attnum
"""
_LABELS: Final = """
WITH RECURSIVE derived (oid, enum) AS (
    SELECT oid, oid FROM pg_type WHERE typtype = 'e'
    UNION SELECT t.oid, d.enum FROM derived d JOIN pg_type t ON d.oid = greatest(t.typbasetype, t.typelem))
SELECT d.oid::bigint, e.enumlabel::text, e.xmin::text::bigint FROM derived d JOIN pg_enum e ON e.enumtypid = d.enum
"""
# The composite types and enums that make up the text of some types, at any depth.
_INNER_TYPES: Final = f"""
WITH RECURSIVE used (outermost, oid) AS (
    SELECT oid, oid FROM pg_type WHERE oid = ANY ({{oids}})
    UNION SELECT used.outermost, part.oid FROM used JOIN pg_type t ON t.oid = used.oid, LATERAL (
        SELECT greatest(t.typbasetype, t.typelem)
        UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0
        UNION ALL SELECT rngsubtype FROM pg_range WHERE rngtypid = t.oid) part (oid)
    WHERE part.oid >= {FIRST_USER_OID})
SELECT used.outermost::bigint, t.oid::bigint, (SELECT relnatts FROM pg_class WHERE oid = t.typrelid),
    (SELECT count(*) FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped)
FROM used JOIN pg_type t ON t.oid = used.oid WHERE t.typtype IN ('c', 'e') ORDER BY 2
"""
_PUBLICATIONS: Final = """
SELECT oid::bigint, xmin::text, age(xmin), puballtables, coalesce((to_jsonb(p) ->> 'pubviaroot')::boolean, false)
FROM pg_publication p WHERE pubname = ANY ({names}) ORDER BY oid
"""


class Inspection(Struct, frozen=True, kw_only=True):
    tables: dict[TableId, InspectedTable]
    """The captured tables, in the order of their names."""
    names: dict[int, TableId]
    """The names of all tables, by OID."""


class _Table(Struct, frozen=True):
    """A row of ``_TABLES``."""

    oid: int
    schema: str
    name: str
    schema_oid: int
    kind: str
    is_logged: bool
    storage: int
    parent: int | None
    attachment: int

    @property
    def id(self) -> TableId:
        return TableId(self.schema, self.name)


class _Details(Struct, frozen=True):
    """A row of ``_DETAILS``."""

    key: list[str] | None
    identity_columns: list[str] | None
    """None if the replica identity is all columns, or if there is none and so no row is updated or deleted."""
    last_column: int
    last_dropped_column: int
    filled_columns: list[str]
    storage_writer: int
    has_original_column: bool
    """If so, the table has never been attached or detached."""
    has_original_name: bool
    age: int
    schema_version: int | None
    key_constraint: int
    has_full_identity: bool
    nullable_columns: list[str]
    """Those in which a unique index allows many nulls. It is empty if the table has a primary key."""


class _Publication(Struct, frozen=True):
    """A row of ``_PUBLICATIONS``."""

    oid: int
    version: str
    age: int
    is_for_all_tables: bool
    is_via_root: bool


class _EventColumns(NamedTuple):
    key: list[str]
    attributes: list[Attribute]
    has_former_key: bool


def catalog_version(database: Database) -> str:
    """Return a text that changes whenever the result of ``inspect`` does. It takes a fraction of that time."""
    watched = list(_WATCHED)
    if database.connection.version >= 15:
        watched.append("pg_publication_namespace")
    sums = ", ".join(f"(SELECT count(*) || ':' || sum(xmin::text::bigint) FROM {rows})" for rows in watched)
    version: str = database.connection.value(f"SELECT concat_ws(' ', {sums})")
    return version


def inspect(database: Database, horizon: int) -> Inspection:
    """Return the captured tables. ``horizon`` is the `xmin` of the transaction's snapshot."""
    return _Inspection(database, horizon).run()


class _Inspection:
    def __init__(self, database: Database, horizon: int) -> None:
        self._database = database
        self._query = database.connection.query
        self._horizon = horizon
        self._tables = {row[0]: _Table(*row) for row in self._query(_TABLES)}
        self._children: dict[int, list[_Table]] = defaultdict(list)
        for table in self._tables.values():
            if table.parent is not None:
                self._children[table.parent].append(table)
        self._captured = {
            oid for oid, table in self._tables.items() if table.kind != "f" and table.id in database.filter
        }
        self._details: dict[int, _Details] = {}
        self._attributes: dict[int, list[Attribute]] = defaultdict(list)
        self._labels: dict[int, dict[str, int]] = defaultdict(dict)
        self._inner_types: dict[int, list[int]] = defaultdict(list)
        self._composites: dict[int, tuple[int, int]] = {}
        self._notations: dict[tuple[int, int], str] = {}
        """By type and modifier."""
        self._known_types: dict[int, bool] = {}
        self._defaulted: dict[int, set[str]] = defaultdict(set)
        self._collations: dict[int, dict[int, int]] = defaultdict(dict)
        """By table and column number."""
        self._publications = self._read_publications()
        self._is_via_root = any(publication.is_via_root for publication in self._publications)
        self._members = self._read_members()
        self._published = database.published_columns()

    def run(self) -> Inspection:
        captured = sorted((self._tables[oid] for oid in self._captured), key=lambda table: table.id)
        related = {other.oid for table in captured for other in (*self._lineage(table), *self._tree(table))}
        for oid, *details in self._query(_DETAILS.format(oids=_oid_array(related))):
            self._details[oid] = _Details(*details)
        columns = self._query(_COLUMNS.format(oids=_oid_array(self._captured)))
        for oid, name, type_oid, modifier, number, generated, has_default, collation in columns:
            self._collations[oid][number] = collation
            if has_default:
                self._defaulted[oid].add(name)
            self._attributes[oid].append(Attribute(name, type_oid, modifier, number=number, generated=generated))
        for type_oid, label, version in self._query(_LABELS):
            self._labels[type_oid][label] = version
        self._read_inner_types()
        return Inspection(
            tables={table.id: self._inspect(table) for table in captured},
            names={oid: table.id for oid, table in self._tables.items()},
        )

    def _read_inner_types(self) -> None:
        used = {attribute.type_oid for attributes in self._attributes.values() for attribute in attributes}
        opaque = {oid for oid in used if oid >= FIRST_USER_OID and oid not in self._labels}
        if not opaque:
            return
        for outermost, oid, last_attribute, count in self._query(_INNER_TYPES.format(oids=_oid_array(opaque))):
            self._inner_types[outermost].append(oid)
            if last_attribute is not None:
                self._composites[oid] = last_attribute, count

    def _read_publications(self) -> list[_Publication]:
        rows = self._query(_PUBLICATIONS.format(names=text_array(self._database.publication_names)))
        if not rows:  # A snapshot without a stream needs none. It reads what a new publication would stream.
            return [_Publication(0, "", 0, True, self._database.options.publishes_via_root)]
        return [_Publication(*row) for row in rows]

    def _read_members(self) -> dict[tuple[int, int], int]:
        """Return the OIDs of the rows for tables and schemas, by the OIDs of the publication and of the member."""
        oids = _oid_array({publication.oid for publication in self._publications})
        sql = f"SELECT prpubid, prrelid, oid FROM pg_publication_rel WHERE prpubid = ANY ({oids})"
        if self._database.connection.version >= 15:
            sql += f" UNION ALL SELECT pnpubid, pnnspid, oid FROM pg_publication_namespace WHERE pnpubid = ANY ({oids})"
        return {(publication, member): row for publication, member, row in self._query(sql)}

    def _inspect(self, table: _Table) -> InspectedTable:
        details = self._details[table.oid]
        tree = list(self._tree(table))
        problems: list[str] = []
        key, attributes, has_former_key = self._event_columns(table, problems)
        unlogged_keys = [part for part in tree if part.storage and not self._logs(part, key)]
        is_published = self._is_published(table)
        if is_published:
            problems += [_lacks_key(table.id, part.id, key) for part in unlogged_keys[:1]]
            problems += [_is_not_logged(table.id, part) for part in tree if part.kind == "f" or not part.is_logged]
        columns = (self._column(table, attribute) for attribute in attributes)
        types = [oid for column in attributes for oid in self._inner_types.get(column.type_oid, [column.type_oid])]
        fingerprint = Fingerprint(
            oid=table.oid,
            membership=self._membership(table, self._publications) if is_published else "",
            columns=tuple(columns),
            last_column=details.last_column,
            key=tuple(key),
            key_constraint=details.key_constraint,
            has_full_identity=any(self._details[part.oid].has_full_identity for part in tree),
            has_former_key=has_former_key,
            logs_key=not unlogged_keys,
            parts=self._parts(table, tree),
            labels={oid: self._labels[oid] for oid in types if oid in self._labels},
            composites={oid: self._composites[oid] for oid in types if oid in self._composites},
            horizon=self._horizon,
        )
        # The changes of a former partition were streamed under the name of its root.
        has_kept_name = details.has_original_name and (details.has_original_column or not self._is_via_root)
        is_covered = any(other.is_for_all_tables and other.age > details.age for other in self._publications)
        relatives = (*self._lineage(table), *tree)
        is_shadowed = not is_published and any(
            other.oid in self._captured and self._is_published(other) for other in relatives
        )
        return InspectedTable(
            fingerprint=fingerprint,
            filled_columns=frozenset(name for part in tree for name in self._details[part.oid].filled_columns),
            defaulted_columns=frozenset(self._defaulted[table.oid]),
            last_dropped_column=details.last_dropped_column,
            born_attached=frozenset(part.oid for part in tree if self._details[part.oid].has_original_column),
            storage_writers={part.oid: self._details[part.oid].storage_writer for part in tree},
            is_born_published=is_covered and has_kept_name,
            has_original_name=details.has_original_name,
            is_shadowed=is_shadowed,
            problems=() if is_shadowed else tuple(problems),
        )

    def _column(self, table: _Table, attribute: Attribute) -> Column:
        collation = self._collations[table.oid][attribute.number]
        sql_type = attribute.type_oid, attribute.modifier
        if sql_type not in self._notations:
            in_events = self._database.column(attribute)
            self._notations[sql_type] = "" if in_events is None else notation(in_events)
        return Column(
            attribute.number,
            attribute.name,
            attribute.type_oid,
            collation,
            attribute.modifier,
            self._notations[sql_type],
        )

    def _event_columns(self, table: _Table, problems: list[str]) -> _EventColumns:
        """Return what the events of a table have. Add to ``problems`` what is left out unasked."""
        database = self._database
        attributes = self._attributes[table.oid]
        published = set()
        known = []
        for attribute in attributes:
            problem = None
            if self._published.includes(table.oid, attribute):
                published.add(attribute.name)
                if self._is_known(attribute):
                    known.append(attribute)
                else:
                    problem = _is_unknown(table.id, attribute)
            elif table.oid not in self._published.column_lists:
                problem = _is_generated(table.id, attribute)
            if problem is not None and database.includes(table.id, attribute.name):
                problems.append(problem)
        table_key = self._details[table.oid].key or []
        absent = set(table_key) - published
        names = [attribute.name for attribute in known]
        key = database.key_names(table.id, names, [] if absent else table_key)
        nullable = [name for name in key if name in self._details[table.oid].nullable_columns]
        if nullable and key == table_key:
            problems.append(_has_nullable_key(table.id, nullable[0]))
        former_key = [] if key else database.former_key(table.id, names)
        if former_key:
            key = former_key
            problems.append(_has_former_key(table.id, key))
        if absent and not key:
            problems.append(
                f"the events of {table.id} have no key, because the key column {min(absent)} is not published: "
                "publish it, or choose other columns with message.key.columns"
            )
        included = [column for column in known if column.name in key or database.includes(table.id, column.name)]
        return _EventColumns(key, included, has_former_key=bool(former_key))

    def _is_known(self, attribute: Attribute) -> bool:
        if attribute.type_oid not in self._known_types:
            self._known_types[attribute.type_oid] = self._database.column(attribute) is not None
        return self._known_types[attribute.type_oid]

    def _logs(self, table: _Table, key: list[str]) -> bool:
        identity = self._details[table.oid].identity_columns
        return identity is None or set(identity).issuperset(key)

    def _is_published(self, table: _Table) -> bool:
        """Return True if changes are streamed under the table's name."""
        if not table.is_logged:
            return False
        is_member = [
            any(self._is_member(other, publication) for publication in self._publications)
            for other in self._lineage(table)
        ]
        if self._is_via_root:
            return is_member[0] and not any(is_member[1:])
        return table.kind == "r" and any(is_member)

    def _is_member(self, table: _Table, publication: _Publication) -> bool:
        rows = ((publication.oid, table.oid), (publication.oid, table.schema_oid))
        return publication.is_for_all_tables or any(row in self._members for row in rows)

    def _parts(self, table: _Table, tree: list[_Table]) -> dict[int, Part]:
        # The server streams an operation if any publication of a partition or of its ancestors has it.
        others = [publication for publication in self._publications if not self._is_member(table, publication)]
        if not self._is_via_root:
            others = []
        parts = {part.oid: Part(part.storage, part.attachment, self._membership(part, others)) for part in tree}
        parts[table.oid] = Part(table.storage, 0)
        return parts

    def _membership(self, table: _Table, publications: list[_Publication]) -> str:
        """Return the catalog rows that lead from a table to those of the publications that have it."""
        paths = (self._path(table, publication) for publication in publications)
        return "; ".join(filter(None, paths))

    def _path(self, table: _Table, publication: _Publication) -> str:
        rows = [f"publication {publication.oid}.{publication.version}"]
        for other in self._lineage(table):
            if row := self._members.get((publication.oid, other.oid)):
                rows.append(f"table {row}")
            if row := self._members.get((publication.oid, other.schema_oid)):
                rows.append(f"schema {row}.{self._details[other.oid].schema_version}")
            if self._is_member(other, publication):
                return ", ".join(rows)
            rows.append(f"partition {other.attachment}")
        return ""

    def _lineage(self, table: _Table) -> Iterator[_Table]:
        """Yield a table, and then the partitioned tables above it."""
        yield table
        if table.parent in self._tables:
            yield from self._lineage(self._tables[table.parent])

    def _tree(self, table: _Table) -> Iterator[_Table]:
        """Yield a table and the partitions below it."""
        yield table
        for child in self._children.get(table.oid, ()):
            yield from self._tree(child)


def _oid_array(oids: set[int]) -> str:
    return f"'{{{','.join(map(str, oids))}}}'::oid[]"


def _is_generated(table: TableId, attribute: Attribute) -> str:
    fix = "add it to column.exclude.list"
    if attribute.generated == "s":
        fix += ", or on PostgreSQL 18 set the publication's publish_generated_columns = stored"
    return f"the generated column {table}.{attribute.name} is left out, because the server does not stream it: {fix}"


def _is_unknown(table: TableId, attribute: Attribute) -> str:
    return (
        f"the column {table}.{attribute.name} is left out, because its type is unknown: "
        "set include.unknown.datatypes=true, or add it to column.exclude.list"
    )


def _has_nullable_key(table: TableId, column: str) -> str:
    return (
        f"the key of {table} is a unique index on the nullable column {column}, so rows with null there replace each "
        f"other: add a primary key, or ALTER TABLE {identifier(*table)} ALTER {identifier(column)} SET NOT NULL"
    )


def _has_former_key(table: TableId, key: list[str]) -> str:
    return (
        f"{table} has lost its key, so its events keep ({', '.join(key)}), and rows that agree in that replace each "
        "other: add a primary key, or set message.key.columns"
    )


def _lacks_key(table: TableId, part: TableId, key: list[str]) -> str:
    return (
        f"deletes and key changes of {table} lack the event key ({', '.join(key)}), which is not in the replica "
        f"identity: ALTER TABLE {identifier(*part)} REPLICA IDENTITY FULL"
    )


def _is_not_logged(table: TableId, part: _Table) -> str:
    if part.kind == "f":
        return f"the changes of {table} in the foreign partition {part.id} are not in the WAL: detach it"
    return f"the changes of {table} in {part.id} are not in the WAL: ALTER TABLE {identifier(*part.id)} SET LOGGED"
