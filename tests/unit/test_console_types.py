"""The TypeScript that a struct becomes. Covers: tools/generate_console_types."""

import runpy
from pathlib import Path
from typing import Any, Literal

import pytest
from msgspec import Struct, defstruct, field

generated = runpy.run_path(str(Path(__file__).resolve().parents[2] / "tools/generate_console_types.py"))["generated"]


class Batch[Item](Struct):
    items: list[Item]


class Entry(Struct):
    """``state`` is None at first."""

    partition: int
    offset: int
    state: Literal["a", "b"] | None
    rates: tuple[float | None, ...]
    headers: list[tuple[str, bool | None]]
    by_number: dict[int, str] = field(name="byNumber")


def test_each_struct_that_a_response_reaches_becomes_one_interface() -> None:
    assert generated([Batch[Entry], list[Entry]]).splitlines()[4:] == [
        "export interface Batch<Item> {",
        "  items: Item[];",
        "}",
        "",
        "/** `state` is null at first. */",
        "export interface Entry {",
        "  partition: number;",
        "  offset: Long;",
        '  state: "a" | "b" | null;',
        "  rates: (number | null)[];",
        "  headers: [string, boolean | null][];",
        "  byNumber: Record<string, string>;",
        "}",
    ]


@pytest.mark.parametrize(
    ("responses", "message"),
    [
        ([defstruct("Raw", [("data", bytes)])], "has no TypeScript type"),
        ([defstruct("Sparse", [("name", str, "")], omit_defaults=True)], "exactly its fields"),
        ([Entry, defstruct("Entry", [])], "have the same name"),
    ],
)
def test_a_type_that_would_be_wrong_is_refused(responses: list[Any], message: str) -> None:
    with pytest.raises(TypeError, match=message):
        generated(responses)
