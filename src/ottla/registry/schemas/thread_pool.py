"""Keeps the parsing, printing and comparing of schemas off the event loop.

That work can take seconds, and the loop serves all look-ups and the other services of the process. Commands stay
synchronous: one that needs a result which is not there yet raises ``WorkPending``. The work runs in a thread, and the
command is then run again from its start, on the state of that moment, and finds the result. Commands change nothing
themselves, so they can be repeated.

A thread reads the registry's state only through ``Resolve``, which looks up single keys and never iterates.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Hashable, Sequence
from functools import partial
from typing import Any, Final, Protocol

from ottla.registry import errors
from ottla.registry.schemas.schema import InvalidSchema, Reference, Resolve, Schema
from ottla.services.quotas.fairness import CURRENT_USER, FairSlots
from ottla.services.quotas.threads import UserThreads

THREADS_MAX: Final = 3
BATCH_SECONDS_MAX: Final = 60.0


class Task[T](Hashable, Protocol):
    """A computation whose result depends only on the task's value and on the schemas that it resolves."""

    def run(self, resolve: Resolve) -> T:
        """Return the result. Raises ``InvalidSchema``."""
        ...


class WorkPending(Exception):
    """A command cannot decide before ``jobs`` have run."""

    def __init__(self, jobs: Sequence[Callable[[], None]]) -> None:
        super().__init__("schemas have to be processed first")
        self.jobs = jobs


class SchemaWork:
    """The results of the tasks of one request. Unless it is ``deferred``, a task runs as soon as it is needed."""

    def __init__(self, resolve: Resolve, *, deferred: bool = False) -> None:
        self._resolve = resolve
        self._deferred = deferred
        self._outcomes: dict[Task[Any], Any] = {}
        self._resolved: dict[Reference, Schema | None] = {}
        """The references that the outcomes depend on; None for a version that did not exist."""

    def result[T](self, task: Task[T]) -> T:
        """Return the result of a task. Raises ``WorkPending``, or the task's ``InvalidSchema``."""
        return self.results([task])[0]

    def results[T](self, tasks: Sequence[Task[T]]) -> list[T]:
        """Return the results of several tasks; the missing ones are computed in one batch."""
        jobs = [partial(self._run, task) for task in dict.fromkeys(tasks) if task not in self._outcomes]
        if jobs and self._deferred:
            raise WorkPending(jobs)
        for job in jobs:
            job()
        outcomes = [self._outcomes[task] for task in tasks]
        for outcome in outcomes:
            if isinstance(outcome, InvalidSchema):
                raise outcome
        return outcomes

    def discard_stale(self) -> None:
        """Discard all results if a referenced version was removed, replaced or added since they were computed."""
        if any(self._find(reference) != schema for reference, schema in self._resolved.items()):
            self._outcomes.clear()
            self._resolved.clear()

    def _run(self, task: Task[Any]) -> None:
        try:
            self._outcomes[task] = task.run(self._resolve_and_record)
        except InvalidSchema as error:
            self._outcomes[task] = error

    def _resolve_and_record(self, reference: Reference) -> Schema:
        if reference not in self._resolved:
            self._resolved[reference] = self._find(reference)
        return self._resolved[reference] or self._resolve(reference)

    def _find(self, reference: Reference) -> Schema | None:
        try:
            return self._resolve(reference)
        except InvalidSchema:
            return None


class SchemaThreads:
    """Runs the schema work of all requests, in at most ``THREADS_MAX`` threads at a time. No user gets all."""

    def __init__(self) -> None:
        self._slots = FairSlots(THREADS_MAX, user_max=THREADS_MAX - 1)
        # Not the default executor: the other services of the process may fill that with their calls to this registry.
        self._threads = UserThreads()

    async def complete[T](self, resolve: Resolve, attempt: Callable[[SchemaWork], Awaitable[T]]) -> T:
        """Repeat ``attempt`` until all the work that it needs is done. Return its result."""
        work = SchemaWork(resolve, deferred=True)
        while True:
            try:
                return await attempt(work)
            except WorkPending as pending:
                jobs = pending.jobs
            await self.run(jobs)

    async def run[T](self, jobs: Sequence[Callable[[], T]]) -> list[T]:
        """Run jobs in order in one thread. Raises ``RegistryError`` after ``BATCH_SECONDS_MAX``.

        A thread cannot be interrupted: on a timeout or a cancellation it finishes its current job and skips the rest.
        """
        abandoned = threading.Event()
        try:
            async with asyncio.timeout(BATCH_SECONDS_MAX), self._slots.slot(CURRENT_USER.get()):
                return await asyncio.get_running_loop().run_in_executor(
                    self._threads, lambda: [job() for job in jobs if not abandoned.is_set()]
                )
        except TimeoutError:
            raise errors.timed_out(f"processing the schemas took more than {BATCH_SECONDS_MAX:g} s") from None
        finally:
            abandoned.set()
