"""The parser for compaction finds the same records as the ordinary reader, and fails with the same errors."""

from random import Random
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness import seeds
from ottla.records import scan
from ottla.records.batch import Codec, read_header
from ottla.records.builder import BatchBuilder
from ottla.records.errors import CorruptRecord
from ottla.records.outline import outline, parse
from ottla.records.reader import read_body, records_of

optional = st.one_of(st.none(), st.binary(max_size=200))
timestamps = st.integers(0, 2**41)


def batch_of(records: list, gaps: list[int], base_offset: int, codec: Codec = Codec.NONE) -> bytes:
    builder = BatchBuilder(base_offset=base_offset, codec=codec)
    offset = base_offset
    for (timestamp, key, value, headers), gap in zip(records, gaps, strict=False):
        builder.append(timestamp, key, value, headers, offset=offset)
        offset += gap
    return builder.build()


@given(
    records=st.lists(
        st.tuples(timestamps, optional, optional, st.lists(st.tuples(st.text(max_size=3), optional), max_size=2)),
        max_size=150,
    ),
    gaps=st.lists(st.sampled_from([1, 1, 1, 63, 64, 8191, 8192, 70_000]), min_size=150, max_size=150),
    base_offset=st.integers(0, 2**50),
)
def test_it_agrees_with_the_reader(records, gaps, base_offset):
    batch = batch_of(records, gaps, base_offset)
    header = read_header(batch)
    body = read_body(batch, header)
    found = outline(header, body)
    expected = list(records_of(header, body))
    assert found.offsets == [record.offset for record in expected]
    assert found.keys == [record.key for record in expected]
    assert found.tombstones == [index for index, record in enumerate(expected) if record.value is None]
    ends = [0, *found.ends]
    for index, record in enumerate(expected):
        alone = header._replace(record_count=1)
        assert list(records_of(alone, body[ends[index] : ends[index + 1]])) == [record]


@given(
    count=st.integers(1, 8),
    places=st.lists(st.tuples(st.integers(0, 400), st.integers(0, 255)), min_size=1, max_size=4),
)
def test_damage_is_a_corrupt_record_or_still_adds_up(count, places):
    batch = batch_of([(1000 + n, b"key-%d" % n, b"v" * 20, ()) for n in range(count)], [1] * count, 100)
    header = read_header(batch)
    body = bytearray(read_body(batch, header))
    for place, byte in places:
        body[place % len(body)] = byte
    try:
        found = outline(header, bytes(body))
    except CorruptRecord:
        return
    assert len(found.offsets) == len(found.keys) == len(found.ends) == count
    assert found.ends[-1] == len(body)
    assert found.offsets == sorted(set(found.offsets))
    assert header.base_offset <= found.offsets[0]
    assert found.offsets[-1] <= header.last_offset


@pytest.mark.parametrize("count", [-1, 2, 1000])
def test_a_wrong_count_is_noticed(count):
    batch = batch_of([(1000, b"key", b"value", ())], [1], 0)
    header = read_header(batch)
    with pytest.raises(CorruptRecord):
        outline(header._replace(record_count=count), read_body(batch, header))


@pytest.mark.parametrize(("count", "scanned"), [(1, False), (100, scan.COMPILED)])
def test_the_compiled_scanner_reads_large_batches(count, scanned):
    batch = batch_of([(1000, b"key", None, [("name", b"value")])] * count, [2] * count, 0)
    header = read_header(batch)
    with patch("ottla.records.outline.parse", wraps=parse) as parser:
        outline(header, read_body(batch, header))
    assert parser.called is not scanned


def random_batch(rng: Random, codec: Codec) -> bytes:
    def field(null_share: float) -> bytes | None:
        return None if rng.random() < null_share else rng.randbytes(rng.choice([0, 1, 2, 5, 5, 63, 64]))

    records = []
    for _ in range(rng.randint(1, 30)):
        timestamp = 2**62 if rng.random() < 0.01 else rng.randrange(2**41)
        headers = [("name", field(0.3)) for _ in range(rng.randrange(3))]
        records.append((timestamp, field(0.01), field(0.3), headers))
    gaps = rng.choices([1, 1, 1, 64, 8192], k=len(records))
    return batch_of(records, gaps, rng.randrange(2**50), codec)


def result_or_error(read, header, body):
    try:
        return read(header, body)
    except CorruptRecord as error:
        return error.message


@pytest.mark.parametrize("batches", [20, pytest.param(1000, marks=pytest.mark.soak)])
@pytest.mark.parametrize("codec", Codec)
def test_the_scanner_changes_no_result_and_no_error(codec, batches):
    rng = Random(seeds.seed(codec))
    for _ in range(batches):
        batch = random_batch(rng, codec)
        header = read_header(batch)
        body = read_body(batch, header)
        assert outline(header, body) == parse(header, body)
        for _ in range(50):
            position = rng.randrange(len(body))
            replacement = rng.choice([b"", b"\x00", b"\x01", b"\x03", b"\x81", rng.randbytes(1)])
            damaged = body[:position] + replacement + body[position + 1 :]
            assert result_or_error(outline, header, damaged) == result_or_error(parse, header, damaged)
