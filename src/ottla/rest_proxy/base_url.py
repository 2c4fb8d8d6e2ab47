"""The address at which a client has reached the proxy, also through a reverse proxy.

A client can forge these headers, but they change only the links in its own response.
"""

import re
from collections.abc import Mapping
from typing import Final

_HOST: Final = re.compile(r"(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?P<port>:\d{1,5})?", re.ASCII)
_PREFIX: Final = re.compile(r"(?:/[\w.~%-]+)+", re.ASCII)
_DEFAULT_PORTS: Final = {"http": "80", "https": "443"}


def base_url(scheme: str, host: str, headers: Mapping[str, str]) -> str:
    """Return the URL without a trailing slash. ``Forwarded`` (RFC 7239) outranks ``X-Forwarded-*``.

    ``scheme`` and ``host`` are those of the request itself. They replace values that are missing or malformed.
    """

    def first(name: str) -> str:
        """Each proxy appends its value, so the first is the client's."""
        return headers.get(name, "").partition(",")[0].strip()

    pairs = (pair.strip().partition("=") for pair in first("forwarded").split(";"))
    forwarded = {name.lower(): value.strip('"') for name, _, value in pairs}
    outer_scheme = (forwarded.get("proto") or first("x-forwarded-proto")).lower()
    if outer_scheme in _DEFAULT_PORTS:
        scheme = outer_scheme
    outer_host = forwarded.get("host") or first("x-forwarded-host")
    if _HOST.fullmatch(outer_host):
        host = outer_host
    port, parts = first("x-forwarded-port"), _HOST.fullmatch(host)
    if parts and not parts["port"] and port.isascii() and port.isdecimal() and port != _DEFAULT_PORTS[scheme]:
        host += f":{port}"
    prefix = first("x-forwarded-prefix").rstrip("/")
    return f"{scheme}://{host}{prefix if _PREFIX.fullmatch(prefix) else ''}"
