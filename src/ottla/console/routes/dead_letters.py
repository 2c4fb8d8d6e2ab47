"""The dead letters of a share group: list, redrive and discard."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Final, Literal

from msgspec import Meta
from starlette.requests import Request

from ottla.client import RedriveResult
from ottla.console.backends import Backends
from ottla.console.routes.endpoint import Endpoint, Input, body, parameters
from ottla.console.routes.responses import DeadLetterPage
from ottla.formats.display.dead_letters import dead_letter_rows
from ottla.services.http import HttpError, path_value

CHARACTERS_MAX: Final = 4000
"""Of a key, a value or a header. The page of the dead-letter topic has them in full."""


class ListParameters(Input, frozen=True, kw_only=True):
    limit: Annotated[int, Meta(ge=1, le=1000)] = 200


class Selection(Input, frozen=True, kw_only=True):
    """Without ``ids``, all that wait. ``before`` has the ``ends`` of a preview."""

    ids: list[str] | None = None
    before: list[str] | None = None
    dry_run: bool = False


class Redrive(Selection, frozen=True, kw_only=True):
    to: Literal["auto", "source", "retry"] = "auto"


async def list_dead_letters(request: Request, backends: Backends) -> DeadLetterPage:
    limit = parameters(request, ListParameters).limit
    letters = await backends.admin.list_dead_letters(path_value(request, "group"), limit=limit + 1)
    rows = await dead_letter_rows(letters[:limit], backends.registered_values, CHARACTERS_MAX)
    return DeadLetterPage(rows=rows, has_more=len(letters) > limit)


async def redrive(request: Request, backends: Backends) -> RedriveResult:
    wanted = await body(request, Redrive)
    with _valid_ids():
        return await backends.admin.redrive_dead_letters(
            path_value(request, "group"), wanted.ids, to=wanted.to, before=wanted.before, dry_run=wanted.dry_run
        )


async def discard(request: Request, backends: Backends) -> RedriveResult:
    wanted = await body(request, Selection)
    with _valid_ids():
        return await backends.admin.discard_dead_letters(
            path_value(request, "group"), wanted.ids, before=wanted.before, dry_run=wanted.dry_run
        )


@contextmanager
def _valid_ids() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise HttpError(400, str(error)) from None


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/groups/{group}/dead-letters", list_dead_letters),
    Endpoint("POST", "/api/v1/groups/{group}/dead-letters/redrive", redrive, has_dry_run=True),
    Endpoint("POST", "/api/v1/groups/{group}/dead-letters/discard", discard, has_dry_run=True),
)
