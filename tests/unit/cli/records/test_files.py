"""Compressed, binary and typed input of `ottla produce`."""

from __future__ import annotations

import asyncio
import bz2
import gzip
import io
import lzma
import sqlite3
import sys
import tarfile
import zipfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import cramjam
import fastavro
import pytest

from ottla.cli.options import Failure
from ottla.cli.records.csv import inference
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.files import reading
from ottla.cli.records.files.reading import Input
from ottla.cli.records.files.unpacking import OUTPUT_BYTES_MAX, GzipUnpacker, Unpacker, ZstdUnpacker
from ottla.cli.records.parsers import ProduceOptions
from ottla.cli.records.schema_values import Schemas

TEXT = b"".join(b'{"id": %d, "code": %d}\n' % (number, number * 7919 % 10007) for number in range(2000))
Pack = Callable[[bytes], bytes]


def zstd(data: bytes) -> bytes:
    return bytes(cramjam.zstd.compress(data))


def lines_of(content: bytes, path: Path, **options: bool) -> list[bytes]:
    async def run() -> list[bytes]:
        source = Input([str(path)], **{"detects_format": True, **options})
        lines = [line async for chunk in source.chunks() for line in chunk.lines]
        assert source.bytes_read == len(content)
        return lines

    path.write_bytes(content)
    return asyncio.run(run())


@pytest.mark.parametrize("pack", [gzip.compress, zstd])
def test_members_are_joined_even_within_a_line(tmp_path: Path, pack: Pack, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "CHUNK_BYTES", 97)
    content = pack(TEXT[:1000]) + pack(b"") + pack(TEXT[1000:])
    assert lines_of(content, tmp_path / "events") == TEXT.splitlines()
    assert b"\n".join(lines_of(content, tmp_path / "events", raw=True)) == content.removesuffix(b"\n")


def test_padding_skippable_frames_and_encodings_inside(tmp_path: Path) -> None:
    assert lines_of(gzip.compress("ä\r\nb".encode("utf-16")) + bytes(512), tmp_path / "a") == ["ä".encode(), b"b"]
    assert lines_of(b"\x50\x2a\x4d\x18\x01\0\0\0x" + zstd(b"a\n"), tmp_path / "a") == [b"a"]
    assert lines_of(gzip.compress(b""), tmp_path / "a") == []


@pytest.mark.parametrize(("pack", "new_unpacker"), [(gzip.compress, GzipUnpacker), (zstd, ZstdUnpacker)])
def test_a_high_ratio_gives_small_results(pack: Pack, new_unpacker: Callable[[], Unpacker]) -> None:
    size = 8 * OUTPUT_BYTES_MAX
    with closing(new_unpacker()) as unpacker:
        sizes = [*map(len, unpacker.feed(pack(bytes(size)))), *map(len, unpacker.end())]
    assert sum(sizes) == size
    assert max(sizes) <= OUTPUT_BYTES_MAX


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (gzip.compress(TEXT)[:-3], "gzip, but is truncated"),
        (gzip.compress(TEXT)[:-8] + bytes(8), "gzip, but cannot be unpacked: incorrect data check"),
        (gzip.compress(TEXT) + b"more lines\n", "gzip, but cannot be unpacked"),
        (zstd(TEXT) + zstd(TEXT)[:-3], "zstd, but is truncated"),
        (zstd(TEXT) + 20 * TEXT, "zstd, but cannot be unpacked: Unknown frame"),
    ],
    ids=["gzip cut", "gzip checksum", "gzip and text", "zstd cut", "zstd and text"],
)
def test_no_record_comes_from_a_damaged_file(tmp_path: Path, content: bytes, cause: str) -> None:
    async def first_chunk() -> None:
        await anext(Input([str(tmp_path / "events")]).chunks())

    (tmp_path / "events").write_bytes(content)
    with pytest.raises(Failure, match=f"events is compressed with {cause}"):
        asyncio.run(first_chunk())


def binary_files(directory: Path) -> dict[str, bytes]:
    """Files as their own libraries write them, by the words of the refusal."""
    archive, tar, avro = io.BytesIO(), io.BytesIO(), io.BytesIO()
    with zipfile.ZipFile(archive, "w") as zipped:
        zipped.writestr("a.jsonl", TEXT)
    with tarfile.open(fileobj=tar, mode="w") as tarred:
        tarred.addfile(tarfile.TarInfo("a.jsonl"))
    fastavro.writer(avro, "int", [1, 5])
    with closing(sqlite3.connect(directory / "a.db")) as database:
        database.execute("CREATE TABLE t (a)")
    return {
        "zip archive": archive.getvalue(),
        "content of .* is a tar archive": gzip.compress(tar.getvalue()),
        "content of .* is compressed with gzip": gzip.compress(gzip.compress(TEXT)),
        "bzip2": bz2.compress(TEXT),
        "xz": lzma.compress(TEXT),
        "lz4": bytes(cramjam.lz4.compress(TEXT)),
        "Avro": avro.getvalue(),
        "SQLite": (directory / "a.db").read_bytes(),
        "an image": (Path(__file__).parents[4] / "docs/images/console.png").read_bytes(),
        "a binary file": Random(1).randbytes(5000),
    }


def test_other_binary_files_are_refused_unless_raw(tmp_path: Path) -> None:
    for kind, content in binary_files(tmp_path).items():
        with pytest.raises(Failure, match=kind) as caught:
            lines_of(content, tmp_path / "file")
        assert "-f file" in str(caught.value.fix)
        assert b"\n".join(lines_of(content, tmp_path / "file", raw=True)) == content.removesuffix(b"\n")


def test_text_and_binary_lines_are_not_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for line in (b"PAR1,Paris", b"ORC\t1", b"BZh9", b"GIF89a is a format", b"PK", b"k\0v", b"K\xe4se"):
        assert lines_of(line + b"\n" + TEXT + b"end", tmp_path / "file")[0] == line
    assert lines_of(b"\0\xff" * 1000 + b"\0", tmp_path / "file", raw=True) == [b"\0\xff" * 1000 + b"\0"]
    assert lines_of(b"\0\0\xff" * 1000, tmp_path / "file") == [b"\0\0\xff" * 1000]
    assert len(lines_of(b"\0\0\xff\n" * 1000 + b"x", tmp_path / "file", detects_format=False)) == 1001
    assert not capsys.readouterr().err
    assert lines_of(b"\0\0\xff\n" * 1000, tmp_path / "file") == [b"\0\0\xff"] * 1000
    assert "is binary data, and is split" in capsys.readouterr().err


def test_parquet_names_its_extra(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "ottla.cli.records.files.parquet", raising=False)
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(Failure, match="is a Parquet file") as caught:
        lines_of(b"PAR1\x15\x04", tmp_path / "file")
    assert caught.value.fix == "pip install 'ottla[analytics]'"


def typed(directory: Path, *texts: str, sent: list[Any] | None = None, **options: Any) -> list[Any]:
    """Return the key and the value of each record of some CSV files."""
    paths = [directory / f"{number}.csv" for number in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text, encoding="utf-8")
    records = [] if sent is None else sent

    async def run() -> None:
        source, csv = Input(list(map(str, paths))), CsvOptions(infer_types=True, **options)
        async for _, block, _ in inference.typed_csv_records(source, csv, ProduceOptions(topic="t"), Schemas("t", {})):
            records.extend((key, value) for key, value, *_ in block.values())

    asyncio.run(run())
    return records


@pytest.mark.parametrize(
    ("cells", "values"),
    [
        ("3750|NA||-4", "3750|null|null|-4"),
        ("18|39.10|1e3|0.12345678901234567890123", "18.0|39.10|1E+3|0.12345678901234567890123"),
        ("12345|01234", '"12345"|"01234"'),
        ("9223372036854775807|1", "9223372036854775807|1"),
        ("9223372036854775808|1", '"9223372036854775808"|"1"'),
        ("TRUE|false|NULL", "true|false|null"),
        ("NO|NA|", '"NO"|"NA"|null'),
        ("01/02/2026|31/01/2026", '"2026-02-01"|"2026-01-31"'),
        ("2026-01-31|2026-01-31 08:00", '"2026-01-31T00:00:00"|"2026-01-31T08:00:00"'),
        ('"1,234"|"0,5"', "1.234|0.5"),
    ],
)
def test_a_column_has_one_type(tmp_path: Path, cells: str, values: str) -> None:
    text = "k,v\n" + "".join(f"07,{cell}\n" for cell in cells.split("|"))
    records = typed(tmp_path, text, key_column="k", drop_column=("k",))
    assert records == [(b"07", b'{"v":%s}' % value.encode()) for value in values.split("|")]


def test_the_last_cell_of_the_last_file_counts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(reading, "CHUNK_BYTES", 64)
    monkeypatch.setattr(inference, "_TEXT_CELLS_MAX", 10)
    first = "a,b,c\n" + "".join(f"{number},{number},x{number}\n" for number in range(200))
    records = typed(tmp_path, first, "c,b,a\n1,total,0.5\n")
    assert records[0][1] == b'{"a":0.0,"b":"0","c":"x0"}'
    assert records[200][1] == b'{"c":"1","b":"total","a":0.5}'
    assert "1.csv, line 2, column 'b': 'total' is not a number or date" in capsys.readouterr().err


def test_an_ambiguous_cell_is_an_error_before_any_record(tmp_path: Path) -> None:
    texts, sent = ("a,day\n1,2026-01-31\n", "a,day\n2,01/02/2026\n"), []
    with pytest.raises(Failure, match=r"1.csv, line 2, column 'day': '01/02/2026' is ambiguous: pass --date-order"):
        typed(tmp_path, *texts, sent=sent)
    assert not sent
    assert typed(tmp_path, *texts, date_order="dmy")[1][1] == b'{"a":2,"day":"2026-02-01"}'
