"""Changes the tokens that DuckDB's parser refuses, or whose meaning its tree would lose."""

from collections.abc import Iterator
from itertools import accumulate
from typing import Final

from ottla.analytics.postgres.statements.tokens import Token

# DuckDB parses any unknown operator with the precedence that these have in PostgreSQL. Its own -> binds less than AND.
SPELLINGS: Final = {"->": "->|", "#>": "|>", "#>>": "|>>", "#": "|^|", "?": "|@", "?|": "|@|", "?&": "|@&"}
# In the tree, these names stand for the operators ~ and SIMILAR TO.
CALL_PREFIX: Final = "called_"
# DuckDB cannot parse LIKE ANY. In the tree, the pattern is a call of one of these.
QUANTIFIERS: Final = {"any": "any_pattern", "some": "any_pattern", "all": "each_pattern"}
# For timestamp(2), DuckDB would keep three digits. With a time zone, it takes no precision.
ROUNDED_PREFIX: Final = "rounded_"
_WITH_PRECISION: Final = ("timestamp", "timestamptz", "char", "character")
_LIKE: Final = ("like", "ilike", "~~", "~~*", "!~~", "!~~*")
_OPERATOR_FUNCTIONS: Final = ("regexp_matches", "regexp_full_match")
_ONLY_DUCKDB_RESERVES: Final = (
    *("anti", "asof", "at", "by", "describe", "glob", "lambda", "pivot", "pivot_longer", "pivot_wider"),
    *("positional", "qualify", "semi", "show", "summarize", "unpack", "unpivot"),
)
_BEFORE_OPERAND: Final = ("select", "by", "where", "and", "or", "limit", ",", "(", "=", "<", ">", "+", "-", "*", "/")


def respell(tokens: list[Token]) -> list[Token]:
    """Return tokens that DuckDB can parse. Only ``translate`` makes the result executable."""
    tokens = _with_literal_casts(list(_with_whole_operators(tokens)))
    words = [*(token.word for token in tokens), "", "", "", ""]
    changes: dict[int, str] = {}
    callers = [""]  # The word before each open parenthesis.
    for index in range(len(tokens)):
        previous = words[index - 1]
        ahead = words[index : index + 5]
        if ahead[0] == "(":
            callers.append(previous)
        elif ahead[0] == ")" and len(callers) > 1:
            callers.pop()
        is_type = previous == "::" or (previous == "as" and callers[-1] in ("cast", "try_cast"))
        found = _type(words[index : index + 8]) if is_type or ahead[1].startswith("'") else _expression(ahead, previous)
        if ahead[0] in SPELLINGS and previous not in _BEFORE_OPERAND:
            found = {0: SPELLINGS[ahead[0]]}
        if previous in _LIKE and ahead[0] in QUANTIFIERS and ahead[2] in ("select", "values", "with"):
            changes |= {index + 1: "(ARRAY(", _closing(words, index + 1): "))"}
        changes |= {index + distance: text for distance, text in found.items()}
    if not changes:
        return tokens
    return [Token(f" {changes[index]} ") if index in changes else token for index, token in enumerate(tokens)]


def with_quoted_names(tokens: list[Token]) -> list[Token]:
    """Quote DuckDB's keywords where PostgreSQL would take them for names, as in ``SELECT at FROM t ORDER BY by``."""
    words = [*(token.word for token in tokens), "", ""]
    quoted = list(tokens)
    for index in range(1, len(tokens)):
        match words[index - 1 : index + 3]:
            case ["group" | "order" | "partition", "by", *_] | [_, "at", "time", "zone"]:
                pass
            case [_, word, *_] if word in _ONLY_DUCKDB_RESERVES:
                quoted[index] = Token(f' "{word}" ')
    return quoted


def _with_whole_operators(tokens: list[Token]) -> Iterator[Token]:
    """Join ``#`` and ``?`` with the rest of their operator."""
    pending = ""
    for token in tokens:
        if pending and (pending + token.source).strip() in SPELLINGS and pending in ("#", "?"):
            pending += token.source
            continue
        if pending:
            yield Token(pending)
        pending = token.source
    if pending:
        yield Token(pending)


def _with_literal_casts(tokens: list[Token]) -> list[Token]:
    """Write ``timestamp(2) '...'`` as ``CAST('...' AS timestamp(2))``, so that the rules of casts apply."""
    words = [token.word for token in tokens]
    changed = list(tokens)
    for start in reversed(range(len(tokens))):
        match words[start : start + 8]:
            case [name, "(", _, ")", "with" | "without", "time", "zone", text] if name in _WITH_PRECISION:
                end = start + 7
            case [name, "(", _, ")", text, *_] if name in _WITH_PRECISION:
                end = start + 4
            case _:
                continue
        if text.startswith(("'", "e'", "$")):
            opening = [Token(" CAST"), Token("("), tokens[end], Token(" AS ")]
            changed[start : end + 1] = [*opening, *tokens[start:end], Token(") ")]
    return changed


def _closing(words: list[str], opening: int) -> int:
    """Return the index of the matching parenthesis."""
    depths = accumulate((word == "(") - (word == ")") for word in words[opening:])
    return next((opening + distance for distance, depth in enumerate(depths) if depth == 0), len(words))


def _type(words: list[str]) -> dict[int, str]:
    """Return the new text of the words that change, by their index."""
    match words:
        case ["float", following, *_] if following != "(":
            return {0: "DOUBLE"}
        case ["char" | "character", "(", *_]:
            return {0: "bpchar"}
        case ["char" | "character", following, *_] if following.startswith("'"):
            return {0: "bpchar"}  # A literal has any length.
        case ["char" | "character", following, *_] if following not in ("(", "varying"):
            return {0: "bpchar(1)"}
        case ["timestamp", "(", _, ")", "with", "time", "zone", *_]:
            return {0: f"{ROUNDED_PREFIX}timestamptz", 4: "", 5: "", 6: ""}
        # DuckDB has these precisions too, so an array can have them.
        case ["timestamp", "(", "0" | "3" | "6", ")", *rest] if rest[:1] == ["["] or rest == [
            "without",
            "time",
            "zone",
            "[",
        ]:
            return {}
        case ["timestamp", "(", _, ")", "without", "time", "zone", *_]:
            return {0: f"{ROUNDED_PREFIX}timestamp", 4: "", 5: "", 6: ""}
        case ["timestamp" | "timestamptz", "(", *_]:
            return {0: ROUNDED_PREFIX + words[0]}
    return {}


def _expression(words: list[str], previous: str) -> dict[int, str]:
    match words:
        case ["extract", "(", field, "from", _]:
            name = field.strip("'\"")
            return {0: '"extract"', 2: f"'{name}'", 3: ","} if name.isidentifier() else {}
        case [quantifier, "(", *_] if previous in _LIKE and quantifier in QUANTIFIERS:
            return {0: QUANTIFIERS[quantifier]}
        case [name, "(", *_] if name.strip('"') in _OPERATOR_FUNCTIONS:
            return {0: CALL_PREFIX + name.strip('"')}
        case ["system" | "bernoulli", "(", size, ")", _] if previous == "tablesample" and size[0] in ".0123456789":
            return {2: f"{size} PERCENT"}
    return {}
