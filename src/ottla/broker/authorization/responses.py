"""The steps that rules have in common: refuse a request or some of its items."""

from collections.abc import Callable, Iterable
from typing import Any, Protocol

from msgspec.structs import replace

from ottla.broker.authorization.access import Access, Denial
from ottla.broker.server.results import amend
from ottla.wire.apis import API_SPECS


class Handle(Protocol):
    """Calls the handler. ``permits_topic`` becomes the field of ``RequestContext``."""

    def __call__(self, request: Any, /, permits_topic: Callable[[str], bool] | None = None) -> Any: ...


type Rule = Callable[[Access, Any, Handle], Any]


def response_to(request: Any, **fields: Any) -> Any:
    return API_SPECS[request.API_KEY].load_response()(**fields)


def refuse(request: Any, denial: Denial, **fields: Any) -> Any:
    """Return the response with an error for the whole request."""
    response = response_to(request, error_code=denial.code, **fields)
    if hasattr(response, "error_message"):
        response.error_message = denial.message
    return response


def refuse_items(request: Any, handle: Handle, fields: tuple[str, str], refusal: Callable[[Any], Any]) -> Any:
    """Handle the allowed items of a request.

    ``fields`` name the list of items in the request and the list of results in the response. ``refusal`` returns the
    result for a denied item, and None for an allowed one. If the handler returns one result for each item, the results
    keep the order of the request.
    """
    items_field, results_field = fields
    items = getattr(request, items_field)
    refusals = [refusal(item) for item in items]
    allowed = [item for item, refused in zip(items, refusals, strict=True) if refused is None]
    if len(allowed) == len(items):
        return handle(request)
    if not allowed:
        return response_to(request, **{results_field: refusals})

    def merge(response: Any) -> None:
        results = getattr(response, results_field)
        if len(results) == len(allowed):
            remaining = iter(results)
            merged = [next(remaining) if refused is None else refused for refused in refusals]
        else:
            merged = [*results, *(refused for refused in refusals if refused is not None)]
        setattr(response, results_field, merged)

    return amend(handle(replace(request, **{items_field: allowed})), merge)


def split[ItemT](
    items: Iterable[ItemT], check: Callable[[ItemT], Denial | None]
) -> tuple[list[ItemT], list[tuple[ItemT, Denial]]]:
    """Return the allowed items, and the denied ones with their errors."""
    checked = [(item, check(item)) for item in items]
    allowed = [item for item, denial in checked if denial is None]
    return allowed, [(item, denial) for item, denial in checked if denial is not None]
