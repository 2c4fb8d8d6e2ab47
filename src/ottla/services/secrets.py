"""Secrets in the configuration of a connector. Connect's API and the console mask them by the same rules."""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import unquote

HIDDEN: Final = "[hidden]"
_SECRET_KEY: Final = re.compile(
    r"passw(or)?d|passphrase|secret|token|credential(?!s\.source)|user\.info|jaas|private|key\.pem"
    r"|(api|keystore|account|customer)\.key|(^|client\.)headers$",
    re.IGNORECASE,
)
_IN_URL: Final = re.compile(
    r"(?P<before>[?&;]\w*(?:password|secret|token)=)(?P<secret>[^&;#]+)"
    r"|(?P<user>://[^/?#@:]*:)(?P<password>(?:(?!://)[^?#])+)(?=@)",
    re.IGNORECASE,
)
"""The password in an address: one of its parameters, or between the name of the user and an @. Without that @ it is a
port."""


def hidden(config: Mapping[str, str]) -> dict[str, str]:
    """Return a configuration as it may be shown."""
    return {key: _hide(key, value) for key, value in config.items()}


def secrets_of(config: Mapping[str, str]) -> set[str]:
    """Return the secrets of a configuration; those in a URL both as they are written and decoded."""
    found = set()
    for key, value in config.items():
        if _SECRET_KEY.search(key):
            found.add(value)
        elif "://" in value:
            found |= {part for match in _passwords(value) for part in (match, unquote(match))}
    return found


def _hide(key: str, value: str) -> str:
    if _SECRET_KEY.search(key):
        return HIDDEN if value else value
    return _IN_URL.sub(lambda match: (match["before"] or match["user"]) + HIDDEN, value) if "://" in value else value


def _passwords(url: str) -> list[str]:
    return [match["secret"] or match["password"] for match in _IN_URL.finditer(url)]
