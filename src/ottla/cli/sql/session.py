"""Runs the statements of `ottla sql`, and keeps what SET and DEFINE have set: a server forgets it after a request."""

from contextlib import closing
from itertools import pairwise
from pathlib import Path
from typing import Final

import click

from ottla.cli.output.printing import put, say
from ottla.cli.sql.client import SqlClient, StatementError
from ottla.cli.sql.entities import show_entities
from ottla.cli.sql.results import cell_text, show_rows
from ottla.cli.sql.scripts import Script, read_script, without_leading_space
from ottla.sql.errors import SqlError
from ottla.sql.parser.lexer import TOKEN

LOCAL: Final = ("SET", "UNSET", "DEFINE", "UNDEFINE", "RUN")
"""The first words of the statements that the client parses. All others go to the server as they are."""


class Session:
    """Statements to one server."""

    def __init__(self, client: SqlClient, output: str, encoding: str | None = None) -> None:
        """``encoding`` is that of the files of RUN SCRIPT."""
        self.properties: dict[str, str] = {}
        self.variables: dict[str, str] = {}
        self._encoding = encoding
        self._running: list[Path] = []
        self._client = client
        self._output = output

    def define(self, name: str, value: str | None) -> None:
        """Set a variable, or remove it for None. Names are not case-sensitive."""
        self.variables = {known: kept for known, kept in self.variables.items() if known.lower() != name.lower()}
        if value is not None:
            self.variables[name] = value

    def run(self, statement: str) -> None:
        """Run one statement and show its result. Raises ``StatementError``."""
        words = [token.group().upper() for token in TOKEN.finditer(statement) if token.lastgroup == "word"]
        first = words[0] if words else ""
        if first in LOCAL:
            self._run_locally(statement)
        elif first in ("SELECT", "WITH"):
            self._query(statement, words)
        elif first == "PRINT":
            self._print(statement)
        else:
            entities = self._client.run(statement, self.properties, self.variables, waits=first == "ASSERT")
            show_entities(entities, self._output)

    def run_script(self, script: Script) -> None:
        """Run statements until the first one that fails."""
        statements = list(script.statements())
        for statement, position in statements:
            try:
                self.run(statement)
            except StatementError as error:
                message = script.locate(error.message, statement, position)
                if len(statements) > 1:
                    message += "" if message.endswith("?") else "."
                    message = f"{message} In: {' '.join(without_leading_space(statement).split())[:200]}"
                raise StatementError(message) from None

    def _run_locally(self, statement: str) -> None:
        from ottla.sql.parser.statement_ast import DefineVariable, RunScript, SetProperty
        from ottla.sql.parser.statements import parse

        try:
            parsed = parse(statement, variables=self.variables)[0].statement
        except SqlError as error:
            raise StatementError(str(error)) from None
        if isinstance(parsed, RunScript):
            self._run_file(parsed.path)
        elif isinstance(parsed, DefineVariable):
            self.define(parsed.name, parsed.value)
        elif isinstance(parsed, SetProperty):
            self._client.run(statement, self.properties, self.variables)  # The server validates it.
            self.properties.pop(parsed.name, None)
            if parsed.value is not None:
                self.properties[parsed.name] = parsed.value

    def _query(self, statement: str, words: list[str]) -> None:
        is_push = any(pair in (("EMIT", "CHANGES"), ("EMIT", "FINAL")) for pair in pairwise(words))
        tombstones = is_push and self._output in ("table", "wide")
        # The rows of a pull query are shown in chunks. Its warnings belong below the last one.
        held: list[str] = []
        warn = _warn if is_push else held.append
        answer = self._client.query(statement, self.properties, self.variables, tombstones=tombstones, warn=warn)
        try:
            with closing(answer):
                show_rows(answer, self._output, live=is_push, endless=is_push and "LIMIT" not in words[-2:])
        finally:
            for message in held:
                _warn(message)

    def _print(self, statement: str) -> None:
        if self._output not in ("table", "wide"):
            raise click.UsageError(f"PRINT has no {self._output} output: use `ottla consume`")
        with closing(self._client.print_topic(statement, self.properties, self.variables)) as lines:
            for line in lines:
                put(f"{cell_text(line)}\n")

    def _run_file(self, name: str) -> None:
        path = Path(name).resolve()
        if path in self._running:
            raise StatementError(f"the script {name} runs itself")
        self._running.append(path)
        try:
            self.run_script(read_script(name, self._encoding))
        finally:
            self._running.pop()


def _warn(message: str) -> None:
    say(f"warning: {cell_text(message)}")
