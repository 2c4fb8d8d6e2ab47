"""A value that comes later. Its listener is called in the same call that sets the value.

A future calls its listeners only in the next turn of the event loop, and a coroutine that waits for it needs a task. On
the way of an acknowledgement from the disk to the socket that would be three turns and one task for each request.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Generic, TypeVar, cast

from msgspec import Struct

from ottla.runtime.futures import settle

ValueT = TypeVar("ValueT")
OtherT = TypeVar("OtherT")


class Deferred(Struct, Generic[ValueT], eq=False):
    """A value or an error that is set once, with ``set`` or ``fail``, and passed to one listener.

    ``then`` registers the listener, before or after that. Use it on the event loop only. An error that the listener
    raises is raised by ``set`` or ``fail``.
    """

    is_over: bool = False
    value: ValueT | None = None
    """None until ``set`` is called."""
    _error: Exception | None = None
    _on_value: Callable[[ValueT], None] | None = None
    _on_error: Callable[[Exception], None] | None = None

    def __repr__(self) -> str:
        return f"<Deferred {'over' if self.is_over else 'open'}>"

    def set(self, value: ValueT) -> None:
        assert not self.is_over, "a deferred value ends once"
        self.is_over = True
        self.value = value
        if self._on_value is not None:
            self._on_value(value)

    def fail(self, error: Exception) -> None:
        assert not self.is_over, "a deferred value ends once"
        self.is_over = True
        self._error = error
        if self._on_error is not None:
            self._on_error(error)

    def then(self, on_value: Callable[[ValueT], None], on_error: Callable[[Exception], None]) -> None:
        assert self._on_value is None, "a deferred value has one listener"
        self._on_value = on_value
        self._on_error = on_error
        if not self.is_over:
            return
        if self._error is not None:
            on_error(self._error)
        else:
            on_value(cast(ValueT, self.value))

    def future(self) -> "asyncio.Future[ValueT]":
        """Return a future for a coroutine that has to wait."""
        future: asyncio.Future[ValueT] = asyncio.get_running_loop().create_future()

        def on_value(value: ValueT) -> None:
            settle(future, None, value)

        def on_error(error: Exception) -> None:
            settle(future, error)
            if not future.cancelled():
                # Mark the error as seen: the coroutine may have ended, and asyncio would log the error then.
                future.exception()

        self.then(on_value, on_error)
        return future

    def map(
        self, change: Callable[[ValueT], OtherT], recover: Callable[[Exception], OtherT] | None = None
    ) -> "Deferred[OtherT]":
        """Return a ``Deferred`` with the result of ``change(value)``, or of ``recover(error)`` after an error.

        If one of them raises, the returned ``Deferred`` fails with that error.
        """
        result: Deferred[OtherT] = Deferred()

        def on_value(value: ValueT) -> None:
            try:
                changed = change(value)
            except Exception as error:
                on_error(error)
            else:
                result.set(changed)

        def on_error(error: Exception) -> None:
            if recover is None:
                result.fail(error)
                return
            try:
                recovered = recover(error)
            except Exception as raised:
                result.fail(raised)
            else:
                result.set(recovered)

        self.then(on_value, on_error)
        return result


def all_of(parts: Sequence[Deferred[ValueT]]) -> Deferred[list[ValueT]]:
    """Return a ``Deferred`` with the values of all parts, in their order. It fails with the first error of a part."""
    whole: Deferred[list[ValueT]] = Deferred()
    values: dict[int, ValueT] = {}
    # Do not use ``parts`` in ``on_value``: the parts refer to that function, so each request would leave a cycle.
    count = len(parts)

    def on_value(index: int, value: ValueT) -> None:
        values[index] = value
        if len(values) == count:
            whole.set([values[index] for index in range(count)])

    def on_error(error: Exception) -> None:
        if not whole.is_over:
            whole.fail(error)

    for index, part in enumerate(parts):
        part.then(partial(on_value, index), on_error)
    if not parts:
        whole.set([])
    return whole
