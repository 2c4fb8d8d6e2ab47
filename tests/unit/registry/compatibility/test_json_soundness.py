"""Random pairs of similar JSON Schemas, judged by a real validator. Covers: registry/compatibility/json_schema,
registry/compatibility."""

from __future__ import annotations

import json
from collections.abc import Callable
from itertools import combinations, product
from random import Random
from typing import Any

import jsonschema_rs
import pytest

from ottla.formats.json_schema import JsonResolver
from ottla.registry.compatibility import json_schema

DRAFT_7, DRAFT_2020 = "http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"
NAMES = ("a", "ab", "b")
PATTERNS = ("^a", "^b", "b$", "^(?!a$)")
TYPES = ("null", "boolean", "integer", "number", "string", "array", "object")
SCALARS: list[Any] = [None, True, 0, 1, 2, 1.5, "", "a", "ab"]
MEMBERS: list[Any] = [True, 1, "a", [], [1], {}, {"a": 1}, {"b": "a"}]
DOCUMENTS: list[Any] = [
    *SCALARS,
    *(list(items) for length in range(3) for items in product(MEMBERS, repeat=length)),
    *(list(items) for items in product((1, "a"), repeat=3)),
    *(
        dict(zip(names, values, strict=True))
        for size in range(3)
        for names in combinations((*NAMES, "c"), size)
        for values in product(MEMBERS if size == 1 else MEMBERS[1:6], repeat=size)
    ),
]
APPLICATORS = ("$ref", "allOf", "anyOf", "oneOf", "not", "if")
THEMES = (
    ("type", "enum", "const", "minimum", "exclusiveMinimum", "maximum", "multipleOf", "minLength", "maxLength"),
    ("properties", "properties", "patternProperties", "additionalProperties", "unevaluatedProperties", "required"),
    ("properties", "unevaluatedProperties"),
    ("dependentRequired", "dependentSchemas", "propertyNames", "required", "maxProperties", "minProperties"),
    ("prefixItems", "items", "unevaluatedItems", "contains", "minItems", "maxItems", "uniqueItems"),
    ("contains", "minContains", "maxContains", "maxItems"),
)


class Schemas:
    """Generates a schema in which each decision depends only on its place, so that single ones can be changed."""

    def __init__(self, seed: int, changed: frozenset[str] = frozenset()) -> None:
        self.places: list[str] = []
        self._seed = seed
        self._changed = changed
        self._theme = THEMES[seed % len(THEMES)]

    def root(self) -> dict[str, Any]:
        draft = self._random("draft").choice((DRAFT_7, DRAFT_2020, DRAFT_2020, DRAFT_2020))
        definitions = {name: self._schema(name, 1, ()) for name in ("x", "y")}
        root = {"$schema": draft, "definitions": definitions}
        return root | self._schema("#", 2, ("#/definitions/x", "#/definitions/y"))

    def _random(self, place: str) -> Random:
        self.places.append(place)
        return Random(f"{self._seed} {place} {place in self._changed}")

    def _member(self, place: str, depth: int) -> Any:
        """Return the schema of a property or an item. Only here may a reference be recursive."""
        rng = self._random(f"{place} member")
        if depth and rng.random() < 0.3:
            return self._schema(place, depth - 1, ("#", "#/definitions/x"))
        simple = (
            True,
            False,
            False,
            {"type": rng.sample(TYPES, 2)},
            {"type": "integer"},
            {"const": "a"},
            {"$ref": "#"},
        )
        return rng.choice(simple)

    def _schema(self, place: str, depth: int, targets: tuple[str, ...]) -> dict[str, Any]:
        keywords = [keyword for keyword in self._theme if self._random(f"{place}/{keyword}?").random() < 0.3]
        if depth:
            keywords += [keyword for keyword in APPLICATORS if self._random(f"{place}/{keyword}?").random() < 0.15]
        if not targets:
            keywords = [keyword for keyword in keywords if keyword != "$ref"]
        schema = {keyword: self._value(keyword, f"{place}/{keyword}", depth, targets) for keyword in keywords}
        if "if" in schema:
            schema |= {keyword: self._schema(f"{place}/{keyword}", depth - 1, targets) for keyword in ("then", "else")}
        return schema

    def _value(self, keyword: str, place: str, depth: int, targets: tuple[str, ...]) -> Any:
        rng = self._random(place)

        def inner(step: object) -> dict[str, Any]:
            return self._schema(f"{place}/{step}", max(depth - 1, 0), targets)

        def member(step: object = "") -> Any:
            return self._member(f"{place}/{step}", depth)

        values: dict[str, Callable[[], Any]] = {
            "$ref": lambda: rng.choice(targets),
            "type": lambda: rng.sample(TYPES, rng.randint(1, 4)),
            "enum": lambda: rng.sample(SCALARS, rng.randint(1, 5)),
            "const": lambda: rng.choice(SCALARS),
            "multipleOf": lambda: rng.choice((0.5, 1, 2)),
            "uniqueItems": lambda: rng.random() < 0.5,
            "required": lambda: rng.sample(NAMES, rng.randint(0, 2)),
            "dependentRequired": lambda: {rng.choice(NAMES): rng.sample(NAMES, rng.randint(0, 2))},
            "dependentSchemas": lambda: {rng.choice(NAMES): inner("") if depth else {"required": ["b"]}},
            "propertyNames": lambda: {"maxLength": rng.randint(1, 2)},
            "properties": lambda: {name: member(name) for name in rng.sample(NAMES, rng.randint(1, 2))},
            "patternProperties": lambda: {name: member(name) for name in rng.sample(PATTERNS, rng.randint(1, 2))},
            "prefixItems": lambda: [member(position) for position in range(rng.randint(1, 2))],
            # Confluent's rules do not notice overlapping branches, so these have different types.
            "oneOf": lambda: [inner(name) | {"type": name} for name in rng.sample(TYPES[3:], rng.randint(1, 3))],
            **dict.fromkeys(("allOf", "anyOf"), lambda: [inner(number) for number in range(rng.randint(1, 3))]),
            **dict.fromkeys(("not", "if"), lambda: inner("")),
            **dict.fromkeys(("additionalProperties", "items", "contains"), member),
            **dict.fromkeys(("unevaluatedProperties", "unevaluatedItems"), member),
        }
        value = values.get(keyword, lambda: rng.randint(0, 2))()
        # Before draft 2019-09 a reference would hide the type of its branch.
        return [_without_ref(branch) for branch in value] if keyword == "oneOf" else value


def _without_ref(schema: dict[str, Any]) -> dict[str, Any]:
    return {keyword: value for keyword, value in schema.items() if keyword != "$ref"}


def problems(old: Any, new: Any) -> list[str]:
    old, new = json.loads(json.dumps([old, new]))
    return json_schema.problems(new, old, JsonResolver(new), JsonResolver(old))


def lost_documents(old: Any, new: Any) -> list[Any]:
    before, after = jsonschema_rs.validator_for(old), jsonschema_rs.validator_for(new)
    return [document for document in DOCUMENTS if before.is_valid(document) and not after.is_valid(document)]


SOAK_SEEDS = [pytest.param(range(first, first + 700), marks=pytest.mark.soak) for first in range(300, 8_000, 700)]


@pytest.mark.parametrize("seeds", [range(300), *SOAK_SEEDS])
def test_an_accepted_change_invalidates_no_document(seeds: range) -> None:
    accepted = breaking = 0
    for seed in seeds:
        generator = Schemas(seed)
        first = generator.root()
        second = Schemas(seed, frozenset(Random(seed).choices(generator.places, k=6))).root()
        assert problems(first, first | {"title": "T"}) == [], (seed, first)
        for old, new in ((first, second), (second, first)) if first != second else ():
            lost, reasons = lost_documents(old, new), problems(old, new)
            assert reasons or not lost, (seed, old, new, lost[0])
            accepted += not reasons
            breaking += bool(lost)
    assert min(accepted, breaking) > len(seeds) // 5
