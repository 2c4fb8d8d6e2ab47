"""Opens DuckDB, and holds every use of its private interface (decision 0116)."""

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, Protocol

import duckdb
import pyarrow as pa
from duckdb._seam import Result as Output
from duckdb._seam import Signature, SourceHandle, bind, register_collection, register_source, submit
from duckdb._sources import ArrowScanSource, nodes
from duckdb.sqltypes import DuckDBPyType
from msgspec import Struct

__all__ = ["Output", "Signature", "SourceHandle", "bind", "nodes", "register_collection", "submit"]

Parameters = list[Any] | dict[str, Any] | None

_ERROR_CLASSES: Final = {name.lower(): kind for name, kind in vars(duckdb).items() if name.endswith("Exception")}

_TOKEN_START: Final = re.compile(rb'"?(\w+|.)')
_NESTED_STATEMENT: Final = re.compile(rb"\b(as|materialized)( \()+ copy\b|\b(query|json_execute_serialized_sql) \(")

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


class Source(Protocol):
    """Rows that DuckDB can scan any number of times. DuckDB calls the methods from any of its threads."""

    def schema(self) -> pa.Schema:
        """Return the columns. Called whenever a statement that uses the source is bound."""

    def estimated_rows(self) -> int:
        """Return a number of rows by which to order joins."""

    def accepts(self, predicate: nodes.Node) -> bool:
        """Return True if ``scan`` applies the predicate. DuckDB applies only the others."""

    def scan(self, schema: pa.Schema, predicates: Sequence[nodes.Node]) -> Iterator[pa.RecordBatch]:
        """Yield these columns of the rows that satisfy all predicates."""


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
    if sandboxed:
        database.execute(_SANDBOX)
    return database


def may_write_files(statement: duckdb.Statement) -> bool:
    """Return True if a statement is or contains COPY or the like, or runs SQL from a string.

    DuckDB's sandbox would let it write to the spill directory.
    """
    text = statement.query.encode()
    words = []
    for position, kind in duckdb.tokenize(statement.query):
        if kind != duckdb.token_type.comment and (token := _TOKEN_START.match(text, position)):
            words.append(token[1].lower())
    if statement.type != duckdb.StatementType.SELECT and not {b"copy", b"attach", b"export"}.isdisjoint(words):
        return True
    return _NESTED_STATEMENT.search(b" ".join(words)) is not None


def register(database: duckdb.DuckDBPyConnection, name: str, source: Source) -> SourceHandle:
    """Make a source readable by the name of the returned handle, while that exists. EXPLAIN shows ``name``."""
    return register_source(database, _ArrowSource(source), name)


def columns_of(output: Output | Signature) -> list[Column]:
    """Return the columns of a running or bound statement: none unless it returns rows."""
    if output.return_type != "query_result":
        return []
    if isinstance(output, Signature):
        return [Column(name=name, type=kind) for name, kind in zip(output.names, output.types, strict=True)]
    return [Column(name=name, type=kind) for name, kind, *_ in output.description]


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


class _ArrowSource(ArrowScanSource):
    obj: Source

    def __arrow_c_schema__(self) -> object:
        return self.obj.schema().__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        """Return all rows. DuckDB recognizes Arrow objects by this method, and then calls ``stream``."""
        capsule, _ = self.stream(None, ())
        return capsule

    def rows(self) -> int:
        return self.obj.estimated_rows()

    def accepts(self, predicate: nodes.Node) -> bool:
        return self.obj.accepts(predicate)

    def stream(self, columns: Sequence[int] | None, filters: Sequence[nodes.Node]) -> tuple[object, bool]:
        schema = self.obj.schema()
        if columns is not None:
            schema = pa.schema([schema.field(index) for index in columns])
        reader = pa.RecordBatchReader.from_batches(schema, self.obj.scan(schema, filters))
        return reader.__arrow_c_stream__(), columns is not None
