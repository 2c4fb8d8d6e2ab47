"""From the text of a query of topics to that for DuckDB. ``dialect/`` has the rules, and this adds the session."""

import re
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial, reduce
from typing import Final

import duckdb
from msgspec import Struct

from ottla.analytics.postgres.catalog.definitions import STATEMENTS
from ottla.analytics.postgres.dialect.builder import Values
from ottla.analytics.postgres.dialect.names import with_column_names
from ottla.analytics.postgres.dialect.stars import has_unknown_order, scopes, uses_shared_columns, with_join_columns
from ottla.analytics.postgres.dialect.translation import translate
from ottla.analytics.postgres.errors import unsupported
from ottla.analytics.postgres.portals import Rows
from ottla.analytics.postgres.statements.tokens import substitute
from ottla.analytics.postgres.statements.trees import Node, Parser, find, nodes, paths, transform
from ottla.analytics.postgres.values.arguments import Argument
from ottla.analytics.postgres.values.types import Field

_EXPLAIN: Final = re.compile(r"(explain\s+(analyze\s+)?)?", re.IGNORECASE)
# DuckDB has these too, but they describe its own database, or return a constant.
_SERVER_FUNCTIONS: Final = re.compile(
    r"pg_(?!typeof$|sleep$|size_pretty$)\w+|has_\w+_privilege|inet_\w+_(addr|port)|(col|obj|shobj)_description"
    r"|version|format_type|current_(query|schemas|setting)"
)
_CACHED_CHARACTERS_MAX: Final = 1_000_000


class _Translation(Struct, frozen=True, kw_only=True):
    text: str
    parameters: set[str]
    """The numbers of those that the text has."""
    compiled: dict[str, object]
    """The values that the text depends on, such as that of a pattern."""
    size: int


class Translator:
    """Keeps the recent translations of a session. The connection of the parser must be idle."""

    def __init__(
        self,
        parser: Parser,
        ask_catalog: Callable[[str, Sequence[Argument]], Rows],
        describe: Callable[[str, Sequence[Argument]], list[Field]],
    ) -> None:
        self._describe = describe
        self._parser = parser
        self._ask_catalog = ask_catalog
        self._recent: dict[str, _Translation] = {}
        self._recent_size = 0
        self._is_describing = False
        """Whether the query is a part of another, whose translation needs its columns."""

    def translate(self, query: str, arguments: Sequence[Argument]) -> tuple[str, dict[str, object]]:
        """Return the query for DuckDB, and the values of the parameters that it uses."""
        text, values = _with_casts(query, arguments)
        translation = self._forget(text)
        if translation is None or any(values[number] != value for number, value in translation.compiled.items()):
            prefix = _EXPLAIN.match(text)
            assert prefix is not None
            tree = self._parser.parse(text[prefix.end() :])
            assert tree is not None
            if tree.get("from_table", {}).get("show_type") == "SHOW_SPECIAL":
                return text, values  # DuckDB cannot turn SHOW TABLES back into text.
            tree = transform(tree, partial(with_column_names, source=text))
            answered = self._with_join_columns(self._with_server_values(tree, query, arguments), arguments)
            translation = self._translation(prefix[0], answered, Values(values))
            if answered is tree and not self._is_describing:
                self._remember(text, translation)
        else:
            self._remember(text, translation)
        return translation.text, {number: values[number] for number in translation.parameters}

    def _translation(self, prefix: str, tree: Node, values: Values) -> _Translation:
        tree = translate(tree, self._parser, values, self._columns_of_topic)
        text = prefix + self._parser.text(tree)
        parameters = {parameter["identifier"] for parameter in find(tree, "VALUE_PARAMETER")}
        size = len(text) + len(str(values.read))
        return _Translation(text=text, parameters=parameters, compiled=values.read, size=size)

    def _with_join_columns(self, tree: Node, arguments: Sequence[Argument]) -> Node:
        """Apply ``with_join_columns`` to each SELECT that may need it. Return the same tree if none does.

        A side of a join can take a shared column from a CTE or from an outer query, whose type is then not yet right.
        So each pass describes the tables as the previous one has left them, until that changes nothing.
        """
        joins = sum(has_unknown_order(node) or self._needs_types(node) for node in nodes(tree))
        result = tree
        for number in range(min(joins, 1) if self._is_describing else joins):
            previous = result
            fields_of = partial(self._fields_of, previous, arguments, is_first_pass=number == 0)
            result = transform(tree, partial(self._joined, fields_of, partial(self._described, previous, arguments)))
            if self._parser.text(result) == self._parser.text(previous):
                return previous
        return result

    def _needs_types(self, node: Node) -> bool:
        # For the parts too, a chain of CTEs would take exponential time.
        return not self._is_describing and uses_shared_columns(node)

    def _joined(self, fields_of: Callable[[Node], list[Field]], bind_query: Callable[[], object], node: Node) -> Node:
        if has_unknown_order(node):
            return with_join_columns(node, self._parser, fields_of)
        if not self._needs_types(node):
            return node
        try:
            return with_join_columns(node, self._parser, fields_of)
        except duckdb.BinderException, duckdb.CatalogException:
            bind_query()  # A mistake in the query has its own error.
            raise unsupported("a shared column of this join", "Join with ON, and name the table.") from None

    def _fields_of(self, tree: Node, arguments: Sequence[Argument], table: Node, *, is_first_pass: bool) -> list[Field]:
        """Return the columns of a table of the query ``tree``. In the first pass, ``table`` is further translated."""
        path = next(path for path in paths(tree) if _is_same_table(path[0], table))
        alone = _in_scope(self._parser.query("SELECT *"), table if is_first_pass else path[0], tree)
        with suppress(duckdb.BinderException):
            return self._described(alone, arguments)
        with suppress(duckdb.BinderException):
            return self._described(reduce(partial(self._lateral, tree), scopes(path), alone), arguments)
        return self._described(reduce(partial(self._grouped, tree), scopes(path), alone), arguments)

    def _lateral(self, tree: Node, query: Node, scope: tuple[Node, Node]) -> Node:
        """Return a query with the same columns, in which ``query`` can refer to a table outside it."""
        _, table = scope
        outer = self._parser.query("SELECT _inner.* FROM _outer, (SELECT 1) _inner")
        join = outer["from_table"]
        sides = {"left": table, "right": _subquery(query, "_inner", self._parser)}
        return _in_scope(outer, table, tree) | {"from_table": join | sides}

    def _grouped(self, tree: Node, query: Node, scope: tuple[Node, Node]) -> Node:
        """Like ``_lateral``, for a query that uses the aggregates of an outer SELECT."""
        select, table = scope
        if table is not select["from_table"]:
            return self._lateral(tree, query, scope)
        row = self._parser.query("SELECT _inner") | {"from_table": _subquery(query, "_inner", self._parser)}
        scalar = self._parser.expression("(SELECT 1) AS _row")
        outer = self._parser.query("SELECT $row", row=scalar | {"subquery": scalar["subquery"] | {"node": row}})
        keys = [key for key in select["group_expressions"] + select["select_list"] if key["class"] == "COLUMN_REF"]
        groups = {"group_expressions": keys, "group_sets": [list(range(len(keys)))]} if keys else {}
        rows = _subquery(_in_scope(outer, table, tree) | groups, "_rows", self._parser)
        return self._parser.query("SELECT _row.*") | {"from_table": rows}

    def _columns_of_topic(self, table: Node) -> list[str]:
        try:
            return [field.name for field in self._described(self._parser.query("SELECT *") | {"from_table": table}, ())]
        except duckdb.CatalogException:  # It is a CTE.
            return []

    def _described(self, query: Node, arguments: Sequence[Argument]) -> list[Field]:
        was_describing = self._is_describing
        self._is_describing = True
        try:
            return self._describe(self._parser.text(query), arguments)
        finally:
            self._is_describing = was_describing

    def _with_server_values(self, tree: Node, query: str, arguments: Sequence[Argument]) -> Node:
        """Replace each call such as ``version()`` by the catalog's answer. Return the same tree if there is none."""
        tables = {table["function"]["function_name"] for table in find(tree, "TABLE_FUNCTION")}

        def is_about_server(node: Node) -> bool:
            name = node.get("function_name", "")
            return name not in tables and _SERVER_FUNCTIONS.fullmatch(name.lower()) is not None

        def answered(node: Node) -> Node:
            if not is_about_server(node):
                return node
            return self._server_value(node | {"alias": ""}, query, arguments) | {"alias": node["alias"]}

        return transform(tree, answered) if any(map(is_about_server, nodes(tree))) else tree

    def _server_value(self, call: Node, query: str, arguments: Sequence[Argument]) -> Node:
        name = call["function_name"].lower()
        if name == "current_query":
            return self._parser.expression("$query::TEXT", query=self._parser.string(query))
        if name not in STATEMENTS and name != "current_setting":
            raise unsupported(f"{name}()")
        if any(node.get("class") in ("COLUMN_REF", "SUBQUERY") and not _is_user(node) for node in nodes(call)):
            raise unsupported(f"{name}() of a column, outside a query of the catalog,")
        question = self._parser.text(self._parser.query("SELECT $call, $call::TEXT", call=call))
        with closing(self._ask_catalog(question, arguments)) as rows:
            row = rows.take(1)
        assert row is not None
        text = self._parser.string(row.column(1)[0].as_py())
        return self._parser.expression(f"$text::{rows.fields[0].type.duckdb_name}", text=text)

    def _remember(self, text: str, translation: _Translation) -> None:
        self._recent[text] = translation
        self._recent_size += len(text) + translation.size
        while self._recent_size > _CACHED_CHARACTERS_MAX:
            self._forget(next(iter(self._recent)))

    def _forget(self, text: str) -> _Translation | None:
        translation = self._recent.pop(text, None)
        if translation is not None:
            self._recent_size -= len(text) + translation.size
        return translation


def _is_same_table(node: Node, table: Node) -> bool:
    return "class" not in node and all(node.get(key) == table[key] for key in ("type", "query_location"))


def _subquery(query: Node, alias: str, parser: Parser) -> Node:
    table: Node = parser.query("FROM (SELECT 1)")["from_table"]
    return table | {"alias": alias, "subquery": table["subquery"] | {"node": query}}


def _in_scope(select: Node, table: Node, tree: Node) -> Node:
    """Return a SELECT from a table of the query ``tree``, with the CTEs that it can refer to."""
    return select | {"from_table": table, "cte_map": {"map": _visible_ctes(tree, _locations(table))}}


def _visible_ctes(tree: Node, tables: set[int]) -> list[Node]:
    """Return the CTEs that some tables can refer to. A recursive one that contains them has only its first part."""
    visible: dict[str, Node] = {}
    for query in nodes(tree):
        ctes = query.get("cte_map", {}).get("map")
        for cte in ctes if ctes and tables <= _locations(query) else ():
            if not tables.isdisjoint(_locations(cte)):
                body = cte["value"]["query_node"]
                if body["type"] == "RECURSIVE_CTE_NODE" and tables <= _locations(body["right"]):
                    first = body["left"] | {"cte_map": body["cte_map"]} if body["cte_map"]["map"] else body["left"]
                    visible[cte["key"]] = cte | {"value": cte["value"] | {"query_node": first}}
                break
            visible[cte["key"]] = cte
    return list(visible.values())


def _locations(tree: Node) -> set[int]:
    """Return where the tables are in the text. Unlike their nodes, that stays the same during a translation."""
    tables = (node for node in nodes(tree) if node.get("type") in ("BASE_TABLE", "SUBQUERY", "TABLE_FUNCTION"))
    return {table["query_location"] for table in tables}


def _is_user(node: Node) -> bool:
    return str(node.get("column_names", [""])[0]).lower() in ("current_user", "session_user", "current_role", "user")


def _with_casts(text: str, arguments: Sequence[Argument]) -> tuple[str, dict[str, object]]:
    """Return the query with a cast around each parameter, and the values of the parameters that it uses."""
    values: dict[str, object] = {}

    def use(number: int) -> str:
        values[str(number)] = arguments[number - 1].value
        return f"${number}"

    return substitute(text, arguments, use), values
