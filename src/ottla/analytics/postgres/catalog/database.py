"""Runs the queries of the catalog. Before each, it loads the current topics, columns and settings that it can see."""

import json
import re
import zlib
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final, NamedTuple

import duckdb
from duckdb.sqltypes import DuckDBPyType

from ottla import __version__
from ottla.analytics.advice import for_command_line
from ottla.analytics.catalog import table_names
from ottla.analytics.database import literal, open_database
from ottla.analytics.postgres.cancellation import Cancellation
from ottla.analytics.postgres.catalog.definitions import STATEMENTS, needed_by
from ottla.analytics.postgres.catalog.demand import Demand
from ottla.analytics.postgres.catalog.dialect import Dialect
from ottla.analytics.postgres.catalog.generated import RELATION_OIDS
from ottla.analytics.postgres.dialect.clock import Clock
from ottla.analytics.postgres.dialect.functions import Macros
from ottla.analytics.postgres.dialect.names import with_column_names
from ottla.analytics.postgres.errors import TOPIC_ERRORS, PostgresError, SqlState
from ottla.analytics.postgres.portals import Rows
from ottla.analytics.postgres.settings import CATALOG_BYTES_MAX, DATABASE
from ottla.analytics.postgres.statements.tokens import substitute
from ottla.analytics.postgres.statements.trees import Node, Parser, arguments_of, constant_text, find, transform
from ottla.analytics.postgres.topics import Topics
from ottla.analytics.postgres.values.arguments import Argument
from ottla.analytics.postgres.values.types import TYPES, Field, PgType, field_of
from ottla.analytics.postgres.variables import Variables

_FIRST_OID: Final = 16_384
_BATCH_ROWS: Final = 2048
_SPECIAL_TYPES: Final = {"UINTEGER": "oid", "UINTEGER[]": "_oid", "_char": "char", "_char[]": "_char"}


class _Relation(NamedTuple):
    schema: str
    name: str
    topic: str


class Catalog:
    """Implements ``Backend``. Its database is sandboxed like that of the topics, and also parses all queries."""

    def __init__(self, topics: Topics, variables: Variables, cancellation: Cancellation, process_id: int) -> None:
        self._topics = topics
        self._variables = variables
        self._cancellation = cancellation
        self._process_id = process_id
        self._database = open_database(
            memory_limit=f"{CATALOG_BYTES_MAX}B", threads=1, spill_directory="", sandboxed=True
        )
        self._created: set[str] = set()
        self._loaded: dict[str, str] = {}
        self.parser = Parser(self._database)
        self._macros = Macros(self._database.execute)
        self._clock = Clock(self._database.execute)

    def describe(self, text: str, arguments: Sequence[Argument] = ()) -> list[Field]:
        translated = self.parser.text(self._translate(text, arguments, is_running=False))
        self._macros.create_for(translated)
        self._create(needed_by(translated))
        relation = self._database.sql(translated)
        return list(map(_field, relation.columns, relation.types))

    def run(self, text: str, arguments: Sequence[Argument]) -> Rows:
        tree = self._translate(text, arguments, is_running=True)
        translated = self.parser.text(tree)
        self._macros.create_for(translated)
        needed = needed_by(translated)
        if "_columns" in needed:
            needed.append("_relations")
        self._create(needed)
        self._load_session()
        self._clock.set(self._topics.transaction_start())
        relations = self._load_relations() if "_relations" in needed else {}
        for name in needed:
            if name.startswith("_map_"):
                self._database.execute(f"SET VARIABLE {name} = (FROM {name})")
        warnings = []
        if "_columns" in needed:
            oids = Demand(self._database, self.parser).relations(tree)
            warnings = self._load_columns({oid: relations[oid] for oid in oids}, topic_count=len(relations) // 2)
        relation = self._database.sql(translated)
        fields = list(map(_field, relation.columns, relation.types))
        unreported = iter(warnings)
        rows = Rows(fields, relation.to_arrow_reader(_BATCH_ROWS), new_warnings=lambda: list(unreported))
        rows.hold(self._topics.free_bytes(), "the result is too large for a query of the catalog")
        return rows

    def interrupt(self) -> None:
        self._database.interrupt()

    def close(self) -> None:
        self._database.close()

    def _translate(self, text: str, arguments: Sequence[Argument], *, is_running: bool) -> Node:
        tree = self.parser.parse(substitute(text, arguments, lambda number: _constant(arguments[number - 1].value)))
        if tree is None:
            raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, "EXPLAIN is not supported for the catalog")
        tree = transform(tree, partial(with_column_names, source=text))
        if any(map(_is_set_config, find(tree, "FUNCTION"))):
            tree = self._without_uncalled_set_config(tree, is_running=is_running)
        tree = transform(tree, partial(self._with_variables, is_running=is_running))
        return Dialect(self.parser).translate(tree)

    def _without_uncalled_set_config(self, query: Node, *, is_running: bool) -> Node:
        """``set_config`` is called during translation, so first find out whether the query has a row to call it for."""
        columns = [
            self.parser.string("") | {"alias": column["alias"]} if _is_set_config(column) else column
            for column in query.get("select_list", ())
        ]
        without = query | {"select_list": columns}
        if any(map(_is_set_config, find(without, "FUNCTION"))):
            raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, "set_config must be a column of the outermost SELECT")
        has_rows = is_running and self.run(self.parser.text(without), ()).take(1) is not None
        return query if has_rows else without

    def _with_variables(self, node: Node, *, is_running: bool) -> Node:
        """Replace a call of ``current_setting`` or ``set_config`` by its result."""
        function = node.get("function_name", "").lower()
        if function not in ("current_setting", "set_config"):
            return node
        value = self._variables.call(function, list(map(constant_text, arguments_of(node)))) if is_running else ""
        return self.parser.string(value) | {"alias": node["alias"]}

    def _create(self, names: Iterable[str]) -> None:
        for name in names:
            if name not in self._created:
                self._macros.create_for(STATEMENTS[name])
                self._database.execute(STATEMENTS[name].replace("CREATE", "CREATE OR REPLACE", 1))
                self._created.add(name)

    def _load_session(self) -> None:
        variables = self._variables.all()
        banner = f"PostgreSQL {variables['server_version']} (Ottla {__version__}, DuckDB {duckdb.__version__})"
        self._database.execute(f"SET TimeZone = {literal(variables['TimeZone'])}")
        start = self._variables.gateway_start.isoformat()
        self._load("_session", [(variables["session_authorization"], DATABASE, self._process_id, banner, start)])
        self._load("_pg_settings", list(variables.items()))
        self._load("_own_relations", [_own_relation(name, oid) for name, oid in RELATION_OIDS.items()])
        self._load("_types", [_type_row(pg_type) for pg_type in TYPES.values()])

    def _load_relations(self) -> dict[int, _Relation]:
        relations: dict[int, _Relation] = {}
        for topic, name in table_names(self._topics.names()).items():
            for schema in ("public", "latest"):
                # Clients keep an OID across connections, so it follows from the name.
                oid = _FIRST_OID + zlib.crc32(f"{schema}.{topic}".encode()) // 4
                while oid in relations:
                    oid += 1
                relations[oid] = _Relation(schema, name, topic)
        self._load("_relations", [(oid, relation.schema, relation.name) for oid, relation in relations.items()])
        return relations

    def _load_columns(self, relations: dict[int, _Relation], *, topic_count: int) -> list[str]:
        """Return a warning for each unreadable table. If the query singles out that table, raise its error."""
        rows = []
        warnings = []
        for oid, relation in relations.items():
            self._cancellation.check()
            try:
                fields = self._topics.columns(relation.topic, latest=relation.schema == "latest")
            except TOPIC_ERRORS as error:
                self._cancellation.check()
                if len(relations) == 1 and topic_count > 1:
                    raise
                reason = for_command_line(str(error))
                warnings.append(f"the columns of {relation.schema}.{relation.name} are missing: {reason}")
                continue
            for number, field in enumerate(fields, 1):
                rows.append((oid, number, field.name, field.type.oid, field.modifier))
        self._load("_columns", rows)
        return warnings

    def _load(self, table: str, rows: Sequence[Sequence[object]]) -> None:
        """Replace the rows of a table, if it has been needed."""
        content = json.dumps(rows)
        if table not in self._created or self._loaded.get(table) == content:
            return
        self._loaded.pop(table, None)
        self._created.remove(table)
        self._create([table])  # Recreate the table: unlike DELETE, this frees the memory of the old rows.
        if rows:
            cells = ", ".join(f"cells[{number}]" for number, _ in enumerate(rows[0], 1))
            source = "unnest(from_json($1, '[[\"TEXT\"]]')) AS loaded(cells)"
            self._database.execute(f"INSERT INTO {table} SELECT {cells} FROM {source}", [content])  # noqa: S608 - own names
        self._loaded[table] = content


def _is_set_config(node: Node) -> bool:
    return bool(node.get("function_name", "").lower() == "set_config")


def _own_relation(name: str, oid: int) -> tuple[object, ...]:
    schema = "pg_catalog" if name.startswith("pg_") else "information_schema"
    return oid, schema, name.removeprefix("information_schema_")


def _type_row(pg_type: PgType) -> tuple[object, ...]:
    element_oid = pg_type.element.oid if pg_type.element else 0
    return pg_type.oid, pg_type.array_oid, element_oid, pg_type.name, pg_type.sql_name, pg_type.length, pg_type.category


def _constant(value: str | list[str | None] | None) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_constant, value))}]"
    return "NULL" if value is None else literal(value)


def _field(name: str, source: DuckDBPyType) -> Field:
    special = _SPECIAL_TYPES.get(re.sub(r"^ENUM\(.*\)", "_char", str(source)))
    return Field(name=name, type=TYPES[special], source=source) if special else field_of(name, source)
