"""The interactive prompt of `ottla query`, and its completion of topics, columns, functions and keywords."""

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache, cached_property
from typing import Final

import duckdb
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from ottla.analytics import AnalyticsError, Connection
from ottla.cli.errors.messages import explain
from ottla.cli.options import Failure
from ottla.cli.output.printing import count_text, say
from ottla.cli.query.runner import Runner
from ottla.cli.query.scripts import is_complete, split
from ottla.cli.sql.completion import Candidates
from ottla.cli.sql.prompt import Dialect, ask_for_statements
from ottla.client import KafkaError
from ottla.formats.registry_client import RegistryClientError

HELP: Final = """\
A statement of DuckDB's SQL ends with a semicolon and may span several lines. Tab completes, Up and Ctrl-R search the
history, Ctrl-C stops a statement, and `exit` quits.

  SHOW TABLES;                          the topics
  DESCRIBE orders;                      the columns of a topic
  SELECT * FROM "page-views" LIMIT 10;  a name with - or . needs double quotes
  SELECT * FROM latest.customers;       the newest row of each key
  SELECT * FROM 'regions.csv';          a local CSV or Parquet file
  COPY (SELECT ...) TO 'out.parquet';   save a result
  SET TimeZone = 'Europe/Prague';       the time zone of timestamps
"""
_TYPED: Final = re.compile(r'(?:(?<![\w"])"[\w.-]*|\w*)\Z')
_BEFORE_TABLE: Final = re.compile(r"\b(?:(?:from|join|describe|summarize)\s+|(?:latest|public)\.)\Z", re.IGNORECASE)
_NAME: Final = re.compile(r'(latest\.)?(?:"([^"]+)"|(\w+))')


def run_prompt(runner: Runner, bootstrap: str) -> None:
    """Ask for statements until `exit` or the end of input. An error ends only its statement."""
    topics = count_text(len(runner.connection.topics()), "topic")
    say(f"{bootstrap}, {topics}. Type `help` for examples, `exit` to quit.")
    completer = QueryCompleter(runner.connection)

    def run(text: str) -> None:
        try:
            with completer.paused():
                runner.run(split(text))
        except Failure as error:
            say(f"error: {error.message}\nfix: {error.fix}" if error.fix else f"error: {error.message}")
        except Exception as error:
            message, _ = explain(error)
            if message is None or isinstance(error, BrokenPipeError):
                raise
            say(message.rstrip())

    ask_for_statements(
        Dialect(name="query", help=HELP, keywords=completer.reserved, is_complete=is_complete), completer, run
    )


class QueryCompleter(Completer):
    """Completes in a thread of the editor. Asks the cluster for each listing once between two statements."""

    def __init__(self, connection: Connection) -> None:
        self._database = connection.database
        self._topics = cache(connection.topics)
        self._columns = cache(connection.columns)
        self._using_connection = threading.Lock()
        keywords = self._database.execute("SELECT upper(keyword_name), keyword_category FROM duckdb_keywords()")
        self._keywords: dict[str, str] = dict(keywords.fetchall())
        self.reserved = {word for word, category in self._keywords.items() if category != "unreserved"}

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Leave the connection to a statement."""
        with self._using_connection:
            self._topics.cache_clear()
            self._columns.cache_clear()
            yield

    def get_completions(self, document: Document, complete_event: CompleteEvent) -> Iterator[Completion]:
        typed = _TYPED.findall(document.current_line_before_cursor)[0]
        before = document.text_before_cursor.removesuffix(typed)
        if not is_complete(f"{before} word;"):
            return  # The cursor is in a string or a comment.
        wants_table = _BEFORE_TABLE.search(before) is not None
        candidates: Candidates = {}
        # The statement itself will report what cannot be read.
        with self._using_connection, suppress(AnalyticsError, KafkaError, RegistryClientError, duckdb.Error, OSError):
            if not (wants_table or before.endswith(".") or typed.startswith('"')):
                candidates |= {word.lower() if typed.islower() else word: "" for word in self._keywords}
                candidates |= self._functions
            names = dict.fromkeys(self._topics(), "topic") if wants_table else self._columns_in(document.text)
            candidates = {self._spelling(name, typed): kind for name, kind in names.items()} | candidates
        for text, description in candidates.items():
            if text.lstrip('"').lower().startswith(typed.lstrip('"').lower()) and text.isprintable():
                yield Completion(text, -len(typed), display_meta=description)

    @cached_property
    def _functions(self) -> Candidates:
        names = self._database.execute("SELECT DISTINCT function_name FROM duckdb_functions() ORDER BY 1").fetchall()
        return {name: "function" for (name,) in names if name[0].isalpha()}

    def _columns_in(self, text: str) -> Candidates:
        """Return the columns of the topics that a text names."""
        return {
            column.name: str(column.type)
            for latest, quoted, plain in _NAME.findall(text)
            if (quoted or plain) in self._topics()
            for column in self._columns(quoted or plain, latest=bool(latest))
        }

    def _spelling(self, name: str, typed: str) -> str:
        if name.isidentifier() and name.upper() not in self.reserved and not typed.startswith('"'):
            return name
        return '"' + name.replace('"', '""') + '"'
