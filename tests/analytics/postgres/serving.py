"""A gateway in the test's process, clients for it, and a record of every type."""

import json
import math
import socket
import struct
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import partial

import pytest

from ottla.analytics import connect
from ottla.analytics.postgres import Gateway, GatewaySettings

psycopg = pytest.importorskip("psycopg")

PASSWORD = "open-sesame"
ENDLESS = "SELECT sum(hash(range)) FROM range(1_000_000_000_000_000)"

_FIELDS = {
    "id": ("long", 2**53 + 1),
    "paid": ("boolean", True),
    "note": ("string", 'é "x"'),
    "price": (
        {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 4},
        Decimal("12345678901234567890.1230"),
    ),
    "ratio": ("double", -math.inf),
    "raw": ("bytes", b"\x00\xff"),
    "due": ({"type": "int", "logicalType": "date"}, date(1969, 12, 31)),
    "clock": ({"type": "long", "logicalType": "time-micros"}, time(1, 2, 3, 4)),
    "placed": ({"type": "long", "logicalType": "timestamp-micros"}, datetime(2024, 7, 1, 10, 0, 0, 5, UTC)),
    "sizes": ({"type": "array", "items": ["null", "int"]}, [1, None]),
    "address": (
        {"type": "record", "name": "Address", "fields": [{"name": "city", "type": "string"}]},
        {"city": "Oslo"},
    ),
    "counts": ({"type": "map", "values": "long"}, {"a": 1}),
}
ORDER = {name: value for name, (_, value) in _FIELDS.items()}
ORDER_SCHEMA = json.dumps(
    {
        "type": "record",
        "name": "Order",
        "fields": [{"name": name, "type": ["null", kind]} for name, (kind, _) in _FIELDS.items()],
    }
)
COLUMNS = ["_key", *ORDER, "_partition", "_offset", "_timestamp", "_headers"]


def every_type(topic):
    """Return a query of `ORDER`, with a HUGEINT, an interval and a NaN."""
    computed = "sum(id) OVER () * 10000 AS total, INTERVAL '1 day 2.5 seconds' AS span, 'nan'::DOUBLE AS nan"
    return f"SELECT {', '.join(ORDER)}, {computed} FROM {topic} WHERE paid"


@dataclass
class Served:
    port: int

    @property
    def url(self):
        return f"postgresql://ottla:{PASSWORD}@127.0.0.1:{self.port}/ottla"

    def connect(self, **options):
        return psycopg.connect(self.url, autocommit=True, **options)

    @contextmanager
    def wire(self, *, logged_in=True):
        if logged_in:
            with self.connect() as client, socket.fromfd(client.fileno(), socket.AF_INET, socket.SOCK_STREAM) as copy:
                yield Wire(copy)
        else:
            with socket.create_connection(("127.0.0.1", self.port)) as raw:
                yield Wire(raw)


@contextmanager
def serving(bootstrap, registry, *, bad_records="error", password=PASSWORD, in_processes=False, **settings):
    """Sessions are threads unless `in_processes`: they start faster, and tests can patch them."""

    def open_connection(memory_limit):
        return connect(bootstrap, registry=registry, sandboxed=True, bad_records=bad_records, memory_limit=memory_limit)

    if in_processes:
        open_connection = partial(connect, bootstrap, registry=registry, sandboxed=True, bad_records=bad_records)
    with Gateway(open_connection, GatewaySettings(password=password, port=0, **settings)) as gateway:
        assert gateway.address[0] == "127.0.0.1"
        yield Served(gateway.address[1])


class Wire:
    """Single messages, for what drivers do not send."""

    def __init__(self, raw):
        raw.settimeout(60)
        self.socket = raw

    def send(self, kind, body=b""):
        self.socket.sendall(kind + struct.pack("!i", len(body) + 4) + body)

    def read(self, size):
        data = b""
        while len(data) < size and (part := self.socket.recv(size - len(data))):
            data += part
        return data

    def receive(self):
        """Return the type and the body of a message. Both are empty at the end of the connection."""
        return self.read(1), self.read(int.from_bytes(self.read(4)) - 4)

    def until_ready(self):
        """Return the messages up to ReadyForQuery, with only the SQLSTATE of an error."""
        received = []
        while True:
            kind, body = self.receive()
            if kind:
                received.append((kind, body.split(b"\0C")[1][:5] if kind == b"E" else body))
            if kind in (b"Z", b""):
                return received


@contextmanager
def fails_with(state, match=None):
    with pytest.raises(psycopg.Error, match=match) as raised:
        yield
    assert raised.value.sqlstate == state, raised.value
