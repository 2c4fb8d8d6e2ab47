"""The JSON Schema rules for ``anyOf`` and ``oneOf`` in the new schema.

Each old branch needs a new branch that accepts its documents, and in a ``oneOf`` each needs a different one. As in
Confluent's registry, it is not checked whether a document then matches a second branch of a ``oneOf``: that would rule
out adding an event type to a union of open objects.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from typing import Final

from msgspec import Struct

from ottla.registry.compatibility.json_graph import Choice, Conjunction
from ottla.registry.compatibility.json_pairs import Pair, Rule
from ottla.registry.compatibility.walk import REASONS_MAX, Probe

LOST: Final = "no new branch accepts these documents; keep a branch for them"


def compare_choice(choice: Choice, pair: Pair, path: str) -> Rule[None]:
    """Compare one choice of the new schema with the whole old schema."""
    old = pair.old
    if not old.choices:
        if (yield from _Matching(choice, pair, [_Case(old)]).unmatched()):
            cases = [_Case(old.narrowed(schema)) for schema in old.alternatives]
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
        return [f"{path}/oneOf: documents that match several branches are no longer accepted; anyOf accepts them"]
    common = pair.old.without(pair.old.choices)
    graph, positions = pair.old.graph, pair.new.graph.positions(choice)
    cases = [
        _Case(common.narrowed(branch), graph.conjunction(branch), positions.get(graph.fingerprint(branch)))
        for branch in split.branches
    ]
    unmatched = yield from _Matching(choice, pair, cases, exclusive=choice.keyword == "oneOf").unmatched()
    return [f"{path}/{split.keyword}/{number}: {LOST}" for number in unmatched]


class _Case(Struct, frozen=True):
    """A part of the old documents, which one new branch has to accept."""

    schema: Conjunction
    branch: Conjunction | None = None
    """The old branch that selects them, without the constraints beside its choice."""
    hint: int | None = None
    """The position of an equal new branch."""


class _Matching:
    """Assigns a branch of a new choice to each of the old ``cases``: a bipartite matching, by augmenting paths.

    Whether a branch accepts a case is probed only when needed, and the likely branches come first. So a long list that
    was extended or reordered takes linear time. If ``exclusive``, no two cases get the same branch.
    """

    def __init__(self, choice: Choice, pair: Pair, cases: Sequence[_Case], *, exclusive: bool = False) -> None:
        self._choice = choice
        self._pair = pair
        self._cases = cases
        self._exclusive = exclusive
        self._case_of: dict[int, int] = {}
        self._branch_of: dict[int, int] = {}
        self._next_branch = 0

    def unmatched(self) -> Rule[list[int]]:
        """Return the positions of the cases that get no branch."""
        whole = self._pair.new.graph.of([self._choice])
        unmatched: list[int] = []
        for number, case in enumerate(self._cases):
            if not case.schema.types or (yield from self._augment(number)):
                continue
            # The branches of a nested choice may be spread over several new branches.
            if not (case.schema.choices and (yield Probe(self._pair.of(whole, case.schema)))):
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
                if (yield from self._accepts(branch, self._cases[case])) and branch not in reached_from:
                    reached_from[branch] = case
                    if not self._exclusive or branch not in self._case_of:
                        self._assign(branch, reached_from)
                        return True
                    waiting.append(self._case_of[branch])
        return False

    def _accepts(self, branch: int, case: _Case) -> Rule[bool]:
        new = self._pair.new.graph.conjunction(self._choice.branches[branch])
        # A verdict on the old branch alone is reused in all its contexts, which can be exponentially many.
        # The lenient policy needs the context, which may declare a property.
        if case.branch and not self._pair.lenient and (yield Probe(self._pair.of(new, case.branch))):
            return True
        return (yield Probe(self._pair.of(new, case.schema)))

    def _candidates(self, case: int) -> Iterator[int]:
        hint, following = self._cases[case].hint, self._next_branch
        return chain(() if hint is None else (hint,), range(following, len(self._choice.branches)), range(following))

    def _assign(self, free: int, reached_from: dict[int, int]) -> None:
        self._next_branch = free + 1
        branch: int | None = free
        while branch is not None:
            case = self._case_of[branch] = reached_from[branch]
            self._branch_of[case], branch = branch, self._branch_of.get(case)
