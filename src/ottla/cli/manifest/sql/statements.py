"""The statements that a manifest may declare. Two are equal if their syntax trees are, whatever their spelling."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from graphlib import TopologicalSorter
from typing import Any, Final, NoReturn

from msgspec import Struct
from msgspec.structs import asdict, replace

from ottla.formats.types.model import DataType
from ottla.sql.errors import SqlError
from ottla.sql.metastore.options import late_topic_of, topic_of
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import all_sources
from ottla.sql.parser.lexer import Token, known_tokens
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Column
from ottla.sql.properties import OUTPUT_PREFIX, checked_properties, property_name
from ottla.sql.scripts.text import Script

Node = nodes.CreateSource | nodes.CreateAs | nodes.InsertSelect | nodes.CreateType
_OF_NEW_TOPICS: Final = ("PARTITIONS", "REPLICAS", "RETENTION_MS", "CLEANUP_POLICY")
_SPELLING: Final = ("at", "or_replace", "if_not_exists")
"""The fields of a syntax tree that do not say what it defines."""
_ONLY_DEFINITIONS: Final = (
    "a manifest has only CREATE STREAM, CREATE TABLE, CREATE TYPE, INSERT INTO ... SELECT, SET and DEFINE. "
    "Declare a connector under connectors, and run other statements with `ottla sql`"
)


class Statement(Struct, frozen=True, kw_only=True):
    """A definition, with its variables substituted and the properties that were SET before it."""

    node: Node
    text: str
    properties: Mapping[str, str] = {}
    place: str = ""
    """Of a declared statement, for messages."""
    topic: str | None = None
    """Of a server's stream or table. After a recomputation it is not the one that the statement names."""
    query_id: str | None = None
    """Of a server's running query."""
    columns: tuple[Column, ...] = ()
    """Of a server's stream or table, with the inferred ones."""

    @property
    def kind(self) -> str:
        match self.node:
            case nodes.CreateType():
                return "type"
            case nodes.InsertSelect():
                return "insert into"
            case _:
                return self.node.kind.lower()

    @property
    def key(self) -> tuple[str, str]:
        """What identifies the statement. An INSERT has no name, so a changed one is another one."""
        match self.node:
            case nodes.CreateType():
                return "type", self.node.name
            case nodes.InsertSelect():
                return "insert", repr(fingerprint(self.node))
            case _:
                return "relation", self.node.name

    @property
    def is_read_only(self) -> bool:
        """True for a SOURCE stream or table, which cannot be replaced."""
        return isinstance(self.node, nodes.CreateSource) and self.node.read_only

    @property
    def needs(self) -> set[str]:
        """The streams and tables that have to exist."""
        if not isinstance(self.node, nodes.CreateAs | nodes.InsertSelect):
            return set()
        read = {source.name for source in all_sources(self.node.query) if source.topic is None and not source.branches}
        return read | {self.node.name} if isinstance(self.node, nodes.InsertSelect) else read

    @property
    def stated_topic(self) -> str | None:
        if isinstance(self.node, nodes.CreateAs):
            return topic_of(self.node, self.properties.get(OUTPUT_PREFIX, ""))
        return topic_of(self.node) if isinstance(self.node, nodes.CreateSource) else None

    @property
    def topics(self) -> set[str]:
        late = late_topic_of(self.node) if isinstance(self.node, nodes.CreateAs | nodes.InsertSelect) else None
        return {topic for topic in (self.topic or self.stated_topic, late) if topic is not None}

    def with_verb(self, verb: str) -> str:
        """Return the text of a CREATE with ``verb`` in place of CREATE [OR REPLACE], and without IF NOT EXISTS."""
        tokens = known_tokens(self.text)
        first = 3 if tokens[1].keyword == "OR" else 1
        name = first + (2 if tokens[first].keyword == "SOURCE" else 1)
        kind = " ".join(token.keyword for token in tokens[first:name])
        if [token.keyword for token in tokens[name : name + 2]] == ["IF", "NOT"]:
            name += 3
        return f"{verb} {kind} {self.text[tokens[name].start :]}"

    def rewritten(self, node: nodes.CreateSource | nodes.CreateAs) -> "Statement":
        """Return the statement with the columns and options of ``node``. A query keeps its spelling."""
        options = ", ".join(f"{name}={literal(value)}" for name, value in node.options.items())
        clause = f" WITH ({options})" if options else ""
        if isinstance(node, nodes.CreateAs):
            query = self.text[_first_outside_parentheses("AS", known_tokens(self.text)).start :]
            return replace(self, node=node, text=f"CREATE {node.kind} {quoted(node.name)}{clause} {query}")
        columns = ", ".join(_column_text(column, node.kind) for column in node.columns)
        head = f"CREATE {'SOURCE ' if node.read_only else ''}{node.kind} {quoted(node.name)}"
        return replace(self, node=node, text=f"{head}{f' ({columns})' if columns else ''}{clause};")


def parse_scripts(scripts: Iterable[tuple[str, str]]) -> tuple[Statement, ...]:
    """Parse texts, each with its name. Types hold for all later ones, SET and DEFINE for their own. Raises
    ``ValueError``."""
    types: dict[str, DataType] = {}
    statements: dict[tuple[str, str], Statement] = {}
    for name, text in scripts:
        for statement in _parse_script(Script(text, name), types):
            earlier = statements.setdefault(statement.key, statement)
            if earlier is not statement:
                raise ValueError(f"{statement.place}: {statement.node.name} is declared twice; also at {earlier.place}")
    return tuple(statements.values())


def in_dependency_order(statements: Sequence[Statement]) -> list[Statement]:
    """Return the types, then each statement after those whose results it reads. Raises ``graphlib.CycleError``."""
    by_key = {statement.key: statement for statement in statements}
    writers = {each.stated_topic: each.key for each in statements if isinstance(each.node, nodes.CreateAs)}
    sorter: TopologicalSorter[tuple[str, str]] = TopologicalSorter()
    for statement in statements:
        sorter.add(statement.key, *(("relation", name) for name in sorted(statement.needs)))
        if isinstance(statement.node, nodes.CreateSource) and statement.stated_topic in writers:
            sorter.add(statement.key, writers[statement.stated_topic])
    ordered = [by_key[key] for key in sorter.static_order() if key in by_key]
    return sorted(ordered, key=lambda statement: statement.kind != "type")


def is_same(declared: Statement, live: Statement) -> bool:
    """Return True if a server's statement defines what the declared one does.

    The declared one may name the columns that the server has inferred, and the topic to which a recomputation has
    moved it. It may also leave out how the topic was created.
    """
    wanted, present = declared.node, live.node
    if isinstance(wanted, nodes.CreateType | nodes.InsertSelect) or type(wanted) is not type(present):
        return fingerprint(wanted) == fingerprint(present)
    assert isinstance(present, nodes.CreateSource | nodes.CreateAs)
    if (
        isinstance(wanted, nodes.CreateSource)
        and isinstance(present, nodes.CreateSource)
        and wanted.columns == live.columns
    ):
        present = replace(present, columns=live.columns)
    if names_other_topic(declared, live):
        return False
    ignored = ["KAFKA_TOPIC", *(name for name in _OF_NEW_TOPICS if name not in wanted.options)]
    return fingerprint(without_options(wanted, ignored)) == fingerprint(without_options(present, ignored))


def names_other_topic(declared: Statement, live: Statement) -> bool:
    """Return True unless a statement names the server's topic, or one that recomputations have moved it from."""
    if isinstance(declared.node, nodes.CreateType) or isinstance(live.node, nodes.CreateType):
        return False
    if "KAFKA_TOPIC" not in declared.node.options | live.node.options:
        return False
    version = re.compile(rf"{re.escape(str(live.stated_topic))}_v(\d+)")
    named, present = version.fullmatch(str(declared.stated_topic)), version.fullmatch(str(live.topic))
    if named and present:
        return int(named[1]) > int(present[1])
    return declared.stated_topic not in (live.topic, live.stated_topic)


def fingerprint(part: Any) -> object:
    """Return a syntax tree as plain values, without positions and the order of options."""
    if isinstance(part, Struct):
        fields = {name: value for name, value in asdict(part).items() if name not in _SPELLING}
        return type(part).__name__, fingerprint(fields)
    if isinstance(part, dict):
        return tuple((name, fingerprint(part[name])) for name in sorted(part))
    # In Python 1 equals 1.0, but these constants have different types.
    return tuple(map(fingerprint, part)) if isinstance(part, tuple) else repr(part)


def without_options(
    node: nodes.CreateSource | nodes.CreateAs, names: Iterable[str]
) -> nodes.CreateSource | nodes.CreateAs:
    removed = set(names)
    return replace(node, options={name: value for name, value in node.options.items() if name not in removed})


def quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def literal(value: bool | float | Decimal | str | None) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    return "NULL" if value is None else str(value).upper()


def _parse_script(script: Script, types: dict[str, DataType]) -> Iterator[Statement]:
    variables: dict[str, str] = {}
    properties: dict[str, str] = {}
    for written in script.statements:
        try:
            for parsed in parse(written.text, types=types, variables=variables):
                match node := parsed.statement:
                    case nodes.DefineVariable(name=name, value=value):
                        variables.pop(name.lower(), None)
                        variables |= {} if value is None else {name.lower(): value}
                    case nodes.SetProperty(name=name, value=value):
                        properties.pop(property_name(name), None)
                        properties |= checked_properties({} if value is None else {name: value}, warn=_refuse)
                    case nodes.CreateSource() | nodes.CreateAs() | nodes.InsertSelect() | nodes.CreateType():
                        if isinstance(node, nodes.CreateType):
                            types[node.name] = node.type
                        place = script.place(written)
                        statement = Statement(node=node, text=parsed.text, properties=dict(properties), place=place)
                        _ = statement.topics  # Checks their names.
                        yield statement
                    case _:
                        raise SqlError(_ONLY_DEFINITIONS)
        except SqlError as error:
            raise ValueError(script.explain(str(error), written)) from None


def _refuse(reason: str) -> NoReturn:
    raise SqlError(reason)


def _first_outside_parentheses(keyword: str, tokens: Sequence[Token]) -> Token:
    depth = 0
    for token in tokens:
        if token.keyword == keyword and depth == 0:
            return token
        depth += {"(": 1, ")": -1}.get(token.keyword, 0)
    raise AssertionError(f"a parsed statement has {keyword}")


def _column_text(column: Column, kind: str) -> str:
    roles = {
        "value": "",
        "key": " PRIMARY KEY" if kind == "TABLE" else " KEY",
        "headers": " HEADERS" if column.header is None else f" HEADER({literal(column.header)})",
    }
    return f"{quoted(column.name)} {column.type}{roles[column.role]}"
