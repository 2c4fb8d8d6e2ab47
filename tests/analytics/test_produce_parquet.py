"""`ottla produce` with Parquet. Covers: cli/records."""

import gzip
import io
import json
from pathlib import Path

import duckdb
import pyarrow as pa
import pytest
from pyarrow import parquet

from harness.command import Ottla

ROW = """
    18446744073709551615::UBIGINT AS id, 12345678901234567890.120::DECIMAL(38, 3) AS price, 0.1::DOUBLE AS ratio,
    '00000000-0000-0000-0000-000000000007'::UUID AS uuid, '{"a": [1]}'::JSON AS document, DATE '2026-01-31' AS day,
    TIMESTAMP_NS '1969-12-31 23:59:59.000000001' AS nanos, TIMESTAMPTZ '2026-01-31 12:00:00+01' AS moment,
    [1, NULL] AS list, MAP {'a': 1} AS map, {'name': 'a\nb'} AS struct, 'ab'::BLOB AS blob, NULL::INT AS missing
"""
VALUE = (
    '{"id":18446744073709551615,"price":12345678901234567890.120,"ratio":0.1,'
    '"uuid":"00000000-0000-0000-0000-000000000007","document":{"a":[1]},"day":"2026-01-31",'
    '"nanos":"1969-12-31T23:59:59.000000001","moment":"2026-01-31T11:00:00Z",'
    '"list":[1,null],"map":{"a":1},"struct":{"name":"a\\nb"},"blob":"YWI=","missing":null}'
)


@pytest.fixture
def ottla(ottla_bootstrap: str, tmp_path: Path) -> Ottla:
    return Ottla(ottla_bootstrap, tmp_path)


def write(select: str, path: Path) -> str:
    with duckdb.connect() as database:
        database.execute(f"COPY (SELECT {select}) TO '{path}' (FORMAT parquet)")
    return str(path)


def test_a_row_keeps_its_values(ottla: Ottla, make_ottla_topic, tmp_path: Path) -> None:
    topic = make_ottla_topic(1)
    ottla("produce", topic, "--key-field", "id", write(ROW, tmp_path / "rows"))
    assert ottla("consume", topic, "-e", "-f", "%k %v").stdout.decode() == f"18446744073709551615 {VALUE}"


def test_nan_is_sent_with_one_warning(ottla: Ottla, make_ottla_topic, tmp_path: Path) -> None:
    sent = ottla("produce", make_ottla_topic(1), write("0 / 0 AS x FROM range(2000)", tmp_path / "rows"))
    assert sent.stderr.count(b"row 1 has NaN or Infinity, which strict parsers") == sent.stderr.count(b"NaN or") == 1


def test_a_note_names_the_columns_that_describe_a_record(ottla: Ottla, make_ottla_topic, tmp_path: Path) -> None:
    path = write("1 AS n, now() AS _timestamp, MAP {'a': 'b'} AS _headers", tmp_path / "rows")
    assert b"_timestamp, _headers are sent as fields" in ottla("produce", make_ottla_topic(1), path).stderr


def test_row_groups_from_a_compressed_pipe(ottla: Ottla, make_ottla_topic) -> None:
    topic, file = make_ottla_topic(1), io.BytesIO()
    rows = [{"n": number, "took": f"{number}s"} for number in range(2500)]
    table = pa.table({"n": range(2500), "took": pa.array(range(2500), pa.duration("s"))})
    parquet.write_table(table, file, row_group_size=700)
    ottla("produce", topic, stdin=gzip.compress(file.getvalue()))
    assert list(map(json.loads, ottla("consume", topic, "-e").stdout.splitlines())) == rows
    assert b"truncated or damaged Parquet file" in ottla("produce", topic, stdin=file.getvalue()[:-9], code=1).stderr
    assert b"omit -f" in ottla("produce", topic, "-f", "csv", stdin=file.getvalue(), code=1).stderr


@pytest.mark.parametrize(
    ("value", "fault"),
    [("TIME '24:00'", b"column 'x': "), ("INTERVAL 1 DAY", b"column 'x': Parquet's INTERVAL is not supported")],
)
def test_a_value_that_is_not_supported_is_named(
    ottla: Ottla, make_ottla_topic, tmp_path: Path, value: str, fault: bytes
) -> None:
    topic, path = make_ottla_topic(1), write(f"{value} AS x", tmp_path / "a.parquet")
    errors = ottla("produce", topic, path, code=1).stderr
    assert fault in errors
    assert b"--to-topic" in errors
    ottla("query", f"SELECT x::VARCHAR AS x FROM '{path}'", "--to-topic", topic)
    assert ottla("consume", topic, "-e").stdout in (b'{"x":"24:00:00"}\n', b'{"x":"1 day"}\n')
