"""DuckDB names a column after its expression, so an edited expression gets its own text as an alias::

    SELECT median(x) FROM t   ->   SELECT median(ottla_double(x)) AS "median(x)" FROM t

Otherwise an edit would show in a new table, in the header of a file, and to an outer query.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import duckdb

from ottla.analytics.rewriting.tokens import Edit, Token, edited

_BEFORE_COLUMNS: Final = ("select", "returning")
_AFTER_COLUMNS: Final = frozenset(
    ("from", "into", "where", "group", "having", "window", "qualify", "using", "order", "limit", "offset", "fetch")
) | {"union", "intersect", "except", ";"}
_BEFORE_OTHER_MEANINGS: Final = (".", "distinct", "within")
"""As in ``t.limit``, ``IS DISTINCT FROM`` and ``WITHIN GROUP``."""
_UNNAMEABLE: Final = frozenset(("columns", "unnest", "?"))
"""These make several columns, or are numbered within the whole statement."""


def edited_with_aliases(text: str, tokens: Sequence[Token], edits: Iterable[Edit]) -> str:
    """Return the text after insertions, with an alias for each column that they would rename."""
    insertions = list(edits)
    data = text.encode()
    aliases = []
    for first, stop in _selected(tokens) if insertions else ():
        words = [token.word for token in tokens[first:stop]]
        if not words or "*" in words[:1] or words[1:3] == [".", "*"] or not _UNNAMEABLE.isdisjoint(words):
            continue
        start = tokens[first].start
        end = tokens[stop].start if stop < len(tokens) else len(data)
        if any(start <= edit.start < end for edit in insertions):
            # An expression that has an alias is not valid in parentheses. A line feed ends any comment.
            with suppress(duckdb.Error):
                name = duckdb.SQLExpression(f"({data[start:end].decode()}\n)").get_name().replace('"', '""')
                space = " " if stop < len(tokens) else "\n"
                aliases.append(Edit(end, end, f'{space}AS "{name}" '))
    return edited(text, insertions + aliases)


def _selected(tokens: Sequence[Token]) -> Iterator[tuple[int, int]]:
    """Yield the range of the tokens of each column that a query selects, also in subqueries."""
    words = [token.word for token in tokens] + [";"]
    starts: list[int | None] = [None]  # For each open bracket, where its current column begins.
    for index, word in enumerate(words):
        start = starts[-1]
        is_keyword = words[index - 1] not in _BEFORE_OTHER_MEANINGS
        closes = word in (")", "]", "}")
        if start is not None and (closes or word == "," or (is_keyword and word in _AFTER_COLUMNS)):
            yield start, index
            starts[-1] = index + 1 if word == "," else None
        if word in ("(", "[", "{"):
            starts.append(None)
        elif closes and len(starts) > 1:
            starts.pop()
            if (outer := starts[-1]) is not None and words[outer] == "on":  # The end of DISTINCT ON (...).
                starts[-1] = index + 1
        elif (is_keyword and word in _BEFORE_COLUMNS) or (start == index and word in ("distinct", "all")):
            starts[-1] = index + 1
