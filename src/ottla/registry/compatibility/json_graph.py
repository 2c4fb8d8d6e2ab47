"""A JSON Schema in the form in which it is compared: each subschema as a conjunction of constraints.

``$ref`` and ``allOf`` are flattened, annotations and the keywords of other drafts are dropped, and tuples are
written as in draft 2020-12. A conjunction of the same constraints is always the same object, so recursive schemas
form a finite graph. Subschemas are converted when a comparison first reaches them.
"""

import json
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

from msgspec import Struct

from ottla.formats.json_schema import REFERENCE_KEYWORDS, JsonResolver, is_keyword
from ottla.registry.compatibility.json_scalars import ALL_TYPES, type_of, types_of, values_of
from ottla.registry.compatibility.walk import Budget

Schema = Any
"""A JSON Schema as it is written: an object or a boolean."""
Keywords = Mapping[str, Any]

_SCHEMA: Final = (dict, bool)
_NUMBER: Final = (int, float)
ASSERTIONS: Final[Mapping[str, type | tuple[type, ...]]] = {
    **dict.fromkeys(("maximum", "minimum", "exclusiveMaximum", "exclusiveMinimum", "multipleOf"), _NUMBER),
    **dict.fromkeys(("maxLength", "minLength", "maxItems", "minItems", "maxContains", "minContains"), _NUMBER),
    **dict.fromkeys(("maxProperties", "minProperties"), _NUMBER),
    **dict.fromkeys(("additionalProperties", "propertyNames", "contains", "not", "if", "then", "else"), _SCHEMA),
    **dict.fromkeys(("properties", "patternProperties", "dependencies", "dependentRequired", "dependentSchemas"), dict),
    **dict.fromkeys(("enum", "required", "prefixItems"), list),
    "items": (*_SCHEMA, list),
    "type": (str, list),
    "pattern": str,
    "uniqueItems": bool,
    "const": object,
}
"""The keywords of a ``Plain`` constraint, with the types of their values. An imported schema may have values of other
types, which mean nothing."""
_APPLICATORS: Final[Mapping[str, type | tuple[type, ...]]] = {
    **dict.fromkeys(REFERENCE_KEYWORDS, str),
    **dict.fromkeys(("allOf", "anyOf", "oneOf"), list),
    **dict.fromkeys(("additionalItems", "unevaluatedItems", "unevaluatedProperties"), _SCHEMA),
}
_VALUE_TYPES: Final = {**ASSERTIONS, **_APPLICATORS}


class Plain(Struct, frozen=True, eq=False):
    """The keywords of one schema object that are listed in ``ASSERTIONS``."""

    keywords: Keywords


class Choice(Struct, frozen=True, eq=False):
    """An ``anyOf`` or a ``oneOf``."""

    keyword: str
    branches: Sequence[Schema]


class Unevaluated(Struct, frozen=True, eq=False):
    """The ``unevaluatedProperties`` or ``unevaluatedItems`` of ``owner``."""

    keyword: str
    owner: Schema


Constraint = Plain | Choice | Unevaluated
_NOTHING: Final = Plain({"type": []})


class Conjunction:
    """The constraints that a value must all satisfy, and the facts that follow from the plain ones."""

    def __init__(self, graph: "SchemaGraph", constraints: tuple[Constraint, ...]) -> None:
        self.graph = graph
        self.constraints = constraints
        self.parts = [constraint.keywords for constraint in constraints if isinstance(constraint, Plain)]
        self.choices = [constraint for constraint in constraints if isinstance(constraint, Choice)]
        self.unevaluated = [constraint for constraint in constraints if isinstance(constraint, Unevaluated)]

    def all(self, keyword: str) -> list[Any]:
        """Return the values that a keyword has in the plain constraints."""
        return [part[keyword] for part in self.parts if keyword in part]

    def subschema(self, keyword: str) -> "Conjunction":
        """Return the conjunction of the schemas that a keyword has in the plain constraints."""
        return self.graph.conjunction(*self.all(keyword))

    def narrowed(self, *schemas: Schema) -> "Conjunction":
        """Return this conjunction with the constraints of more schemas."""
        return self.graph.of((*self.constraints, *self.graph.conjunction(*schemas).constraints))

    def without(self, choices: Sequence[Choice]) -> "Conjunction":
        """Return this conjunction without some of its choices."""
        dropped = set(choices)
        return self.graph.of(constraint for constraint in self.constraints if constraint not in dropped)

    @cached_property
    def values(self) -> dict[Hashable, Any] | None:
        """The only values that can be valid, by ``value_key``; None without ``enum`` and ``const``."""
        listed = [values for part in self.parts if (values := self.graph.values(part)) is not None]
        if not listed:
            return None
        shortest = min(listed, key=len)
        self.graph.budget.spend(len(shortest) * len(listed) // 10)
        return {key: value for key, value in shortest.items() if all(key in values for values in listed)}

    @cached_property
    def types(self) -> frozenset[str]:
        """The types that can be valid, as ``types_of`` names them. Empty if no value is valid."""
        types = ALL_TYPES.intersection(*map(types_of, self.parts))
        return types if self.values is None else types & set(map(type_of, self.values.values()))

    @cached_property
    def alternatives(self) -> list[Schema]:
        """Schemas of which each valid value satisfies one: one for each enumerated value, or else for each type."""
        if self.values is not None:
            return [{"enum": [value]} for value in self.values.values()]
        return [{"type": name} for name in sorted(self.types)]

    @cached_property
    def required(self) -> frozenset[str]:
        return frozenset(name for names in self.all("required") for name in names)

    @cached_property
    def declared(self) -> dict[str, None]:
        """The names in ``properties``, in order."""
        return {name: None for properties in self.all("properties") for name in properties}


class SchemaGraph:
    """The conjunctions of one schema and of the schemas that it references."""

    def __init__(self, resolver: JsonResolver, budget: Budget) -> None:
        self.resolver = resolver
        self.budget = budget
        self._nodes: dict[int, tuple[Schema, Keywords, tuple[Constraint, ...]]] = {}
        """By the identity of a schema. The schema is kept, so that no other object gets its identity."""
        self._flattened: dict[tuple[int, ...], Conjunction] = {}
        self._interned: dict[tuple[Constraint, ...], Conjunction] = {}
        self._unions: dict[tuple[int, ...], Schema] = {}
        self._values: dict[int, dict[Hashable, Any] | None] = {}
        self._positions: dict[Choice, dict[str, int]] = {}

    def conjunction(self, *schemas: Schema) -> Conjunction:
        """Return the conjunction of some schemas. Raises ``JsonSchemaError`` for a dangling reference."""
        key = tuple(map(id, schemas))
        self.budget.spend(len(key) // 10)
        if key not in self._flattened:
            members = self.members(schemas)
            self._flattened[key] = self.of(constraint for member in members for constraint in self._node(member)[2])
        return self._flattened[key]

    def of(self, constraints: Iterable[Constraint]) -> Conjunction:
        """Return the conjunction of some constraints."""
        key = tuple(dict.fromkeys(constraints))
        self.budget.spend(len(key))
        if key not in self._interned:
            self._interned[key] = Conjunction(self, key)
        return self._interned[key]

    def members(self, schemas: Sequence[Schema]) -> Iterator[Schema]:
        """Yield schemas and all that they include through ``allOf`` and references, each once."""
        seen: set[int] = set()
        waiting = list(reversed(schemas))
        while waiting:
            self.budget.spend(1)
            schema = waiting.pop()
            if id(schema) not in seen:
                seen.add(id(schema))
                yield schema
                keywords = self.keywords(schema)
                waiting += reversed(keywords.get("allOf", ()))
                waiting += [self.resolver.target(schema, name) for name in REFERENCE_KEYWORDS if name in keywords]

    def keywords(self, schema: Schema) -> Keywords:
        """Return the keywords of a schema that affect validation."""
        return self._node(schema)[1]

    def union(self, schemas: Sequence[Schema]) -> Schema:
        """Return a schema that accepts what any of ``schemas`` accepts."""
        if len(schemas) <= 1:
            return schemas[0] if schemas else False
        return self._unions.setdefault(tuple(map(id, schemas)), {"anyOf": schemas})

    def values(self, part: Keywords) -> dict[Hashable, Any] | None:
        """Return ``values_of`` the keywords of a plain constraint."""
        if id(part) not in self._values:
            self._values[id(part)] = values_of(part)
        return self._values[id(part)]

    def positions(self, choice: Choice) -> dict[str, int]:
        """Return the positions of the branches of a choice, by ``fingerprint``."""
        if choice not in self._positions:
            self._positions[choice] = {self.fingerprint(branch): at for at, branch in enumerate(choice.branches)}
        return self._positions[choice]

    def fingerprint(self, schema: Schema) -> str:
        """Return a text that equal schemas share. It is only a hint: their references may have different targets."""
        text = json.dumps(self.keywords(schema), sort_keys=True)
        self.budget.spend(1 + len(text) // 200)
        return text

    def _node(self, schema: Schema) -> tuple[Schema, Keywords, tuple[Constraint, ...]]:
        if id(schema) not in self._nodes:
            keywords = _effective_keywords(schema, self.resolver.draft(schema))
            self._nodes[id(schema)] = schema, keywords, tuple(_constraints(schema, keywords))
        return self._nodes[id(schema)]


def _effective_keywords(schema: Schema, draft: int | None) -> Keywords:
    """Return the keywords that affect validation, with tuples as in draft 2020-12.

    A schema that names no draft is one of draft 7. Some validators take it for a newer one, so newer keywords count.
    """
    if not isinstance(schema, dict):
        return {"not": True} if schema is False else {}
    if isinstance(schema.get("$ref"), str) and (draft or 7) < 2019:
        return {"$ref": schema["$ref"]}
    keywords: dict[str, Any] = {
        name: value
        for name, value in schema.items()
        if isinstance(value, _VALUE_TYPES.get(name, ())) and (draft is None or is_keyword(name, draft))
    }
    additional_items = keywords.pop("additionalItems", None)
    if isinstance(keywords.get("items"), list):
        keywords["prefixItems"] = keywords.pop("items")
        if additional_items is not None:
            keywords["items"] = additional_items
    if "required" in keywords:
        keywords["required"] = [name for name in keywords["required"] if isinstance(name, str)]
    return keywords


def _constraints(schema: Schema, keywords: Keywords) -> Iterator[Constraint]:
    plain = {name: value for name, value in keywords.items() if name in ASSERTIONS}
    if plain.get("not") in (True, {}):
        yield _NOTHING
    elif plain:
        yield Plain(plain)
    yield from (Choice(name, keywords[name]) for name in ("oneOf", "anyOf") if name in keywords)
    for name in ("unevaluatedProperties", "unevaluatedItems"):
        if keywords.get(name, True) not in (True, {}):
            yield Unevaluated(name, schema)
