"""The JSON Schema rules for objects.

An object is *open* if it accepts properties that it does not declare, *closed* if it does not, and *partially open* if
a schema applies to them. Where it is unknown whether a pattern matches a name, the new schema must accept the old
values in both cases.
"""

from collections.abc import Collection, Iterator
from typing import Final

from ottla.registry.compatibility.json_graph import Conjunction, Keywords, Schema
from ottla.registry.compatibility.json_pairs import Pair, Policy, Rule
from ottla.registry.compatibility.json_patterns import Patterns, are_disjoint
from ottla.registry.compatibility.walk import Descend, Probe

DEPENDENCIES: Final = ("dependencies", "dependentRequired", "dependentSchemas")
STRING: Final = {"type": "string"}


class ObjectRules:
    """Compares the object keywords of one plain constraint of the new schema with the whole old schema."""

    def __init__(self, keywords: Keywords, pair: Pair, patterns: Patterns, path: str) -> None:
        self._keywords = keywords
        self._pair = pair
        self._old = pair.old
        self._graph = pair.new.graph
        self._patterns = patterns
        self._path = path
        self._new_patterns: Keywords = keywords.get("patternProperties", {})
        self._additional: Schema = keywords.get("additionalProperties", True)

    def compare(self) -> Rule[None]:
        yield from self._properties()
        yield from self._required()
        yield from self._pattern_properties()
        yield from self._additional_properties()
        yield from self._dependencies()
        if "propertyNames" in self._keywords:
            new = self._graph.conjunction(self._keywords["propertyNames"])
            old = self._old.subschema("propertyNames").narrowed(STRING)
            yield Descend(self._pair.of(new, old), f"{self._path}/propertyNames")

    def _properties(self) -> Rule[None]:
        declared = self._keywords.get("properties", {})
        restricts_others = self._new_patterns or self._additional is not True
        all_kept = all(map(self._old_pattern_schemas, self._new_patterns))
        for name in {**self._old.declared, **declared} if restricts_others else declared:
            self._graph.budget.spend(1 + len(self._old.parts) // 10)
            new = self._graph.conjunction(*self._new_schemas(name))
            if not new.constraints:
                continue
            # If only additionalProperties is left to satisfy, the name matches none of the new patterns.
            unmatched = self._new_patterns if all_kept and name not in declared else ()
            old = self._old.graph.conjunction(*(self._old_schema(part, name, unmatched) for part in self._old.parts))
            pair, place = self._pair.of(new, old), f"{self._path}/properties/{name}"
            if name not in declared:
                yield from _removed(name, pair, place)
            elif name not in self._old.declared:
                yield from _added(name, pair, place)
            else:
                yield Descend(pair, place)

    def _new_schemas(self, name: str) -> Iterator[Schema]:
        """Yield the schemas that may apply to a property, except those that ``_pattern_properties`` covers."""
        declared = self._keywords.get("properties", {})
        is_additional = name not in declared
        if name in declared:
            yield declared[name]
        for pattern, schema in self._new_patterns.items():
            is_kept = bool(self._old_pattern_schemas(pattern))
            if is_additional or not is_kept:
                matches = self._patterns.search(pattern, name)
                is_additional &= not matches
                if matches is not False and not is_kept:
                    yield schema
        if is_additional:
            yield self._additional

    def _old_schema(self, part: Keywords, name: str, unmatched: Collection[str]) -> Schema:
        """Return a schema that a property's value satisfied because of one old constraint."""
        if name in part.get("properties", {}):
            return part["properties"][name]
        possible = [part.get("additionalProperties", True)]
        for pattern, schema in part.get("patternProperties", {}).items():
            matches = self._patterns.search(pattern, name)
            if matches:
                return schema
            if matches is None and pattern not in unmatched:
                possible.append(schema)
        return self._old.graph.union(possible)

    def _old_pattern_schemas(self, pattern: str) -> list[Schema]:
        self._graph.budget.spend(1 + len(self._old.parts) // 10)
        return [patterns[pattern] for patterns in self._old.all("patternProperties") if pattern in patterns]

    def _required(self) -> Iterator[str]:
        required = self._keywords.get("required", ())
        self._graph.budget.spend(len(required) // 10)
        for name in required:
            if name not in self._old.required and (self._pair.policy is Policy.EXACT or not self._has_default(name)):
                yield f"{self._path}/required: property {name!r} is required now; a default makes that compatible"

    def _has_default(self, name: str) -> bool:
        schemas = [properties[name] for properties in self._pair.new.all("properties") if name in properties]
        return any(isinstance(member, dict) and "default" in member for member in self._graph.members(schemas))

    def _pattern_properties(self) -> Rule[None]:
        for pattern, schema in self._new_patterns.items():
            if kept := self._old_pattern_schemas(pattern):
                old = self._old.graph.conjunction(*kept)
            elif self._pair.lenient:
                continue
            else:
                old = self._undeclared([known for known in self._old_patterns() if not are_disjoint(known, pattern)])
            place = f"{self._path}/patternProperties/{pattern}"
            yield Descend(self._pair.of(self._graph.conjunction(schema), old), place)

    def _additional_properties(self) -> Rule[None]:
        new = self._graph.conjunction(self._additional)
        if not new.constraints:
            return
        dropped = [pattern for pattern in self._old_patterns() if pattern not in self._new_patterns]
        old = self._undeclared(dropped if new.types or not self._pair.lenient else ())
        if not old.types:
            return
        if self._pair.lenient and not old.constraints:
            # The old object was open, so only properties that matched one of its patterns are expected.
            schemas = [schema for pattern in dropped if new.types for schema in self._old_pattern_schemas(pattern)]
            old = self._old.graph.conjunction(self._old.graph.union(schemas))
        pair, place = self._pair.of(new, old), f"{self._path}/additionalProperties"
        if new.types:
            yield Descend(pair, place)
        elif not (yield Probe(pair)):
            yield f"{place}: undeclared properties are no longer accepted, and old documents may have some"

    def _old_patterns(self) -> list[str]:
        patterns = [pattern for patterns in self._old.all("patternProperties") for pattern in patterns]
        self._graph.budget.spend(len(patterns) + len(self._old.parts))
        return patterns

    def _undeclared(self, patterns: Collection[str]) -> Conjunction:
        """Return what held for the old value of an undeclared property that matches no pattern but some of these."""
        graph, wanted, schemas = self._old.graph, set(patterns), []
        for part in self._old.parts:
            additional = part.get("additionalProperties", True)
            if graph.conjunction(additional).constraints:
                matched = [schema for pattern, schema in part.get("patternProperties", {}).items() if pattern in wanted]
                schemas.append(graph.union(matched if additional is False else [*matched, additional]))
        return graph.conjunction(*schemas)

    def _dependencies(self) -> Rule[None]:
        for keyword in DEPENDENCIES:
            for name, dependency in self._keywords.get(keyword, {}).items():
                place = f"{self._path}/{keyword}/{name}"
                self._graph.budget.spend(1 + len(self._old.parts))
                known = [entries[name] for other in DEPENDENCIES for entries in self._old.all(other) if name in entries]
                if isinstance(dependency, list):
                    implied = {str(other) for names in known if isinstance(names, list) for other in names}
                    self._graph.budget.spend((len(implied) + len(dependency)) // 10)
                    if any(other not in self._old.required for other in set(map(str, dependency)) - implied - {name}):
                        yield f"{place}: more properties are required alongside {name!r}; keep them optional"
                    continue
                new = self._graph.conjunction(dependency)
                if schemas := [schema for schema in known if not isinstance(schema, list)]:
                    yield Descend(self._pair.of(new, self._old.graph.conjunction(*schemas)), place)
                elif new.constraints:
                    yield f"{place}: documents with {name!r} must satisfy an additional schema"


def _removed(name: str, pair: Pair, place: str) -> Rule[None]:
    if (pair.lenient and not pair.new.types) or (yield Probe(pair)):
        return
    if pair.new.types:
        yield f"{place}: property {name!r} was removed, and the schema that now applies to it rejects old values"
    else:
        yield (
            f"{place}: property {name!r} was removed, and the object accepts no undeclared properties; keep it, or "
            'remove "additionalProperties": false'
        )


def _added(name: str, pair: Pair, place: str) -> Rule[None]:
    was_open = not pair.old.constraints
    if (pair.lenient and was_open) or (yield Probe(pair)):
        return
    if was_open:
        yield (
            f"{place}: property {name!r} was added to an open object, where old documents may have any value under "
            f"that name. It would be compatible with the schema {{}}, or if the old object had "
            '"additionalProperties": false. If producers write only declared properties, set '
            '"compatibilityPolicy": "LENIENT" for the subject'
        )
    else:
        yield f"{place}: property {name!r} was added, and rejects values that old documents may have there"
