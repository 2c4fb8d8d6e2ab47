"""Finds the secrets within a value: a URL, a connection string, a JAAS entry, HTTP headers or JSON.

The value may be malformed, because users do not escape passwords. In doubt, a span is too long rather than too short.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ottla.masking.names import HIDDEN, is_secret

_NAME: Final = r"[A-Za-z][\w.-]{0,100}+"
_SCHEME: Final = r"[A-Za-z][\w+.:-]{0,40}://"
_HOSTS: Final = r"[\w.,:\[\]-]{1,1000}+"
_HOSTS_AND_PARAMETER: Final = rf"{_HOSTS}(?:/[\w./%-]{{0,1000}}+)?[?;]{_NAME}="

_NEXT_URL: Final = re.compile(rf",\s?(?={_SCHEME})")
_ADDRESS_NAME: Final = re.compile(r"(?:url|uri|endpoint|listener|server|dsn)s?$", re.IGNORECASE)
_USER: Final = re.compile(r"[^/?#:]*+:")
_TOKEN_AS_USER: Final = re.compile(r"https?://([^/?#:@]++)@")
_ORACLE_USER: Final = re.compile(r"jdbc:oracle:\w+:[^/@]++/")
_STARTS_WITH_HOST: Final = re.compile(rf"(?:[\w.-]++(?::\d{{1,5}})?,?)++(?:/[\w./%-]*+)?[?;]{_NAME}=")
_AT_BEFORE_PARAMETERS: Final = re.compile(rf"@{_HOSTS_AND_PARAMETER}")

_HAS_PARAMETERS: Final = re.compile(rf"://|^\s*(?:jdbc:|\??{_NAME}\s?=)|LoginModule\s")
_PARAMETER: Final = re.compile(rf"(?:^|(?P<separator>[?#&;,(\[\s]))(?P<name>{_NAME})\s?=\s?")
_JDBC_PARAMETER: Final = re.compile(rf"(?P<separator>[?&;,(\[\s:/])(?P<name>{_NAME})\s?=\s?")
"""The first one follows a colon for Db2, and a slash for Teradata."""
_SECRET_PARAMETER: Final = re.compile(r"key|sig|(?:x-\w+-)?signature", re.IGNORECASE)
_QUOTED: Final = re.compile(
    r"""(?:"((?:[^"\\]|\\.)*+)"|'((?:[^'\\]|\\.|'')*+)'|\{((?:[^}]|\}\}){0,256}+)\})(?=;?\s*$|[;\s]\s*[\w.-]+\s?=)""",
    re.DOTALL,
)
"""A scan for a closing quote ends at the next opening one. That for a brace needs a limit to stay linear."""
_END_IN_QUERY: Final = re.compile(rf"&{_NAME}=")
_END_IN_LIST: Final = re.compile(rf";\s?{_NAME}(?: {_NAME})?=")
_END_IN_WORDS: Final = re.compile(rf"\s{_NAME}\s?=")

_HEADER: Final = re.compile(rf"(?:^|[|,;\n])\s?(?P<name>{_NAME}):(?!//)\s*")
_JSON_MEMBER: Final = re.compile(rf'"(?P<name>{_NAME})"\s*:\s*(?:"((?:[^"\\]|\\.)*+)|(-?\d[\w.+-]*+))', re.DOTALL)


class Span(NamedTuple):
    """The place of a secret in a text."""

    start: int
    end: int


def embedded_secrets(name: str, value: str) -> list[Span]:
    """Return the places of the secrets in the value of a setting. They may overlap."""
    spans = [*_json_members(value), *_headers(value)]
    start = 0
    for end in (*(comma.start() for comma in _NEXT_URL.finditer(value)), len(value)):
        part = value[start:end]
        found = (*_user_info(name, part), *_parameters(part))
        spans += [Span(start + span.start, start + span.end) for span in found]
        start = end + 1
    return [span for span in spans if span.start < span.end]


def is_secret_parameter(name: str) -> bool:
    """Return True if a parameter of a URL or a connection string is secret."""
    return is_secret(name) or _SECRET_PARAMETER.fullmatch(name) is not None


def replaced(text: str, spans: Iterable[Span], placeholder: str = HIDDEN) -> str:
    """Return a text with one placeholder for each run of overlapping spans."""
    parts: list[str] = []
    position = 0
    for span in sorted(spans):
        if span.start >= position:
            parts += [text[position : span.start], placeholder]
        position = max(position, span.end)
    return "".join(parts) + text[position:]


def _user_info(name: str, url: str) -> Iterator[Span]:
    """Yield the password of ``SCHEME://USER:PASSWORD@HOST``, which may contain ``@``, ``/`` and ``?`` itself."""
    if "@" not in url:
        return
    if token := _TOKEN_AS_USER.match(url):
        yield Span(*token.span(1))
    scheme = re.search(_SCHEME, url.partition("@")[0])
    if scheme is not None and url.count(":", 0, scheme.start()):
        scheme = None  # It is within the password of an address without a scheme.
    start = 0 if scheme is None else scheme.end()
    user = _ORACLE_USER.match(url)
    is_address = scheme is not None or (_ADDRESS_NAME.search(name) and not url.startswith("jdbc:"))
    if user is None and is_address and not _STARTS_WITH_HOST.match(url, start):
        user = _USER.match(url, start)
    if user is not None:
        # The value of a parameter may contain an @ too.
        at = _AT_BEFORE_PARAMETERS.search(url, user.end())
        yield Span(user.end(), url.rfind("@") if at is None else at.start())


def _parameters(text: str) -> Iterator[Span]:
    """Yield the secret values of ``NAME=VALUE`` pairs. One without quotes ends only where the next pair begins."""
    if not _HAS_PARAMETERS.search(text):
        return
    is_jaas = "LoginModule" in text
    pattern = _JDBC_PARAMETER if text.startswith("jdbc:") else _PARAMETER
    position = 0
    while parameter := pattern.search(text, position):
        position = parameter.end()
        name = parameter["name"]
        if not (is_secret_parameter(name) or (is_jaas and name.startswith("user_"))):
            continue
        end_of_value = _end_of_value(parameter["separator"], text)
        if end_of_value is not _END_IN_QUERY and (quoted := _QUOTED.match(text, position)):
            yield Span(*quoted.span(quoted.lastindex or 0))
            position = quoted.end()
        else:
            following = end_of_value.search(text, position)
            end = len(text) if following is None else following.start()
            yield Span(position, end)
            position = end


def _end_of_value(separator: str | None, text: str) -> re.Pattern[str]:
    if separator in ("?", "#", "&"):
        return _END_IN_QUERY
    return _END_IN_LIST if separator == ";" or _END_IN_LIST.search(text, 0, 1000) else _END_IN_WORDS


def _headers(text: str) -> Iterator[Span]:
    """Yield all that follows the name of the first secret header: the separator of headers is not known."""
    if not _HEADER.match(text):
        return
    for header in _HEADER.finditer(text):
        # Only a space tells a header from the pairs of a list, such as `token:string,id:int`.
        if is_secret(header["name"]) and (header[0].endswith(" ") or "authorization" in header["name"].lower()):
            yield Span(header.end(), len(text))
            return


def _json_members(text: str) -> Iterator[Span]:
    if text.lstrip().startswith(("{", "[")):
        members = (member for member in _JSON_MEMBER.finditer(text) if is_secret(member["name"]))
        yield from (Span(*member.span(member.lastindex or 0)) for member in members)
