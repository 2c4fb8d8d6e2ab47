"""Command lines that other tools taught, and what is said to them."""

from __future__ import annotations

import pytest

from ottla.cli.main import run


@pytest.mark.parametrize(
    ("line", "fix"),
    [
        ("get topics", "`ottla topic list`"),
        ("create topic t -p 3", "`ottla topic create t -p 3`"),
        ("describe consumer-groups g", "`ottla group describe g`"),
        ("get brokers", "`ottla cluster brokers`"),
        ("topic consume t -n 1", "`ottla consume t -n 1`"),
        ("topic ls", "`ottla topic list`"),
        ("group rm g", "`ottla group delete g`"),
        ("consume t --from-beginning", "omit it"),
        ("consume -t t", "`ottla consume TOPIC`"),
        ("consume t -J", "-f json"),
        ("topic --list", "`ottla topic list`"),
        ("topic list --bootstrap-server x:9092", "-b HOST:PORT"),
        ("topic describe --topic t", "`ottla topic describe TOPIC`"),
        ("group describe --group g", "`ottla group describe GROUP`"),
        ("topic list -J", "-o json"),
        ("-L -b x", "`ottla cluster info`"),
        ("consume t -o json", "-f json prints records as JSON"),
        ("produce t hello", "`echo TEXT | ottla produce TOPIC`"),
        ("consume t -f csv", "did you mean json?"),
    ],
)
def test_a_habit_gets_the_command_that_does_it(capsys: pytest.CaptureFixture[str], line: str, fix: str) -> None:
    assert run(line.split()) == 2
    assert fix in capsys.readouterr().err


@pytest.mark.parametrize(
    "line",
    [
        "nonsense",
        "topic nonsense",
        "topic list --nonsense",
        "nonsense topics",
        "group describe g --topic t",
        "consume --list",
    ],
)
def test_other_mistakes_get_no_hint(capsys: pytest.CaptureFixture[str], line: str) -> None:
    assert run(line.split()) == 2
    assert "fix:" not in capsys.readouterr().err
