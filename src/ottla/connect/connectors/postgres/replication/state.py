"""The publications of a database, and what decides whether a table can be in one.

The queries read only the catalogs. The view `pg_publication_tables` would lock each table, and so wait for DDL.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Final

import msgspec
from msgspec import Struct

from ottla.connect.connectors.debezium.filters import TableId
from ottla.connect.connectors.postgres.connection import Connection

OPERATIONS: Final = ("insert", "update", "delete", "truncate")

_PUBLICATIONS: Final = """
SELECT to_jsonb(p), obj_description(p.oid, 'pg_publication'), pg_has_role(p.pubowner, 'USAGE'),
    ARRAY(SELECT prrelid::bigint FROM pg_publication_rel WHERE prpubid = p.oid), {schemas}
FROM pg_publication p ORDER BY p.pubname
"""
_SCHEMAS: Final = "ARRAY(SELECT pnnspid::bigint FROM pg_publication_namespace WHERE pnpubid = p.oid)"
_TABLES: Final = """
SELECT c.oid::bigint, n.nspname::text, c.relname::text, n.oid::bigint, c.relkind = 'p', c.relpersistence = 'p',
    (SELECT inhparent::bigint FROM pg_inherits WHERE inhrelid = c.oid AND c.relispartition),
    r.rolname::text, r.rolsuper, pg_has_role(c.relowner, 'USAGE'), has_schema_privilege(n.oid, 'USAGE'),
    c.relreplident::text, (SELECT relname::text FROM pg_class WHERE oid = i.indexrelid), {generated}
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_roles r ON r.oid = c.relowner
LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
    AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' AND c.oid >= 16384 AND {condition}
ORDER BY n.nspname, c.relname
"""
_GENERATED: Final = """(
    SELECT coalesce(string_agg(DISTINCT a.attgenerated::text, ''), '') FROM pg_attribute a
    WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated <> ''
    AND (c.relreplident = 'f' OR a.attnum = ANY (i.indkey)))
"""
_WATCHED: Final = (
    "pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't'",
    "pg_index WHERE indisprimary OR indisreplident",
    "pg_namespace",
    "pg_auth_members",
    "pg_publication",
    "pg_publication_rel",
)


class Claim(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Which connector a publication and a slot belong to. It is the last line of the publication's comment, in JSON."""

    connector: str = msgspec.field(name="ottla_connector")
    slot: str
    is_adopted: bool = False
    """The connector has not created the publication, so others may rely on its tables and options."""
    is_for_inserts: bool = False
    """It is the connector's second publication."""


class Publication(Struct, frozen=True, kw_only=True):
    name: str
    oid: int = 0
    """0 if it is only planned."""
    operations: tuple[str, ...] = OPERATIONS
    is_for_all_tables: bool = False
    is_via_root: bool = False
    has_generated_columns: bool = False
    members: frozenset[int] = frozenset()
    """The OIDs of the tables that it names."""
    schemas: frozenset[int] = frozenset()
    is_owned: bool = True
    """The connector's role may alter it."""
    claim: Claim | None = None
    remark: str = ""
    """The rest of its comment."""


class Table(Struct, frozen=True):
    oid: int
    id: TableId
    schema_oid: int
    is_partitioned: bool
    is_logged: bool
    parent: int | None
    """The partitioned table that it is a partition of."""
    owner: str
    is_owner_superuser: bool
    is_owned: bool
    """The connector's role has the rights of the owner."""
    is_schema_usable: bool
    identity: str
    """The kind of replica identity: `d`efault, `f`ull, `i`ndex or `n`othing."""
    identity_index: str | None
    generated_in_identity: str
    """The kinds of generated columns in the replica identity, from PostgreSQL 18: `s`tored and `v`irtual."""

    @property
    def has_identity(self) -> bool:
        return self.identity == "f" or self.identity_index is not None

    def obstacle(self, publication: Publication) -> str | None:
        """Return why the server would refuse UPDATE or DELETE if this table were in a publication, if it would."""
        if not self.is_logged or {"update", "delete"}.isdisjoint(publication.operations):
            return None
        if not self.has_identity:
            return "has no replica identity"
        if "v" in self.generated_in_identity:
            return "has a virtual generated column in its replica identity"
        if "s" in self.generated_in_identity and not publication.has_generated_columns:
            return "has an unpublished generated column in its replica identity"
        return None


class Tables:
    """The tables of a database in the order of their names, with their partition trees."""

    def __init__(self, tables: Collection[Table]) -> None:
        self.by_oid = {table.oid: table for table in tables}
        self._partitions: defaultdict[int | None, list[Table]] = defaultdict(list)
        for table in tables:
            self._partitions[table.parent].append(table)

    def __iter__(self) -> Iterator[Table]:
        return iter(self.by_oid.values())

    def lineage(self, table: Table) -> list[Table]:
        """Return the partitioned tables above a table, from the root down, and then the table."""
        parent = self.by_oid.get(table.parent or 0)
        return [table] if parent is None else [*self.lineage(parent), table]

    def leaves(self, table: Table) -> list[Table]:
        """Return the tables that hold a table's rows: itself, unless it is partitioned."""
        if not table.is_partitioned:
            return [table]
        return [leaf for partition in self._partitions[table.oid] for leaf in self.leaves(partition)]


def read_publications(connection: Connection) -> dict[str, Publication]:
    schemas = _SCHEMAS if connection.version >= 15 else "'{}'::bigint[]"
    publications = {}
    for row, comment, is_owned, members, schema_oids in connection.query(_PUBLICATIONS.format(schemas=schemas)):
        remark, claim = _parse_comment(comment or "")
        publications[row["pubname"]] = Publication(
            name=row["pubname"],
            oid=int(row["oid"]),
            operations=tuple(operation for operation in OPERATIONS if row[f"pub{operation}"]),
            is_for_all_tables=row["puballtables"],
            is_via_root=row.get("pubviaroot", False),
            has_generated_columns=row.get("pubgencols") == "s",
            members=frozenset(members),
            schemas=frozenset(schema_oids),
            is_owned=is_owned,
            claim=claim,
            remark=remark,
        )
    return publications


def read_tables(connection: Connection, oids: Collection[int] | None = None) -> list[Table]:
    """Return the user's tables, or those with certain OIDs."""
    condition = "true" if oids is None else f"c.oid IN ({', '.join(map(str, oids))})"
    generated = _GENERATED if connection.version >= 18 else "''"
    rows = connection.query(_TABLES.format(generated=generated, condition=condition))
    return [Table(oid, TableId(schema, name), *rest) for oid, schema, name, *rest in rows]


def read_fingerprint(connection: Connection) -> tuple[str, ...]:
    """Return a value that changes with nearly all DDL that matters here. It is much cheaper than the tables."""
    catalogs = [*_WATCHED, "pg_publication_namespace"] if connection.version >= 15 else _WATCHED
    # Each new version of a row has the ID of a later transaction.
    sums = (f"(SELECT count(*) || ' ' || coalesce(sum(xmin::text::bigint), 0) FROM {rows})" for rows in catalogs)
    return connection.query(f"SELECT {', '.join(sums)}")[0]


def _parse_comment(comment: str) -> tuple[str, Claim | None]:
    remark, _, last_line = comment.rpartition("\n")
    try:
        return remark, msgspec.json.decode(last_line, type=Claim)
    except msgspec.DecodeError:
        return comment, None
