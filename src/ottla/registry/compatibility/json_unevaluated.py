"""The JSON Schema rules for ``unevaluatedProperties`` and ``unevaluatedItems``.

They apply to what no other keyword has evaluated, in their own schema or in a subschema that applies to the same value.
Unless such a subschema is conditional, that equals ``additionalProperties`` or ``items`` beside the union of all names
or positions. Otherwise this gives two bounds: the old schema is taken at its most permissive, and the new one must
accept that at its strictest, or evaluate at least as much as the old one did under each condition.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct

from ottla.registry.compatibility.json_graph import Conjunction, Keywords, Plain, Schema, SchemaGraph, Unevaluated
from ottla.registry.compatibility.json_pairs import Pair, Rule
from ottla.registry.compatibility.walk import Descend, Probe


class Evaluation(Struct, kw_only=True):
    """What is evaluated in a value that satisfies all ``conditions``."""

    conditions: tuple[Schema, ...]
    everything: bool = False
    names: dict[str, None] = {}
    patterns: dict[str, None] = {}
    positions: int = 0
    contains: list[Schema] = []


class _Analysis(Struct, frozen=True):
    """One keyword: its schema, its evaluations with the unconditional one first, and its bounds."""

    schema: Schema
    evaluations: Sequence[Evaluation]
    strictest: Plain
    most_permissive: Plain


class UnevaluatedRules:
    """Compares both keywords, and keeps what it has found out about each of their uses."""

    def __init__(self) -> None:
        self._analyses: dict[Unevaluated, _Analysis] = {}

    def with_bounds(self, old: Conjunction) -> Conjunction:
        """Return an old schema with the plain constraints that its ``unevaluated`` keywords imply."""
        bounds = [self._analysis(constraint, old.graph).most_permissive for constraint in old.unevaluated]
        return old.graph.of((*old.constraints, *bounds)) if bounds else old

    def compare(self, constraint: Unevaluated, pair: Pair, path: str) -> Rule[None]:
        """Compare one keyword of the new schema with the whole old schema."""
        graph = pair.new.graph
        new = self._analysis(constraint, graph)
        for known in pair.old.unevaluated:
            old = self._analysis(known, pair.old.graph)
            is_conditional = len(new.evaluations) > 1 or len(old.evaluations) > 1
            if known.keyword == constraint.keyword and is_conditional and (yield from _covers(new, old, pair)):
                return
        yield Descend(pair.of(graph.of([new.strictest]), pair.old), path)

    def _analysis(self, constraint: Unevaluated, graph: SchemaGraph) -> _Analysis:
        if constraint not in self._analyses:
            schema = constraint.owner[constraint.keyword]
            evaluations = list(_evaluations(constraint, graph))
            bounds = (_bound(constraint.keyword, schema, chosen, graph) for chosen in (evaluations[:1], evaluations))
            self._analyses[constraint] = _Analysis(schema, evaluations, *bounds)
        return self._analyses[constraint]


def _covers(new: _Analysis, old: _Analysis, pair: Pair) -> Rule[bool]:
    """Return True if all that was evaluated still is, and the rest is still valid."""
    graph, common = pair.new.graph, pair.old.without(pair.old.choices)
    if not (yield Probe(pair.of(graph.conjunction(new.schema), pair.old.graph.conjunction(old.schema)))):
        return False
    for before in old.evaluations:
        missing = before
        for now in new.evaluations:
            graph.budget.spend(1 + (len(missing.names) + len(missing.patterns) + len(missing.contains)) // 10)
            left = _difference(missing, now)
            if left != missing and (
                yield Probe(pair.of(graph.conjunction(*now.conditions), common.narrowed(*before.conditions)))
            ):
                missing = left
        if missing != Evaluation(conditions=before.conditions):
            return False
    return True


def _difference(evaluation: Evaluation, other: Evaluation) -> Evaluation:
    """Return what ``evaluation`` evaluates and ``other`` does not."""
    if other.everything:
        return Evaluation(conditions=evaluation.conditions)
    return Evaluation(
        conditions=evaluation.conditions,
        everything=evaluation.everything,
        names={name: None for name in evaluation.names if name not in other.names},
        patterns={pattern: None for pattern in evaluation.patterns if pattern not in other.patterns},
        positions=evaluation.positions if evaluation.positions > other.positions else 0,
        contains=[schema for schema in evaluation.contains if schema not in other.contains],
    )


def _evaluations(constraint: Unevaluated, graph: SchemaGraph) -> Iterator[Evaluation]:
    """Yield the unconditional evaluation, then one for each way to reach a conditional subschema."""
    for_objects = constraint.keyword == "unevaluatedProperties"
    waiting: list[tuple[Schema, tuple[Schema, ...]]] = [(constraint.owner, ())]
    while waiting:
        schema, conditions = waiting.pop()
        evaluation = Evaluation(conditions=conditions)
        for member in graph.members([schema]):
            keywords = graph.keywords(member)
            nested = constraint.keyword in keywords and member is not constraint.owner
            evaluation.everything |= nested or ("additionalProperties" if for_objects else "items") in keywords
            if for_objects:
                evaluation.names |= dict.fromkeys(keywords.get("properties", ()))
                evaluation.patterns |= dict.fromkeys(keywords.get("patternProperties", ()))
            else:
                evaluation.positions = max(evaluation.positions, len(keywords.get("prefixItems", ())))
                if "contains" in keywords and graph.resolver.draft(member) != 2019:
                    evaluation.contains.append(keywords["contains"])
            for subschema, condition in _conditional_subschemas(keywords):
                graph.budget.spend(1 + len(conditions))
                waiting.append((subschema, (*conditions, condition)))
        graph.budget.spend((len(evaluation.names) + len(evaluation.patterns) + evaluation.positions) // 5)
        yield evaluation


def _conditional_subschemas(keywords: Keywords) -> Iterator[tuple[Schema, Schema]]:
    """Yield the subschemas that count only for some values, each with the schema that these values satisfy."""
    yield from ((branch, branch) for keyword in ("anyOf", "oneOf") for branch in keywords.get(keyword, ()))
    if "if" in keywords:
        condition = keywords["if"]
        yield from ((keywords[keyword], condition) for keyword in ("if", "then") if keyword in keywords)
        if "else" in keywords:
            yield keywords["else"], {"not": condition}
    for name, subschema in keywords.get("dependentSchemas", {}).items():
        yield subschema, {"type": "object", "required": [name]}


def _bound(keyword: str, schema: Schema, evaluations: Sequence[Evaluation], graph: SchemaGraph) -> Plain:
    """Return the plain constraint that equals the keyword if exactly these evaluations take place."""
    if any(evaluation.everything for evaluation in evaluations):
        return Plain({})
    if keyword == "unevaluatedItems":
        contained = [contains for evaluation in evaluations for contains in evaluation.contains]
        prefix = [True] * max(evaluation.positions for evaluation in evaluations)
        return Plain({"prefixItems": prefix, "items": graph.union([schema, *contained])})
    return Plain(
        {
            "properties": {name: True for evaluation in evaluations for name in evaluation.names},
            "patternProperties": {pattern: True for evaluation in evaluations for pattern in evaluation.patterns},
            "additionalProperties": schema,
        }
    )
