"""Shortens a counterexample by leaving out steps."""

from collections.abc import Callable

from msgspec.structs import replace

from harness.histories.history import History, Step
from harness.histories.outcome import Outcome


def shrink(outcome: Outcome, run: Callable[[History], Outcome], runs_max: int) -> Outcome:
    """Return the outcome of the shortest history with the same signature that `runs_max` attempts find.

    An attempt whose statements are no longer valid has another signature.
    """
    assert outcome.counterexample is not None
    signature = outcome.counterexample.signature
    size = len(outcome.history.steps) // 4 or 1
    while size and runs_max:
        end = len(outcome.history.steps)
        while end > 0 and runs_max:
            steps = outcome.history.steps
            start = max(end - size, 0)
            kept = [step for step in steps[start:end] if _is_needed(step)]
            if len(kept) < end - start:
                runs_max -= 1
                attempt = run(replace(outcome.history, steps=(*steps[:start], *kept, *steps[end:])))
                if attempt.counterexample is not None and attempt.counterexample.signature == signature:
                    outcome = attempt
            end = start
        size //= 2
    return outcome


def _is_needed(step: Step) -> bool:
    return step.action == "start the connector" or "standby" in step.action
