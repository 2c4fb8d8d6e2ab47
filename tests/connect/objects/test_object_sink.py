"""The sink's objects on a real S3 server, read back with other libraries."""

import csv
import gzip
import io
import json
import random
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from urllib.parse import parse_qsl, unquote

import fastavro
import pytest
from fastavro.io.binary_decoder import BinaryDecoder

from harness.http_stub import Reply, http_stub
from harness.s3_server import S3Directory
from ottla.connect.api import BadRecordError, DataType, Header, SinkRecord, TopicPartition, array_of, map_of, struct_of
from ottla.connect.connectors.objects.sink import task
from ottla.connect.testing import SinkTester
from ottla.runtime.object_store import ObjectStoreError

zstandard = pytest.importorskip("zstandard", reason="needs the interop extra")
pq = pytest.importorskip("pyarrow.parquet", reason="needs the arrow extra")

INT, TEXT = DataType("int64"), DataType("string", optional=True)
ORDER = struct_of(
    [
        ("id", INT),
        ("note", TEXT),
        ("price", DataType("decimal", precision=9, scale=2)),
        ("at", DataType("timestamp")),
        ("tags", array_of(DataType("string"))),
        ("counts", map_of(DataType("string"), INT)),
    ],
    name="shop.Order",
    optional=True,
)
TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
GCS_KEY = {"disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}
"""A key for emulators: no token is requested."""
FIRST = "t/partition=0/t+0+0000000000"


def order(number: int) -> dict[str, Any]:
    at = datetime(2024, 2, 29, 12, tzinfo=UTC)
    return {"id": number, "note": None, "price": Decimal("-0.05"), "at": at, "tags": ["é"], "counts": {"a": 1}}


def records(values: list[Any], schema: DataType | None = None, **fields: Any) -> list[SinkRecord]:
    return [
        SinkRecord(topic="t", value=value, value_schema=schema, offset=offset, **fields)
        for offset, value in enumerate(values)
    ]


def avro(data: bytes) -> list[Any]:
    return list(fastavro.reader(io.BytesIO(data)))


def test_flush_size_rotates_and_only_uploaded_records_are_committed(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json", {"s3.compression.type": "gzip"})) as sink:
        sink.put(records([{"n": number} for number in range(7)]))
        assert sink.offsets == {TopicPartition("t", 0): 6}
        sink.flush(closing=True)
        assert sink.offsets == {TopicPartition("t", 0): 7}
    assert {name: gzip.decompress(data) for name, data in directory.objects().items()} == {
        "t/partition=0/t+0+0000000000.json.gz": b'{"n":0}\n{"n":1}\n{"n":2}\n',
        "t/partition=0/t+0+0000000003.json.gz": b'{"n":3}\n{"n":4}\n{"n":5}\n',
        "t/partition=0/t+0+0000000006.json.gz": b'{"n":6}\n',
    }


@pytest.mark.parametrize("codec", ["null", "deflate", "snappy", "bzip2", "xz", "zstandard"])
def test_avro(directory: S3Directory, codec: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def read_zstandard(decoder: Any) -> io.BytesIO:
        return io.BytesIO(zstandard.ZstdDecompressor().decompressobj().decompress(decoder.read_bytes()))

    if codec == "zstandard":  # fastavro wants a library of its own choice for it.
        monkeypatch.setitem(fastavro.read.BLOCK_READERS, codec, lambda file: read_zstandard(BinaryDecoder(file)))
    with SinkTester(directory.sink("Avro", {"avro.codec": codec})) as sink:
        sink.put(records([order(0), order(1), order(2)], ORDER))
    reader = fastavro.reader(io.BytesIO(directory.objects()[f"{FIRST}.avro"]))
    assert (reader.codec, json.loads(reader.metadata["avro.schema"])["name"]) == (codec, "Order")
    assert list(reader) == [order(0), order(1), order(2)]


@pytest.mark.parametrize(("codec", "infix"), [("snappy", ".snappy"), ("gzip", ".gz"), ("zstd", ".zstd"), ("none", "")])
def test_parquet_without_the_records_that_do_not_fit(directory: S3Directory, codec: str, infix: str) -> None:
    with SinkTester(directory.sink("Parquet", {"parquet.codec": codec, "flush.size": 2} | TOLERANT)) as sink:
        sink.put(records([order(0), order(2**63), order(2), order(3), order(4)], ORDER))
        assert len(sink.dead_letters) == 1
    objects = directory.objects()
    file = pq.ParquetFile(io.BytesIO(objects[f"{FIRST}{infix}.parquet"]))
    assert file.read().to_pylist() == [order(number) | {"counts": [("a", 1)]} for number in (0, 2)]
    assert file.metadata.row_group(0).column(0).compression == codec.upper().replace("NONE", "UNCOMPRESSED")
    assert pq.read_table(io.BytesIO(objects.popitem()[1]))["id"].to_pylist() == [3, 4]


def test_csv_cells_round_trip(directory: S3Directory) -> None:
    cells = ["a,b", 'say "x"', "two\r\nlines", " padded ", "", "=1+1", "\\", "\u2028é"]
    with SinkTester(directory.sink("Csv", {"flush.size": len(cells)})) as sink:
        sink.put(records([{"a,cell": cell, "none": None, "list": [1]} for cell in cells]))
    rows = list(csv.reader(io.StringIO(directory.objects()[f"{FIRST}.csv"].decode(), newline="")))
    assert rows == [["a,cell", "none", "list"], *([cell, "", "[1]"] for cell in cells)]


def test_a_tombstone_fails_the_task_by_default(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json")) as sink, pytest.raises(BadRecordError, match="set it to ignore"):
        sink.put(records([None]))


def test_keys_headers_and_tombstones(directory: S3Directory) -> None:
    more = {"store.kafka.keys": "true", "store.kafka.headers": "true", "behavior.on.null.values": "write"}
    with SinkTester(directory.sink("ByteArray", more | {"format.bytearray.separator": "\\u0000"})) as sink:
        sink.put(
            [
                SinkRecord(topic="t", offset=0, key=1, key_schema=INT, value=b"\xff", headers=(Header("h", 5),)),
                SinkRecord(topic="t", offset=1, key=1, key_schema=INT, value=None),
                SinkRecord(topic="t", offset=2, value=b"b"),
            ]
        )
    objects = directory.objects()
    assert objects.pop(f"{FIRST}.bin") == b"\xff\0b\0"
    assert {name: avro(data) for name, data in objects.items()} == {
        f"{FIRST}.headers.avro": [[{"key": "h", "value": "5", "encoding": None}], []],
        f"{FIRST}.keys.avro": [1, None],
        "t/tombstone/t+0+0000000001.headers.avro": [[]],
        "t/tombstone/t+0+0000000001.keys.avro": [1],
    }


def test_large_buffers_are_spilled_and_uploaded_in_parts(
    directory: S3Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(task, "MEMORY_BYTES_MAX", 1 << 20)
    values = [random.Random(seed).randbytes(100_000) for seed in range(61)]
    more = {"flush.size": 1000, "s3.part.size": 5 << 20, "ottla.buffer.bytes.max": 6_000_000}
    with SinkTester(directory.sink("ByteArray", more)) as sink:
        for record in records(values):
            sink.put([record])
    assert directory.objects() == {f"{FIRST}.bin": b"".join(value + b"\n" for value in values[:60])}
    assert directory.store.head(f"{FIRST}.bin")["e_tag"].strip('"').endswith("-2")


def test_a_customer_key_encrypts(directory: S3Directory) -> None:
    more = {"s3.sse.customer.key": "MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=", "s3.send.digest": "true"}
    with SinkTester(directory.sink("Json", more)) as sink:
        sink.put(records([1, 2, 3]))
    with pytest.raises(Exception, match="must provide the customer key"):
        directory.objects()


def test_tags_and_encryption_are_requested_and_the_acl_is_signed(directory: S3Directory) -> None:
    more = {
        "s3.object.tagging": "true",
        "s3.object.tagging.key.value.pairs": "team:a&b",
        "s3.acl.canned": "bucket-owner-full-control",
        "s3.ssea.name": "AES256",
    }
    with (
        http_stub(lambda request: Reply(200 if request.method == "PUT" else 404, headers={"ETag": '"1"'})) as stub,
        SinkTester(directory.sink("Json", more | {"store.url": stub.url})) as sink,
    ):
        sink.put(records([1, 2, 3]))
    headers = stub.requests[-1].headers
    tags = {"startOffset": "0", "endOffset": "2", "recordCount": "3", "team": "a&b"}
    assert dict(parse_qsl(headers["x-amz-tagging"])) == tags
    assert (headers["x-amz-acl"], headers["x-amz-server-side-encryption"]) == (more["s3.acl.canned"], "AES256")
    assert "x-amz-acl" in headers["Authorization"]  # Amazon rejects its own headers unless they are signed.


@pytest.mark.parametrize(
    ("settings", "authorization"),
    [
        ({"connector.class": "GcsSink", "gcs.bucket.name": "b", "gcs.credentials.json": json.dumps(GCS_KEY)}, "Bearer"),
        (
            {"connector.class": "AzureBlobStorageSink", "azblob.container.name": "b"}
            | {"azblob.account.name": "account", "azblob.account.key": "a2V5"},
            "SharedKey account",
        ),
    ],
    ids=["GCS", "Azure"],
)
def test_other_providers_send_their_requests_to_the_given_server(settings: dict[str, str], authorization: str) -> None:
    more = {"topics": "t", "flush.size": "2", "format.class": "JsonFormat"}
    with (
        http_stub(lambda request: Reply(200 if request.method == "PUT" else 404, headers={"ETag": '"1"'})) as stub,
        SinkTester(settings | more | {"store.url": stub.url}) as sink,
    ):
        sink.put(records([1, 2]))
    upload = stub.requests[-1]
    assert (unquote(upload.target), upload.body) == (f"/b/topics/{FIRST}.json", b"1\n2\n")
    assert upload.headers["Authorization"].startswith(authorization)


def test_wrong_credentials_are_not_retried_or_blamed_on_records(directory: S3Directory) -> None:
    with SinkTester(directory.sink("Json", {"aws.secret.access.key": "wrong"} | TOLERANT)) as sink:
        with pytest.raises(ObjectStoreError, match="403 Forbidden"):
            sink.put(records([1, 2, 3]))
        assert not sink.dead_letters
