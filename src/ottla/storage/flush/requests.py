"""The values that the parts of a flush pass to each other."""

from collections.abc import Callable
from typing import TypeAlias

from msgspec import Struct

from ottla.runtime.futures import Resolve
from ottla.storage.log import Log


class FlushRequest(Struct, frozen=True):
    """A request to make ``log`` durable below ``offset``. ``resolve`` is None if only the flush matters."""

    log: Log
    offset: int
    resolve: Resolve | None


Finish: TypeAlias = Callable[[str, list[FlushRequest], Exception | None], None]
"""Reports the end of a flush, on the event loop: the log directory, the requests, and the error if it failed."""
