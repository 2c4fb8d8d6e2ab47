"""Errors, tracebacks and log lines without secrets.

Masking the password `postgres` in `user "postgres" does not exist` would garble the message, and reveal the password.
So the more likely a secret is to occur by coincidence, the more its surroundings must show that it is meant:

| secret | masked |
|---|---|
| 8 characters or more, and not a plain word or number | everywhere |
| a word or number of 6 characters or more; any other text of 4 or more | unless it is part of a longer word or name |
| shorter, a well-known default, or also in a public setting | as a credential: `password=a`, `://user:a@` |
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from enum import Enum, auto
from functools import cached_property
from typing import Final

from ottla.masking.embedded import Span, is_secret_parameter, replaced
from ottla.masking.names import is_secret
from ottla.masking.settings import masked_settings
from ottla.masking.spellings import secrets_in, spellings

_WELL_KNOWN: Final = frozenset((
    "password", "secret", "postgres", "postgresql", "mariadb", "elastic", "debezium", "connect", "connector",
    "connection", "database", "default", "public", "schema", "registry", "server", "client", "broker", "localhost",
))  # fmt: skip
"""Passwords of tutorials and test systems that are also frequent words of messages."""
_LOOPBACK: Final = "127.0.0.1"
"""From a config provider, it is a secret only in a secret setting: messages also have it in the brokers' addresses."""
_PLAIN_WORD: Final = re.compile(r"[A-Z]?[a-z]{1,15}|[A-Z]{1,16}|\d{1,16}")
_FAILED_REFERENCE: Final = re.compile(r"\$\{[\w.-]++:[^{}]*+\}(?= cannot be read)")
"""A config provider's error has to say where the secret is. Elsewhere, such a text may be a password itself."""
_CONTEXT_LENGTH: Final = 120
_TRUNCATED_LENGTH_MIN: Final = 12

_NAME_BEFORE: Final = re.compile(r"(?:\w|\w[.-])\Z")
_NAME_AFTER: Final = re.compile(r"\w|[.-]\w")
_ESCAPE_BEFORE: Final = re.compile(r"(?:%[0-9A-Fa-f]{2}|\\[nrt])\Z")
_USER_BEFORE: Final = re.compile(r"://[^\s/:]*:\Z")
_LABEL_BEFORE: Final = re.compile(
    r"""(?<![\w.-])(?P<name>[\w.-]++)\\?["']?(?P<sign>\s?=\s?|%3D|:\s?|\sis\s|\s)(?P<quote>b?\\?["'])?\Z"""
)
_END_OF_CLAUSE: Final = re.compile(r"[,;)}\n]|\.?\Z")

_URL_PASSWORD: Final = re.compile(r"""://[^\s/?#:"']{0,200}+:(?!\d{1,5}[/?,;"'])([^\s/]{1,1000})@""")
_URL_PARAMETER: Final = re.compile(r"""(?<=\S)[?&;](?P<name>[\w.-]{1,100}+)=(?=(?P<value>[^\s&"']{1,4000}+))""")
_AUTHORIZATION: Final = re.compile(r"\b(?:Basic|Bearer) (?=[\w+/.~-][a-z]*+[A-Z0-9])([\w+/.~-]{8,}+=*)")


class _Scope(Enum):
    """Where a secret is masked: a row of the table above."""

    EVERYWHERE = auto()
    AS_WORD = auto()
    AS_CREDENTIAL = auto()


class Secrets:
    """The secrets of one configuration."""

    def __init__(self, config: Mapping[str, str], declared: Collection[str] = (), others: Iterable[str] = ()) -> None:
        """``declared`` are the names of settings of type PASSWORD, ``others`` the values of config providers."""
        self._config = config
        self._declared = declared
        self._others = set(filter(None, others))

    def mask(self, message: str) -> str:
        """Return a message without these secrets in any spelling, and without other recognizable credentials."""
        spans = list(_credentials(message))
        for spelling, scope in self._spellings.items():
            spans += _occurrences(message, spelling, scope)
        references = {match.span() for match in _FAILED_REFERENCE.finditer(message)}
        return replaced(message, [span for span in spans if span not in references])

    @cached_property
    def _spellings(self) -> dict[str, _Scope]:
        secrets = self._others - {_LOOPBACK}
        for name, value in self._config.items():
            secrets |= secrets_in(name, value, is_whole=name in self._declared or is_secret(name))
        shown = masked_settings(self._config, self._declared)
        values = [value for value in shown.values() if not any(other in value for other in self._others)]
        public = "\n".join([*shown, *values])
        scopes = {secret: _scope(secret, public) for secret in sorted(secrets)}
        # If two secrets have a spelling in common, the wider scope comes last and wins.
        ordered = sorted(scopes, key=lambda secret: scopes[secret].value, reverse=True)
        return {spelling: scopes[secret] for secret in ordered for spelling in spellings(secret)}


def without_secrets(message: str, config: Mapping[str, object]) -> str:
    """Return one message without the secrets of a configuration. Those of clients may have values that are not text."""
    return Secrets({name: value for name, value in config.items() if isinstance(value, str)}).mask(message)


def without_credentials(message: str) -> str:
    """Return a message without the credentials that their form gives away: in URLs and `Authorization` headers."""
    return replaced(message, _credentials(message))


def _credentials(message: str) -> Iterator[Span]:
    yield from (Span(*match.span(1)) for match in _AUTHORIZATION.finditer(message))
    if "://" in message:
        yield from (Span(*match.span(1)) for match in _URL_PASSWORD.finditer(message))
        parameters = _URL_PARAMETER.finditer(message)
        yield from (Span(*match.span("value")) for match in parameters if is_secret_parameter(match["name"]))


def _scope(secret: str, public: str) -> _Scope:
    is_word = _PLAIN_WORD.fullmatch(secret) is not None
    if len(secret) < (6 if is_word else 4) or secret.lower() in _WELL_KNOWN or secret in public:
        return _Scope.AS_CREDENTIAL
    return _Scope.AS_WORD if is_word or len(secret) < 8 else _Scope.EVERYWHERE


def _occurrences(message: str, spelling: str, scope: _Scope) -> Iterator[Span]:
    beginning = spelling[:_TRUNCATED_LENGTH_MIN] if scope is _Scope.EVERYWHERE else spelling
    start = message.find(beginning)
    while start >= 0:
        end = start + _common_length(message[start : start + len(spelling)], spelling)
        is_complete = end - start == len(spelling)
        is_truncated = end == len(message) or message.startswith(("...", "…"), end)
        if is_complete or is_truncated:
            before, after = message[max(0, start - _CONTEXT_LENGTH) : start], message[end : end + 2]
            if _is_meant(scope, before, after):
                yield Span(start, end)
        start = message.find(beginning, end if is_complete else start + 1)


def _common_length(text: str, spelling: str) -> int:
    if text == spelling:
        return len(text)
    return next((index for index, character in enumerate(text) if character != spelling[index]), len(text))


def _is_meant(scope: _Scope, before: str, after: str) -> bool:
    """Return True unless the characters around an occurrence of a secret suggest a coincidence."""
    if scope is _Scope.EVERYWHERE:
        return True
    if _NAME_AFTER.match(after) or (_NAME_BEFORE.search(before[-2:]) and not _ESCAPE_BEFORE.search(before[-3:])):
        return False
    if scope is _Scope.AS_WORD or (after.startswith("@") and _USER_BEFORE.search(before)):
        return True
    label = _LABEL_BEFORE.search(before)
    if label is None or not is_secret(label["name"]):
        return False
    if label["quote"] or label["sign"].strip() in ("=", "%3D"):
        return True
    # In `database.password: a value is needed`, the sentence goes on.
    return not label["sign"].isspace() and _END_OF_CLAUSE.match(after) is not None
