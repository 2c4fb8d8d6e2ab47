"""What the console and the process of a statement send each other, as lines of JSON."""

from typing import Any, Final

from msgspec import Raw, Struct

ROWS_MAX: Final = 10_000
RESULT_BYTES_MAX: Final = 16 * 1024 * 1024


class Request(Struct, frozen=True, kw_only=True):
    """To the process. Any further line is a newer ``token``."""

    sql: str
    config: dict[str, Any]
    """The settings of the user's clients for Kafka and the schema registry, with their credentials."""
    memory_bytes_max: int
    directory: str
    token: str | None = None
    """That of a user of single sign-on, whose ``config`` has no credentials."""


class Answer(Struct, frozen=True, kw_only=True, tag=True):
    """From the process: the result, or its beginning."""

    columns: list[str]
    types: list[str]
    rows: list[Raw]
    warnings: list[str]


class Failure(Struct, frozen=True, kw_only=True, tag=True):
    """From the process: the statement has failed."""

    status: int
    message: str
