"""Lets a statement name a field whose name differs from another's only in case, which SQL ignores.

With the columns ``userId`` and ``userID_1``, ``SELECT l.userID`` has to become ``SELECT l.userID_1``. Only DuckDB's
binder knows what a name refers to, so the statement is tried with all such names replaced, and then with fewer.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import cache
from itertools import combinations
from typing import Final, NamedTuple

import duckdb

from ottla.analytics.database import identifier
from ottla.analytics.rewriting.tokens import Edit, Token, edited, tokens_of

_BEFORE_TABLES: Final = ("from", "join", "describe", "summarize", "latest", "public", "$")


class Spelling(NamedTuple):
    """The text of a statement, and the names that it had, by their replacements."""

    text: str
    names: Mapping[str, str]


class _Use(NamedTuple):
    """A name after a qualifier, which means the same wherever a statement has it."""

    qualifier: str
    name: str
    replacement: str


def spellings(text: str, hidden: Collection[tuple[str, str]]) -> Iterator[Spelling]:
    """Yield the ways to read a statement, and at last the text as it is. ``hidden`` is that of ``FieldNames``."""
    uses = _uses(text, hidden) if hidden else {}
    for count in range(len(uses), -1, -1):
        for chosen in combinations(sorted(uses), count):
            replacements = {token: use.replacement for use in reversed(chosen) for token in uses[use]}
            edits = [Edit(token.start, token.end, _quoted(token, name)) for token, name in replacements.items()]
            yield Spelling(edited(text, edits), {use.replacement: use.name for use in chosen})


def _uses(text: str, hidden: Collection[tuple[str, str]]) -> dict[_Use, list[Token]]:
    tokens = tokens_of(text)
    words = [token.word for token in tokens] + ["", "", ""]
    uses = defaultdict(list)
    for index, token in enumerate(tokens):
        qualifier = words[index - 2] if words[index - 1] in (".", "[") else ""
        is_subscript = words[index - 1] == "[" and token.text.startswith("'")
        name = token.text[1:-1] if is_subscript else token.name
        is_table = (qualifier or words[index - 1]) in _BEFORE_TABLES
        is_label = words[index + 1] == ":" and words[index - 1] in ("{", "(", ",")
        if is_table or is_label or words[index + 1] == "(" or token.word in _reserved_words():
            continue
        for own, replacement in hidden:
            if own == name:
                uses[_Use(qualifier, own, replacement)].append(token)
    return uses


def _quoted(token: Token, name: str) -> str:
    return f"'{name}'" if token.text.startswith("'") else identifier(name)


@cache
def _reserved_words() -> frozenset[str]:
    with duckdb.connect(config={"threads": 1}) as database:
        rows = database.execute("SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category = 'reserved'")
        return frozenset(word for (word,) in rows.fetchall())
