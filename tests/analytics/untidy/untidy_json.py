"""Generates JSON Lines as programs really write them: with missing, late and mixed fields, NaN and blank lines."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from datetime import datetime, timedelta
from random import Random
from typing import Any
from uuid import UUID

Field = Callable[[int], Any]
"""Returns the value of a field in the record with the given number."""

ABSENT = object()
NAMES = (
    *("price", "qty", "userId", "created_at", "status", "note", "score", "tags", "payload", "x"),
    *("order", "select", "first name", "a.b", "Größe", "価格", 'the "best"', "it's", "2024", "$ref", "a/b", "%"),
)
TEXTS = ("Oslo", "oslo", "São Paulo", "L'Aquila", "", " ", "007", "1.5", "null", "NaN", "a\nb", 'say "hi"', "\\", "😀")
COUNTS = (1, 4, 30, 300, 5000)
"""The largest has records in its middle that a sample of both ends does not see."""
DEPTH_MAX = 3


def generate_lines(rng: Random) -> list[bytes]:
    """Return the lines of a file. Each record has its number in the field `id`."""
    count = rng.choice(COUNTS)
    record = Fields(rng, count).object(depth=0, width=rng.randint(2, 7))
    style: dict[str, Any] = {"ensure_ascii": rng.random() < 0.5, "separators": rng.choice([(",", ":"), (", ", ": ")])}
    shuffles = rng.random() < 0.2
    lines = []
    for number in range(count):
        items = [("id", number), *record(number).items()]
        if shuffles:
            rng.shuffle(items)
        lines.append(json.dumps(dict(items), **style).encode())
    for _ in range(rng.choice([0, 0, 1, 3])):
        lines.insert(rng.choice([0, len(lines), rng.randrange(len(lines))]), rng.choice([b"", b"", b"  "]))
    return lines


class Fields:
    """Chooses the fields of one file."""

    def __init__(self, rng: Random, count: int) -> None:
        self._rng = rng
        self._count = count

    def object(self, depth: int, width: int) -> Field:
        fields = {name: self._untidy(depth + 1) for name in self._rng.sample(NAMES, width)}
        return lambda number: {name: value for name, field in fields.items() if (value := field(number)) is not ABSENT}

    def _untidy(self, depth: int) -> Field:
        """Return a field that has another kind of value, or none, in some records."""
        usual, other = self._tidy(depth), self._tidy(depth)
        integers, fractions = self._integers(), self._fractions()
        usual, unusual = self._rng.choice(
            [
                (usual, usual),
                (usual, lambda _: None),
                (usual, lambda _: ABSENT),
                (lambda _: ABSENT, usual),
                (lambda _: None, usual),
                (usual, other),
                (integers, fractions),
                (fractions, self._fractions()),
                (self._rng.choice([integers, fractions]), lambda _: math.nan),
                (fractions, lambda _: self._rng.choice([math.inf, -math.inf])),
            ]
        )
        is_unusual = self._some_records()
        return lambda number: unusual(number) if is_unusual(number) else usual(number)

    def _some_records(self) -> Callable[[int], bool]:
        rng, middle = self._rng, self._count // 2
        share = rng.choice([0.02, 0.3, 0.9])
        return rng.choice(
            [
                lambda _: rng.random() < share,
                lambda number: number == middle,
                lambda number: number >= middle,
            ]
        )

    def _tidy(self, depth: int) -> Field:
        kinds = [self._integers, self._fractions, self._fractions, self._texts, self._times, self._others]
        if depth < DEPTH_MAX:
            kinds += [lambda: self.object(depth, self._rng.randint(1, 3)), lambda: self._lists(depth)]
        return self._rng.choice(kinds)()

    def _integers(self) -> Field:
        low, high = self._rng.choice([(0, 5), (1, 1000), (-1000, 1000), (10**12, 2 * 10**12), (2**62, 2**63 - 1)])
        return lambda _: self._rng.randint(low, high)

    def _fractions(self) -> Field:
        rng = self._rng
        return rng.choice(
            [
                lambda _: round(rng.uniform(0, 10), 1),
                lambda _: round(rng.uniform(-50, 5000), 2),
                lambda _: round(rng.uniform(-180, 180), 6),
                lambda _: round(rng.uniform(10**9, 2 * 10**9), 3),
                lambda _: float(rng.randrange(100)),
                lambda _: rng.random(),
                lambda _: rng.random() * 10.0 ** rng.randint(-30, 30),
            ]
        )

    def _texts(self) -> Field:
        return lambda _: self._rng.choice(TEXTS)

    def _times(self) -> Field:
        pattern = self._rng.choice(
            ["%Y-%m-%d", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M:%S", "%Y-%m-%dT%H:%M:%SZ", "%Y-%m-%dT%H:%M:%S.%fZ"]
        )
        start = datetime.fromisoformat("2025-01-01")
        return lambda _: (start + timedelta(milliseconds=self._rng.randrange(10**10))).strftime(pattern)

    def _others(self) -> Field:
        rng = self._rng
        return rng.choice(
            [
                lambda _: rng.random() < 0.5,
                lambda _: rng.random() < 0.5,
                lambda _: str(UUID(int=rng.getrandbits(128))),
                lambda _: f"{rng.randrange(24):02}:{rng.randrange(60):02}:00",
                lambda _: {},
                lambda _: [],
            ]
        )

    def _lists(self, depth: int) -> Field:
        element = self._untidy(depth + 1)
        return lambda number: [value for _ in range(self._rng.randrange(4)) if (value := element(number)) is not ABSENT]
