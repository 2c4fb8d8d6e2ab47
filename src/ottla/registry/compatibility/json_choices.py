"""The JSON Schema rules for ``anyOf`` and ``oneOf`` in the new schema.

Each old branch needs a new branch that accepts its documents, and in a ``oneOf`` each needs a different one. As in
Confluent's registry, it is not checked whether a document then matches a second branch of a ``oneOf``: that would rule
out adding an event type to a union of open objects.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

from ottla.registry.compatibility.json_graph import Choice, Conjunction
from ottla.registry.compatibility.json_pairs import Pair, Rule
from ottla.registry.compatibility.walk import REASONS_MAX, Probe

LOST: Final = "what was accepted by this branch is accepted by none now; keep a branch for it"


def compare_choice(choice: Choice, pair: Pair, path: str) -> Rule[None]:
    """Compare one choice of the new schema with the whole old schema."""
    old = pair.old
    if not old.choices:
        if (yield from _Matching(choice, pair, [old]).unmatched()):
            cases = [old.narrowed(schema) for schema in old.alternatives]
            if len(cases) <= 1 or (yield from _Matching(choice, pair, cases).unmatched()):
                yield f"{path}/{choice.keyword}: {LOST}"
        return
    # Any one of the old choices is enough to split the old documents; the one at the same position is most likely.
    likely = min(pair.new.choices.index(choice), len(old.choices) - 1)
    first_reasons: list[str] = []
    for split in (*old.choices[likely:], *old.choices[:likely]):
        reasons = yield from _compare_with_split(choice, split, pair, path)
        if not reasons:
            return
        first_reasons = first_reasons or reasons
    for reason in first_reasons:  # noqa: UP028 - the iterator of a list does not accept the walk's answers
        yield reason


def _compare_with_split(choice: Choice, split: Choice, pair: Pair, path: str) -> Rule[list[str]]:
    """Return why the branches of an old choice are not all covered."""
    if (choice.keyword, split.keyword) == ("oneOf", "anyOf") and len(split.branches) > 1:
        return [f"{path}/oneOf: documents that match several branches are not accepted any more; anyOf accepts them"]
    common = pair.old.without(pair.old.choices)
    cases = [common.narrowed(branch) for branch in split.branches]
    positions = pair.new.graph.positions(choice)
    hints = [positions.get(pair.old.graph.fingerprint(branch)) for branch in split.branches]
    unmatched = yield from _Matching(choice, pair, cases, hints).unmatched()
    return [f"{path}/{split.keyword}/{number}: {LOST}" for number in unmatched]


class _Matching:
    """Assigns a branch of a new choice to each of the old ``cases``: a bipartite matching, by augmenting paths.

    Whether a branch accepts a case is probed only when needed, and the likely branches come first. So a long list that
    was extended or reordered takes linear time. ``hints`` has the position of an equal branch for each case, or None.
    """

    def __init__(
        self, choice: Choice, pair: Pair, cases: Sequence[Conjunction], hints: Sequence[int | None] | None = None
    ) -> None:
        self._choice = choice
        self._pair = pair
        self._cases = cases
        self._hints = hints or [None] * len(cases)
        self._exclusive = choice.keyword == "oneOf" and hints is not None
        self._case_of: dict[int, int] = {}
        self._branch_of: dict[int, int] = {}
        self._next_branch = 0

    def unmatched(self) -> Rule[list[int]]:
        """Return the positions of the cases that get no branch."""
        whole = self._pair.new.graph.of([self._choice])
        unmatched: list[int] = []
        for number, case in enumerate(self._cases):
            if not case.types or (yield from self._augment(number)):
                continue
            # The branches of a nested choice may be spread over several new branches.
            if not (case.choices and (yield Probe(self._pair.of(whole, case)))):
                unmatched.append(number)
            if len(unmatched) == REASONS_MAX:
                break
        return unmatched

    def _augment(self, start: int) -> Rule[bool]:
        """Find a branch for a case, moving other cases to other branches if necessary. Return True on success."""
        reached_from: dict[int, int] = {}
        waiting = deque([start])
        while waiting:
            case = waiting.popleft()
            for branch in self._candidates(case):
                accepting = self._pair.new.graph.conjunction(self._choice.branches[branch])
                if (yield Probe(self._pair.of(accepting, self._cases[case]))) and branch not in reached_from:
                    reached_from[branch] = case
                    if not self._exclusive or branch not in self._case_of:
                        self._assign(branch, reached_from)
                        return True
                    waiting.append(self._case_of[branch])
        return False

    def _candidates(self, case: int) -> Iterator[int]:
        hint, following = self._hints[case], self._next_branch
        return chain(() if hint is None else (hint,), range(following, len(self._choice.branches)), range(following))

    def _assign(self, free: int, reached_from: dict[int, int]) -> None:
        self._next_branch = free + 1
        branch: int | None = free
        while branch is not None:
            case = self._case_of[branch] = reached_from[branch]
            self._branch_of[case], branch = branch, self._branch_of.get(case)
