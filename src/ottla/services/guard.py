"""The guard in front of every service: it rejects cross-origin requests and unknown host names.

It reads only ``Host`` and the headers that browsers add and pages cannot forge, so requests of curl and of client
libraries pass whatever their content type. Allowed origins get CORS headers and answers to their preflight requests.
See docs/design/security.md#cross-origin-guard.
"""

import asyncio
import socket
from functools import cache
from ipaddress import IPv6Address
from typing import Final

from starlette.datastructures import Headers
from starlette.middleware.cors import CORSMiddleware
from starlette.types import ASGIApp, Receive, Scope, Send

from ottla.model.hosts import is_loopback
from ottla.services.access import (
    ALLOWED_HOSTS,
    ALLOWED_ORIGINS,
    ANY,
    CORS_METHODS,
    AccessRules,
    normalize_host,
    normalize_origin,
)
from ottla.services.http import WriteError

LOCAL_NAMES: Final = ("localhost", "host.docker.internal", "host.containers.internal")
FOREIGN_SITES: Final = ("cross-site", "same-site")
"""Values of ``Sec-Fetch-Site``. Another port of localhost is the same site, but not the same origin."""
SQL_SCRIPT_PATH: Final = "/api/v1/sql/script"
"""The only WebSocket that can change data. An origin that may not POST must not open it."""


class Guard:
    """ASGI middleware for one listener, which is bound to the IP address ``address``."""

    def __init__(self, app: ASGIApp, rules: AccessRules, write_error: WriteError, *, address: str) -> None:
        self._app = app
        self._rules = rules
        self._write_error = write_error
        # Other machines and containers use names that this one cannot know, unless they are configured.
        self._checks_host = is_loopback(address) or bool(rules.hosts)
        self._cors = CORSMiddleware(
            app,
            allow_origin_regex=".*",  # only requests of allowed origins get there
            allow_methods=rules.methods,
            allow_headers=rules.headers,
            allow_credentials=ANY not in rules.origins,
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        headers = Headers(scope=scope)
        method = scope.get("method", "GET")  # A WebSocket handshake has none in ASGI.
        if scope["type"] == "websocket" and scope["path"].endswith(SQL_SCRIPT_PATH):
            method = "POST"
        origin = _foreign_origin(method, headers)
        reason = await self._host_fault(headers)
        if reason is None and origin is not None:
            reason = self._origin_fault(origin, method, headers)
        if reason is not None:
            await self._write_error(403, None, reason)(scope, receive, send)
        else:
            await (self._app if origin is None else self._cors)(scope, receive, send)

    async def _host_fault(self, headers: Headers) -> str | None:
        name = _host_name(headers.get("host", ""))
        if not self._checks_host or not name or self._rules.allows_host(name) or await _is_this_machine(name):
            return None
        return f"Host {name!r} is not a known name of this server. To allow it, add it to {ALLOWED_HOSTS}"

    def _origin_fault(self, origin: str, method: str, headers: Headers) -> str | None:
        if not self._rules.allows_origin(origin):
            return f"Cross-origin request from {origin!r} rejected. To allow it, add the origin to {ALLOWED_ORIGINS}"
        if method == "OPTIONS":
            method = headers.get("access-control-request-method", method)
        if not self._rules.allows_method(method):
            return f"Cross-origin {method} request rejected. To allow it, add the method to {CORS_METHODS}"
        return None


def _foreign_origin(method: str, headers: Headers) -> str | None:
    """Return the origin of the page that sent a cross-origin request, ``null`` if it is unknown; else None."""
    origin = headers.get("origin")
    if origin is not None:
        # A proxy may have terminated TLS, so the scheme is not compared.
        scheme = "https" if origin.startswith("https:") else "http"
        own = normalize_origin(f"{scheme}://{headers.get('host', '')}")
        return None if normalize_origin(origin) == own else origin
    # Images, scripts and frames are requested without Origin. A link that the user follows is no risk: the page that
    # has it cannot read the answer, and GET changes nothing.
    follows_link = method in ("GET", "HEAD") and headers.get("sec-fetch-dest") == "document"
    if headers.get("sec-fetch-site") not in FOREIGN_SITES or follows_link:
        return None
    return "/".join(headers.get("referer", "null").split("/")[:3])


def _host_name(authority: str) -> str:
    """Return the value of a ``Host`` header without its port."""
    name, colon, port = authority.rpartition(":")
    return normalize_host(name if colon and (port.isdecimal() or not port) else authority)


async def _is_this_machine(name: str) -> bool:
    """Return True if no foreign DNS server can have pointed ``name`` at this machine."""
    if name in LOCAL_NAMES or name.endswith(".localhost") or _is_ip_literal(name):
        return True
    own = normalize_host(socket.gethostname())
    short = own.partition(".")[0]
    if name in (own, short, f"{short}.local"):
        return True
    # The lookup may block for seconds, so it is made only for a name that it can confirm.
    return name.startswith(f"{short}.") and name == await asyncio.to_thread(_qualified_name)


@cache
def _qualified_name() -> str:
    return normalize_host(socket.getfqdn())


def _is_ip_literal(name: str) -> bool:
    try:
        if name.startswith("["):
            IPv6Address(name.strip("[]"))
        else:
            socket.inet_aton(name)  # also accepts the short forms that clients connect to, such as 127.1
    except OSError, ValueError:
        return False
    return True
