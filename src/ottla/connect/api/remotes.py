"""The servers to which a connector connects."""

from typing import Self
from urllib.parse import urlsplit

from msgspec import Struct

from ottla.connect.api.errors import ConfigError
from ottla.runtime.http_client import parse_endpoint

_PORTS = {"http": 80, "https": 443}


class Remote(Struct, frozen=True):
    """A server, and the setting that names it."""

    setting: str
    host: str
    port: int

    @classmethod
    def of_url(cls, setting: str, url: str) -> Self:
        """Return the server of an HTTP URL. Raises ``ConfigError``."""
        try:
            parts = urlsplit(parse_endpoint(url.strip()).url)
        except ValueError as error:
            raise ConfigError(setting, str(error)) from None
        return cls(setting, parts.hostname or "", parts.port or _PORTS[parts.scheme])
