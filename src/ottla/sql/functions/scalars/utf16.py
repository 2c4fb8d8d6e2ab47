"""Java's strings, whose lengths, positions and order count UTF-16 code units, not code points."""

import re
from typing import Final

_SUPPLEMENTARY: Final = re.compile("[\U00010000-\U0010ffff]")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")


def units[Text: (str, bytes)](text: Text) -> Text:
    """Return a string with a pair of surrogates for each character beyond U+FFFF. Bytes stay as they are."""
    if isinstance(text, bytes):
        return text
    if text.isascii() or not _SUPPLEMENTARY.search(text):
        return text
    return text.translate({code: _surrogates(code) for code in map(ord, set(text)) if code > 0xFFFF})


def from_units[Text: (str, bytes)](text: Text) -> Text:
    """Undo ``units``. Half a pair becomes ``?``, as it does when Java encodes it."""
    if isinstance(text, bytes):
        return text
    if text.isascii() or not _SURROGATE.search(text):
        return text
    return _SURROGATE.sub("?", text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass"))


def length(text: str | bytes) -> int:
    if isinstance(text, bytes) or text.isascii():
        return len(text)
    return len(text.encode("utf-16-le", "surrogatepass")) // 2


def _surrogates(code_point: int) -> str:
    high, low = divmod(code_point - 0x10000, 0x400)
    return chr(0xD800 + high) + chr(0xDC00 + low)
