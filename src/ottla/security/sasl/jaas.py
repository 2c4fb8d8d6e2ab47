"""Parse JAAS configurations: ``<login module> <flag> <key>=<value>... ;``.

Everything that Kafka's ``JaasConfig`` accepts has the same meaning here. So has the text of a whole JAAS file
(``KafkaServer { ... };``), and a value without quotes that begins with a digit. Login modules are names, and are never
loaded. Errors quote no value, because values are passwords.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

LOGIN_MODULES: Final = {
    "PLAIN": "PlainLoginModule",
    "SCRAM-SHA-256": "ScramLoginModule",
    "SCRAM-SHA-512": "ScramLoginModule",
    "OAUTHBEARER": "OAuthBearerLoginModule",
}
"""The supported mechanisms, each with the class in its JAAS entry."""
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_TOKEN: Final = re.compile(
    r"""\s+ | //[^\n]* | /\*.*?\*/
    | "(?P<double>(?:[^"\\]|\\.)*)" | '(?P<single>(?:[^'\\]|\\.)*)'
    | (?P<word>[\w.$-]+) | (?P<mark>.)""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\([0-3][0-7]{0,2}|[4-7][0-7]?|.)", re.DOTALL)
_CONTROLS: Final = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}


class LoginModule(NamedTuple):
    """One entry. ``name`` is the class without its package; ``section`` is empty outside a JAAS file."""

    name: str
    options: Mapping[str, str]
    section: str = ""

    def __repr__(self) -> str:
        return f"LoginModule({self.name!r}, ...)"


class _Token(NamedTuple):
    is_mark: bool
    text: str


_OPEN, _CLOSE, _END = (_Token(True, mark) for mark in "{};")


def parse_jaas(text: str) -> list[LoginModule]:
    """Return the entries of a JAAS configuration. Raises ``ValueError``."""
    modules: list[LoginModule] = []
    entry: list[_Token] = []
    section = ""
    for token in _tokens(text):
        if token == _OPEN and len(entry) == 1:
            section = entry.pop().text
        elif token == _CLOSE and section and not entry:
            section = ""
        elif token != _END:
            entry.append(token)
        elif entry:
            modules.append(_login_module(entry, section))
            entry = []
    if entry:
        _login_module(entry, section)
        raise ValueError("JAAS config entry not terminated by semi-colon")
    if not modules:
        raise ValueError("Login module not specified in JAAS config")
    return modules


def format_jaas(module: LoginModule) -> str:
    """Return one entry as the value of ``sasl.jaas.config``."""
    words = [module.name, "required"]
    for key, value in module.options.items():
        name = key if re.fullmatch(r"[\w.-]+", key) else _quoted(key)
        words.append(f"{name}={_quoted(value)}")
    return " ".join(words) + ";"


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _tokens(text: str) -> Iterator[_Token]:
    for match in _TOKEN.finditer(text):
        if match.lastgroup in ("double", "single"):
            yield _Token(False, _ESCAPE.sub(_unescaped, match[match.lastgroup]))
        elif match.lastgroup is not None:
            yield _Token(match.lastgroup == "mark", match[0])


def _unescaped(escape: re.Match[str]) -> str:
    code = escape[1]
    return chr(int(code, 8)) if code[0] in "01234567" else _CONTROLS.get(code, code)


def _login_module(tokens: list[_Token], section: str) -> LoginModule:
    if len(tokens) < 2 or tokens[1].text.lower() not in _FLAGS:
        raise ValueError("Login module control flag not specified in JAAS config: write `required` after the class")
    options: dict[str, str] = {}
    for start in range(2, len(tokens), 3):
        match tokens[start : start + 3]:
            case [_Token(False, key), _Token(True, "="), _Token(False, value)]:
                options[key] = value
            case _:
                # The tokens may be the rest of a password, so the message names the option before them.
                place = f"at or after the option '{next(reversed(options))}'" if options else "in the first option"
                raise ValueError(f'JAAS config is not of the form key="value" {place}: put values in double quotes')
    return LoginModule(tokens[0].text.rpartition(".")[2], options, section)
