"""The requests of ksqlDB's REST API that run statements, and the lines of their streamed responses."""

from collections.abc import Mapping
from typing import Any, Final, Literal

import msgspec
from msgspec import Struct

RECORDS_SKIPPED: Final = 42200
"""Ottla's own error code. It follows the rows of a query on a topic."""
ASSERT_SECONDS: Final = 660.0
"""An ASSERT may wait for 10 minutes."""
DELIMITED: Final = "application/vnd.ksqlapi.delimited.v1"
WITH_TOMBSTONES: Final = f"application/vnd.ottla.changes.v1, {DELIMITED}"
"""ksqlDB knows only the second type, which has no tombstones."""

Entity = dict[str, Any]


class Request(Struct, frozen=True, kw_only=True):
    """One POST. The response to a ``statement`` is a list of entities; those to the others are streams of lines."""

    kind: Literal["statement", "query", "print"]
    text: str
    properties: Mapping[str, str] = {}
    variables: Mapping[str, str] = {}
    command_number: int | None = None
    """The command that the server must have applied first. `/query-stream` has no such field."""
    waits: bool = False
    """The statement has a timeout of its own, up to ``ASSERT_SECONDS``."""
    is_push: bool = False
    is_endless: bool = False
    wants_warnings: bool = True

    @property
    def path(self) -> str:
        if self.kind == "statement":
            return "/ksql"
        # Without empty lines, a proxy would end an idle query.
        if self.kind == "print":
            return "/query?keepalive=true"
        path = "/query-stream?keepalive=true"
        return f"{path}&warnings=true" if self.wants_warnings else path

    @property
    def body(self) -> dict[str, Any]:
        if self.kind == "query":
            return {"sql": self.text, "properties": self.properties, "sessionVariables": self.variables}
        body: dict[str, Any] = {
            "ksql": self.text,
            "streamsProperties": self.properties,
            "sessionVariables": self.variables,
        }
        if self.command_number is not None:
            body["commandSequenceNumber"] = self.command_number
        return body


class StreamError(Struct, frozen=True):
    """The error with which a server ends a streamed response."""

    code: int
    message: str


def error_in(line: bytes) -> StreamError | None:
    """Return the error that a line of a streamed response is, if it is one."""
    if not line.startswith(b"{") or b'"error_code"' not in line:
        return None
    fields = msgspec.json.decode(line)
    if "error_code" not in fields:
        return None
    return StreamError(fields["error_code"], str(fields.get("message")))
