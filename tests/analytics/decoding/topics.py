"""Records for a decoder without a broker, and its result as DuckDB sees it."""

from collections.abc import Iterable, Sequence
from contextlib import closing
from functools import cache
from typing import Any, NamedTuple

import duckdb
import pyarrow as pa

from ottla.analytics.decoding import TopicDecoder, WiderColumnsError
from ottla.analytics.errors import BadRecordError
from ottla.client import RecordBatch
from ottla.client._consumer.decode import Fetched, iter_batches
from ottla.model import TopicPartition
from ottla.records.builder import BatchBuilder


class Sent(NamedTuple):
    value: bytes | None
    key: bytes | None = None
    headers: Sequence[tuple[str, bytes | None]] = ()


def batches(records: Iterable[Sent | bytes | str | None], size: int = 3) -> list[RecordBatch]:
    """Return records, or just their values, as batches of the topic `orders` from offset 0 on."""
    encoded = [record.encode() if isinstance(record, str) else record for record in records]
    sent = [record if isinstance(record, Sent) else Sent(record) for record in encoded]
    data = bytearray()
    for start in range(0, len(sent), size):
        builder = BatchBuilder(base_offset=start)
        for record in sent[start : start + size]:
            builder.append(start, record.key, record.value, record.headers)
        data += builder.build()
    return list(iter_batches(Fetched(TopicPartition("orders", 0), memoryview(bytes(data)), 0)))


class Table:
    """All columns of some records. The decoder is inferred from the first `sampled`, then widened."""

    def __init__(
        self, records, registry=None, *, topic="orders", sampled=None, declared=None, latest=False, uniform=()
    ) -> None:
        self.decoder = TopicDecoder.infer(topic, batches(records[:sampled]), registry, declared, frozenset(uniform))
        self.widening = None
        try:
            self._decode(batches(records), latest=latest)
        except WiderColumnsError as error:
            self.widening = error
            self.decoder = error.decoder
            self._decode(batches(records), latest=latest)

    def _decode(self, fetched: list[RecordBatch], *, latest: bool) -> None:
        errors: list[BadRecordError] = []
        schema = self.decoder.latest_schema if latest else self.decoder.schema
        self.decoded = self.decoder.decode(fetched, schema.names, errors.append, latest=latest)
        self.bad = {error.offset: error.reason for error in errors}
        self.arrow = pa.table(self.decoded.columns)
        self.arrow.validate(full=True)
        assert self.arrow.schema == schema

    @property
    def types(self) -> dict[str, str]:
        return {name: kind for name, kind, *_ in self.sql("DESCRIBE records")}

    def values(self, column: str) -> list[Any]:
        return self.arrow[column].to_pylist()

    def texts(self, expression: str) -> list[str | None]:
        return [text for (text,) in self.sql(f"SELECT ({expression})::VARCHAR FROM records")]

    def sql(self, query: str) -> list[tuple]:
        with closing(_database().cursor()) as cursor:
            return cursor.execute("SET TimeZone = 'UTC'").register("records", self.arrow).execute(query).fetchall()


@cache
def _database() -> duckdb.DuckDBPyConnection:
    return duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
