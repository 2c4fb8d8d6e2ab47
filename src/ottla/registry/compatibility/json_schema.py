"""Whether the documents that one JSON Schema accepts are accepted by another: Confluent's rules, with reasons.

Both schemas are read as conjunctions of constraints (``compatibility.json_graph``), and each new constraint must follow
from the old conjunction. The comparison is structural and conservative: it may refuse a change that affects no
document. It accepts one that does only where Confluent's rules say so: see ``Policy`` and ``json_choices``.
"""

from ottla.formats.json_schema import JsonResolver
from ottla.registry.compatibility.json_arrays import compare_arrays
from ottla.registry.compatibility.json_choices import compare_choice
from ottla.registry.compatibility.json_graph import Choice, Keywords, Plain, Schema, SchemaGraph
from ottla.registry.compatibility.json_objects import ObjectRules
from ottla.registry.compatibility.json_pairs import Pair, Policy, Rule
from ottla.registry.compatibility.json_patterns import Patterns
from ottla.registry.compatibility.json_scalars import lost_values, stricter_limits, types_of
from ottla.registry.compatibility.json_unevaluated import UnevaluatedRules
from ottla.registry.compatibility.walk import TOO_COMPLEX, Budget, BudgetExceededError, Descend, Probe, shortened, walk


def problems(
    new: Schema, old: Schema, new_names: JsonResolver, old_names: JsonResolver, *, lenient: bool = False
) -> list[str]:
    """Return why documents of ``old`` may be refused by ``new``, each reason with its place; none if they never are.

    With ``lenient``, as with Confluent's policy, properties that an object does not name are expected not to occur.
    Raises ``JsonSchemaError`` for a dangling reference.
    """
    budget = Budget()
    try:
        sides = SchemaGraph(new_names, budget).conjunction(new), SchemaGraph(old_names, budget).conjunction(old)
    except BudgetExceededError:
        return [TOO_COMPLEX]
    return walk(_Rules(budget).compare, Pair(*sides, Policy.LENIENT if lenient else Policy.STRICT), "#", budget)


class _Rules:
    """The rules for one pair of subschemas."""

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._patterns = Patterns(budget)
        self._unevaluated = UnevaluatedRules()

    def compare(self, pair: Pair, path: str) -> Rule[None]:
        if not pair.new.constraints or not pair.old.types:
            return
        path = shortened(path)
        if not pair.new.types and not pair.old.choices:
            yield f"{path}: nothing is accepted here any more"
            return
        pair = pair.of(pair.new, self._unevaluated.with_bounds(pair.old))
        for constraint in pair.new.constraints:
            self._budget.spend(1 + len(pair.old.constraints) // 5)
            if isinstance(constraint, Choice):
                yield from compare_choice(constraint, pair, path)
            elif not isinstance(constraint, Plain):
                yield from self._unevaluated.compare(constraint, pair, path)
            elif not pair.old.choices:
                yield from self._plain(constraint.keywords, pair, path)
        if pair.old.choices and pair.new.parts:
            plain = [constraint for constraint in pair.new.constraints if isinstance(constraint, Plain)]
            yield from _each_old_branch(pair.of(pair.new.graph.of(plain), pair.old), path)

    def _plain(self, keywords: Keywords, pair: Pair, path: str) -> Rule[None]:
        old = pair.old
        if lost := old.types - types_of(keywords):
            yield f"{path}/type: {', '.join(sorted(lost))} is no longer accepted; keep it in a list of types"
        values = pair.new.graph.values(keywords)
        if values is not None:
            self._budget.spend(len(old.values or ()) // 10)
            yield from lost_values("const" if "const" in keywords else "enum", values, old.values, path)
        types = old.types - lost
        yield from stricter_limits(keywords, old.parts, types, path)
        if "not" in keywords:
            yield from _negation(keywords["not"], pair, path)
        if "if" in keywords and ("then" in keywords or "else" in keywords):
            yield from _condition(keywords, pair, path)
        if "object" in types:
            yield from ObjectRules(keywords, pair, self._patterns, path).compare()
        if "array" in types:
            yield from compare_arrays(keywords, pair, path)


def _each_old_branch(pair: Pair, path: str) -> Rule[None]:
    """Compare plain constraints with an old schema that has choices: with its common part, or with every branch."""
    old, split = pair.old, pair.old.choices[0]
    common = pair.of(pair.new, old.without(old.choices))
    # The lenient policy ignores a property that the common part does not declare, but a branch may declare it.
    if not pair.lenient and (yield Probe(common)):
        return
    rest = old.without([split])
    for number, branch in enumerate(split.branches):
        case = pair.of(pair.new, rest.narrowed(branch))
        if (yield Probe(case)):
            continue
        # The change is most likely in the common part, if there is one.
        if common.old.parts and not (yield Descend(common, path)):
            return
        if not (yield Descend(case, f"{path}/{split.keyword}/{number}")):
            return


def _negation(schema: Schema, pair: Pair, path: str) -> Rule[None]:
    """Require that all that the new schema excludes was excluded before."""
    excluded = pair.new.graph.conjunction(schema)
    if not excluded.types & pair.old.types:
        return
    for known in pair.old.all("not"):
        if (yield Probe(Pair(pair.old.graph.conjunction(known), excluded, Policy.EXACT))):
            return
    yield f"{path}/not: it excludes values that were accepted; exclude no more than before"


def _condition(keywords: Keywords, pair: Pair, path: str) -> Rule[None]:
    """Require an equivalent old condition, whose consequences imply the new ones."""
    new_graph, old_graph = pair.new.graph, pair.old.graph
    condition = new_graph.conjunction(keywords["if"])
    candidates = [part for part in pair.old.parts if "if" in part]
    equivalent: list[Keywords] = []
    for part in [part for part in candidates if part["if"] == keywords["if"]] or candidates:
        known = old_graph.conjunction(part["if"])
        if (yield Probe(Pair(condition, known, Policy.EXACT))) and (yield Probe(Pair(known, condition, Policy.EXACT))):
            equivalent.append(part)
    if not equivalent:
        yield f"{path}/if: the condition is new or changed; keep the old one, or remove it"
        return
    for keyword in ("then", "else"):
        old = old_graph.conjunction(*(part.get(keyword, True) for part in equivalent))
        yield Descend(pair.of(new_graph.conjunction(keywords.get(keyword, True)), old), f"{path}/{keyword}")
