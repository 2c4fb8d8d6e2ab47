"""A browser's two credentials: a cookie that scripts cannot read, and a key that only the console's page can.

A browser sends a cookie to all ports of a host, and with the requests of their pages. So a session also needs the key,
which the page keeps in the storage of its origin and adds to each request.
"""

import re
from hashlib import sha256
from typing import Final
from urllib.parse import urlsplit

from starlette.requests import HTTPConnection
from starlette.responses import Response

KEY_HEADER: Final = "Ottla-Browser-Key"
KEY_PARAMETER: Final = b"browser_key="
"""For WebSockets and download links, to which a page cannot add a header."""
_KEY: Final = re.compile(r"[0-9a-f]{64}")


class SessionCookie:
    """The cookie of the console at ``url``. It ends with the browser, and no other site's request has it."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        # Consoles on other ports of the host must not replace it.
        self._name = f"ottla-session-{sha256(url.encode()).hexdigest()[:8]}"
        self._path = parts.path.rstrip("/") or "/"
        self._is_secure = parts.scheme == "https"

    def value_in(self, request: HTTPConnection) -> str:
        return request.cookies.get(self._name, "")

    def set(self, response: Response, value: str) -> None:
        response.set_cookie(
            self._name, value, path=self._path, secure=self._is_secure, httponly=True, samesite="strict"
        )

    def delete(self, response: Response) -> None:
        response.delete_cookie(self._name, path=self._path, secure=self._is_secure, httponly=True, samesite="strict")


def take_browser_key(request: HTTPConnection) -> str | None:
    """Return the key of a request of the console's page. It is removed from the query, so no handler passes it on."""
    fields = request.scope["query_string"].split(b"&")
    in_query = [field for field in fields if field.startswith(KEY_PARAMETER)]
    key = request.headers.get(KEY_HEADER, "")
    if in_query:
        request.scope["query_string"] = b"&".join(field for field in fields if field not in in_query)
        key = in_query[0].removeprefix(KEY_PARAMETER).decode("ascii", "replace")
    return key if _KEY.fullmatch(key) else None


def session_key(cookie: str, browser_key: str) -> str:
    """Return the key under which a session is stored. Neither credential alone finds it."""
    return sha256(f"{browser_key} {cookie}".encode()).hexdigest()
