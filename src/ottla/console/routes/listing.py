"""Filters, sorts and pages the rows of a list."""

from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Annotated

from msgspec import Meta, Struct

from ottla.console.routes.endpoint import Input
from ottla.services.http import HttpError


class ListParameters(Input, frozen=True, kw_only=True):
    """``q`` is a part of the name. ``sort`` is a field, with ``-`` in front for descending order."""

    q: str = ""
    sort: str = ""
    page: Annotated[int, Meta(ge=1)] = 1
    size: Annotated[int, Meta(ge=1, le=100_000)] = 50


class Listing[Row: Struct](Struct, frozen=True, kw_only=True):
    """One page of rows, and the ``total`` of all pages."""

    rows: list[Row]
    total: int


def listing[Row: Struct](rows: Iterable[Row], name: Callable[[Row], str], wanted: ListParameters) -> Listing[Row]:
    """Return one page of ``rows``. They are in the order of their names by default."""
    needle = wanted.q.lower()
    matching = sorted((row for row in rows if needle in name(row).lower()), key=lambda row: name(row).lower())
    if matching and (field := wanted.sort.removeprefix("-")):
        if field not in matching[0].__struct_fields__ or isinstance(getattr(matching[0], field), list):
            raise HttpError(400, f"cannot sort by {field!r}")
        value = attrgetter(field)
        known = sorted((row for row in matching if value(row) is not None), key=value, reverse=wanted.sort[0] == "-")
        matching = known + [row for row in matching if value(row) is None]
    return Listing(rows=matching[(wanted.page - 1) * wanted.size : wanted.page * wanted.size], total=len(matching))
