"""The JSON Schema rules for arrays."""

import math

from ottla.registry.compatibility.json_graph import Keywords, Schema
from ottla.registry.compatibility.json_pairs import Pair, Policy, Rule
from ottla.registry.compatibility.walk import Descend, Probe


def compare_arrays(keywords: Keywords, pair: Pair, path: str) -> Rule[None]:
    """Compare the array keywords of one plain constraint of the new schema with the whole old schema."""
    old = pair.old
    if "prefixItems" in keywords or "items" in keywords:
        positions = max(map(len, (keywords.get("prefixItems", ()), *old.all("prefixItems"))))
        length_max = min(old.all("maxItems"), default=math.inf)
        # The position after all prefixes stands for the rest of the array.
        for position in range(positions + 1):
            if position >= length_max:
                break
            new_item = pair.new.graph.conjunction(_item(keywords, position))
            old_item = old.graph.conjunction(*(_item(part, position) for part in old.parts))
            place = f"{path}/items/{position}" if position < positions else f"{path}/items"
            yield Descend(pair.of(new_item, old_item), place)
    if keywords.get("uniqueItems") and not any(old.all("uniqueItems")):
        yield f"{path}/uniqueItems: items must be unique now; remove it"
    if "contains" in keywords:
        yield from _min_contains(keywords, pair, path)
        yield from _max_contains(keywords, pair, path)


def _item(keywords: Keywords, position: int) -> Schema:
    prefix = keywords.get("prefixItems", ())
    return prefix[position] if position < len(prefix) else keywords.get("items", True)


def _min_contains(keywords: Keywords, pair: Pair, path: str) -> Rule[None]:
    """Require that old arrays had enough matching items."""
    minimum = keywords.get("minContains", 1)
    if minimum <= 0:
        return
    new = pair.new.graph.conjunction(keywords["contains"])
    known = [part for part in pair.old.parts if "contains" in part]
    candidates = [
        pair.of(new, pair.old.graph.conjunction(part["contains"]))
        for part in known
        if part.get("minContains", 1) >= minimum
    ]
    for candidate in candidates[1:]:
        if (yield Probe(candidate)):
            return
    if candidates:
        yield Descend(candidates[0], f"{path}/contains")
    elif known:
        yield f"{path}/minContains: more matching items are required now ({minimum}); keep the old minimum"
    else:
        yield f"{path}/contains: a matching item is required now; remove it"


def _max_contains(keywords: Keywords, pair: Pair, path: str) -> Rule[None]:
    """Require that old arrays had few enough matching items. A wider ``contains`` counts more of them."""
    maximum = keywords.get("maxContains")
    if maximum is None or any(length <= maximum for length in pair.old.all("maxItems")):
        return
    counted = pair.new.graph.conjunction(keywords["contains"])
    for part in pair.old.parts:
        if "contains" in part and part.get("maxContains", math.inf) <= maximum:
            counted_before = pair.old.graph.conjunction(part["contains"])
            if (yield Probe(Pair(counted_before, counted, Policy.EXACT))):
                return
    yield f"{path}/maxContains: old arrays may have more than {maximum} matching items; raise it or remove it"
