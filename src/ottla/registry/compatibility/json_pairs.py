"""What the JSON Schema rules are applied to: a pair of conjunctions, and how strictly to compare them."""

from collections.abc import Generator
from enum import Enum

from msgspec import Struct

from ottla.registry.compatibility.json_graph import Conjunction
from ottla.registry.compatibility.walk import Step


class Policy(Enum):
    EXACT = "exact"
    """Every old document stays valid. Conditions and negations are compared so, since leniency would invert there."""
    STRICT = "strict"
    """Confluent's default: a property with a default may become required."""
    LENIENT = "lenient"
    """In addition, documents are expected to have no properties that their schema does not declare."""


class Pair(Struct, frozen=True):
    """Does ``new`` accept every document that ``old`` accepts?"""

    new: Conjunction
    old: Conjunction
    policy: Policy

    @property
    def lenient(self) -> bool:
        return self.policy is Policy.LENIENT

    def of(self, new: Conjunction, old: Conjunction) -> "Pair":
        """Return another pair with the same policy."""
        return Pair(new, old, self.policy)


type Rule[T] = Generator[Step[Pair, str], bool, T]
"""Steps for ``walk``, and a result."""
