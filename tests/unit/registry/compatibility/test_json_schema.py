"""Whether one JSON Schema may follow another: a table of the rules. Covers: registry/compatibility/json_schema,
registry/compatibility."""

from __future__ import annotations

import json
from typing import Any

import pytest

from harness.tables import each_row
from ottla.formats.json_schema import JsonResolver, parse_json_schema
from ottla.registry.compatibility import json_schema, walk

# A row: the old schema, the new one, and a part of the reason against it; none if it is compatible.
TEXT, INTEGER, NUMBER, NULL = ({"type": one} for one in ("string", "integer", "number", "null"))
CLOSED: dict[str, Any] = {"additionalProperties": False}


def thing(more: dict[str, Any] | None = None, /, **properties: Any) -> dict[str, Any]:
    return {"type": "object", "properties": properties, **(more or {})}


def text(**more: Any) -> dict[str, Any]:
    return {"type": "string", **more}


def number(**more: Any) -> dict[str, Any]:
    return {"type": "number", **more}


def array(**more: Any) -> dict[str, Any]:
    return {"type": "array", **more}


TYPES = [
    (INTEGER, NUMBER, ""),
    (NUMBER, INTEGER, "#/type: number is no longer accepted"),
    (TEXT, {"type": ["string", "null"]}, ""),
    ({"type": ["string", "null"]}, {"type": ["null", "string"]}, ""),
    ({"type": ["string", "null"]}, TEXT, "#/type: null is no longer accepted"),
    (TEXT, INTEGER, "#/type: string is no longer accepted"),
    (TEXT, {}, ""),
    (TEXT, True, ""),
    ({}, TEXT, "#/type: array, boolean, integer, null, number, object is no longer accepted"),
    (True, TEXT, "#/type"),
    (TEXT, False, "#: nothing is accepted here any more"),
    (TEXT, {"not": {}}, "#: nothing is accepted"),
    (False, TEXT, ""),
    (TEXT, text(title="T", description="D", default="d", examples=["e"]), ""),
    ({"$id": "a", **TEXT}, {"$id": "b", **TEXT}, ""),
    ({"$schema": "http://json-schema.org/draft-07/schema#", **TEXT}, TEXT, ""),
    (TEXT, text(format="date"), ""),
]
LIMITS = [
    (TEXT, text(maxLength=5), "#/maxLength: 5 rejects values that were accepted, before there was none; remove it"),
    (text(maxLength=5), text(maxLength=4), "before it was 5; keep the old one"),
    (text(maxLength=5), text(maxLength=6), ""),
    (text(maxLength=5), TEXT, ""),
    (text(minLength=5), text(minLength=4), ""),
    (text(minLength=5), text(minLength=6), "#/minLength"),
    (text(pattern="a"), TEXT, ""),
    (text(pattern="a"), text(pattern="a"), ""),
    (text(pattern="a"), text(pattern="b"), "#/pattern"),
    (TEXT, text(pattern="b"), "#/pattern"),
    (INTEGER, {"type": ["integer", "string"], "maxLength": 5}, ""),
    (number(maximum=5), number(maximum=6), ""),
    (number(maximum=5), number(maximum=4), "#/maximum"),
    (number(maximum=5), number(exclusiveMaximum=5), "#/exclusiveMaximum"),
    (number(exclusiveMaximum=5), number(maximum=5), ""),
    (number(maximum=5), number(exclusiveMaximum=6), ""),
    (NUMBER, number(exclusiveMaximum=6), "#/exclusiveMaximum"),
    (number(minimum=1), number(minimum=0), ""),
    (number(minimum=1), number(minimum=2), "#/minimum"),
    (number(minimum=1), number(exclusiveMinimum=1), "#/exclusiveMinimum"),
    (number(exclusiveMinimum=1), number(exclusiveMinimum=0), ""),
    (number(multipleOf=4), number(multipleOf=2), ""),
    (number(multipleOf=4), number(multipleOf=3), "#/multipleOf"),
    (number(multipleOf=0.3), number(multipleOf=0.1), ""),
    (number(multipleOf=4), NUMBER, ""),
    (NUMBER, number(multipleOf=1), "#/multipleOf"),
    (INTEGER, number(multipleOf=1), ""),
    (INTEGER, {**NUMBER, "maximum": 5}, "#/maximum"),
]
VALUES = [
    ({"enum": ["a"]}, {"enum": ["a", "b"]}, ""),
    ({"enum": ["a", "b"]}, {"enum": ["b", "a"]}, ""),
    ({"enum": ["a", "b"]}, {"enum": ["a"]}, "#/enum: 'b' is no longer accepted; keep it in the list"),
    (TEXT, {"enum": ["a"]}, "only 'a' is accepted now"),
    ({"enum": ["a"]}, TEXT, ""),
    ({"enum": ["a", 1]}, TEXT, "#/type: integer is no longer accepted"),
    ({"const": 1}, {"enum": [1, 2]}, ""),
    ({"enum": [1, 2]}, {"const": 1}, "#/const: 2 is no longer accepted"),
    ({"const": 1}, {"const": 2}, "#/const"),
]
PROPERTIES = [
    # To an open object, which is one that says nothing
    (thing(a=TEXT), thing(a=TEXT, b=INTEGER), "property 'b' was added to an open object"),
    (thing(a=TEXT), thing(a=TEXT, b={}), ""),
    (thing(a=TEXT), thing(a=TEXT, b=True), ""),
    (thing(a=TEXT, b=INTEGER), thing(a=TEXT), ""),
    (thing({"additionalProperties": True}, a=TEXT), thing(a=TEXT, b=INTEGER), '"compatibilityPolicy": "LENIENT"'),
    # To a closed one
    (thing(CLOSED, a=TEXT), thing(CLOSED, a=TEXT, b=INTEGER), ""),
    (thing(CLOSED, a=TEXT), thing(a=TEXT, b=INTEGER), ""),
    (thing(CLOSED, a=TEXT, b=INTEGER), thing(CLOSED, a=TEXT), "property 'b' was removed, and the object accepts no"),
    (thing(CLOSED, a=TEXT, b=INTEGER), thing(a=TEXT), ""),
    (thing(CLOSED, a=TEXT, b=False), thing(CLOSED, a=TEXT), ""),
    (thing({"unevaluatedProperties": False}, a=TEXT), thing(a=TEXT, b=INTEGER), ""),
    (thing(CLOSED), thing({**CLOSED, "required": ["b"]}, b=INTEGER), "#/required: property 'b' is required now"),
    (thing(CLOSED), thing({**CLOSED, "required": ["b"]}, b={**INTEGER, "default": 0}), ""),
    # To one that is partly open
    (thing({"additionalProperties": INTEGER}), thing({"additionalProperties": INTEGER}, b=INTEGER), ""),
    (thing({"additionalProperties": INTEGER}), thing({"additionalProperties": INTEGER}, b=TEXT), "rejects values that"),
    (thing({"additionalProperties": INTEGER}, b=INTEGER), thing({"additionalProperties": INTEGER}), ""),
    (
        thing({"additionalProperties": INTEGER}, b=TEXT),
        thing({"additionalProperties": INTEGER}),
        "the schema that now applies to it",
    ),
    (thing({"patternProperties": {"^b": INTEGER}, **CLOSED}), thing(b1=INTEGER), ""),
    (thing({"patternProperties": {"^b": INTEGER}, **CLOSED}), thing(b1=TEXT), "property 'b1' was added, and rejects"),
    # What covers the others
    (thing(), thing(CLOSED), "#/additionalProperties: undeclared properties are no longer accepted"),
    (thing(CLOSED), thing(), ""),
    (thing(), thing({"additionalProperties": INTEGER}), "#/additionalProperties/type"),
    (thing({"additionalProperties": INTEGER}), thing({"additionalProperties": NUMBER}), ""),
    (thing({"additionalProperties": NUMBER}), thing({"additionalProperties": INTEGER}), "#/additionalProperties/type"),
    (
        thing({"patternProperties": {"^b": NUMBER}}),
        thing({"patternProperties": {"^b": INTEGER}}),
        "patternProperties/^b",
    ),
    (thing({"patternProperties": {"^b": INTEGER}}), thing({"patternProperties": {"^b": NUMBER}}), ""),
    (thing(), thing({"patternProperties": {"^b": NUMBER}}), "#/patternProperties/^b"),
    (thing({"patternProperties": {"^b": NUMBER}}), thing(), ""),
    # Their own schemas, and which have to be there
    (thing(a=INTEGER), thing(a=NUMBER), ""),
    (thing(a=thing(b=TEXT)), thing(a=thing(b=INTEGER)), "#/properties/a/properties/b/type: string"),
    (thing(a=TEXT), thing({"required": ["a"]}, a=TEXT), "#/required: property 'a' is required now; a default makes"),
    (thing(a=TEXT), thing({"required": ["a"]}, a=text(default="")), ""),
    (thing({"required": ["a"]}, a=TEXT), thing(a=TEXT), ""),
    (thing({"maxProperties": 3}), thing({"maxProperties": 2}), "#/maxProperties"),
    (thing({"minProperties": 3}), thing({"minProperties": 2}), ""),
    (thing(), thing({"propertyNames": text(maxLength=3)}), "#/propertyNames/"),
    (thing({"propertyNames": text(maxLength=3)}), thing({"propertyNames": text(maxLength=4)}), ""),
    (thing({"dependencies": {"a": ["b"]}}), thing({"dependencies": {"a": ["b", "c"]}}), "#/dependencies/a: more"),
    (thing({"dependencies": {"a": ["b", "c"]}}), thing({"dependencies": {"a": ["b"]}}), ""),
    (thing({"dependencies": {"a": ["b", "c"]}}), thing(), ""),
    (thing(), thing({"dependentSchemas": {"a": thing(b=TEXT)}}), "must satisfy an additional schema"),
    (thing({"dependentSchemas": {"a": thing(b=INTEGER)}}), thing({"dependentSchemas": {"a": thing(b=NUMBER)}}), ""),
]
ARRAYS = [
    (array(items=INTEGER), array(items=NUMBER), ""),
    (array(items=INTEGER), array(items=TEXT), "#/items/type: integer"),
    (array(items=INTEGER), array(), ""),
    (array(), array(items=INTEGER), "#/items/type"),
    (array(items=[INTEGER]), array(items=[INTEGER, INTEGER]), "#/items/1/type"),
    (array(items=[INTEGER], additionalItems=False), array(items=[INTEGER, INTEGER], additionalItems=False), ""),
    (array(items=[INTEGER, TEXT]), array(items=[INTEGER]), ""),
    (array(items=[INTEGER, TEXT], additionalItems=False), array(items=[INTEGER], additionalItems=False), "#/items/1"),
    (array(prefixItems=[INTEGER], items=False), array(prefixItems=[INTEGER, TEXT], items=False), ""),
    (array(), array(uniqueItems=True), "#/uniqueItems: items must be unique now"),
    (array(uniqueItems=True), array(), ""),
    (array(maxItems=3), array(maxItems=4), ""),
    (array(minItems=3), array(minItems=4), "#/minItems"),
    (array(), array(contains=INTEGER), "#/contains: a matching item is required"),
    (array(contains=INTEGER), array(contains=NUMBER), ""),
]
COMBINATIONS = [
    (TEXT, {"oneOf": [TEXT, NULL]}, ""),
    (TEXT, {"oneOf": [INTEGER, NULL]}, "no new branch accepts these documents"),
    ({"oneOf": [TEXT, NULL]}, TEXT, "#/oneOf/1"),
    ({"oneOf": [INTEGER, NUMBER]}, NUMBER, ""),
    ({"oneOf": [TEXT, NULL]}, {"oneOf": [NULL, TEXT, INTEGER]}, ""),
    ({"oneOf": [TEXT, NULL]}, {"oneOf": [TEXT]}, "#/oneOf/1: no new branch accepts"),
    # Only one way gives each old branch a new one of its own.
    ({"oneOf": [INTEGER, number(maximum=5)]}, {"oneOf": [NUMBER, INTEGER]}, ""),
    ({"oneOf": [INTEGER, number(maximum=5)]}, {"oneOf": [NUMBER, TEXT]}, "#/oneOf/1"),
    ({"anyOf": [TEXT, INTEGER]}, {"anyOf": [INTEGER, TEXT, NULL]}, ""),
    ({"anyOf": [TEXT, INTEGER]}, {"anyOf": [INTEGER]}, "#/anyOf/0"),
    ({"oneOf": [TEXT, INTEGER]}, {"anyOf": [TEXT, INTEGER]}, ""),
    ({"anyOf": [TEXT, INTEGER]}, {"oneOf": [TEXT, INTEGER]}, "anyOf accepts them"),
    ({"anyOf": [TEXT]}, {"oneOf": [TEXT, INTEGER]}, ""),
    ({"allOf": [thing(a=TEXT), thing(b=TEXT)]}, {"allOf": [thing(a=TEXT)]}, ""),
    ({"allOf": [thing(a=TEXT)]}, {"allOf": [thing(a=TEXT), thing({"required": ["c"]})]}, "'c' is required now"),
    ({"allOf": [thing(a=TEXT)]}, thing(a=TEXT), ""),
    (thing(a=TEXT), {"allOf": [thing(a=TEXT)]}, ""),
    ({"allOf": [TEXT, text(maxLength=3)]}, text(maxLength=3), ""),
    ({"allOf": [TEXT, text(maxLength=3)]}, text(maxLength=2), "#/maxLength: 2 rejects"),
    ({"allOf": [TEXT, text(maxLength=3)]}, {"anyOf": [INTEGER, NULL]}, "#/anyOf: no new branch accepts"),
    ({"oneOf": [TEXT, NULL], "title": "T"}, {"oneOf": [TEXT, NULL]}, ""),
    (thing({"oneOf": [thing(a=TEXT)]}, b=TEXT), thing({"oneOf": [thing(a=TEXT), TEXT]}, b=TEXT), ""),
    ({"not": INTEGER}, {"not": NUMBER}, "#/not: it excludes values that were accepted"),
    ({"not": NUMBER}, {"not": INTEGER}, ""),
    ({"not": NUMBER}, {}, ""),
    ({"type": "string"}, {"type": "string", "not": {"const": "a"}}, "#/not"),
    ({"if": TEXT, "then": text(maxLength=3)}, {"if": TEXT, "then": text(maxLength=4)}, ""),
    ({"if": TEXT, "then": text(maxLength=3)}, {"if": TEXT, "then": text(maxLength=2)}, "#/then/maxLength"),
    ({}, {"if": TEXT, "then": text(maxLength=2)}, "#/if: the condition is new or changed"),
]
REFERENCES = [
    ({"$ref": "#/$defs/a", "$defs": {"a": INTEGER}}, NUMBER, ""),
    ({"$ref": "#/$defs/a", "$defs": {"a": INTEGER}}, {"$ref": "#/$defs/b", "$defs": {"b": TEXT}}, "#/type: integer"),
    (
        thing({"definitions": {"a": thing(x=INTEGER)}}, a={"$ref": "#/definitions/a"}),
        thing({"definitions": {"a": thing(x=TEXT)}}, a={"$ref": "#/definitions/a"}),
        "#/properties/a/properties/x/type",
    ),
    (thing(next={"$ref": "#"}), thing(next={"$ref": "#"}), ""),
    (thing(next={"$ref": "#"}, a=INTEGER), thing(next={"$ref": "#"}, a=TEXT), "#/properties/a/type"),
]
DRAFT_7 = {"$schema": "http://json-schema.org/draft-07/schema#"}
DRAFT_2020 = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
BASED = {"$defs": {"base": thing(id=INTEGER)}, "$ref": "#/$defs/base"}
SEALED = {**DRAFT_2020, "unevaluatedProperties": False}
SHORT = {**DRAFT_2020, "unevaluatedItems": False}
CONTAINS = {**DRAFT_2020, "contains": INTEGER}
KIND_A, KIND_B = (thing({"required": [name]}, **{name: TEXT}) for name in "ab")
NEGATED_SELF = thing(a={"not": {"$ref": "#"}})


def conditional(target: Any) -> dict[str, Any]:
    return {"$defs": {"x": target}, "if": {"$ref": "#/$defs/x"}, "then": False}


def dynamic(target: Any) -> dict[str, Any]:
    return {**DRAFT_2020, "$defs": {"x": {"$dynamicAnchor": "x", **target}}, "items": {"$dynamicRef": "#x"}}


DRAFTS = [
    # Keywords beside a reference count from draft 2019-09 on.
    (thing(DRAFT_2020 | BASED, x=TEXT), thing(DRAFT_2020 | BASED, x=INTEGER), "#/properties/x/type: string"),
    (thing(DRAFT_2020 | BASED, x=INTEGER), thing(DRAFT_2020 | BASED, x=NUMBER), ""),
    (DRAFT_2020 | BASED, {**DRAFT_2020, **BASED, "required": ["id"]}, "'id' is required now"),
    (thing(DRAFT_7 | BASED, x=TEXT), thing(DRAFT_7 | BASED, x=INTEGER), ""),
    (thing(DRAFT_7 | BASED, x=TEXT), thing(DRAFT_2020 | BASED, x=TEXT), "'x' was added to an open object"),
    (array(**DRAFT_7, prefixItems=[TEXT]), array(**DRAFT_2020, prefixItems=[TEXT]), "#/items/0/type"),
    (dynamic(NUMBER), dynamic(INTEGER), "#/items/type: number"),
    (dynamic(INTEGER), dynamic(NUMBER), ""),
    # Counted items
    (CONTAINS, {**CONTAINS, "minContains": 3}, "#/minContains"),
    ({**CONTAINS, "minContains": 3}, CONTAINS, ""),
    ({**CONTAINS, "minContains": 0}, CONTAINS, "#/minContains"),
    ({**CONTAINS, "maxContains": 3}, {**CONTAINS, "maxContains": 2}, "#/maxContains"),
    ({**CONTAINS, "maxContains": 2}, {**CONTAINS, "maxContains": 3}, ""),
    ({**CONTAINS, "maxContains": 2}, {**CONTAINS, "maxContains": 2, "contains": NUMBER}, "#/maxContains"),
    # What no other keyword evaluates
    ({**SHORT, "prefixItems": [{}, {}]}, {**SHORT, "prefixItems": [{}]}, "#/items/1: nothing is accepted"),
    ({**SHORT, "prefixItems": [{}]}, {**SHORT, "prefixItems": [{}, TEXT]}, ""),
    ({**SEALED, "allOf": [thing(a=TEXT), thing(b=TEXT)]}, {**SEALED, "allOf": [thing(a=TEXT)]}, "'b' was removed"),
    (thing(SEALED | BASED, a=TEXT), thing(SEALED | BASED, a=TEXT, b=TEXT), ""),
    ({**SEALED, "oneOf": [KIND_A]}, {**SEALED, "oneOf": [KIND_A, KIND_B]}, ""),
    ({**SEALED, "anyOf": [KIND_A]}, {**SEALED, "anyOf": [{"required": ["a"]}]}, "'a' was removed"),
]
SUBTLETIES = [
    ({"enum": [1]}, {"enum": [True]}, "#/enum: 1 is no longer accepted"),
    ({"enum": [1.0]}, {"enum": [1], **INTEGER}, ""),
    (number(maximum=5), number(maximum=5, exclusiveMaximum=5), "#/exclusiveMaximum"),
    (conditional(INTEGER), conditional(NUMBER), "#/if: the condition is new or changed"),
    (NEGATED_SELF, {**NEGATED_SELF, "title": "T"}, ""),
    (NEGATED_SELF, {**NEGATED_SELF, "type": ["object", "null"]}, "#/properties/a/not"),
    ({"type": ["string", "null"]}, {"anyOf": [NULL, TEXT]}, ""),
    ({"enum": [1, 2]}, {"oneOf": [{"const": 2}, {"const": 1}]}, ""),
    ({"anyOf": [{"anyOf": [TEXT, NULL]}, INTEGER]}, {"anyOf": [TEXT, NULL, INTEGER]}, ""),
]
WORDS = {"patternProperties": {"^([a-z]+_?)+$": TEXT}, **CLOSED}
LOOKAHEAD = {"patternProperties": {"^(?!x)": TEXT}, **CLOSED}
PATTERNS = [
    # A backtracking matcher needs years to find that this name does not match.
    (thing(WORDS), thing(WORDS, customer_shipping_address_street_name_in_the_second_line2=INTEGER), ""),
    (thing(WORDS), thing(WORDS, street_name=INTEGER), "'street_name' was added, and rejects"),
    (thing(LOOKAHEAD), thing(LOOKAHEAD, a=TEXT), ""),
    (thing(LOOKAHEAD), thing(LOOKAHEAD, a=INTEGER), "'a' was added, and rejects"),
    (thing({"patternProperties": {r"\u0061": TEXT}}), thing(bab=TEXT), ""),
    (thing(a=TEXT), thing({"patternProperties": {"^a$": INTEGER}}, a={}), "#/properties/a/type"),
    ({"patternProperties": {"^a": TEXT}, **CLOSED}, {"patternProperties": {"^a": TEXT, "^b": NULL}}, ""),
    ({"patternProperties": {"^a": TEXT}, **CLOSED}, {"patternProperties": {"^a": TEXT, "^ab": NULL}}, "^ab/type"),
]
EVERY = [*TYPES, *LIMITS, *VALUES, *PROPERTIES, *ARRAYS, *COMBINATIONS, *REFERENCES, *DRAFTS, *SUBTLETIES, *PATTERNS]


def problems(old: Any, new: Any, *, lenient: bool = False) -> list[str]:
    after, before = (parse_json_schema(json.dumps(one)) for one in (new, old))
    return json_schema.problems(after, before, JsonResolver(after), JsonResolver(before), lenient=lenient)


@each_row(("old", "new", "reason"), EVERY)
def test_a_schema_may_follow_another_or_not(old: Any, new: Any, reason: str) -> None:
    found = problems(old, new)
    assert bool(found) == bool(reason), found
    assert reason in "; ".join(found)


@each_row("schema", [one for old, new, _ in EVERY for one in (old, new)])
def test_every_schema_may_follow_itself(schema: Any) -> None:
    assert problems(schema, schema) == []


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (thing(a=TEXT), thing(a=TEXT, b=INTEGER), ""),
        (thing(CLOSED, a=TEXT, b=INTEGER), thing(CLOSED, a=TEXT), ""),
        (thing(), thing(CLOSED), ""),
        (thing(), thing({"additionalProperties": INTEGER}), ""),
        (thing(a=TEXT), thing(a=INTEGER), "#/properties/a/type"),
        (thing(a=TEXT), thing({"required": ["b"]}, a=TEXT, b=INTEGER), "'b' is required now"),
        ({"type": "object"}, TEXT, "#/type"),
        (thing(DRAFT_2020 | BASED, x=TEXT), thing(DRAFT_2020 | BASED, x=INTEGER), "#/properties/x/type"),
        (thing({"oneOf": [thing(a=TEXT)]}), thing(a=INTEGER), "/properties/a/type"),
    ],
)
def test_the_lenient_policy_expects_only_properties_that_are_named(old: Any, new: Any, reason: str) -> None:
    found = problems(old, new, lenient=True)
    assert bool(found) == bool(reason), found
    assert reason in "; ".join(found)


def test_a_bound_of_draft_4_is_understood() -> None:
    draft = {"$schema": "http://json-schema.org/draft-04/schema#"}
    exclusive = {**draft, **number(maximum=5, exclusiveMaximum=True)}
    assert problems(exclusive, {**draft, **number(maximum=5)}) == []
    assert len(problems({**draft, **number(maximum=5)}, exclusive)) == 1


def test_alternatives_within_alternatives_end() -> None:
    def nested(depth: int, leaf: Any) -> Any:
        return leaf if depth == 0 else {"anyOf": [thing(a=nested(depth - 1, leaf)), thing(b=nested(depth - 1, leaf))]}

    assert problems(nested(8, INTEGER), nested(8, NUMBER)) == []
    assert problems(nested(8, NUMBER), nested(8, INTEGER))
    wide = {"oneOf": [thing({"required": [f"p{number}"]}, a=text(maxLength=number)) for number in range(400)]}
    assert problems(wide, {"oneOf": wide["oneOf"][::-1]}) == []


@pytest.mark.parametrize("keyword", ["oneOf", "anyOf"])
def test_a_long_list_of_constants_can_be_extended_and_reordered(keyword: str) -> None:
    codes = [{"const": code, "title": f"Code {code}"} for code in range(2_000)]
    extended = [{"const": code} for code in range(2_000, -1, -1)]
    assert problems({keyword: codes}, {keyword: extended}) == []
    assert len(problems({keyword: extended}, {keyword: codes})) == 1


def test_alternatives_that_share_definitions_take_polynomial_work() -> None:
    def layered(leaf: Any) -> Any:
        definitions = {"d40": leaf}
        for depth in range(40):
            below = {"$ref": f"#/$defs/d{depth + 1}"}
            definitions[f"d{depth}"] = {"anyOf": [below, {**below, "minLength": depth}]}
        return {**DRAFT_2020, "$defs": definitions, "$ref": "#/$defs/d0"}

    assert problems(layered(INTEGER), layered(NUMBER)) == []


def test_a_comparison_ends_with_its_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    old = {"anyOf": [text(minLength=length) for length in range(50)]}
    new = {"anyOf": [*(number(minimum=minimum) for minimum in range(50)), TEXT]}
    assert problems(old, new) == []
    monkeypatch.setattr(walk, "STEPS_MAX", 1_000)
    assert problems(old, new) == [walk.TOO_COMPLEX]


def test_an_imported_schema_with_invalid_keywords_can_be_compared() -> None:
    old = {"type": "object", "required": True, "properties": {"a": {"type": "string", "maxLength": "5"}, "b": 7}}
    new = thing(a=text(maxLength=5))
    (reason,) = json_schema.problems(new, old, JsonResolver(new), JsonResolver(old))
    assert reason.startswith("#/properties/a/maxLength")
