"""Reads scripts, and splits them into statements with DuckDB's tokenizer."""

import os
import re
from collections.abc import Sequence
from typing import NamedTuple

import click
import duckdb

from ottla.cli.records.encodings import decode_all
from ottla.cli.records.lines import STDIN


class Statement(NamedTuple):
    """``place`` names the file and the line where it begins; it is empty without a file."""

    text: str
    place: str


def read_statements(argument: str | None, files: Sequence[str], encoding: str | None) -> list[Statement]:
    """Return the statements of the argument, of the files, or else of stdin. Raises ``click.ClickException``."""
    if argument is None or _names_file(argument):
        statements = [statement for path in files or [argument or STDIN] for statement in _of_file(path, encoding)]
    else:
        statements = split(decode_all(os.fsencode(argument), "the statement"))
    if not statements:
        raise click.UsageError("there is no statement to run")
    return statements


def split(script: str, name: str = "") -> list[Statement]:
    """Return the statements of a script. The last one needs no semicolon."""
    data = script.encode()  # The tokenizer counts bytes.
    statements = []
    remaining = iter(_token_positions(script))
    for start in remaining:
        if start < len(data) and not data.startswith(b";", start):
            end = next((position for position in remaining if data.startswith(b";", position)), len(data))
            line = data.count(b"\n", 0, start) + 1
            statements.append(Statement(data[start:end].decode(), f"{name}, line {line}" if name else ""))
    return statements


def is_complete(text: str) -> bool:
    """Return True if a word after the text would begin a new statement."""
    statements = split(f"{text}\nnext")
    return bool(statements) and statements[-1].text == "next"


def _token_positions(script: str) -> list[int]:
    """Return where the tokens begin. A string or comment that is not closed is one, for DuckDB to report."""
    data = script.encode()
    tokens = duckdb.tokenize(f"{script}\n;")
    positions = [position for position, kind in tokens[:-1] if kind != duckdb.token_type.comment]
    positions += [position for position, _ in tokens[-1:]]
    # DuckDB 1.5 has no token for it, so it is missing where it begins a statement.
    if not positions or data.startswith(b";", positions[-1]):
        rest = data[positions[-1] + 1 :] if positions else data
        positions.append(len(data) - len(rest.lstrip()))
    return positions


def _names_file(argument: str) -> bool:
    return argument == STDIN or os.path.isfile(argument) or re.fullmatch(r"\S+\.sql", argument) is not None


def _of_file(path: str, encoding: str | None) -> list[Statement]:
    name = "stdin" if path == STDIN else path
    with click.open_file(path, "rb") as file:
        return split(decode_all(file.read(), name, encoding), name)
