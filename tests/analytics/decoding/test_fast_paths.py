"""The fast paths give what the general ones give, and those give what was written."""

import json
import runpy
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from random import Random

import pyarrow as pa
import pytest
from msgspec.structs import replace

from analytics.decoding.topics import Table, batches
from harness import seeds
from ottla.analytics.decoding import TopicDecoder, WiderColumnsError
from ottla.analytics.decoding.columns import UNKNOWN, declared_type, to_arrow
from ottla.analytics.decoding.inference import widen
from ottla.analytics.decoding.json_rows import JsonRows, read_flat
from ottla.analytics.decoding.scalars import scalar_converter
from ottla.analytics.decoding.vectorized import vectorized
from ottla.analytics.decoding.writers import parse_json
from ottla.formats.values import json_scan

FIELDS = {"i": "1", "s": '"é\\n"', "b": "true", "m": "19.99", "f": "1e-30", "d": '"2024-02-29"', "n": '{"x": [1]}'}
FLAT = {"i": "-10", "s": '"é, }"', "b": "true", "m": "19.99", "d": '"2024-02-29"', "t": '"2024-02-29T10:00:00.5Z"'}
UNUSUAL = ["null", "1.0", "-0", "1e2", str(2**63), str(2**63 - 1), str(-(2**63) - 1), str(2**64), '"1"', "[]", "{}"]


def changed_record(random: Random) -> bytes | None:
    fields = random.sample(list(FIELDS.items()), random.randrange(len(FIELDS) + 1))
    if random.random() < 0.4:
        name = random.choice([*FIELDS, "I", "\\u0069"])
        fields.insert(random.randint(0, len(fields)), (name, random.choice([*UNUSUAL, *FIELDS.values()])))
    data = bytearray(document(fields))
    if random.random() < 0.2:
        data[random.randrange(len(data))] = random.choice(b'\xff\0\n"{},0e')
    return random.choice([None, b"null", b""]) if random.random() < 0.1 else bytes(data)


def document(fields) -> bytes:
    return ("{" + ",".join(f'"{name}":{value}' for name, value in fields) + "}").encode()


def outcome(decoder, records, columns, shown):
    errors = []
    try:
        decoded = decoder.decode(records, columns, errors.append, latest=True)
    except WiderColumnsError as error:
        return str(error), error.decoder.schema
    return list(map(str, errors)), decoded.kept, decoded.deleted, [decoded.columns[name] for name in shown]


def test_typed_json_with_any_columns_equals_the_general_path_with_all(monkeypatch):
    random = Random(seeds.seed())
    # A decoder learns from its records, so each path has its own.
    decoder, general = (TopicDecoder.infer("orders", batches([document(FIELDS.items())]), None) for _ in range(2))
    cases = [(batches(changed_record(random) for _ in range(2)), random.sample(list(FIELDS), 3)) for _ in range(800)]
    fast = [outcome(decoder, records, columns, columns) for records, columns in cases]
    monkeypatch.setattr(JsonRows, "read", lambda *_: None)
    assert fast == [outcome(general, records, list(FIELDS), columns) for records, columns in cases]


def flat_record(random: Random) -> bytes | None:
    fields = [(name, value) for name, value in FLAT.items() if random.random() < 0.8]
    unusual = [*UNUSUAL, *FLAT.values(), "null", "false", "-0.0", "0.001", "01", "1.", ".5", "-", '""', '"\\n"', " 1"]
    data = bytearray(
        document((name, random.choice(unusual) if random.random() < 0.05 else value) for name, value in fields)
    )
    if random.random() < 0.25:
        start = random.randint(0, len(data))
        data[start : start + random.choice([0, 1, 99])] = random.sample(b'\xff\0\n"\\{},:0e.- ', random.randrange(2))
    return random.choice([None, None, b"", b"}"]) if random.random() < 0.1 else bytes(data)


@pytest.mark.parametrize("form", ["installed", "source"])
def test_flat_json_with_any_columns_equals_the_general_path(monkeypatch, form):
    if form == "source":
        source = runpy.run_path(str(Path(json_scan.__file__).with_name("json_scan.py")))
        monkeypatch.setattr(json_scan, "scan_objects", source["scan_objects"])
    monkeypatch.setattr(JsonRows, "read", lambda *_: None)
    random = Random(seeds.seed())
    sample = document(FLAT.items())
    decoder = TopicDecoder.infer("orders", batches([sample]), None)
    struct = widen(UNKNOWN, [parse_json(sample)])
    accepted = 0
    for _ in range(1500):
        values = [flat_record(random), flat_record(random)]
        try:
            arrays = read_flat(pa.array(values, pa.binary()), struct, random.sample(list(FLAT), 3))
        except ValueError:
            continue
        accepted += 1
        assert arrays == decoder.decode(batches(values), list(arrays), lambda error: pytest.fail(str(error))).columns
    assert accepted > 300


@pytest.mark.parametrize("scanned", [False, True])
@pytest.mark.parametrize("size", [1, 700, 2600])
def test_blocks_keep_all_records_in_order(monkeypatch, size, scanned):
    monkeypatch.setattr(json_scan, "COMPILED", scanned)
    records = batches((f'{{"a": {number}}}' for number in range(2700)), size)
    decoded = TopicDecoder.infer("orders", records[:1], None).decode(records, ["a"], pytest.fail)
    assert decoded.columns["a"].to_pylist() == list(range(2700))


def scalar(random: Random):
    text = list(random.choice(["2024-02-29", "1969-12-31T23:59:50.123456", "2024-02-20 20:00:00-20:30"]))
    text[random.randrange(len(text))] = random.choice("01234569")
    number = random.choice([-1, 1]) * random.randrange(10 ** random.choice([1, 3, 16, 17, 19, 39, 80]))
    decimal = Decimal(f"{number}e{random.choice([0, -1, -2, -3, -17, 5, 400, -400])}")
    moment = datetime(random.randint(1, 9999), 1, 1, microsecond=1, tzinfo=random.choice([None, UTC]))
    other = random.choice([True, 1.5, b"x", date(1, 1, 1), "0000-01-01", "2024-01-01\n", moment])
    return random.choice(["".join(text), number, decimal, Decimal(repr(random.random())), other])


@pytest.mark.parametrize(
    "arrow",
    [
        *(pa.bool_(), pa.int8(), pa.int64(), pa.float64(), pa.string(), pa.binary(), pa.date32()),
        *(
            pa.decimal128(2, 2),
            pa.decimal128(38, 0),
            pa.decimal128(21, 2),
            pa.timestamp("us"),
            pa.timestamp("us", "UTC"),
        ),
    ],
    ids=str,
)
def test_vectorized_scalars_equal_single_ones(arrow):
    random = Random(seeds.seed())
    column = replace(declared_type(arrow), name=None)
    arrays = [(value, vectorized([None, value], column)) for value in (scalar(random) for _ in range(1500))]
    accepted = [(value, array) for value, array in arrays if array is not None]
    assert accepted
    for value, array in accepted:
        assert array == pa.array([None, scalar_converter(column)(value)], to_arrow(column)), value


def nested(random: Random, name: str, depth: int = 0):
    """Return a value that mostly has the type for which its field is named."""
    kind = name if random.random() < 0.97 else random.choice("nsl0")
    if kind == "o" and depth < 3:
        return {field: nested(random, field, depth + 1) for field in random.sample("nslo", random.randint(1, 3))}
    if kind == "l" and depth < 3:
        return [nested(random, "o", depth + 1) for _ in range(random.randrange(3))]
    if kind == "n":
        return random.choice([7, 7, 0.25, 19.999, 2**63 + 1, 10**36 + 1, 1e-40, random.random()])
    return random.choice(["x", "2024-01-01"]) if kind == "s" else None


def comparable(value):
    if isinstance(value, dict):
        return {name: comparable(item) for name, item in value.items() if item is not None}
    if isinstance(value, list):
        return list(map(comparable, value))
    if isinstance(value, float):
        return Decimal(repr(value))
    return value.isoformat() if isinstance(value, date) else value


@pytest.mark.parametrize("seed", seeds.several(3))
def test_each_record_is_read_back_exactly_or_reported(seed):
    random = Random(seed)
    kept = 0
    for _ in range(30):
        rows = [{"o": nested(random, "o")} for _ in range(9)]
        table = Table(list(map(json.dumps, rows)), sampled=random.randrange(9), uniform="nslo")
        if "json" not in str(table.arrow.schema):
            expected = [row for offset, row in enumerate(rows) if offset not in table.bad]
            assert comparable(table.arrow.to_pylist()) == comparable(expected)
            kept += len(expected)
    assert kept > 120
