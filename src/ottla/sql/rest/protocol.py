"""What all routes share: the bodies of requests, ksqlDB's error codes, and the parsing of a request's statements."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.client import KafkaError
from ottla.formats.types.model import DataType
from ottla.masking.statements import masked_statements, masked_syntax_error
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError
from ottla.sql.errors import SqlError
from ottla.sql.execution.engine import Engine
from ottla.sql.parser.statement_ast import Parsed
from ottla.sql.parser.statements import parse_each
from ottla.sql.rest.entities import Entity

BAD_REQUEST, BAD_STATEMENT, USE_QUERY, TOO_MANY_QUERIES = 40000, 40001, 40002, 40003
FORBIDDEN, NOT_FOUND, ASSERTION_FAILED, THROTTLED = 40300, 40400, 41700, 42900
SERVER_ERROR, COMMAND_MISSING, NOT_READY = 50000, 50301, 50302
TEXT_MAX: Final = 1_000_000
"""Characters of the statements of one request."""

Settings = dict[str, Any] | None


class Body(Struct, kw_only=True, forbid_unknown_fields=True):
    """The fields of all requests. An unknown field is rejected, because it would have no effect."""

    session_variables: Settings = msgspec.field(name="sessionVariables", default=None)
    request_properties: Settings = msgspec.field(name="requestProperties", default=None)
    """ksqlDB's servers set these when they forward a query."""

    @property
    def variables(self) -> dict[str, str]:
        return {name: str(value) for name, value in (self.session_variables or {}).items()}

    def check(self) -> None:
        """Raise ``SqlError`` for a setting that would have no effect."""
        if self.request_properties:
            name = next(iter(self.request_properties))
            raise SqlError(f"the setting {name!r} in requestProperties is not supported")


class KsqlRequest(Body, kw_only=True):
    """The body of `/ksql` and `/query`, and the parameter ``request`` of `/ws/query`."""

    text: str = msgspec.field(name="ksql")
    properties: Settings = msgspec.field(name="streamsProperties", default=None)
    sequence_number: int | None = msgspec.field(name="commandSequenceNumber", default=None)
    """The command that must be applied first, so that a client reads its own writes at any server."""


class QueryRequest(Body, kw_only=True):
    """The body of `/query-stream`."""

    text: str = msgspec.field(name="sql")
    properties: Settings = None


class StatementError(HttpError):
    """A statement that was rejected, with the entities of those that ran before it."""

    def __init__(self, message: str, text: str, code: int = BAD_STATEMENT, entities: Sequence[Entity] = ()) -> None:
        super().__init__(code // 100, masked_syntax_error(message, text), code)
        self.text = masked_statements(text)
        self.entities = entities


def error_entity(code: int, message: str) -> Entity:
    return {"@type": "generic_error", "error_code": code, "message": message}


async def statements_of(body: KsqlRequest | QueryRequest, types: Mapping[str, DataType]) -> list[Parsed]:
    """Return the statements of a request. Raises ``StatementError``."""
    try:
        if len(body.text) > TEXT_MAX:
            raise SqlError(f"the text has more than {TEXT_MAX} characters: send the statements in several requests")
        body.check()
        parsing = parse_each(body.text, types=types, variables=body.variables)
        return [parsed async for parsed in time_sliced(parsing) if parsed is not None]
    except SqlError as error:
        raise StatementError(str(error), body.text) from None


async def wait_for_command(body: KsqlRequest, engine: Engine) -> None:
    """Wait until the command that a request names is applied. Raises ``HttpError`` if there is none."""
    number = body.sequence_number
    if number is None:
        return
    try:
        found = await engine.catch_up(number)
    except KafkaError as error:
        raise HttpError(503, f"cannot wait for command {number}: {error}", COMMAND_MISSING) from None
    if not found:
        raise HttpError(503, f"unknown command {number} (commandSequenceNumber)", COMMAND_MISSING)
