"""Finds the entries for a message that a user has pasted, whole or in part. Case and line breaks do not matter."""

import re
from collections.abc import Mapping
from functools import cache
from typing import Final

from ottla.operations.message_catalog.entries import Entry

PHRASE_WORDS: Final = 4
"""So many consecutive words of a text identify it in an incomplete message."""

_ANY_TEXT: Final = re.compile(r"\{(?!count\})\w+\}")
_PLACEHOLDER: Final = re.compile(r"\{\w+\}")


def quoted_in(message: str, entries: Mapping[str, Entry]) -> list[str]:
    """Return the names of the entries that have a text within the message, the longest text first.

    A status can have several findings, and a finding often quotes its cause, so there may be many.
    """
    message = _plain(message)
    lengths = {
        name: max((len(_PLACEHOLDER.sub("", text)) for text in entry.texts if _is_within(text, message)), default=0)
        for name, entry in entries.items()
    }
    return sorted((name for name in entries if lengths[name]), key=lambda name: -lengths[name])


def having_words(words: str, entries: Mapping[str, Entry]) -> list[str]:
    """Return the names of the entries whose name, texts and meaning contain all words."""
    wanted = _plain(words).split()
    return [
        name
        for name, entry in entries.items()
        if wanted and all(word in _plain(" ".join([name, *entry.texts, entry.meaning])) for word in wanted)
    ]


def resembling(message: str, entries: Mapping[str, Entry]) -> list[str]:
    """Return the names of the entries that share the most phrases with a message, if any do."""
    phrases = _phrases(message)
    shared = {
        name: len(phrases & {p for text in entry.texts for part in _PLACEHOLDER.split(text) for p in _phrases(part)})
        for name, entry in entries.items()
    }
    most = max(shared.values())
    return [name for name in entries if most and shared[name] == most]


def _is_within(text: str, message: str) -> bool:
    """Return True if the message has the fixed parts of the text, in their order."""
    position = 0
    for part in _fixed_parts(text):
        found = part.search(message, position)
        if found is None:
            return False
        position = found.end()
    return True


@cache  # The catalogue has more patterns than `re` keeps.
def _fixed_parts(text: str) -> tuple[re.Pattern[str], ...]:
    first, *others = (
        re.escape(part).replace(re.escape("{count}"), r"\d[\d,]*") for part in _ANY_TEXT.split(text.lower())
    )
    # "late: 3" is not in "template: 3".
    return tuple(map(re.compile, (first and rf"(?<!\w){first}", *others)))


def _plain(text: str) -> str:
    """Return the text in lower case, with single spaces, and with one at its end in place of a value that is cut."""
    return " ".join(text.lower().split()) + " "


def _phrases(text: str) -> set[tuple[str, ...]]:
    words = re.findall(r"\w+", text.lower())
    return {tuple(words[start : start + PHRASE_WORDS]) for start in range(len(words) - PHRASE_WORDS + 1)}
