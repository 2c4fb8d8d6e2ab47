"""The words of a `.proto` text, with the place of each."""

import re
from copy import copy
from typing import Final

from ottla.formats.proto.schema import ProtoError

_TOKEN: Final = re.compile(
    r"""(?P<space>[\s\ufeff]+|//[^\n]*|/\*.*?\*/)
    |(?P<name>[A-Za-z_][A-Za-z0-9_]*)
    |(?P<number>0[xX][0-9a-fA-F]+|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?[fF]?)
    |(?P<string>"(?:[^"\\\n]++|\\.)*+"|'(?:[^'\\\n]++|\\.)*+')
    |(?P<sign>[{}\[\]()<>;,=.:/+-])""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(
    r"""\\(?:(?P<octal>[0-7]{1,3})|[xX](?P<hex>[0-9a-fA-F]{1,2})
    |u(?P<high>[dD][89abAB][0-9a-fA-F]{2})\\u(?P<low>[dD][c-fC-F][0-9a-fA-F]{2})
    |(?P<point>u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8})|(?P<letter>.))""",
    re.VERBOSE | re.DOTALL,
)
_LETTERS: Final = {"a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11}
_ESCAPED: Final = {
    0: "\\000",
    **{code: f"\\{letter}" for letter, code in _LETTERS.items()},
    **{ord(sign): f"\\{sign}" for sign in "\\'\""},
    **{0xDC00 + byte: f"\\{byte:03o}" for byte in range(128, 256)},
}
_ESCAPED_BYTES: Final = {
    **{byte: f"\\{byte:03o}" for byte in (*range(32), *range(127, 256))},
    **{ord(sign): _ESCAPED[ord(sign)] for sign in "\n\r\t\\'\""},
}
_INTEGER: Final = re.compile(r"-?(?:0[xX]0*+[0-9a-fA-F]{0,16}(?<![xX])|(?P<octal>0++[0-7]{0,22})|[1-9][0-9]{0,19})")


class Tokens:
    """The words of a text, taken one after the other. ``kind`` and ``text`` are those of the next one; at the end both
    are empty."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0
        self._start = 0
        self.kind = self.text = ""
        self.advance()

    def advance(self) -> str:
        """Go on to the next word. Return the one before it."""
        taken = self.text
        while True:
            self._start = self._position
            if self._position == len(self._text):
                self.kind = self.text = ""
                return taken
            found = _TOKEN.match(self._text, self._position)
            if found is None:
                self.text = self._text[self._position]
                raise self.error(f"{self.text!r} is not expected here")
            self._position = found.end()
            if found.lastgroup != "space":
                self.kind, self.text = found.lastgroup or "", found.group()
                return taken

    @property
    def offset(self) -> int:
        """Where the next word begins in the text."""
        return self._start

    def peek(self) -> str:
        """Return the word after the next one, without taking either."""
        ahead = copy(self)
        ahead.advance()
        return ahead.text

    def take(self, text: str) -> bool:
        """Go on if the next word is ``text``. Return True if it was."""
        if self.text != text or self.kind == "string":
            return False
        self.advance()
        return True

    def expect(self, text: str) -> None:
        if not self.take(text):
            raise self.expected(repr(text))

    def name(self) -> str:
        """Take a name."""
        if self.kind != "name":
            raise self.expected("a name")
        return self.advance()

    def full_name(self) -> str:
        """Take a name with dots, which may begin with one."""
        parts = ["" if self.take(".") else self.name()]
        if not parts[0]:
            parts.append(self.name())
        while self.take("."):
            parts.append(self.name())
        return ".".join(parts)

    def string(self) -> str:
        """Take one or more strings, which stand for one. Bytes that are no UTF-8 become surrogates."""
        if self.kind != "string":
            raise self.expected("a string")
        parts = []
        while self.kind == "string":
            try:
                parts.append(unescape(self.text[1:-1]))
            except ValueError:
                raise self.error("the string has a character that is not valid Unicode") from None
            self.advance()
        return b"".join(parts).decode("utf-8", "surrogateescape")

    def integer(self) -> int:
        """Take an integer, which may have a sign."""
        negative = self.take("-")
        if self.kind != "number":
            raise self.expected("a number")
        value = integer_of(self.text)
        if value is None:
            raise self.expected("an integer")
        self.advance()
        return -value if negative else value

    def expected(self, what: str) -> ProtoError:
        return self.error(f"{what} is expected, not {repr(self.text[:60]) if self.kind else 'the end of the text'}")

    def error(self, reason: str) -> ProtoError:
        """Return an error that names the place of the next word."""
        before = self._text[: self._start]
        line, column = before.count("\n") + 1, len(before) - (before.rfind("\n") + 1) + 1
        return ProtoError(f"line {line}, column {column}: {reason}")


def integer_of(text: str) -> int | None:
    """Return the value of a decimal, octal or hexadecimal literal of about 64 bits, or None for any other text."""
    found = _INTEGER.fullmatch(text)
    return None if found is None else int(text, 8 if found["octal"] else 0)


def unescape(text: str) -> bytes:
    """Return the bytes that the inside of a string stands for. Raises ``ValueError`` for an invalid code point."""
    return _ESCAPE.sub(_unescaped, text).encode("utf-8", "surrogateescape")


def escape(text: str) -> str:
    """Return a text as the inside of a string, as Confluent's registry writes it."""
    return text.translate(_ESCAPED)


def escape_bytes(text: str) -> str:
    """Return the bytes of a string in the form in which a descriptor has the default of a ``bytes`` field."""
    return text.encode("utf-8", "surrogateescape").decode("latin-1").translate(_ESCAPED_BYTES)


def _unescaped(found: re.Match[str]) -> str:
    match found.lastgroup:
        case "octal":
            return _byte(int(found["octal"], 8))
        case "hex":
            return _byte(int(found["hex"], 16))
        case "low":
            return bytes.fromhex(found["high"] + found["low"]).decode("utf-16-be")
        case "point":
            # protoc encodes a lone surrogate like any other code point.
            character = chr(min(int(found["point"][1:], 16), 0x110000))
            return "".join(map(_byte, character.encode("utf-8", "surrogatepass")))
    return _byte(_LETTERS[found["letter"]]) if found["letter"] in _LETTERS else found["letter"]


def _byte(code: int) -> str:
    code &= 0xFF
    return chr(code) if code < 128 else chr(0xDC00 + code)
