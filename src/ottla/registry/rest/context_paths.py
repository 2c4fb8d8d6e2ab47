"""Addresses with a context in them: `/contexts/.ctx/subjects/orders` is `/subjects/:.ctx:orders`.

A client whose registry is `http://HOST:8081/contexts/.ctx` sees that context as if there were no other.
"""

import re
from typing import Final
from urllib.parse import parse_qsl, quote, unquote, urlencode

from starlette.types import ASGIApp, Receive, Scope, Send

from ottla.registry.store import contexts

PREFIX: Final = re.compile(r"/contexts/(?P<context>[^/]+)(?P<rest>/.*)")
NAMED: Final = re.compile(
    r"(?P<before>/(?:subjects|compatibility/subjects|config|mode))(?:/(?P<subject>[^/]+))?(?P<after>.*)"
)
SETTINGS: Final = ("/config", "/mode")
PARAMETERS: Final = ("subject", "subjectPrefix")


class ContextPaths:
    """Stands before the application."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            path = (scope.get("raw_path") or scope["path"].encode()).partition(b"?")[0].decode("ascii", "replace")
            found = PREFIX.fullmatch(path)
            # DELETE /contexts/.ctx/ means the context itself, not its root.
            if found is not None and (found["rest"].strip("/") or scope["method"] != "DELETE"):
                new, query = rewritten(unquote(found["context"]), found["rest"], scope["query_string"].decode())
                scope = {**scope, "path": unquote(new), "raw_path": new.encode(), "query_string": query.encode()}
        await self._app(scope, receive, send)


def rewritten(context: str, path: str, query: str) -> tuple[str, str]:
    """Return a path and its parameters with names that say their context."""
    found = NAMED.fullmatch(path)
    if found is not None and (found["subject"] or found["before"] in SETTINGS):
        subject = contexts.qualified(context, unquote(found["subject"] or ""))
        path = f"{found['before']}/{quote(subject, safe='')}{found['after']}"
    given = parse_qsl(query, keep_blank_values=True)
    named = dict.fromkeys(PARAMETERS, "") | {name: value for name, value in given if name in PARAMETERS}
    others = [(name, value) for name, value in given if name not in PARAMETERS]
    return path, urlencode([*others, *((name, contexts.qualified(context, value)) for name, value in named.items())])
