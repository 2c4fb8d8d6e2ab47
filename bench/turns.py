"""Interleaved rounds of engines that are started and warmed up only once.

A JVM takes longer to warm up than all its rounds together, and a machine's speed drifts meanwhile. So all engines stay
alive and take turns: one runs, and the others are suspended with SIGSTOP. Input is written while all are suspended.
"""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field

from runs import WARM_JIT_SHARE, Committed, Progress, Result, Run, RunFailed

SUSPENDED_MS_MAX = 100_000
"""What an engine's timeouts of sessions, transactions and requests must allow."""
SETTLING_COMMITS = 2
"""A turn is measured from this commit on. The first one is overdue, and covers few records."""
RESERVE_COMMITS = 1.5
"""With less input than for so many commits, an engine may have reached the end, and have been idle."""
SPEED_UP_MAX = 1.4
"""The input of a turn suffices for this multiple of the previous rate. A faster turn is repeated with more."""


@dataclass(slots=True, kw_only=True)
class Engine:
    """A running engine and its measurements. From the warm-up on, it is suspended outside its turns."""

    run: Run
    committed: Committed
    supply: Callable[[int], Awaitable[int]]
    """Extends the input to at least so many records, if it can. Returns its length."""
    per_second: float = 0.0
    per_commit: float = 0.0
    """How many records the next turn is expected to process in a second, and between two commits."""
    start_up_seconds: float = 0.0
    warm_up_seconds: float = 0.0
    peak_megabytes: float = 0.0
    rounds: list[Progress] = field(default_factory=list)

    async def warm_up(self, options: argparse.Namespace) -> None:
        """Take turns until the JIT compiler is nearly idle during one."""
        self.start_up_seconds = (await self.run.next_commit(self.committed, 0)).seconds
        self.run.suspend()
        while self.warm_up_seconds < options.warm_up_max:
            turn = await self.take_turn(options.warm_up)
            self.warm_up_seconds = self.run.check() - self.start_up_seconds
            if turn.jit_cpu_seconds < WARM_JIT_SHARE * turn.cpu_seconds:
                break

    async def take_turn(self, seconds: float) -> Progress:
        """Return the progress between two commits that are at least ``seconds`` apart, with a backlog throughout."""
        unmeasured_commits = SETTLING_COMMITS + RESERVE_COMMITS + 1
        backlog = int(SPEED_UP_MAX * self.per_second * seconds + unmeasured_commits * self.per_commit)
        length = await self.supply(await self.committed() + backlog)
        while (turn := await self._try_turn(seconds, length)) is None:
            backlog = int(SPEED_UP_MAX * backlog)
            if (extended := await self.supply(length + backlog)) == length:
                raise RunFailed(f"the input of {self.run.name} ended during a turn: lengthen it")
            length = extended
        self.peak_megabytes = self.run.peak_megabytes()
        return turn

    def results(self, results_per_record: float) -> list[Result]:
        return [
            Result.of(
                measured,
                peak_megabytes=self.peak_megabytes,
                results_per_record=results_per_record,
                start_up_seconds=self.start_up_seconds,
                warm_up_seconds=self.warm_up_seconds,
            )
            for measured in self.rounds
        ]

    async def _try_turn(self, seconds: float, length: int) -> Progress | None:
        """Return None if the engine has come near the end of its input."""
        self.run.timeout_seconds += seconds
        commits = [self.run.progress(await self.committed())]
        step_max = 0
        self.run.resume()
        try:
            while length - commits[-1].records > RESERVE_COMMITS * step_max:
                measured = commits[SETTLING_COMMITS:]
                if len(measured) > 1 and (turn := measured[-1].since(measured[0])).seconds >= seconds:
                    self.per_second = turn.records / turn.seconds
                    self.per_commit = step_max
                    return turn
                commits.append(await self.run.next_commit(self.committed, commits[-1].records))
                step_max = max(step_max, commits[-1].records - commits[-2].records)
            return None
        finally:
            self.run.suspend()


async def take_turns(engines: Collection[Engine], options: argparse.Namespace) -> None:
    """Measure the rounds of warm engines."""
    for _ in range(options.rounds):
        for engine in engines:
            engine.rounds.append(await engine.take_turn(options.seconds))
