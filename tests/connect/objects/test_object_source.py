"""The source against a real S3 server: backups of the sink, and files of other writers."""

import gzip
import io
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import fastavro
import pytest

from harness.s3_server import S3Directory
from ottla.client import ConsumerRecord
from ottla.connect.api import BadRecordError, DataType, Header, RetriableError, SinkRecord, map_of, struct_of
from ottla.connect.connectors.objects.source import listing, readers
from ottla.connect.testing import SinkTester, SourceTester
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.object_store import ObjectStoreError

pa = pytest.importorskip("pyarrow", reason="needs the arrow extra")
pq = pytest.importorskip("pyarrow.parquet")

TEXT = DataType("string", optional=True)
ROW = struct_of(
    [
        ("price", DataType("decimal", precision=5, scale=2)),
        ("at", DataType("timestamp")),
        ("counts", map_of(DataType("string"), DataType("int32"))),
    ]
)
ROWS = [{"price": Decimal(n), "at": datetime(2024, 1, n, tzinfo=UTC), "counts": {"a": n}} for n in range(1, 8)]
CELLS = ["a,b", 'say "x"\n"', "two\r\nlines", " padded ", "", None, "\ufeff"]
GENERIC = {"mode": "GENERIC", "topic.regex.list": "out:.*"}
TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}


def drained(source: SourceTester) -> list[Any]:
    """Return the values of all records that there are."""
    return [record.value for _ in range(30) for record in source.poll()]


def bad_lines(source: SourceTester) -> list[tuple[bytes | None, Any]]:
    return [(letter.value, dict(letter.headers)["__connect.errors.line"]) for letter in source.dead_letters]


@pytest.mark.parametrize(
    ("form", "more", "values", "schema"),
    [
        *(("Avro", {"avro.codec": codec}, ROWS, ROW) for codec in ("deflate", "snappy", "bzip2", "xz", "zstandard")),
        ("Parquet", {"keys.format.class": "ParquetFormat", "headers.format.class": "ParquetFormat"}, ROWS, ROW),
        ("Json", {"s3.compression.type": "gzip", "keys.format.class": "JsonFormat"}, [{"a": [1.5]}, "b", 3] * 2, None),
        ("Csv", {}, [{"cell": cell} for cell in CELLS], struct_of([("cell", TEXT)])),
        ("ByteArray", {"s3.compression.type": "gzip"}, [b"\xff", b"", b"c", b"d"], DataType("bytes")),
    ],
)
def test_a_backup_is_restored_across_restarts(
    directory: S3Directory, form: str, more: dict[str, str], values: list[Any], schema: DataType | None
) -> None:
    companions = {"store.kafka.keys": "true", "store.kafka.headers": "true"}
    originals = [
        SinkRecord(
            topic="t",
            partition=partition,
            offset=8 + index,  # Without padding, 11 sorts before 8 as text.
            key=f"k{index}",
            key_schema=TEXT,
            value=value,
            value_schema=schema,
            headers=(Header("h", f"v{index}", TEXT),),
        )
        for partition in (0, 2)
        for index, value in enumerate(values)
    ]
    with SinkTester(directory.sink(form, more | companions | {"filename.offset.zero.pad.width": "0"})) as sink:
        sink.put(originals)
        sink.flush(closing=True)
    restored: list[Any] = []
    with SourceTester(directory.source(form, {"record.batch.max.size": 2})) as source:
        while len(restored) < len(originals):
            restored += source.read(1)
            source.poll(commit=False)
            source.restart()
        assert not drained(source)
    fields = ("topic", "partition", "key", "value", "value_schema", "headers")
    for record, original in zip(sorted(restored, key=lambda record: record.partition), originals, strict=True):
        expected = {name: getattr(original, name) for name in fields if form != "Avro" or name != "value_schema"}
        assert {name: getattr(record, name) for name in expected} == expected


@pytest.mark.parametrize("form", ["AvroFormat", "JsonFormat", "ParquetFormat"])
@pytest.mark.parametrize("sink_converter", ["SimpleHeaderConverter", "ByteArrayConverter"])
def test_binary_headers_are_restored(directory: S3Directory, form: str, sink_converter: str) -> None:
    headers = (
        ("__value_schema_id", b"\x01" + bytes(range(240, 256))),
        ("looks like base64", b"/w=="),
        ("empty", b""),
        ("null", None),
    )
    raw = {"key.converter": "ByteArrayConverter", "value.converter": "ByteArrayConverter"}
    backup = {"store.kafka.headers": "true", "headers.format.class": form, "header.converter": sink_converter}
    with SinkTester(directory.sink("ByteArray", raw | backup)) as sink:
        sink.consume(
            [ConsumerRecord(topic="t", partition=0, offset=0, timestamp=0, key=None, value=b"v", headers=headers)]
        )
        sink.flush(closing=True)
    with SourceTester(directory.source("ByteArray", raw)) as source:
        source.read(1)
        assert [tuple(record.headers) for record in source.produced] == [headers]


@pytest.mark.parametrize(
    "header",
    ['"value": "!", "encoding": "base64"', '"value": 1, "encoding": "base64"', '"value": "00", "encoding": "hex"'],
)
def test_a_header_that_cannot_be_decoded_is_a_bad_record(directory: S3Directory, header: str) -> None:
    directory.store.put("t/partition=0/t+0+0.json", b"1\n")
    directory.store.put("t/partition=0/t+0+0.headers.json", f'[{{"key": "h", {header}}}]\n'.encode())
    with SourceTester(directory.source("Json")) as source, pytest.raises(BadRecordError, match="header 'h' is not"):
        drained(source)


def test_a_restore_follows_a_running_sink_in_small_scans(
    directory: S3Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listing, "SCAN_OBJECTS_MAX", 3)
    more = {"store.kafka.keys": "true", "behavior.on.null.values": "write", "flush.size": 1}
    with SinkTester(directory.sink("Json", more)) as sink, SourceTester(directory.source("Json")) as source:
        assert (source.poll(), source.waiting) == ([], "no matching object exists")
        for values in ([1, None, 3], [None, 5]):
            for value in values:
                sink.send("t", value, key="k", key_schema=TEXT)
            assert [(record.key, record.value) for record in source.read(len(values))] == [("k", v) for v in values]
        directory.store.put("t/partition=0/t+0+0000000005.keys.json", b'"uploading"\n')
        assert not drained(source)


def test_an_object_that_a_listing_has_missed_is_not_skipped(
    directory: S3Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    for offset in range(2):
        directory.store.put(f"t/day={offset}/t+0+{offset}.json", b"%d" % offset)
    complete, missed = CloudBucket.list, iter([1])
    monkeypatch.setattr(CloudBucket, "list", lambda *arguments: list(complete(*arguments))[next(missed, 0) :])
    with SourceTester(directory.source("Json")) as source:
        assert drained(source) == [0, 1]


def test_generic_objects_go_to_each_matching_topic_and_again_when_replaced(directory: S3Directory) -> None:
    for name, data in {"a.json": b"1\n", "in/b.json.gz": gzip.compress(b"2"), "c.txt": b"3"}.items():
        directory.store.put(name, data)
    more = GENERIC | {"topic.regex.list": r"all:.*\.json(\.gz)?,some:.*/in/.*"}
    with SourceTester(directory.source("Json", more)) as source:
        assert [(record.topic, record.value) for record in source.read(3)] == [("all", 1), ("all", 2), ("some", 2)]
        directory.store.put("a.json", b"4\n")
        source.restart()
        assert drained(source) == [4]


def test_tasks_share_the_objects(directory: S3Directory) -> None:
    for number in range(8):
        directory.store.put(f"{number}.json", b"%d" % number)
    shares = []
    for task in range(2):
        with SourceTester(directory.source("Json", GENERIC), task=task, task_count=2) as source:
            shares.append(drained(source))
    assert all(shares)
    assert sorted(shares[0] + shares[1]) == list(range(8))


def test_a_poll_takes_only_a_few_large_rows_of_parquet(directory: S3Directory) -> None:
    rows, file = [{"text": "x" * 3_000_000}] * 5, io.BytesIO()
    pq.write_table(pa.Table.from_pylist(rows), file)
    directory.store.put("file", file.getvalue())
    with SourceTester(directory.source("Parquet", GENERIC)) as source:
        counts = [len(source.poll()) for _ in range(30)]
    assert sum(counts) == 5
    assert max(counts) <= 3


def test_uuid_and_json_in_parquet_become_strings(directory: S3Directory, tmp_path: Path) -> None:
    duckdb = pytest.importorskip("duckdb", reason="needs the analytics extra")
    uuid, path = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6", tmp_path / "file"
    with duckdb.connect() as database:
        columns = "id, [id, NULL] AS list, MAP {id: id} AS map, {'id': id, 'document': '[1]'::JSON} AS struct"
        database.sql(f"SELECT {columns} FROM (SELECT '{uuid}'::UUID AS id)").write_parquet(str(path))
    directory.store.put("file", path.read_bytes())
    with SourceTester(directory.source("Parquet", GENERIC)) as source:
        assert drained(source) == [
            {"id": uuid, "list": [uuid, None], "map": {uuid: uuid}, "struct": {"id": uuid, "document": "[1]"}}
        ]


def test_files_of_other_writers(directory: S3Directory) -> None:
    rows, avro, parquet = [{"day": date(2024, 1, 2), "list": [1]}] * 3, io.BytesIO(), io.BytesIO()
    day, items = {"type": "int", "logicalType": "date"}, {"type": "array", "items": "long"}
    schema = {"type": "record", "name": "R", "fields": [{"name": "day", "type": day}, {"name": "list", "type": items}]}
    fastavro.writer(avro, schema, rows, codec="deflate", sync_interval=1)
    pq.write_table(pa.Table.from_pylist(rows), parquet, row_group_size=2)
    for form, file in (("Avro", avro), ("Parquet", parquet)):
        directory.store.put("file", file.getvalue())
        with SourceTester(directory.source(form, GENERIC)) as source:
            assert drained(source) == rows
        directory.store.put("file", file.getvalue()[:-5])
        with SourceTester(directory.source(form, GENERIC | TOLERANT)) as source:
            assert drained(source) == (rows[:2] if form == "Avro" else [])
            assert len(source.dead_letters) == 1


def test_bad_lines_go_to_the_error_policy(directory: S3Directory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readers, "RECORD_BYTES_MAX", 8)
    monkeypatch.setattr(readers, "_CHUNK_BYTES", 3)
    directory.store.put("a.json", b"\xef\xbb\xbf1\r\n\n{oops\n2\n" + b"7" * 50 + b"\n3")
    with SourceTester(directory.source("Json", GENERIC)) as source:
        assert [record.value for record in source.poll()] == [1]
        with pytest.raises(BadRecordError, match=r"a\.json, line 3"):
            source.poll()
    with SourceTester(directory.source("Json", GENERIC | TOLERANT)) as source:
        assert drained(source) == [1, 2, 3]
        assert [line for _, line in bad_lines(source)] == [b"3", b"5"]
    with SourceTester(directory.source("Json", GENERIC | {"behavior.on.error": "ignore"})) as source:
        assert drained(source) == [1, 2, 3]


def test_csv_as_people_save_it(directory: S3Directory) -> None:
    directory.store.put("a.csv", 'title\na;\n5" disk;"x\ny"\n\n1;2;3\n"a"b;\né;\n'.encode("latin-1"))
    more = {"csv.skip.lines": "1", "csv.separator.char": "59", "csv.file.charset": "ISO-8859-1"}
    with SourceTester(directory.source("Csv", GENERIC | TOLERANT | more)) as source:
        assert drained(source) == [{"a": '5" disk', "column02": "x\ny"}, {"a": "é", "column02": ""}]
        assert bad_lines(source) == [(b"1;2;3", b"6"), (b'"a"b;', b"7")]


@pytest.mark.parametrize(
    "title", ["Sales\n", "Sales,,\r\n,,\r\n", "Sales\nExported today\n\n", '"Sales,\nall",,\n', ",,\n", "sep=,\n"]
)
def test_a_title_is_not_taken_for_the_header(directory: S3Directory, title: str) -> None:
    directory.store.put("a.csv", f"{title}a,b,c\n1,2,3\n4,5,6\n".encode())
    lines = title.count("\n")
    with (
        SourceTester(directory.source("Csv", GENERIC)) as source,
        pytest.raises(BadRecordError, match=f"the header is line {lines + 1}.*csv.skip.lines={lines}"),
    ):
        source.poll()
    with SourceTester(directory.source("Csv", GENERIC | {"csv.skip.lines": lines})) as source:
        assert drained(source) == [{"a": "1", "b": "2", "c": "3"}, {"a": "4", "b": "5", "c": "6"}]


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("\na,b\n1,2\n", [{"a": "1", "b": "2"}]),
        ("a\n1\n\n2\n", [{"a": "1"}, {"a": ""}, {"a": "2"}]),
        ('"a;b"\n"1;2"\n', [{"a;b": "1;2"}]),
        ("a|b\n1\n", [{"a|b": "1"}]),
        ("a,,\n1,,\n", [{"a": "1", "column02": "", "column03": ""}]),
        (",a,b\n\n0,1,2\n\n1,3,4\n", [{"column01": "0", "a": "1", "b": "2"}, {"column01": "1", "a": "3", "b": "4"}]),
    ],
)
def test_an_unusual_header_is_no_title(directory: S3Directory, text: str, values: list[dict[str, str]]) -> None:
    directory.store.put("a.csv", text.encode())
    with SourceTester(directory.source("Csv", GENERIC)) as source:
        assert drained(source) == values


@pytest.mark.parametrize("separator", ";\t|")
def test_another_separator_does_not_give_one_column(directory: S3Directory, separator: str) -> None:
    directory.store.put("a.csv", b"a;b\r\n1;2\r\n3;4,5\r\n".replace(b";", separator.encode()))
    with (
        SourceTester(directory.source("Csv", GENERIC)) as source,
        pytest.raises(BadRecordError, match=f"csv.separator.char={ord(separator)}"),
    ):
        source.poll()
    with SourceTester(directory.source("Csv", GENERIC | {"csv.separator.char": ord(separator)})) as source:
        assert drained(source) == [{"a": "1", "b": "2"}, {"a": "3", "b": "4,5"}]


def test_an_object_that_has_become_unreadable_before_its_offset_is_reported(directory: S3Directory) -> None:
    directory.store.put("a.csv", b"Sales,,\na,b,c\n1,2,3\n4,5,6\n7,8,9\n")
    config = GENERIC | {"record.batch.max.size": 2}
    with SourceTester(directory.source("Csv", config | {"csv.skip.lines": 1})) as source:
        assert len(source.poll()) == 2
    with (
        SourceTester(directory.source("Csv", config), offsets=source.offsets) as resumed,
        pytest.raises(BadRecordError, match="the header is line 2"),
    ):
        resumed.poll()


@pytest.mark.parametrize(
    ("text", "setting", "first"),
    [
        ("a;b\n1;2\n", {"csv.separator.char": ord(",")}, {"a;b": "1;2"}),
        ("Sales,,\na,b,c\n1,2,3\n", {"csv.skip.lines": 0}, {"Sales": "a", "column02": "b", "column03": "c"}),
    ],
)
def test_a_given_setting_overrules_the_guess(
    directory: S3Directory, text: str, setting: dict[str, int], first: dict[str, str]
) -> None:
    directory.store.put("a.csv", text.encode())
    with SourceTester(directory.source("Csv", GENERIC | setting)) as source:
        assert drained(source)[0] == first


def test_the_first_rows_of_truncated_csv_are_delivered(directory: S3Directory) -> None:
    directory.store.put("a.csv", b'a,b\n1,2\n3,4\n"' + b"never closed\n" * 10)
    with pytest.MonkeyPatch.context() as patch, SourceTester(directory.source("Csv", GENERIC | TOLERANT)) as source:
        patch.setattr(readers, "RECORD_BYTES_MAX", 50)
        assert drained(source) == [{"a": "1", "b": "2"}, {"a": "3", "b": "4"}]
        assert bad_lines(source) == [(None, b"4")]


@pytest.mark.parametrize("form", ["String", "Parquet"])
def test_an_outage_within_an_object_loses_nothing(
    directory: S3Directory, monkeypatch: pytest.MonkeyPatch, form: str
) -> None:
    monkeypatch.setattr(readers, "_REQUEST_BYTES", 16)
    monkeypatch.setattr(readers, "_CHUNK_BYTES", 16)
    values = [f"line {number}" for number in range(20)]
    with SinkTester(directory.sink(form, {"flush.size": 20})) as sink:
        for value in values:
            sink.send("t", value, TEXT)
    read, failures = CloudBucket.read, [False, True, True]

    def flaky(bucket: CloudBucket, *arguments: Any) -> bytes:
        if failures and failures.pop(0):
            raise ObjectStoreError("503", retriable=True)
        return read(bucket, *arguments)

    monkeypatch.setattr(CloudBucket, "read", flaky)
    with SourceTester(directory.source(form, TOLERANT)) as source:
        first: list[Any] = []
        with pytest.raises(RetriableError):  # noqa: PT012 - the first failure may follow some records
            while True:
                first += [record.value for record in source.poll()]
        if failures:
            with pytest.raises(RetriableError):
                source.poll()
        assert first + drained(source) == values
        assert not source.dead_letters
