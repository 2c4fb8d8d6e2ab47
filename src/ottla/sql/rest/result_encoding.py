"""Rows of a query as they go to a client, in the forms that ksqlDB has.

- Delimited: a line with the columns, then a line for each row.
- JSON: the same as one array.
- Changes: Ottla's own form, which is the delimited one with a line for each deleted key of a table.
- Streamed rows (`application/vnd.ksql.v1+json`): one array of objects; deleted keys of a table are in it too.
- Protobuf: the same array, with each row as a message in base64.
- Frames: the lines that `/ws/query` sends.

Clients read by line, so each message is sent with its line break. In an array, the comma follows the message if a last
one is certain to come, as in ksqlDB. Otherwise it starts the next line.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from math import isfinite
from typing import Any, Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace
from starlette.responses import StreamingResponse
from starlette.types import Receive, Scope, Send

from ottla.formats.java.numbers import double_text
from ottla.formats.types.conversion import Convert, each_item, nullable
from ottla.formats.types.model import DataType
from ottla.runtime.slicing import time_sliced
from ottla.services.negotiation import preferred
from ottla.sql.formats.layout import Layout
from ottla.sql.formats.registered import declaration, unregistered_protobuf
from ottla.sql.functions.java_text import date_text, text_of, time_text, timestamp_text
from ottla.sql.plan.relation import Column, Format
from ottla.sql.rest.entities import Entity, fields, schema_text

JSON: Final = "application/json"
DELIMITED: Final = "application/vnd.ksqlapi.delimited.v1"
CHANGES: Final = "application/vnd.ottla.changes.v1"
STREAMED: Final = "application/vnd.ksql.v1+json"
PROTOBUF: Final = "application/vnd.ksql.v1+protobuf"
encode: Final = msgspec.json.encode


class Header(Struct, frozen=True):
    """What is known before the rows."""

    query_id: str
    columns: tuple[Column, ...]
    marks_keys: bool
    """Only the header of a pull query on a table says which columns are keys and headers."""
    present: Callable[[Sequence[Any]], Any]
    """Converts a row to the value that its form encodes."""
    proto_schema: str | None = None


def json_header(query_id: str, columns: tuple[Column, ...], marks_keys: bool) -> Header:
    forms = [nullable(_json_form(column.type)) for column in columns]

    def present(row: Sequence[Any]) -> list[Any]:
        return [form(value) for form, value in zip(forms, row, strict=True)]

    return Header(query_id, columns, marks_keys, present)


def protobuf_header(query_id: str, columns: tuple[Column, ...], marks_keys: bool) -> Header:
    """Raises ``SqlError`` for columns that a message cannot hold."""
    layout = Layout("value", columns, Format("PROTOBUF_NOSR"))
    return Header(query_id, columns, marks_keys, unregistered_protobuf(layout, columns)[0], declaration(layout).text)


class Form(Struct, frozen=True):
    """How a result is encoded: its head, each row between ``before`` and ``behind``, and its end."""

    media_type: str
    head: Callable[[Header], bytes]
    row: Callable[[Any], bytes]
    tombstone: Callable[[Any], bytes] | None
    error: Callable[[dict[str, Any]], bytes]
    before: bytes
    behind: bytes
    is_array: bool = False
    has_final_message: bool = False
    header: Callable[[str, tuple[Column, ...], bool], Header] = json_header
    keep_alive: bytes = b""
    """What an idle query sends. ksqlDB's clients of `/query-stream` decode each line as JSON, also an empty one."""
    has_warnings: bool = False
    """Whether the client has asked for warnings among the rows. Others would take them for rows, or for errors."""

    def whole(self, header: Header, messages: list[bytes]) -> bytes:
        """Return the response of a query whose messages are all known."""
        if self.is_array:
            return b",\n".join([self.head(header), *messages]) + b"]\n"
        return b"\n".join([self.head(header), *messages, b""])

    def lines(self, messages: list[bytes]) -> bytes:
        """Return messages after which the response goes on."""
        return b"".join([self.before + message + self.behind for message in messages])

    def warnings(self, warnings: list[Entity]) -> list[bytes]:
        return [encode({"warnings": warnings})] if self.has_warnings and warnings else []

    def completed(self, message: str, warnings: list[Entity]) -> bytes:
        """Return the end of a response, with a message and warnings where the form has a place for them."""
        if self.has_final_message:
            return self._last(encode({"finalMessage": message, **({"warnings": warnings} if warnings else {})}))
        return b"]\n" if self.is_array else b""

    def failed(self, error: dict[str, Any]) -> bytes:
        """Return the end of a response whose query has failed."""
        return self._last(self.error(error))

    def _last(self, message: bytes) -> bytes:
        return self.before + message + (b"]\n" if self.is_array else b"\n")


def accepted_type(headers: Mapping[str, str], default: str, others: Collection[str]) -> str:
    """Return the media type that the Accept header prefers. The default also serves a header that allows none."""
    return preferred(headers.get("accept", ""), [default, *others], in_order_of_header=True) or default


def form_of(headers: Mapping[str, str], default: str) -> Form:
    return FORMS[accepted_type(headers, default, FORMS)]


class RowsResponse(StreamingResponse):
    """Rows as they come. ``close`` is called when the client has them all, and when it is gone."""

    def __init__(self, rows: AsyncIterator[bytes], media_type: str, close: Callable[[], Awaitable[None]]) -> None:
        super().__init__(rows, media_type=media_type)
        self._rows = rows
        self._close = close

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("http_version") == "2" and self.media_type == DELIMITED:
            self.body_iterator = _lines(self._rows)
        try:
            await super().__call__(scope, receive, send)
        finally:
            await self._close()


async def _lines(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Give each row a frame of its own, and send no empty frame: ksqlDB's Python clients decode each as JSON."""
    async for chunk in chunks:
        async for line in time_sliced(chunk.splitlines(keepends=True)):
            yield line


def _json_form(data_type: DataType) -> Convert:
    """Times are text, and so are the doubles that JSON has no number for."""
    match data_type.kind:
        case "array":
            return each_item(nullable(_json_form(data_type.item)))
        case "map":
            key, item = text_of(data_type.key), nullable(_json_form(data_type.item))
            return lambda entries: {"null" if k is None else key(k): item(value) for k, value in entries.items()}
        case "struct":
            forms = {field.name: nullable(_json_form(field.type)) for field in data_type.fields}
            return lambda fields: {name: forms[name](value) for name, value in fields.items()}
    return _SCALAR_FORMS.get(data_type.kind, lambda value: value)


_SCALAR_FORMS: Final[dict[str, Convert]] = {
    "date": date_text,
    "time": lambda time: time_text(time) if time % 1000 == 0 else timestamp_text(time).partition("T")[2],
    "timestamp": timestamp_text,
    "float64": lambda number: number if isfinite(number) else double_text(number),
    "decimal": lambda number: msgspec.Raw(format(number, "f")),
}


def _columns(header: Header) -> bytes:
    names, types = [column.name for column in header.columns], [str(column.type) for column in header.columns]
    return encode({"queryId": header.query_id, "columnNames": names, "columnTypes": types})


def _streamed_head(header: Header) -> bytes:
    schema = schema_text(header.columns, keys=header.marks_keys)
    proto = {} if header.proto_schema is None else {"protoSchema": header.proto_schema}
    return b"[" + encode({"header": {"queryId": header.query_id, "schema": schema, **proto}})


_STREAMED_ROWS: Final = Form(
    STREAMED,
    _streamed_head,
    lambda values: encode({"row": {"columns": values}}),
    lambda values: encode({"row": {"columns": values, "tombstone": True}}),
    lambda error: encode({"errorMessage": error}),
    before=b"",
    behind=b",\n",
    is_array=True,
    has_final_message=True,
)
_LINES: Final = Form(DELIMITED, _columns, encode, None, encode, before=b"", behind=b"\n")
FORMS: Final = {
    DELIMITED: _LINES,
    CHANGES: replace(
        _LINES, media_type=CHANGES, tombstone=lambda values: encode({"tombstone": values}), keep_alive=b"\n"
    ),
    JSON: replace(_LINES, media_type=JSON, head=lambda header: b"[" + _columns(header), before=b",", is_array=True),
    STREAMED: _STREAMED_ROWS,
    PROTOBUF: replace(
        _STREAMED_ROWS,
        media_type=PROTOBUF,
        header=protobuf_header,
        row=lambda message: encode({"row": {"protobufBytes": message}}),
        tombstone=lambda message: encode({"row": {"protobufBytes": message, "tombstone": True}}),
    ),
}
FRAMES: Final = replace(
    _LINES,
    head=lambda header: encode(fields(header.columns)),
    row=_STREAMED_ROWS.row,
    tombstone=_STREAMED_ROWS.tombstone,
    error=lambda error: encode({"error": error["message"]}),
)
