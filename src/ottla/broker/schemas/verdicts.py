"""The cache of the registry's verdicts.

- An acceptance stays until the registry withdraws it, so known schemas work through an outage. It is checked again in
  the background, which notices deleted versions.
- A rejection applies only to batches that arrived before its lookup began. So a schema that was registered before its
  batch was sent is never rejected.
- Rejections have their own bound: garbage cannot displace acceptances.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from itertools import count
from typing import Final, NamedTuple

from ottla.broker.schemas.errors import Undecided
from ottla.broker.schemas.registry import Registry, Scope
from ottla.broker.schemas.settings import ValidationSettings
from ottla.formats.validation.labels import Rejected, Verdict
from ottla.runtime.supervisor import Supervisor

REJECTIONS_MAX: Final = 1_000
LOOKUPS_MAX: Final = 1_000
"""Running and queued."""

Question = tuple[Scope, bytes]
"""A label in the keys or values of a topic."""


class _Answer(NamedTuple):
    verdict: Verdict
    asked: int


class Verdicts:
    """Arrivals of batches and lookups are ordered by the numbers of ``next_moment``."""

    def __init__(self, registry: Registry, settings: ValidationSettings, supervisor: Supervisor) -> None:
        self.next_moment = count().__next__
        self._registry = registry
        self._settings = settings
        self._supervisor = supervisor
        self._accepted: OrderedDict[Question, Verdict] = OrderedDict()
        self._rejected: OrderedDict[Question, _Answer] = OrderedDict()
        self._lookups: dict[Question, asyncio.Task[_Answer | Undecided]] = {}

    def __len__(self) -> int:
        return len(self._accepted)

    def find(self, question: Question, arrived: int) -> Verdict | None:
        """Return the verdict for a batch, or None if the registry has to be asked."""
        verdict = self._accepted.get(question)
        if verdict is not None:
            self._accepted.move_to_end(question)
            return verdict
        answer = self._rejected.get(question)
        return answer.verdict if answer is not None and answer.asked > arrived else None

    async def fetch(self, question: Question, arrived: int) -> Verdict:
        """Return the verdict for a batch. Raises ``Undecided``. The lookup continues if the caller is cancelled."""
        while (verdict := self.find(question, arrived)) is None:
            if question not in self._lookups and len(self._lookups) >= LOOKUPS_MAX:
                raise Undecided("too many schemas are being looked up")
            answer = await asyncio.shield(self._lookup(question))
            if isinstance(answer, Undecided):
                raise answer
            if answer.asked > arrived:
                return answer.verdict
        return verdict

    async def refresh(self, is_in_use: Callable[[Scope], bool]) -> None:
        """Check all acceptances again and again, one at a time."""
        while True:
            await asyncio.sleep(self._settings.refresh_seconds)
            for scope, label in list(self._accepted):
                if is_in_use(scope):
                    await self._lookup((scope, label))
                else:
                    self._accepted.pop((scope, label), None)

    def _lookup(self, question: Question) -> "asyncio.Task[_Answer | Undecided]":
        if question not in self._lookups:
            self._lookups[question] = self._supervisor.spawn(self._ask(question), "schema lookup")
        return self._lookups[question]

    async def _ask(self, question: Question) -> _Answer | Undecided:
        asked = self.next_moment()
        try:
            answer = _Answer(await self._registry.judge(*question), asked)
        except Undecided as error:
            return error
        finally:
            del self._lookups[question]
        self._record(question, answer)
        return answer

    def _record(self, question: Question, answer: _Answer) -> None:
        self._rejected.pop(question, None)
        if isinstance(answer.verdict, Rejected):
            self._accepted.pop(question, None)
            self._rejected[question] = answer
        else:
            self._accepted[question] = answer.verdict
        if len(self._rejected) > REJECTIONS_MAX:
            self._rejected.popitem(last=False)
        if len(self._accepted) > self._settings.cache_size_max:
            self._accepted.popitem(last=False)
