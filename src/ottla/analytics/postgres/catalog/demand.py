"""Finds the tables whose columns a query of the catalog can return, so that only their topics are sampled.

For each use of ``pg_attribute`` or ``information_schema.columns``, a *probe* query replaces that table by one with a
row for each relation, and keeps only the conditions that still bind. Fewer conditions select more, so the probe misses
no relation. A query and its probe::

    SELECT attname FROM pg_class c JOIN pg_attribute a ON attrelid = c.oid WHERE relname = 'orders' AND attnum > 0
    SELECT _oid    FROM pg_class c, (SELECT ...) a WHERE attrelid = c.oid AND relname = 'orders'
"""

from collections.abc import Iterator, Sequence
from functools import reduce
from typing import Final

import duckdb

from ottla.analytics.postgres.statements.trees import Node, Parser, find, paths

_STAND_INS: Final = {
    "pg_attribute": "FROM (SELECT _oid: oid, attrelid: oid FROM _relations)",
    "information_schema_columns": "FROM (SELECT _oid: oid, table_schema: schema_name, table_name FROM _relations)",
}


class Demand:
    """Runs the probes. ``_relations`` must be loaded, and the query translated."""

    def __init__(self, database: duckdb.DuckDBPyConnection, parser: Parser) -> None:
        self._database = database
        self._parser = parser

    def relations(self, query: Node) -> set[int]:
        oids: set[int] = set()
        for table, *ancestors in paths(query):
            if table.get("type") == "BASE_TABLE" and table["table_name"] in _STAND_INS:
                probe = self._probe(table, [node for node in ancestors if node.get("type") == "SELECT_NODE"])
                oids.update(oid for (oid,) in self._database.execute(probe).fetchall())
        return oids

    def _probe(self, table: Node, selects: Sequence[Node]) -> str:
        select, *outer_selects = selects
        sources, conditions = _required(select["from_table"], table)
        # WHERE may test for missing rows on the nullable side of a join, so the probe must not filter that side by it.
        is_nullable = _is_nullable(table, select["from_table"])
        others = self._usable(sources)
        if outer_selects:
            others += self._correlated_sources(select, outer_selects[0])
        for condition in _conjuncts(select["where_clause"]):
            if not is_nullable or (others and self._binds(others, [condition])):
                conditions.append(condition)
        stand_in = self._parser.query(_STAND_INS[table["table_name"]])["from_table"] | {"alias": table["alias"]}
        sources = [stand_in, *others]
        kept = [condition for condition in conditions if self._binds(sources, [condition])]
        return self._select("SELECT DISTINCT _oid", sources, kept)

    def _correlated_sources(self, select: Node, outer: Node) -> Iterator[Node]:
        """Yield the sources of the enclosing query that a subquery names, each with the conditions on it alone."""
        named = {column["column_names"][0].lower() for column in find(select, "COLUMN_REF")}
        own = {path[0].get("alias", "").lower() for path in paths(select["from_table"])}
        sources, _ = _required(outer["from_table"], None)
        for source in self._usable([source for source in sources if source["alias"].lower() in named - own]):
            kept = [condition for condition in _conjuncts(outer["where_clause"]) if self._binds([source], [condition])]
            filtered = self._parser.parse(f"FROM ({self._select('SELECT *', [source], kept)})")
            assert filtered is not None
            yield filtered["from_table"] | {"alias": source["alias"]}

    def _usable(self, sources: Sequence[Node]) -> list[Node]:
        return [source for source in sources if self._binds([source], [])]

    def _binds(self, sources: Sequence[Node], conditions: Sequence[Node]) -> bool:
        """Return True if these parts can be evaluated by themselves, and without any columns of topics."""
        tables = [table for part in (*sources, *conditions) for table in find(part, "BASE_TABLE")]
        if any(table["table_name"] in _STAND_INS for table in tables):
            return False
        try:
            self._database.execute("DESCRIBE " + self._select("SELECT 1", sources, conditions))
        except duckdb.BinderException, duckdb.CatalogException:
            return False
        return True

    def _select(self, head: str, sources: Sequence[Node], conditions: Sequence[Node]) -> str:
        select = self._parser.query(f"{head} FROM a, b WHERE true AND true")
        product = reduce(lambda left, right: select["from_table"] | {"left": left, "right": right}, sources)
        where = select["where_clause"]
        where = where | {"children": [*where["children"], *conditions]}
        return self._parser.text(select | {"from_table": product, "where_clause": where})


def _required(source: Node, table: Node | None) -> tuple[list[Node], list[Node]]:
    """Return the sources and join conditions that must match for a row of ``table``, or for any row, to count."""
    if source["type"] != "JOIN":
        return [] if source["type"] == "EMPTY" else [source], []
    if source["ref_type"] not in ("REGULAR", "CROSS") or source["join_type"] not in ("INNER", "LEFT"):
        return [], []
    sources, conditions = _required(source["left"], table)
    if source["join_type"] == "LEFT" and source["right"] is not table:
        return sources, conditions
    right_sources, right_conditions = _required(source["right"], table)
    conditions += right_conditions
    if source["right"] is table or not _is_nullable(table, source):
        conditions += _conjuncts(source["condition"])
    return sources + right_sources, conditions


def _is_nullable(table: Node | None, source: Node) -> bool:
    """Return True if the table is inside the source, and an outer join can replace its columns by NULL."""
    if not any(inner is table for inner in find(source, "BASE_TABLE")):
        return False
    required, _ = _required(source, None)
    return not any(inner is table for inner in required)


def _conjuncts(condition: Node | None) -> list[Node]:
    if condition is None:
        return []
    if condition["type"] == "CONJUNCTION_AND":
        return [part for child in condition["children"] for part in _conjuncts(child)]
    return [condition]
