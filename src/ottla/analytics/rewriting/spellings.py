"""Lets a statement name a field whose name differs from another's only in case, which SQL ignores.

With the columns ``userId`` and ``userID_1``, ``SELECT l.userID`` has to become ``SELECT l.userID_1``. Only DuckDB's
binder knows what a name refers to, so the statement is tried with all such names replaced, and then with fewer.
Any name binds in a list of strings, a map or JSON, so the binder first shows which of them are names of fields at all.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cache
from itertools import combinations
from typing import Final, NamedTuple

import duckdb

from ottla.analytics.database import identifier
from ottla.analytics.rewriting.tokens import Edit, Token, edited, tokens_of

_BEFORE_OTHER_NAMES: Final = ("from", "join", "describe", "summarize", "latest", "public", "$", "::")
_UNKNOWN_NAME: Final = "__ottla_unknown"


class Spelling(NamedTuple):
    """The text of a statement, and the names that it had, by their replacements."""

    text: str
    names: Mapping[str, str]


class Use(NamedTuple):
    """A name after a qualifier, which means the same wherever a statement has it."""

    qualifier: str
    name: str
    replacement: str


def spellings(text: str, hidden: Collection[tuple[str, str]], kept: Collection[Use]) -> Iterator[Spelling]:
    """Yield the ways to read a statement, and at last the text as it is. ``hidden`` is that of ``FieldNames``."""
    uses = {use: tokens for use, tokens in _uses(text, hidden).items() if use not in kept}
    for count in range(len(uses), -1, -1):
        for chosen in combinations(sorted(uses), count):
            replacements = {token: use.replacement for use in reversed(chosen) for token in uses[use]}
            edits = [Edit(token.start, token.end, _quoted(token, name)) for token, name in replacements.items()]
            yield Spelling(edited(text, edits), {use.replacement: use.name for use in chosen})


def other_uses(text: str, hidden: Collection[tuple[str, str]], bind: Callable[[str], bool]) -> set[Use]:
    """Return the uses that are not fields, because an unknown name in their place is not a missing column.

    ``bind`` returns False if it cannot bind a statement without running it, and raises DuckDB's errors.
    """
    others = set()
    for use, tokens in _uses(text, hidden).items():
        edits = [Edit(token.start, token.end, _quoted(token, _UNKNOWN_NAME)) for token in tokens]
        try:
            # With an unknown name, a column would be taken for an alias of the same name.
            if bind(edited(text, edits)) and (use.qualifier or len(tokens) == 1):
                others.add(use)
        except duckdb.BinderException:
            continue
        except (duckdb.ParserException, duckdb.CatalogException) as error:
            if _UNKNOWN_NAME not in str(error).partition("\n")[0]:
                raise
            others.add(use)
    return others


def _uses(text: str, hidden: Collection[tuple[str, str]]) -> dict[Use, list[Token]]:
    tokens = tokens_of(text) if hidden else []
    words = [token.word for token in tokens] + ["", "", ""]
    uses = defaultdict(list)
    for index, token in enumerate(tokens):
        qualifier = words[index - 2] if words[index - 1] in (".", "[") else ""
        is_subscript = words[index - 1] == "[" and token.text.startswith("'")
        name = token.text[1:-1] if is_subscript else token.name
        is_other = (qualifier or words[index - 1]) in _BEFORE_OTHER_NAMES or words[index + 1].startswith("'")
        is_label = words[index + 1] == ":" and words[index - 1] in ("{", "(", ",")
        if is_other or is_label or words[index + 1] == "(" or token.word in _reserved_words():
            continue
        if qualifier and not tokens[index - 2].name.isidentifier():
            qualifier = str(token.start)  # Two expressions are not the same qualifier.
        for own, replacement in hidden:
            if own == name:
                uses[Use(qualifier, own, replacement)].append(token)
    return uses


def _quoted(token: Token, name: str) -> str:
    return f"'{name}'" if token.text.startswith("'") else identifier(name)


@cache
def _reserved_words() -> frozenset[str]:
    with duckdb.connect(config={"threads": 1}) as database:
        rows = database.execute("SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category = 'reserved'")
        return frozenset(word for (word,) in rows.fetchall())
