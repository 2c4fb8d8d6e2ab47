"""The syntax of references to config providers."""

import pytest

from ottla.settings.references import references_in, replace_references


@pytest.mark.parametrize(
    ("text", "replaced"),
    [
        ("${env:A}", "<env|None|A>"),
        ("x${file:/a/b:c:d}y${env:A}z", "x<file|/a/b|c:d>y<env|None|A>z"),
        ("${topic} ${env:A} ${env:B", "${topic} <env|None|A> ${env:B"),
    ],
)
def test_the_parts_of_a_reference(text: str, replaced: str) -> None:
    assert replace_references(text, lambda found: f"<{found['provider']}|{found['path']}|{found['key']}>") == replaced
    assert len(references_in(text)) == replaced.count("<")


def test_unclosed_references_do_not_stall_a_worker() -> None:
    text = "}" + "${a:" * 100_000
    assert references_in(text) == []
    assert replace_references(text, lambda _: "") == text
