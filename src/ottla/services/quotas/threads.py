"""Threads that one user's blocking calls cannot occupy for the others."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final
from weakref import WeakValueDictionary

from ottla.services.quotas.fairness import CURRENT_USER

USER_THREADS_MAX: Final = 6


class UserThreads(ThreadPoolExecutor):
    """An executor with separate threads for each ``CURRENT_USER``. Its own threads run the calls without a user.

    It is the default executor of the services. A call therefore waits for the earlier calls of its user, and must not
    be made under a lock that other users need.
    """

    def __init__(self) -> None:
        super().__init__()
        self._by_user: WeakValueDictionary[str, ThreadPoolExecutor] = WeakValueDictionary()

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        if (user := CURRENT_USER.get()) is None:
            return super().submit(fn, *args, **kwargs)
        threads = self._by_user.setdefault(user, ThreadPoolExecutor(USER_THREADS_MAX, "user"))
        future = threads.submit(fn, *args, **kwargs)
        # Only the futures refer to a user's executor, so its threads end after the last call.
        future.add_done_callback(lambda _: threads)
        return future
