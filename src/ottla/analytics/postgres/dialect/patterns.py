"""From PostgreSQL's regular expressions and the patterns of SIMILAR TO to those of RE2, which DuckDB uses.

RE2 itself refuses what it lacks, such as back references and lookahead.
"""

import re
from typing import Final

from ottla.analytics.postgres.errors import PostgresError, SqlState, unsupported

_ATOM: Final = re.compile(r"\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|\(\?[a-z]+\)|\(\?.|\{\d+,?\d*\}|.", re.DOTALL)
# PostgreSQL's classes have the letters of all scripts, and RE2's only those of ASCII.
_CLASSES: Final = {
    r"\w": r"\pL\pN_",
    r"\s": r"\t-\r\pZ",
    "[:alpha:]": r"\pL",
    "[:alnum:]": r"\pL\pN",
    "[:upper:]": r"\p{Lu}",
    "[:lower:]": r"\p{Ll}",
}
_ESCAPES: Final = {
    r"\w": r"[\pL\pN_]",
    r"\W": r"[^\pL\pN_]",
    r"\s": r"[\t-\r\pZ]",
    r"\S": r"[^\t-\r\pZ]",
    r"\b": r"\x08",
    r"\B": r"\\",
    r"\Z": r"\z",
}
_QUANTIFIER: Final = re.compile(r"[*+?]|\{\d+,\d*\}")
_WORD: Final = r"(?:[\w :/,;=@<>#%&!~'\"-]|\\[.*+?$^])*"
_LITERAL_GROUP: Final = re.compile(rf"(?:^|(?<=[^\\]\()|(?<=^\()|(?<=\(\?:)){_WORD}(?:\|{_WORD})+(?=\)|$)")


def regular_expression(pattern: str, flags: str = "") -> str:
    """Return the pattern for RE2, with the flags inside it. The caller handles the flag g."""
    if re.search(r"\\x[0-9a-fA-F]{3}", pattern):
        raise unsupported(r"\x before more than two hexadecimal digits")
    if embedded := re.match(r"\(\?([a-z]+)\)", pattern):
        flags += embedded[1]
        pattern = pattern[embedded.end() :]
    if unknown := set(flags) - set("gicnms"):
        raise unsupported(f"the flag {min(unknown)} of a regular expression")
    options = "i" if flags.rfind("i") > flags.rfind("c") else ""
    by_line = max(flags.rfind("n"), flags.rfind("m")) > flags.rfind("s")
    atoms = [_atom(atom, by_line=by_line) for atom in _ATOM.findall(pattern)]
    return f"(?{options}{'m' if by_line else 's'}){''.join(atoms)}"


def _atom(atom: str, *, by_line: bool) -> str:
    if atom in (r"\m", r"\M", r"\y", r"\Y") or atom in ("[[:<:]]", "[[:>:]]"):
        raise unsupported(f"the word boundary {atom}", r"Write (^|\W) before the word, and (\W|$) after it.")
    if atom.startswith("[") and len(atom) > 1:
        if "[." in atom[1:] or "[=" in atom[1:]:
            raise unsupported("a collating element in a regular expression")
        atom = re.sub(r"\\.|\[:\w+:\]", lambda part: _CLASSES.get(part[0], part[0]), atom)
        return atom[:-1] + r"\n]" if by_line and atom.startswith("[^") else atom
    return _ESCAPES.get(atom, atom)


def with_longest_match(pattern: str) -> str:
    """Return a pattern for a function that returns or replaces the match.

    PostgreSQL takes the longest match, and RE2 the first alternative that matches. They agree if the longer words come
    first, or if no two alternatives can start with the same character.
    """
    ordered = _LITERAL_GROUP.sub(_longest_first, pattern)
    atoms = _ATOM.findall(_LITERAL_GROUP.sub("x", pattern))
    _refuse_competing_groups(_ATOM.findall(ordered))
    quantifiers = "".join("?" if atom == "?" else "*" if _QUANTIFIER.fullmatch(atom) else " " for atom in atoms).split()
    if len({len(quantifier) for quantifier in quantifiers}) > 1:
        raise unsupported("a regular expression with both greedy and non-greedy quantifiers")
    groups: list[list[str]] = [[]]
    for index, atom in enumerate(["|", *atoms, ")"]):
        if atom.startswith("("):
            groups.append([])
        if atom.startswith("(") or atom == "|":
            groups[-1].append(_first_character(atoms[index : index + 2]))
        elif atom == ")" and groups:
            _require_distinct(groups.pop())
            groups = groups or [[]]
    return ordered


def _longest_first(group: re.Match[str]) -> str:
    """Sort plain words. If more follows, a shorter word could give the longer match, so none may start another."""
    words = sorted(group[0].split("|"), key=len, reverse=True)
    has_prefix = any(word.startswith(other) for index, word in enumerate(words) for other in words[index + 1 :])
    if has_prefix and group.string[group.end() :].strip(")$"):
        raise _ambiguous()
    return "|".join(words)


def _refuse_competing_groups(atoms: list[str]) -> None:
    """Refuse ``a?(ab)?``, in which RE2's greedy first part takes a character that the optional group needs."""
    starts = []
    for index, atom in enumerate(atoms):
        if atom.startswith("("):
            starts.append(index)
        elif atom == ")" and starts:
            start = starts.pop()
            is_optional = atoms[index + 1 : index + 2] in (["?"], ["*"])
            if is_optional and start > 1 and _QUANTIFIER.fullmatch(atoms[start - 1]) and atoms[start - 2] != ")":
                _require_distinct([atoms[start - 2], _first_character(atoms[start + 1 : start + 3])])


def _first_character(atoms: list[str]) -> str:
    """Return a pattern for the first character of an alternative, or an anchor. A dot stands for any other start."""
    match atoms:
        case [_, following] if following in ("*", "?") or following.startswith("{0"):
            return "."
        case [first, *_] if first not in ("|", ")") and not first.startswith("("):
            return first
    return "."


def _require_distinct(starts: list[str]) -> None:
    """An alternative that starts with an anchor counts as distinct, as in ``^ +| +$``."""
    starts = [start for start in starts if start not in ("^", "$")]
    if len(starts) < 2:
        return
    characters = "".join(map(chr, range(128))) + "".join(starts)
    try:
        matched = [set(re.findall(start, characters, re.IGNORECASE)) for start in starts if "[:" not in start]
    except re.error:
        matched = []
    if len(matched) < len(starts) or sum(map(len, matched)) > len(set().union(*matched)):
        raise _ambiguous()


def _ambiguous() -> PostgresError:
    return unsupported(
        "extracting or replacing with alternatives that can start with the same character",
        "DuckDB's regexp_extract() takes the first alternative that matches.",
    )


def replacement(text: str) -> str:
    r"""Return the replacement of ``regexp_replace`` for RE2, in which ``\0`` is the match."""
    special = {r"\&": r"\0", "\\\\": "\\\\"}
    return re.sub(r"\\[&\\]|\\(?![1-9])", lambda escape: special.get(escape[0], "\\\\"), text)


def group_count(pattern: str) -> int:
    return _ATOM.findall(pattern).count("(")


def similar_pattern(pattern: str) -> str:
    """Return the regular expression of PostgreSQL that a whole string must match."""
    special = {"%": ".*", "_": ".", ".": r"\.", "^": r"\^", "$": r"\$", "(": "(?:"}
    atoms = _ATOM.findall(pattern)
    if any(atom.startswith("(?") or atom in ('\\"', "\\") for atom in atoms):
        raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, "invalid pattern of SIMILAR TO")
    return "".join(special.get(atom, atom) for atom in atoms)
