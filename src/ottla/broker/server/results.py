"""The result of a handler: a response, now or later, or none. Authorization and quotas change it on its way out."""

import inspect
from collections.abc import Awaitable, Callable
from typing import Any

from ottla.net.deferred import Deferred


class NoResponse:
    """The result of a handler whose request is not answered (Produce with acks=0)."""


NO_RESPONSE = NoResponse()


def amend(result: Any, change: Callable[[Any], None]) -> Any:
    """Return a handler's result in the same form, with ``change`` applied to the response as soon as there is one."""
    if isinstance(result, Deferred):
        return result.map(lambda response: amend(response, change))
    if inspect.isawaitable(result):
        return _amend_later(result, change)
    if result is not NO_RESPONSE:
        change(result)
    return result


async def _amend_later(result: Awaitable[Any], change: Callable[[Any], None]) -> Any:
    return amend(await result, change)
