"""The syntax of references to config providers."""

import pytest

from ottla.masking.settings import masked_settings
from ottla.settings.references import references_in, replace_references, with_references_shown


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


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("password", "${env:DB_PASSWORD}"),
        ("password", "${file:/etc/db.properties:db.password}"),
        ("url", "https://${env:USER}:${env:PASSWORD}@host"),
        ("url", "jdbc:postgresql://db/shop?password=${env:PASSWORD}&ssl=true"),
    ],
)
def test_a_secret_that_is_only_a_reference_is_shown(name: str, value: str) -> None:
    assert with_references_shown({name: value}, masked_settings) == {name: value}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("password", "${env:A}hunter2"),
        ("password", "${a9:hunter2!}"),
        ("password", "${PASSWORD:-hunter2}"),
        ("dsn", "host=db user=${env:USER} password=hunter2"),
        ("url", "jdbc:oracle:thin:${env:USER}/hunter2@db"),
        ("url", "https://${env:USER}:hunter2@host?token=${env:TOKEN}"),
    ],
)
def test_a_reference_does_not_reveal_a_secret(name: str, value: str) -> None:
    assert "hunter2" not in with_references_shown({name: value}, masked_settings)[name]
