"""`ottla produce -f csv` reads CSV as programs and people write it. Covers: cli/records/csv, cli/records/encodings,
cli/records/input_detection, formats/types."""

import csv
import io
import json
import re
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.memory_registry import MemoryRegistry
from ottla.cli.options import Failure
from ottla.cli.records.csv.options import CsvOptions
from ottla.cli.records.csv.records import CsvFile
from ottla.cli.records.input_detection import quoted_csv_line
from ottla.cli.records.lines import Chunk
from ottla.cli.records.parsers import ProduceOptions
from ottla.cli.records.schema_values import Schemas
from ottla.formats import SchemaDeserializer
from ottla.formats.texts import TextSerializer

PEOPLE = [{"name": "Lee, Ann", "city": "Zürich"}, {"name": 'Bo "B"', "city": "007"}]
PLAIN = 'name,city\n"Lee, Ann",Zürich\n"Bo ""B""",007\n'
MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 18}
DATE = {"type": "int", "logicalType": "date"}
TIMESTAMP = {"type": "long", "logicalType": "timestamp-millis"}
Schema = tuple[str, str]


def avro(**fields: Any) -> Schema:
    declared = [{"name": name, "type": kind} for name, kind in fields.items()]
    return "AVRO", json.dumps({"type": "record", "name": "Row", "fields": declared})


def records(
    data: str | bytes,
    schema: Schema | None = None,
    *,
    key_schema: Schema | None = None,
    piece_size: int = 1 << 20,
    empty_is_null: bool = False,
    **options: Any,
) -> list[tuple[Any, Any]]:
    """Return the decoded keys and values of CSV that arrives in pieces."""
    registry: Any = MemoryRegistry()
    given_schemas: dict[Any, Schema | None] = {"key": key_schema, "value": schema}
    schemas = Schemas("t", {part: TextSerializer(registry, text) for part, text in given_schemas.items() if text})
    file = CsvFile("a.csv", CsvOptions(**options), ProduceOptions(topic="t", empty_is_null=empty_is_null), schemas)
    data = data.encode() if isinstance(data, str) else data
    found = [
        record for at in range(0, len(data), piece_size) for record in file.feed(data[at : at + piece_size]).values()
    ]
    read = SchemaDeserializer(registry)
    return [
        (read(key) if key and key_schema else key, value and (read if schema else json.loads)(value))
        for key, value, *_ in [*found, *file.feed(b"", final=True).values()]
    ]


def values(data: str | bytes, schema: Schema | None = None, **options: Any) -> list[Any]:
    return [value for _, value in records(data, schema, **options)]


@pytest.mark.parametrize("piece_size", [1, 1000])
@pytest.mark.parametrize(
    "data",
    [
        PLAIN,
        PLAIN.rstrip(),
        PLAIN.replace("\n", "\r\n") + "\x1a",
        PLAIN.replace("\n", "\r"),
        PLAIN.replace("\n", "\n\n,\n"),
        PLAIN.replace("\n", ",\n"),
        PLAIN.encode("utf-8-sig"),
        PLAIN.encode("utf-16"),
        PLAIN.encode("cp1252"),
        'name;city\nLee, Ann;Zürich\n"Bo ""B""";007\n',
        'name\tcity\nLee, Ann\tZürich\nBo "B"\t007\n',
        'sep=:\nname:city\nLee, Ann:Zürich\nBo "B":007\n',
        'name, city\n"Lee, Ann", "Zürich"\nBo "B", 007\n',
        f"Customers\n\n{PLAIN}",
        f"Customers,\n,\n{PLAIN}",
        f"# exported today\n{PLAIN}",
        PLAIN.replace("Zürich\n", "Zürich\nname,city\n"),
    ],
)
def test_spellings_of_one_table_give_the_same_records(data: str | bytes, piece_size: int) -> None:
    assert values(data, piece_size=piece_size) == PEOPLE


@settings(max_examples=60, deadline=None)
@given(
    rows=st.lists(st.lists(st.text('aé ,;\t"\r\n', max_size=6), min_size=2, max_size=2), max_size=40),
    delimiter=st.sampled_from(",;\t|"),
    piece_size=st.integers(1, 50),
)
def test_what_a_csv_writer_wrote_comes_back(rows: list[list[str]], delimiter: str, piece_size: int) -> None:
    table = [[str(number), *row] for number, row in enumerate(rows)]
    text = io.StringIO()
    csv.writer(text, delimiter=delimiter).writerows([["id", "x", "y"], *table])
    assert [list(value.values()) for value in values(text.getvalue(), piece_size=piece_size)] == table


@pytest.mark.parametrize("piece_size", [1, 1000])
@pytest.mark.parametrize("tags_per_row", [2, 3])
@pytest.mark.parametrize(("delimiter", "between_tags"), [",;", ",|", ",\t", ";,", "\t,", "|,"])
def test_cells_with_lists_do_not_make_the_header_a_title(
    delimiter: str, between_tags: str, tags_per_row: int, piece_size: int
) -> None:
    rows = [{"id": str(number), "tags": between_tags.join("abc"[:tags_per_row])} for number in range(3)]
    text = "".join(delimiter.join(cells) + "\n" for cells in [["id", "tags"], *(row.values() for row in rows)])
    assert values(text, piece_size=piece_size) == rows


@pytest.mark.parametrize(
    "titles", ["Sales, 2026\n", "Sum: 1.234,56\n\n", "# a,b\n", "Sales,2026\nNorth,South\nDraft\n"]
)
def test_a_title_can_have_as_many_commas_as_each_row(titles: str) -> None:
    text = f"{titles}name;price, EUR;count\npen;1,5;3\nink;2,5;4\n"
    assert [list(row.values()) for row in values(text)] == [["pen", "1,5", "3"], ["ink", "2,5", "4"]]


def test_two_columns_with_decimal_commas_need_no_option() -> None:
    assert values("name;price\npen;1,50\nink;2,50\n") == [
        {"name": "pen", "price": "1,50"},
        {"name": "ink", "price": "2,50"},
    ]


def test_rows_of_an_open_pipe_are_not_held_back() -> None:
    file = CsvFile("stdin", CsvOptions(), ProduceOptions(topic="t"), Schemas("t", {}))
    assert [record[1] for record in file.feed(b"a,b\n1,2\n").values()] == [b'{"a":"1","b":"2"}']


def test_what_is_assumed_is_reported(capfd: pytest.CaptureFixture[str]) -> None:
    values(f"Customers\n{PLAIN}".encode("cp1252"))
    values("1,tea\n2,milk\n")
    notes = capfd.readouterr().err
    assert "line 3: byte 0xfc is not valid UTF-8; reading it as Windows-1252" in notes
    assert "the header is line 2" in notes
    assert "line 1 is read as the header, but has a number" in notes


def test_options_replace_detection() -> None:
    data = "Экспорт\nx:y:z\n1:2:чай\n".encode("cp1251")
    options = {
        "encoding": "cp1251",
        "delimiter": ":",
        "skip_lines": 2,
        "columns": ("id", "n", "what"),
        "drop_column": ("n",),
    }
    assert records(data, key_column="ID", **options) == [(b"1", {"id": "1", "what": "чай"})]


def test_keys_and_tombstones() -> None:
    assert records("id,n\n1,\n,2\n", key_column="id", empty_is_null=True) == [
        (b"1", None),
        (None, {"id": "", "n": "2"}),
    ]
    assert records("id,n\n1,2\n", avro(n="int"), key_schema=("AVRO", '"long"'), key_column="id") == [(1, {"n": 2})]
    assert records("a,b,n\n1,x,2\n", ("AVRO", '"int"'), key_schema=avro(a="int", b="string")) == [
        ({"a": 1, "b": "x"}, 2)
    ]


def test_columns_without_a_name_can_be_dropped() -> None:
    indexed = ",a,b\n0,x,y\n1,z,w\n"  # As pandas and R write their index.
    with pytest.raises(Failure, match="--drop-column '' omits"):
        values(indexed)
    assert values(indexed, drop_column=("",)) == [{"a": "x", "b": "y"}, {"a": "z", "b": "w"}]
    with pytest.raises(Failure, match="line 3: the row has 4 cells"):
        values(",a,b\n0,x,y\n1,z,w,v\n2,x,y\n", drop_column=("",))
    with pytest.raises(Failure, match="there is no column ''"):
        values("a,b\nx,y\n", drop_column=("",))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ('a,b\n"1\n2",3\n4,5,6\n', "a.csv, line 4: the row has 3 cells, but there are 2 columns: 'a', 'b'"),
        ("a,b,c\n1,2\n3,4\n5,6\n", "line 2: the row has 2 cells"),
        ('a,b\n1,2\n3,"4\n5,6\n', "line 3: a quote is not closed"),
        ('a,b\n1,"2"x\n', "line 2: not valid CSV"),
        ("a,a\n1,2\n", "line 1: there is more than one column 'a'"),
        (",a\n0,1\n1,2\n", "line 2: column 1 has a value, but no name"),
        ("a,b;c\n1,2;3\n", "both ',' and ';' could be the delimiter"),
        ("Prices;\nname;price\npen;1,50\nink;2,50\n", "both ',' and ';' could be the delimiter"),
        ("a,b\n1,привет\n".encode("cp1251"), "line 2: byte 0xef is not valid UTF-8"),
        ("a,b\né,1\n".encode() + b"\xe9,2\n", "line 3: byte 0xe9 is not valid UTF-8"),
        (PLAIN.encode("utf-16-le"), "looks like UTF-16 without a byte-order mark"),
        (b"PK\3\4\x14\0\0\0", "a.csv is not text"),
    ],
)
def test_malformed_input_is_rejected_with_its_line(data: str | bytes, message: str) -> None:
    with pytest.raises(Failure, match=re.escape(message)):
        values(data)


@pytest.mark.parametrize(
    ("kind", "cell", "expected"),
    [
        ("string", " 007", " 007"),
        ("string", "", ""),
        (["null", "string"], "", None),
        (["null", "string"], "NULL", "NULL"),
        (["null", "long"], "N/A", None),
        ("long", " 1.0 ", 1),
        ("long", "1,234,567", 1234567),
        ("double", "1.234", 1.234),
        ("double", "-1 234,5", -1234.5),
        ("double", "1e-3", 0.001),
        (MONEY, "12,345,678,901,234.123456789012345678", Decimal("12345678901234.123456789012345678")),
        ("boolean", "TRUE", True),
        ("boolean", "no", False),
        ({"type": "enum", "name": "Size", "symbols": ["S", "NA"]}, "na", "NA"),
        *[(DATE, cell, date(2026, 1, 31)) for cell in ("2026-01-31", "20260131", "1/31/2026", "31/01/2026 00:00")],
        *[(DATE, cell, date(2026, 2, 1)) for cell in ("01.02.2026", "1-Feb-2026", "February 1, 2026", "2026/2/1")],
        ({"type": "int", "logicalType": "time-millis"}, "12:30 am", time(0, 30)),
        *[
            (TIMESTAMP, cell, datetime(2026, 1, 31, 15, 4, tzinfo=UTC))
            for cell in ("2026-01-31T16:04:00+01:00", "2026-01-31 15:04 UTC", "1/31/2026 3:04 PM", "1769871840000")
        ],
        ({"type": "array", "items": "long"}, "[1, 2]", [1, 2]),
    ],
)
def test_a_cell_is_converted_by_its_fields_type(kind: Any, cell: str, expected: Any) -> None:
    assert values(f'id,Unit Price\n1,"{cell}"\n', avro(id="int", unit_price=kind)) == [
        {"id": 1, "unit_price": expected}
    ]


@pytest.mark.parametrize(
    ("kind", "cell", "reason"),
    [
        ("double", "1,234", "'1,234' is ambiguous: pass --decimal-mark"),
        ("double", "1.234", "'1.234' is ambiguous"),
        ("double", "1,2,3", "'1,2,3' is not a valid number"),
        ("double", "1e999999999", "'1e999999999' is out of range"),
        ("long", "1.5", "'1.5' is not an integer"),
        ("long", "1.23457E+11", "'1.23457E+11' may have lost digits"),
        ("long", "", "the cell is empty, but the field needs a value"),
        ("boolean", "2", "'2' is not a valid boolean"),
        (DATE, "01/02/2026", "'01/02/2026' is ambiguous: pass --date-order"),
        (DATE, "31/01/26", "'31/01/26' is ambiguous: the year needs four digits"),
        (DATE, "2026-02-30", "'2026-02-30' is not a valid date"),
        (DATE, "2026-01-31 12:00", "'2026-01-31 12:00' has a time of day"),
        (TIMESTAMP, "46053", "'46053' is not a valid date"),
    ],
)
def test_an_ambiguous_or_invalid_cell_is_rejected_with_line_and_column(kind: Any, cell: str, reason: str) -> None:
    with pytest.raises(Failure, match=re.escape(f"a.csv, line 2: column 'X': {reason}")):
        values(f"id;X\n1;{cell}\n", avro(id="int", x=kind))


def test_options_and_earlier_rows_resolve_ambiguity() -> None:
    schema, expected = avro(n="double", day=DATE), {"n": 1234.0, "day": date(2026, 2, 1)}
    assert values("n;day\n1.234;01/02/2026\n", schema, decimal_mark=",", date_order="dmy") == [expected]
    assert values("n;day\n0,5;13/02/2026\n1.234;01/02/2026\n", schema)[1] == expected
    with pytest.raises(Failure, match=r"line 3: column 'n': '0\.5' is not a valid number with the decimal mark ','"):
        values("n;day\n0,5;13/02/2026\n0.5;01/02/2026\n", schema)


def test_the_header_is_found_and_checked_by_the_schema() -> None:
    schema = avro(id="int", what="string")
    assert values("Exported,today\nWHAT,ID\ntea,1\n", schema) == [{"id": 1, "what": "tea"}]
    with pytest.raises(Failure, match="line 1: the schema has no field for column 'x'; its fields are 'id', 'what'"):
        values("id,what,x\n", schema)
    with pytest.raises(Failure, match="line 1: there is no column for the field 'what'"):
        values("id\n1\n", schema)


def test_json_schema_types_its_properties() -> None:
    properties = {
        "id": {"$ref": "#/definitions/id"},
        "day": {"type": "string", "format": "date"},
        "n": {"type": "number"},
    }
    schema = json.dumps({"properties": properties, "definitions": {"id": {"type": ["integer", "null"]}}})
    assert values("ID,day,n,other\n1,31.01.2026,0.5,7\n,,,8\n", ("JSON", schema)) == [
        {"id": 1, "day": "2026-01-31", "n": 0.5, "other": "7"},
        {"id": None, "other": "8"},
    ]


def test_protobuf_types_its_fields() -> None:
    schema = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; enum Size { S = 0; L = 1; }
    message Row { int64 id = 1; bool paid = 2; Size size = 3;
    google.protobuf.Timestamp at = 4; repeated int32 n = 5; }"""
    assert values('id,paid,size,at,n\n,yes,l,2026-01-31 15:04,"[1,2]"\n', ("PROTOBUF", schema)) == [
        {"id": 0, "paid": True, "size": "L", "at": datetime(2026, 1, 31, 15, 4, tzinfo=UTC), "n": [1, 2]}
    ]


@pytest.mark.parametrize(
    ("line", "is_csv"),
    [
        (b'"Lee, Ann",Paris', True),
        (b'7,"tea, green"', True),
        (b'7,"first line', True),
        (b"sep=,", True),
        (b"7,tea,green", False),
        (b'7,{"a":1,"b":"c"}', False),
        (b'7,[1,"a",2]', False),
        (b'7,5" disk', False),
    ],
)
def test_quoted_csv_is_recognised_under_a_key_separator(line: bytes, is_csv: bool) -> None:
    assert quoted_csv_line(Chunk([line], len(line), "", 0), b",") == (1 if is_csv else None)
