"""Programs and scripts that were written against a release keep working."""

from __future__ import annotations

import pytest

from public_api import PINNED, current_interface, incompatibilities, parse, render

EXTRAS = {"ottla.client.telemetry.": "opentelemetry.trace", "ottla.analytics.": "duckdb"}
"""The names that need an extra, and a module that it installs."""


@pytest.fixture(scope="module")
def problems() -> list[str]:
    return incompatibilities(parse(PINNED.read_text()), current_interface())


def test_everything_that_a_release_published_is_still_there(problems: list[str]) -> None:
    assert [problem for problem in problems if not any(prefix in problem for prefix in EXTRAS)] == []


@pytest.mark.parametrize("prefix", EXTRAS)
def test_the_names_of_an_extra_are_still_there(problems: list[str], prefix: str) -> None:
    pytest.importorskip(EXTRAS[prefix])
    assert [problem for problem in problems if prefix in problem] == []


def test_pinning_a_release_keeps_the_lines_of_earlier_ones() -> None:
    assert render(parse(PINNED.read_text())) == PINNED.read_text()


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("def f: a", "", "was removed"),
        ("def f: a", "async f: a", "was removed"),
        ("def f: * a= b=", "def f: * a=", "b was removed"),
        ("def f: * a=", "def f: * b=", "a was removed"),
        ("def f: **kwargs", "def f", "**kwargs was removed"),
        ("def f: a=", "def f: a", "a is newly required"),
        ("def f: a", "def f: a * b", "b is newly required"),
        ("def f: a b", "def f: b a", "the positional parameters were (a, b) and are (b, a)"),
        ("def f: a b=", "def f: a * b=", "the positional parameters were (a, b) and are (a)"),
        ("def f: a *args", "def f: a b= *args", "the positional parameters were (a) and are (a, b)"),
        ("attributes C: a b", "attributes C: a", "b was removed"),
        ("bases E: ValueError Exception", "bases E: Exception", "ValueError was removed"),
        ("name ottla.streams.Missing", "", "cannot be imported"),
        ("fields ottla.streams.topology.Batch: keys missing", "", "missing was removed"),
        ("command ottla x: arg1=", "command ottla x: arg1", "arg1 is newly required"),
        ("options ottla x: -a --all", "options ottla x: --all", "-a was removed"),
        ("options ottla x: --all", "options ottla x: --all=", "--all was removed"),
        ("options ottla x: -a", "options ottla x: -a --to=!", "--to=! is newly required"),
        ("route sql /info GET", "route sql /info POST", "was removed"),
    ],
)
def test_an_incompatible_change_is_reported(old: str, new: str, problem: str) -> None:
    assert incompatibilities(parse(old), parse(new)) == [f"{old.partition(':')[0]}: {problem}"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("def f: a", "def f: a= b= * c="),
        ("def f: * a b=", "def f: * b= a"),
        ("def f: * a=", "def f: a="),
        ("attributes C: a", "attributes C: a b"),
        ("command ottla x: arg1", "command ottla x: arg1 *args"),
        ("options ottla x: --to=!", "options ottla x: --to= --all"),
    ],
)
def test_an_addition_is_compatible(old: str, new: str) -> None:
    assert incompatibilities(parse(old), parse(new)) == []
