"""Completion at the prompt: keywords, and the names that the server lists, chosen by the words around the cursor."""

import re
from collections.abc import Collection, Iterator
from itertools import pairwise
from typing import Any, Final

from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from ottla.cli.options import Failure
from ottla.cli.sql.client import SqlClient
from ottla.cli.sql.entities import type_text
from ottla.sql.parser.cursor import RESERVED
from ottla.sql.parser.lexer import TOKEN, split
from ottla.sql.types import BY_KEYWORD, UNIT_MS

STATEMENTS: Final = (
    "ALTER", "ASSERT", "CREATE", "DEFINE", "DESCRIBE", "DROP", "EXPLAIN", "INSERT", "LIST", "PAUSE", "PRINT",
    "RECOMPUTE", "RESUME", "RUN", "SELECT", "SET", "SHOW", "TERMINATE", "UNDEFINE", "UNSET", "WITH",
)  # fmt: skip
LISTINGS: Final = (
    "ALL", "CONNECTOR", "CONNECTORS", "FUNCTIONS", "PROPERTIES", "QUERIES", "STREAMS", "TABLES", "TOPICS", "TYPES",
    "VARIABLES",
)  # fmt: skip
KEYWORDS: Final = frozenset({
    *STATEMENTS, *LISTINGS, *RESERVED, *BY_KEYWORD, *(f"{unit}S" for unit in UNIT_MS),
    "ADVANCE", "ARRAY", "BEGINNING", "CAST", "CHANGES", "DECIMAL", "DELETE", "DISTINCT", "EMIT", "EXISTS", "EXTENDED",
    "FINAL", "FUNCTION", "GRACE", "HEADERS", "HOPPING", "IF", "INTERVAL", "INTO", "KAFKA_TOPIC", "KEY", "KEY_FORMAT",
    "LIMIT", "MAP", "PARTITION", "PARTITIONS", "PERIOD", "PRIMARY", "REPLACE", "REPLICAS", "RETENTION", "ROWOFFSET",
    "ROWPARTITION", "ROWTIME", "SCHEMA", "SCRIPT", "SESSION", "SINK", "SIZE", "SOURCE", "STREAM", "STRUCT", "TABLE",
    "TOPIC", "TUMBLING", "TYPE", "VALUE_FORMAT", "VALUES", "WINDOW", "WINDOWEND", "WINDOWSTART", "WITHIN",
    "ASC", "DESC", "ENVELOPE", "IDLE", "LAG", "LATE_TOPIC", "NULLS", "ORDER", "OVER", "ROW_NUMBER", "TTL", "UNION",
    "CURRENT", "DENSE_RANK", "FOLLOWING", "PRECEDING", "RANGE", "RANK", "ROW", "ROWS", "UNBOUNDED",
})  # fmt: skip
CURSOR: Final = "_CURSOR_"

Candidates = dict[str, str]
"""Names, with a description of each."""


class SqlCompleter(Completer):
    """Asks the server for each listing once, when it is first needed. Without an answer it offers keywords."""

    def __init__(self, client: SqlClient) -> None:
        self._client = client
        self._listings: dict[str, list[Any]] = {}

    def forget(self) -> None:
        """Drop the listings: a statement may have changed them."""
        self._listings = {}

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterator[Completion]:
        typed = re.findall(r"`?\w*\Z", document.current_line_before_cursor)[0]
        # A word and a semicolon in the place of the cursor end a statement, except within a string or a comment.
        statements, _ = split(f"{document.text_before_cursor.removesuffix(typed)} {CURSOR};")
        if not statements or not statements[-1].endswith(f"{CURSOR};"):
            return
        preceding = _words(statements[-1])[:-2]
        following = _words(document.text_after_cursor.partition(";")[0])
        keywords, names = self._candidates(preceding, [*preceding, *following])
        prefix = typed.lstrip("`").upper()
        for name, description in sorted(names.items()):
            if name.upper().startswith(prefix) and name.isprintable():
                # PRINT does not convert a topic's name to upper case.
                spelling = _spelling(name, typed, quoted=typed.startswith("`") or description == "topic")
                yield Completion(spelling, -len(typed), display_meta=description)
        for keyword in sorted(keywords):
            if keyword.startswith(typed.upper()):
                yield Completion(keyword.lower() if typed.islower() else keyword, -len(typed))

    def _candidates(self, preceding: list[str], words: list[str]) -> tuple[Collection[str], Candidates]:
        """Return the keywords and the names that may follow."""
        match preceding:
            case []:
                return STATEMENTS, {}
            case ["SHOW" | "LIST"]:
                return LISTINGS, {}
            case ["DESCRIBE", "FUNCTION"]:
                return (), self._functions()
            case ["TERMINATE" | "PAUSE" | "RESUME" | "EXPLAIN"]:
                queries = self._listed("SHOW QUERIES;", "queries")
                return ("SELECT",) if preceding == ["EXPLAIN"] else ("ALL",), {
                    query["id"]: "query" for query in queries
                }
            case ["PRINT"]:
                return (), {topic["name"]: "topic" for topic in self._listed("SHOW TOPICS;", "topics")}
            case ["PRINT", *_]:
                return ("FROM", "BEGINNING", "INTERVAL", "LIMIT"), {}
            case ["DESCRIBE"]:
                return ("CONNECTOR", "FUNCTION", "STREAMS", "TABLES"), self._relation_names()
            case ["DROP" | "ALTER" | "RECOMPUTE", "STREAM" | "TABLE"] | [*_, "FROM" | "JOIN" | "INTO" | "EXISTS"]:
                return (), self._relation_names()
            case [*_, qualifier, "."]:
                return (), self._columns([qualifier, *_aliased(qualifier, words)])
            case _:
                return KEYWORDS, self._functions() | self._columns(words)

    def _relations(self) -> list[Any]:
        kinds = ("STREAMS", "TABLES")
        return [relation for kind in kinds for relation in self._listed(f"DESCRIBE {kind};", "sourceDescriptions")]

    def _relation_names(self) -> Candidates:
        return {relation["name"]: relation["type"].lower() for relation in self._relations()}

    def _columns(self, names: list[str]) -> Candidates:
        named = [relation for relation in self._relations() if relation["name"] in names]
        return {field["name"]: type_text(field["schema"]) for relation in named for field in relation["fields"]}

    def _functions(self) -> Candidates:
        return {function["name"]: "function" for function in self._listed("SHOW FUNCTIONS;", "functions")}

    def _listed(self, statement: str, field: str) -> list[Any]:
        listings = self._listings
        if statement not in listings:
            try:
                listings[statement] = self._client.run(statement, {}, {})[0][field]
            except Failure, LookupError:
                return []
        return listings[statement]


def _words(text: str) -> list[str]:
    """Return the tokens of a text, with names as the parser reads them."""
    tokens = [(token.lastgroup, token.group()) for token in TOKEN.finditer(text) if token.lastgroup != "space"]
    return [spelling[1:-1] if kind == "quoted" else spelling.upper() for kind, spelling in tokens]


def _aliased(alias: str, words: list[str]) -> list[str]:
    """Return the names that stand before an alias."""
    return [name for name, following in pairwise(word for word in words if word != "AS") if following == alias]


def _spelling(name: str, typed: str, *, quoted: bool) -> str:
    """Return a name in the case that was typed, or in quotes if it needs them."""
    if quoted or name in RESERVED or re.fullmatch(r"[A-Z_][A-Z0-9_]*", name) is None:
        return f"`{name.replace('`', '``')}`"
    return name.lower() if typed.islower() else name
