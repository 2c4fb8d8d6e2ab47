"""One SQL statement, and the topics that it has opened."""

from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from itertools import islice, pairwise
from typing import Final

import duckdb
import pyarrow as pa

from ottla.analytics.database import Column, Parameters, words_of
from ottla.analytics.decoding.notations import UnsortedText
from ottla.analytics.engines.interface import Handle
from ottla.analytics.field_names import FieldNames
from ottla.analytics.rewriting.fractions import with_conversions, without_conversions
from ottla.analytics.rewriting.spellings import Spelling, Use, other_uses, spellings
from ottla.analytics.rewriting.tokens import tokens_of
from ottla.analytics.scans.cluster import Cluster
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.table import Table
from ottla.analytics.user_tables import UserTable

_SPELLINGS_MAX: Final = 256
_PATTERN_WORDS: Final = ("like", "ilike", "glob", "similar", "not", "replace")

REPEATS_MAX: Final = 5
"""How often compaction can restart a statement before it has a result."""


class Statement:
    """A statement can run several times. Each run has its own ``execution``, and all read the same extents."""

    def __init__(self, cluster: Cluster, text: str, parameters: Parameters = None) -> None:
        self.text = text
        self.parameters = parameters
        self.tables: dict[str, Table] = {}
        self.files: dict[str, FieldNames] = {}
        """The names in each CSV file that it has opened."""
        self.execution = Execution(cluster)
        self.stored_rows: Handle | None = None
        """The result of a statement that must run only once, because it is not a plain query."""
        self.writes = False
        """Whether it writes to a table or a file."""
        self.outlives_session = False
        """Whether it defines a view or a macro in a file, whose other readers lack the macro for conversions."""
        self.reads_doubles = "summarize" in text.lower() and "summarize" in self.words
        """Whether its tables have doubles for the fractions without a schema. SUMMARIZE has no place for a cast."""
        self.may_read_hugeints = True
        self.is_trial = False
        """Whether a wrong type is an expected outcome, and no reason to read a large topic."""
        self.integer_overflow: duckdb.Error | None = None
        self.has_fractions = False
        """Whether any of its tables has such fractions."""
        self.may_have_fractions = False
        """Whether it seems to name a topic, a CSV file or a table that was created from them."""
        self.checked_widenings: int | None = None
        """The widenings of its tables when it was last checked for casts that round."""
        self.marked_text: UnsortedText | None = None
        """The field that its tables have as JSON, while ``text_order`` plans it."""
        self.user_tables: Sequence[UserTable] = ()
        self._is_interrupted = False
        self._hidden_names: set[tuple[str, str]] = set()
        self._spelling = Spelling(text, {})
        self._other_spellings: Iterator[Spelling] = iter(())
        self._other_uses: set[Use] = set()
        self._uses_checked_for: object = None

    @property
    def sql(self) -> str:
        """The text for DuckDB."""
        return self._spelling.text if self.outlives_session else with_conversions(self._spelling.text)

    @property
    def reads_hugeints(self) -> bool:
        """Whether the integers of the JSON fields that it names have 128 bits, because 64 have overflowed."""
        return self.integer_overflow is not None

    @cached_property
    def words(self) -> frozenset[str]:
        """Its names, keywords and signs, in lower case."""
        names = [token.name.lower() for token in tokens_of(self.text)]
        # ``* LIKE 'a%'`` is short for ``COLUMNS``. ``* REPLACE`` too selects columns without reading all.
        has_pattern = any(first == "*" and second in _PATTERN_WORDS for first, second in pairwise(names))
        return frozenset([*names, "columns"] if has_pattern else names)

    def field_names(self) -> FieldNames:
        return FieldNames.of_all(self._names_by_table())

    def unsorted_texts(self) -> list[UnsortedText]:
        of_topics = [text for table in self.tables.values() for text in table.decoder.unsorted_texts]
        return list(dict.fromkeys(of_topics + [text for table in self.user_tables for text in table.unsorted_texts]))

    def use(self, tables: Sequence[UserTable]) -> None:
        """Record the tables of the user that it may read."""
        self.user_tables = tables
        self.has_fractions = self.has_fractions or any(table.fractions for table in tables)
        self.adapt_spelling()

    def as_written(self, columns: Sequence[Column]) -> list[Column]:
        """Return the columns of ``sql`` with the names that they have for ``text``."""
        names = self._spelling.names
        return [
            Column(name=names.get(column.name) or without_conversions(column.name), type=column.type)
            for column in columns
        ]

    def adapt_spelling(self, *, again: bool = False) -> bool:
        """Spell the names of fields as the tables have them. Return True if that changes ``sql``."""
        hidden = {pair for names in self._names_by_table() for pair in names.hidden()}
        if hidden == self._hidden_names and not again:
            return False
        previous = self._spelling
        self._hidden_names = hidden
        self._other_spellings = islice(spellings(self.text, hidden, self._other_uses), _SPELLINGS_MAX)
        self._spelling = next(self._other_spellings)
        return self._spelling != previous

    def keep_other_names(self, bind: Callable[[str], bool]) -> None:
        """Undo the spelling of what is not a field, such as a key of a map. ``bind`` is that of ``other_uses``."""
        columns = (self._hidden_names, [table.widenings for table in self.tables.values()])
        if self._hidden_names and columns != self._uses_checked_for:
            self._other_uses = other_uses(self.text, self._hidden_names, bind)
            self._uses_checked_for = columns
            self.adapt_spelling(again=True)

    def respell(self, missing: str) -> bool:
        """Return True if a message about a missing column is due to the spelling, and there is another one."""
        if not any(name in missing for name in self._spelling.names):
            return False
        spelling = next(self._other_spellings, None)
        self._spelling = spelling or self._spelling
        return spelling is not None

    def fall_back_to_doubles(self, error: duckdb.Error) -> bool:
        """Return True if inferred decimals may have caused an overflow, and are doubles from now on."""
        may_be_of_decimals = "DECIMAL" in str(error) or "Overflow" in str(error)  # A sum does not name its type.
        if self.reads_doubles or not self.has_fractions or not may_be_of_decimals:
            return False
        self.reads_doubles = True
        return True

    def presented(self, exact: pa.Schema, with_doubles: pa.Schema) -> pa.Schema:
        """Return a table's columns for DuckDB. ``with_doubles`` are those of them that can have inferred decimals."""
        changed = {field.name: field for field in with_doubles if field != exact.field(field.name)}
        self.has_fractions = self.has_fractions or bool(changed)
        return pa.schema(changed.get(field.name, field) for field in exact) if self.reads_doubles else exact

    def restart(self, repeats: int = 0) -> None:
        """Begin another run, after ``repeats`` that compaction has ended."""
        if self.stored_rows is None:
            self.execution = Execution(self.execution.cluster)
        self.execution.is_cancelled = self._is_interrupted
        self.execution.check_cancelled()
        self.execution.is_repeatable = repeats < REPEATS_MAX
        for table in self.tables.values():
            table.restart()

    def interrupt(self) -> None:
        """Cancel the current run and all later ones."""
        self._is_interrupted = True
        self.execution.is_cancelled = True

    def key_error(self) -> Exception | None:
        """Return why keys that the statement names cannot be decoded. Their column then has the wrong type."""
        errors = (table.decoder.key_error for table in self.tables.values())
        return next(filter(None, errors), None) if "_key" in words_of(self.text) else None

    def verify(self) -> None:
        """Raise ``TopicChangedError`` if the scans of the finished run saw different records."""
        for table in self.tables.values():
            table.verify_scans_agree(self.execution)

    def _names_by_table(self) -> list[FieldNames]:
        of_topics = [table.decoder.field_names for table in self.tables.values()]
        return [*of_topics, *self.files.values(), *(table.field_names for table in self.user_tables)]
