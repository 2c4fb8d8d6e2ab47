"""Keeps the drivers of a team's connector from using the credentials that they would find on the worker's machine."""

import os
from collections.abc import Mapping
from typing import Any, Final

from ottla.connect.api import ConfigError

_NO_FILE: Final = os.path.join(os.devnull, "none")
"""libpq replaces an empty path with its default, and skips a file that does not exist."""
_NO_CERTIFICATE: Final = {"sslcert": _NO_FILE, "sslkey": _NO_FILE}
_NO_KERBEROS: Final = {"gssencmode": "disable", "require_auth": "!gss,!sspi"}


def own_credential_error(setting: str) -> ConfigError:
    """Return the error for a missing credential, in whose place a driver would use the worker's."""
    return ConfigError(setting, "a team's connector needs it: without it, the worker's own credentials could be used")


def confined_keywords(keywords: Mapping[str, Any]) -> dict[str, Any]:
    """Return libpq's keywords without the worker's client certificate and Kerberos ticket. They need libpq 16."""
    given = {name: value for name, value in keywords.items() if value != ""}
    return _NO_CERTIFICATE | given | _NO_KERBEROS
