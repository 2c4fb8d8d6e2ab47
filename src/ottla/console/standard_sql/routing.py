"""Decides whether a statement is standard SQL on topics, or one for the SQL server. It does no I/O.

Neither engine's parser is used: each rejects statements of the other. The tokens show what a query reads, and a query
that reads only streams and tables goes to the SQL server first, even if topics have the same names. Such a name keeps
its meaning in standard SQL::

    FROM orders JOIN totals   ->   FROM public."orders" JOIN latest."totals"
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import pairwise
from typing import Final

from msgspec import Struct

from ottla.sql.parser.lexer import Token, known_tokens, substituted

_ONLY_STANDARD: Final = ("FROM", "SUMMARIZE", "PIVOT", "UNPIVOT", "VALUES", "TABLE", "DESC", "(")
_QUERIES: Final = ("SELECT", "WITH", *_ONLY_STANDARD)
_SCHEMAS: Final = ("latest.", "public.", "information_schema.")
_CLAUSES: Final = (
    *("WITH", "SELECT", "WHERE", "GROUP", "HAVING", "WINDOW", "QUALIFY"),
    *("ORDER", "PARTITION", "LIMIT", "UNION", "EXCEPT", "INTERSECT"),
)


class Source(Struct, frozen=True):
    """A name in a FROM clause, without its quotes."""

    name: str
    is_quoted: bool
    tokens: range
    """The indexes of its tokens."""

    @property
    def has_schema(self) -> bool:
        return not self.is_quoted and self.name.lower().startswith(_SCHEMAS)

    @property
    def relation(self) -> str:
        """The stream or table that the SQL server would read."""
        return self.name if self.is_quoted else self.name.upper()


class Relation(Struct, frozen=True):
    """A stream or table of the SQL server."""

    kind: str
    """`stream` or `table`."""
    topic: str

    @property
    def rows(self) -> str:
        """The name of its rows in standard SQL."""
        return f'{"latest" if self.kind == "table" else "public"}."{self.topic}"'


class Route(Struct, frozen=True, kw_only=True):
    """The engine of a query."""

    is_standard: bool
    text: str = ""
    """The query for standard SQL. If the SQL server is the engine, this runs only after the server has rejected it."""
    warnings: tuple[str, ...] = ()
    """About ``text``."""
    advice: str = ""
    """To be added to the error if the SQL server rejects the query."""


class Query(Struct, frozen=True, kw_only=True):
    """A statement that standard SQL may be able to answer."""

    parts: tuple[str, ...]
    """In turn the text before a token, and the token, with the values of its variables."""
    sources: tuple[Source, ...]
    is_only_standard: bool
    """The SQL server has no statement of this form."""

    @property
    def text(self) -> str:
        return "".join(self.parts)

    def needs_relations(self, topics: Collection[str]) -> bool:
        """Return True if the ``route`` depends on the streams and tables."""
        if self.is_only_standard:
            return not all(source.has_schema for source in self.sources)
        return bool(self._topics_among(topics))

    def route(self, topics: Collection[str], relations: Mapping[str, Relation]) -> Route:
        """Choose the engine. ``relations`` has the streams and tables by their names."""
        known = {source: relations[source.relation] for source in self.sources if source.relation in relations}
        namesakes = {source: relation for source, relation in known.items() if _is_namesake(source, relation)}
        only_relations = len(known) == len(self.sources)
        is_standard = self.is_only_standard or (not only_relations and bool(self._topics_among(topics)))
        if not is_standard and len(namesakes) < len(self.sources):
            advice = (
                f"In standard SQL, the {relation.kind} {source.relation} is {relation.rows}."
                for source, relation in known.items()
            )
            return Route(is_standard=False, advice=" ".join(dict.fromkeys(advice)))
        parts = list(self.parts)
        for source, relation in namesakes.items():
            for index in source.tokens:
                parts[2 * index + 1] = relation.rows if index == source.tokens.start else ""
        warnings = filter(None, (_warning(source, relations) for source in self.sources))
        return Route(is_standard=is_standard, text="".join(parts), warnings=tuple(dict.fromkeys(warnings)))

    def _topics_among(self, topics: Collection[str]) -> list[Source]:
        """Return the sources that are topics. Standard SQL ignores case."""
        names = {topic.lower() for topic in topics}
        return [source for source in self.sources if source.name.lower() in names]


def _is_namesake(source: Source, relation: Relation) -> bool:
    return source.name.lower() == relation.topic.lower()


def _warning(source: Source, relations: Mapping[str, Relation]) -> str | None:
    """Say how standard SQL reads a name that is also that of a stream or table."""
    name = source.relation if source.relation in relations else source.name.upper()
    relation = relations.get(name)
    if relation is None:
        return None
    if name != source.relation:
        if relation.kind == "table" and _is_namesake(source, relation):
            return f"the topic {source.name} has all changes of the table {name}, whose rows are {relation.rows}"
        return None
    if not _is_namesake(source, relation):
        return f"standard SQL reads {source.name} as a topic, not as the {relation.kind} {name}"
    if relation.kind == "table":
        return f"standard SQL reads the table {name} as {relation.rows}, the newest record of each key"
    return f"standard SQL reads the stream {name} as its topic, with the columns and types of the records"


def query_in(statement: str, variables: Mapping[str, str]) -> Query | None:
    """Return None for a statement that only the SQL server has, whatever its names mean. Raises ``SqlError``."""
    tokens = substituted(statement, known_tokens(statement), variables)
    keywords = [token.keyword for token in tokens]
    if _is_streaming(tokens):
        return None
    match keywords:
        case ["DESCRIBE", "STREAMS" | "TABLES", *_]:
            return None
        case ["DESCRIBE" | "EXPLAIN", first, *_] if first in _QUERIES:
            is_only_standard = keywords[0] == "DESCRIBE" or first in _ONLY_STANDARD
            sources = _sources(tokens)
        case ["EXPLAIN", "ANALYZE", first, *_] if first in _QUERIES:
            is_only_standard = True
            sources = _sources(tokens)
        case ["DESCRIBE", *_]:
            source, end = _name_at(tokens, 1)
            if source is None or keywords[end:] != [";"]:
                return None
            is_only_standard = False
            sources = [source]
        case ["SUMMARIZE" | "PIVOT" | "UNPIVOT" | "TABLE" | "DESC", first, *_] if first not in _QUERIES:
            source, _ = _name_at(tokens, 1)
            is_only_standard = True
            sources = [] if source is None else [source]
        case [first, *_] if first in _QUERIES:
            is_only_standard = first in _ONLY_STANDARD
            sources = _sources(tokens)
        case _:
            return None
    has_schema = any(source.has_schema for source in sources)
    return Query(
        parts=_parts(statement, tokens),
        sources=tuple(sources),
        is_only_standard=is_only_standard or has_schema or not sources,
    )


def _is_streaming(tokens: Sequence[Token]) -> bool:
    for token, following in pairwise(tokens):
        if token.keyword == "EMIT" and following.keyword in ("CHANGES", "FINAL"):
            return True
        if token.keyword == "TOPIC" and following.kind == "string":
            return True
    return False


class _Level:
    """The statement, or what is between a pair of brackets."""

    def __init__(self) -> None:
        self.clause = ""
        self.defined: set[str] = set()
        """The common table expressions. One is not visible in its own definition, unless it is recursive."""
        self.defining = ""

    def end_definition(self) -> None:
        self.defined.add(self.defining)


def _sources(tokens: Sequence[Token]) -> list[Source]:
    """Return the names that a query reads, without its common table expressions and table functions."""
    sources = []
    levels = [_Level()]
    for index, token in enumerate(tokens):
        level = levels[-1]
        keyword = token.keyword
        if keyword in ("(", "["):
            levels.append(_Level())
        elif keyword in (")", "]") and len(levels) > 1:
            levels.pop()
        elif keyword == "FROM" and _begins_from_clause(tokens, index, level):
            level.end_definition()
            level.clause = "FROM"
        elif keyword in _CLAUSES:
            level.end_definition()
            level.clause = keyword
        if level.clause == "WITH" and keyword in ("WITH", "RECURSIVE", ","):
            level.end_definition()
            defined, _ = _name_at(tokens, index + 1)
            level.defining = "" if defined is None else defined.name.lower()
            if any(earlier.keyword == "RECURSIVE" for earlier in tokens[:2]):
                level.end_definition()
        elif level.clause == "FROM" and keyword in ("FROM", "JOIN", ",") and not _is_comparison(tokens, index):
            source, end = _name_at(tokens, index + 1)
            is_call = end < len(tokens) and tokens[end].keyword == "("
            if source and not is_call and not any(source.name.lower() in outer.defined for outer in levels):
                sources.append(source)
    return sources


def _begins_from_clause(tokens: Sequence[Token], index: int, level: _Level) -> bool:
    """Return False for the FROM of ``EXTRACT(year FROM day)`` and of ``IS DISTINCT FROM``."""
    if _is_comparison(tokens, index):
        return False
    return bool(level.clause) or index == 0 or tokens[index - 1].keyword in ("(", "DESCRIBE", "EXPLAIN", "SUMMARIZE")


def _is_comparison(tokens: Sequence[Token], index: int) -> bool:
    return index > 0 and tokens[index - 1].keyword == "DISTINCT"


def _name_at(tokens: Sequence[Token], start: int) -> tuple[Source | None, int]:
    """Return the name that begins at a token, and the index after it. It may have dots and hyphens, as topics do."""
    if start >= len(tokens) or tokens[start].kind not in ("word", "quoted"):
        return None, start
    end = start + 1
    while end < len(tokens) and tokens[end].start == tokens[end - 1].end and _continues_name(tokens[end]):
        end += 1
    name = "".join(map(_unquoted, tokens[start:end]))
    is_quoted = end == start + 1 and tokens[start].kind == "quoted"
    return Source(name, is_quoted, range(start, end)), end


def _continues_name(token: Token) -> bool:
    return token.kind in ("word", "quoted", "number") or token.keyword in (".", "-")


def _unquoted(token: Token) -> str:
    if token.kind != "quoted":
        return token.text
    quote = token.text[0]
    return token.text[1:-1].replace(2 * quote, quote)


def _parts(statement: str, tokens: Sequence[Token]) -> tuple[str, ...]:
    parts = []
    position = 0
    for token in tokens:
        between = statement[position : token.start]
        # After a minus, a negative value would begin a comment.
        space = " " if token.kind == "number" and token.text.startswith("-") else ""
        parts += [between + space, token.text]
        position = token.end
    return (*parts, statement[position:])
