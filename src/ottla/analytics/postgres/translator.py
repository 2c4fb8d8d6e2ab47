"""From the text of a query of topics to that for DuckDB. ``dialect/`` has the rules, and this adds the session."""

import re
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import Final

import duckdb
from msgspec import Struct

from ottla.analytics.database import identifier
from ottla.analytics.postgres.catalog.definitions import STATEMENTS
from ottla.analytics.postgres.dialect.builder import Values
from ottla.analytics.postgres.dialect.names import table_name, with_column_names
from ottla.analytics.postgres.dialect.stars import has_unknown_order, outline, uses_shared_columns, with_join_columns
from ottla.analytics.postgres.dialect.translation import translate
from ottla.analytics.postgres.errors import PostgresError, unsupported
from ottla.analytics.postgres.portals import Rows
from ottla.analytics.postgres.statements.tokens import substitute
from ottla.analytics.postgres.statements.trees import Node, Parser, find, nodes, transform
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
        """Apply ``with_join_columns`` to each SELECT that may need it. Return the same tree if none does."""
        is_changed = False
        fields_of = partial(self._fields_of, tree, arguments)

        def needs_types(node: Node) -> bool:
            # For the parts too, a chain of CTEs would take exponential time.
            return not self._is_describing and uses_shared_columns(node)

        def joined(node: Node) -> Node:
            nonlocal is_changed
            result = node
            if has_unknown_order(node):
                result = with_join_columns(node, self._parser, fields_of)
            elif needs_types(node):
                with suppress(duckdb.BinderException, duckdb.CatalogException, PostgresError):  # The query reports it.
                    result = with_join_columns(node, self._parser, fields_of)
            is_changed |= result is not node
            return result

        if not any(has_unknown_order(node) or needs_types(node) for node in nodes(tree)):
            return tree
        changed = transform(tree, joined)
        return changed if is_changed else tree

    def _fields_of(self, tree: Node, arguments: Sequence[Argument], select: Node, table: Node) -> list[Field]:
        """Return the columns of a table, in a SELECT of the query ``tree``."""
        scope = {"cte_map": {"map": _visible_ctes(tree, _locations(select["from_table"]))}}
        alone = self._parser.query("SELECT *") | scope | {"from_table": table}
        name = table_name(table)
        try:
            if not name:
                return self._described(alone, arguments)
            star = self._parser.query(f"SELECT {identifier(name)}.*")
            return self._described(star | scope | {"from_table": select["from_table"]}, arguments)
        except duckdb.BinderException:  # It refers to an outer query, or DuckDB cannot qualify WITH ORDINALITY.
            return self._described(transform(alone, partial(outline, parser=self._parser)), arguments)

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
    tables = (node for node in nodes(tree) if node.get("type") in ("BASE_TABLE", "SUBQUERY"))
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
