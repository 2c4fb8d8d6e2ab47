"""The files of the web application, which `web/build.mjs` writes to `console/static`."""

from functools import cache
from hashlib import sha256
from importlib.resources import files
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

from ottla.services.http import HttpError
from ottla.services.security.routes import HttpRoute, Rule

MEDIA_TYPES: Final = {
    "html": "text/html",
    "css": "text/css",
    "js": "text/javascript",
    "svg": "image/svg+xml",
    "txt": "text/plain",
}
HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-cache",
}


async def asset(request: Request) -> Response:
    name = request.path_params.get("file", "index.html")
    if name not in _assets():
        raise HttpError(404, f"not found: {name}")
    content, tag = _assets()[name]
    if request.headers.get("if-none-match") == tag:
        return Response(status_code=304, headers={**HEADERS, "ETag": tag})
    return Response(content, media_type=MEDIA_TYPES[name.rpartition(".")[2]], headers={**HEADERS, "ETag": tag})


@cache
def _assets() -> dict[str, tuple[bytes, str]]:
    """Return the content and the entity tag of each file."""
    contents = {file.name: file.read_bytes() for file in files("ottla.console").joinpath("static").iterdir()}
    return {name: (content, f'"{sha256(content).hexdigest()[:16]}"') for name, content in contents.items()}


def routes(rule: Rule) -> list[HttpRoute]:
    return [HttpRoute("GET", path, rule, asset) for path in ("/", "/static/{file}")]
