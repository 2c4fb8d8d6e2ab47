"""Opens DuckDB, splits its statements, and quotes names and text for it."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import duckdb
import pyarrow as pa
from duckdb.sqltypes import DuckDBPyType
from msgspec import Struct

from ottla.analytics.rewriting.fractions import CREATE_MACRO
from ottla.analytics.rewriting.tokens import tokens_of

RELEASE: Final = tuple(map(int, duckdb.__version__.split(".")[:2]))
"""The major and minor version of DuckDB."""

Parameters = list[Any] | dict[str, Any] | None

_ERROR_CLASSES: Final = {name.lower(): kind for name, kind in vars(duckdb).items() if name.endswith("Exception")}

_NESTED_STATEMENT: Final = re.compile(
    r"\b(as|materialized)( \()+ copy\b|\b(query|json_execute_serialized_sql|enable_logging|enable_profiling) \("
)

SANDBOX_SPILL_MAX: Final = "16GiB"
_SANDBOX: Final = f"""
    SET autoinstall_known_extensions = false;
    SET autoload_known_extensions = false;
    SET allow_community_extensions = false;
    SET allow_persistent_secrets = false;
    SET max_temp_directory_size = '{SANDBOX_SPILL_MAX}';
    SET allowed_configs = ['TimeZone', 'arrow_lossless_conversion'];
    SET enable_external_access = false;
    SET lock_configuration = true;
"""


class Column(Struct, frozen=True, kw_only=True):
    """A column of a table or a result."""

    name: str
    type: DuckDBPyType


class Parsed(Struct, frozen=True, kw_only=True):
    """One statement of a text."""

    text: str
    type: duckdb.StatementType


def open_database(
    *, memory_limit: str, threads: int, spill_directory: str, sandboxed: bool
) -> duckdb.DuckDBPyConnection:
    """Open a database in memory. The user's tables go to the schema ``main``, and hide topics of the same name."""
    database = duckdb.connect(
        config={
            "memory_limit": memory_limit,
            "threads": threads,
            "temp_directory": spill_directory,
            # DuckDB would round the objects of a DataFrame to the type of a sample.
            "pandas_analyze_sample": 2**62,
            # The variables that DuckDB would find are those of this package, not the user's.
            "python_enable_replacements": False,
        }
    )
    database.execute("CREATE SCHEMA public; CREATE SCHEMA latest; SET search_path = 'main,public'")
    database.execute("SET enable_progress_bar = false")
    database.execute(CREATE_MACRO)
    if sandboxed:
        database.execute(_SANDBOX)
    return database


def execute_uninterrupted(database: duckdb.DuckDBPyConnection, text: str) -> None:
    """Run a short statement that cleans up, and that may be repeated, although the connection is being interrupted."""
    while True:
        with suppress(duckdb.InterruptException):
            database.execute(text)
            return


def parse(database: duckdb.DuckDBPyConnection, text: str) -> list[Parsed]:
    """Return the statements of a text. Raises ``duckdb.ParserException``."""
    statements = database.extract_statements(text)
    if all(statement.query for statement in statements):
        return [Parsed(text=statement.query, type=statement.type) for statement in statements]
    # DuckDB 1.5 expands a PIVOT or an ADD COLUMN into several statements without text, some within BEGIN and COMMIT.
    parsed = []
    for part, _ in split_script(text):
        if expanded := database.extract_statements(part):
            kinds = (each.type for each in expanded if each.type != duckdb.StatementType.TRANSACTION)
            parsed.append(Parsed(text=part, type=next(kinds, duckdb.StatementType.TRANSACTION)))
    return parsed


def split_script(script: str) -> Iterator[tuple[str, int]]:
    """Yield the text of each statement and the line where it begins. The statements need not be valid."""
    data = script.encode()  # The tokenizer counts bytes.
    remaining = iter(_token_positions(script))
    for start in remaining:
        if start < len(data) and not data.startswith(b";", start):
            end = next((position for position in remaining if data.startswith(b";", position)), len(data))
            yield data[start:end].decode(), data.count(b"\n", 0, start) + 1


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


def is_write(statement: Parsed) -> bool:
    """Return True if a statement creates an object, or writes values to a table or a file."""
    kinds = duckdb.StatementType
    if statement.type in (kinds.MULTI, kinds.CREATE):  # Any statement with a PIVOT, which first creates a type.
        return words_of(statement.text)[0] in ("copy", "create", "insert", "merge", "update")
    return statement.type in (kinds.INSERT, kinds.UPDATE, kinds.MERGE_INTO) or may_write_files(statement)


def may_write_files(statement: Parsed) -> bool:
    """Return True if a statement is or contains COPY or the like, or runs SQL from a string.

    DuckDB's sandbox would let it write to the spill directory. That of DuckDB 1.5 also lets a query turn on a log.
    """
    words = words_of(statement.text)
    if statement.type != duckdb.StatementType.SELECT and not {"copy", "attach", "export"}.isdisjoint(words):
        return True
    return _NESTED_STATEMENT.search(" ".join(words)) is not None


def words_of(text: str) -> list[str]:
    """Return the name, word or first sign of each token, in lower case. A string is only its quote."""
    return ["'" if token.text.startswith("'") else token.name.lower() for token in tokens_of(text)]


def attached_files(database: duckdb.DuckDBPyConnection) -> list[str]:
    """Return the names of the databases that are not in memory, in lower case."""
    rows = database.execute("SELECT lower(database_name) FROM duckdb_databases() WHERE path IS NOT NULL").fetchall()
    return [name for (name,) in rows]


def batches_of(reader: pa.RecordBatchReader) -> Iterator[pa.RecordBatch]:
    """Yield the batches of a result. Arrow passes on only the text of an error, so restore DuckDB's class from it."""
    try:
        yield from reader
    except (OSError, pa.ArrowException) as error:
        kind, _, _ = str(error).partition(" Error: ")
        name = f"{kind.replace(' ', '')}Exception".lower()
        raise _ERROR_CLASSES.get(name, duckdb.Error)(str(error)) from None


def arrow_type(sql_type: str) -> pa.DataType:
    """Return the Arrow type of a type such as ``DECIMAL(12,2)``. Raises ``duckdb.Error``."""
    with duckdb.connect(config={"threads": 1, "enable_external_access": False}) as database:
        parsed = database.sqltype(sql_type)
        if str(parsed) == "JSON":
            return pa.json_()
        table = database.sql(f"SELECT NULL::{parsed}").to_arrow_table()
        if database.from_arrow(table).types != [parsed]:
            raise ValueError(f"a column of a topic cannot have the type {parsed}; cast the column in the query")
        return table.schema.field(0).type


def identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"
