"""JSON documents and arrays as the input of `ottla produce`. Covers: cli/records/json_input."""

import json
from collections.abc import Iterable

import pytest

from ottla.cli.options import Failure
from ottla.cli.records.json_input import documents
from ottla.cli.records.json_input.detection import ArrayDetector, DocumentDetector
from ottla.cli.records.json_input.documents import DocumentSplitter
from ottla.cli.records.json_input.keys import with_key_field
from ottla.cli.records.lines import Chunk, LineSplitter, Splitter
from ottla.cli.records.parsers import ProduceOptions, parser

ORDER = '{\n  "id": 12345678901234567890123,\n  "n": [1.10, 1E400, -0],\n  "é": "a  \\" ]} \\u00e9\\/",\n  "id": {}\n}'
COMPACT = '{"id":12345678901234567890123,"n":[1.10,1E400,-0],"é":"a  \\" ]} \\u00e9\\/","id":{}}'.encode()
PIECE_SIZES = pytest.mark.parametrize("size", [1, 7, 10_000])


def values(chunks: Iterable[Chunk]) -> list[bytes]:
    return [value for chunk in chunks for value in chunk.lines]


def split(splitter: Splitter, content: bytes, size: int = 10_000) -> tuple[list[bytes], str | None]:
    """Feed pieces of ``size`` bytes. Return the records, and the error that ended them."""
    records: list[bytes] = []
    try:
        for start in range(0, len(content), size):
            for chunk in splitter.feed(content[start : start + size]):
                records += chunk.lines
        for chunk in splitter.end():
            records += chunk.lines
    except Failure as failure:
        return records, failure.message
    return records, None


@PIECE_SIZES
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_indented_documents_are_recognized_and_keep_their_numbers_and_text(size: int, line_end: str) -> None:
    content = f'{{}}\n{ORDER}\n\n\ufeff{ORDER}{{"a": 1}} 1.50 true\n"x"\n-7'.replace("\n", line_end).encode()
    expected = [b"{}", COMPACT, COMPACT, b'{"a": 1}', b"1.50", b"true", b'"x"', b"-7"]
    assert split(DocumentDetector(""), content, size) == (expected, None)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b'\n \n{\n"a": 1}', b'{"a":1}'),
        (b'{"a": 1,\n "b": 2}\n', b'{"a":1,"b":2}'),
        (b'[{"a": 1},\n{"a": 2}]\n', b'[{"a":1},{"a":2}]'),
        (b'{"rows": [\n{"a": 1},\n{"a": 2}\n]}\n', b'{"rows":[{"a":1},{"a":2}]}'),
        (b'{"rows": [\n{\n"a": 1\n}]}\n', b'{"rows":[{"a":1}]}'),
        (b"[\n]\n", b"[]"),
        (b'{\n\t"a": "caf\xe9 au lait"\n}', b'{"a":"caf\xe9 au lait"}'),
        (b'{\n"a": "\\ud83d x"\n}', b'{"a":"\\ud83d x"}'),
    ],
)
def test_other_layouts_are_one_record(content: bytes, expected: bytes) -> None:
    assert split(DocumentDetector(""), content) == ([expected], None)


@PIECE_SIZES
@pytest.mark.parametrize(
    ("content", "warned_line"),
    [
        (b'{"a": 1}\n\n{"a": \n[1, 2]\nnot JSON\n', None),
        (b"[2026-01-31 12:00] started\n[INFO] {\n", None),
        (b'{"a": 1} {"a": 2}\n', None),
        (b'{"a":\n', None),
        (b'{"a":\n{"a": 2}\n{"a": 3}\n', 1),
        (b"{\n  echo one\n}\n{\n", 1),
        (b'HTTP/1.1 200 OK\n\n{\n  "a": 1\n}\n', 3),
    ],
)
def test_lines_stay_lines_with_a_warning_if_they_look_like_a_document(
    content: bytes, warned_line: int | None, size: int, capsys: pytest.CaptureFixture[str]
) -> None:
    assert split(DocumentDetector(""), content, size) == (content.split(b"\n")[:-1], None)
    warnings = [line.partition(" looks like")[0] for line in capsys.readouterr().err.splitlines()]
    assert warnings == ([] if warned_line is None else [f"warning: line {warned_line}"])


@PIECE_SIZES
@pytest.mark.parametrize(
    ("content", "line"),
    [
        (b'{ // a comment\n  "a": 1\n}\n', 3),
        (b'{"a": 1}\n{"a": 2,\n "b": 3\n}\n{ \n}\n', 4),
        (b'{"a": 1}\n[{\n  "a": 2\n}]\n', 4),
        (b"response: [\n  1\n]\n", 3),
    ],
)
def test_a_document_whose_beginning_was_not_recognized_causes_a_warning_at_its_end(
    content: bytes, line: int, size: int, capsys: pytest.CaptureFixture[str]
) -> None:
    assert split(DocumentDetector(""), content, size) == (content.split(b"\n")[:-1], None)
    warnings = [warning.partition(", but")[0] for warning in capsys.readouterr().err.splitlines()]
    assert warnings == [f"warning: line {line} looks like the end of a JSON document"]


def test_raw_lines_of_a_document_cause_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    assert split(DocumentDetector("", raw=True), b'{\r\n"a": 1}\r\n') == ([b"{\r", b'"a": 1}\r'], None)
    assert "line 1 looks like the beginning of a JSON document" in capsys.readouterr().err


def test_a_record_is_yielded_as_soon_as_it_is_complete() -> None:
    for line in (b"hello", b'{"a": 1}', b"[1]", b"[INFO] x", b"{a", b'{"a', b""):
        assert values(DocumentDetector("").feed(line + b"\n")) == [line]
    detector = DocumentDetector("")
    assert [values(detector.feed(line)) for line in (b"{\n", b'"a": 1\n', b"}\n", b"2\n")] == [
        [],
        [],
        [b'{"a":1}'],
        [b"2"],
    ]


@PIECE_SIZES
def test_each_element_of_each_array_is_a_record(size: int) -> None:
    content = f'[\n{ORDER},\n10.0e+2,null, [1, 2],"a,b"\n]\n[] [false]'.encode()
    expected = [COMPACT, b"10.0e+2", b"null", b"[1, 2]", b'"a,b"', b"false"]
    assert split(DocumentSplitter("", elements=True), content, size) == (expected, None)


def test_only_one_element_has_to_fit_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "LINE_BYTES_MAX", 200)
    monkeypatch.setattr(documents, "CHUNK_BYTES", 20)
    elements = [{"id": number, "text": "x" * (number % 150)} for number in range(300)]
    content = json.dumps(elements).encode()
    records, error = split(DocumentSplitter("", elements=True), content, 16)
    assert (list(map(json.loads, records)), error) == (elements, None)
    too_large = "line 1: the document is larger than 200 bytes"
    assert split(DocumentSplitter("", elements=False), content, 16) == ([], too_large)


@PIECE_SIZES
@pytest.mark.parametrize(
    ("content", "sent", "error"),
    [
        ('[1,\n {"é": tru}]', 1, "line 2, column 8: expected a value"),
        ('[{"a": 1}\n {"a": 2}]', 1, "line 2, column 2: expected a comma or a closing bracket"),
        ("[1, 2,\n]", 2, "line 2, column 1: expected a value"),
        ('[1, {"a": 1', 1, "line 1, column 12: the input ends before the document is complete"),
        ("[{}, {}\n", 2, "line 2, column 1: the input ends before the array is complete"),
        ('["a\nb"]', 0, "line 1, column 4: a string has a line break or another control character"),
        ('[{"N\\"I": NaN}]', 0, "line 1, column 11: NaN is not a JSON value"),
        ("[2026-01-31]", 0, "line 1, column 6: unexpected text after a value"),
        ('[1]\n{"a": 1}', 1, "line 2, column 1: expected an array (-f document sends any other value as one record)"),
    ],
)
def test_a_fault_has_its_place_and_follows_the_values_before_it(content: str, sent: int, error: str, size: int) -> None:
    records, message = split(DocumentSplitter("a.json, ", elements=True), content.encode(), size)
    assert (len(records), message) == (sent, f"a.json, {error}")


def test_a_broken_document_is_not_sent_as_lines() -> None:
    error = "line 3, column 8: expected a value"
    assert split(DocumentDetector(""), b'{"a": 1}\n{\n  "a": oops\n}\n') == ([b'{"a": 1}'], error)


@pytest.mark.parametrize(("takes_arrays", "expected"), [(False, [b"1", b"2"]), (True, [b"", b" [1, 2]"])])
def test_an_array_is_split_for_a_schema_of_its_elements(takes_arrays: bool, expected: list[bytes]) -> None:
    assert split(ArrayDetector("", LineSplitter(""), lambda: takes_arrays), b"\n [1, 2]\n", 1) == (expected, None)


def key_of(value: bytes, field: str, *, as_json: bool = False) -> bytes | None:
    parse = parser("auto", ProduceOptions(topic="t"), always=True)
    assert parse is not None
    record = with_key_field(parse, field, as_json=as_json)(value)
    assert record is not None
    assert record[1] == value
    return record[0]


def test_a_field_becomes_the_key() -> None:
    value = b'{"n": 1.10, "s": "\\u00e9", "none": null, "a.b": 1, "a": {"b": 2, "c": 12345678901234567890123}}'
    keys = [key_of(value, field) for field in ("n", "s", "none", "a.b", "a.c")]
    assert keys == [b"1.10", "é".encode(), None, b"1", b"12345678901234567890123"]
    assert key_of(value, "s", as_json=True) == b'"\\u00e9"'
    with pytest.raises(ValueError, match="no field 'id' for the key; the object has n, s, none"):
        key_of(value, "id")
    with pytest.raises(ValueError, match="needs a JSON object"):
        key_of(b"[1]", "id")


def test_a_key_is_found_beside_nan() -> None:
    value = b'{"mass": NaN, "id": "a", "inner": {"x": -Infinity, "n": 1.10}}'
    assert [key_of(value, "id"), key_of(value, "inner.n")] == [b"a", b"1.10"]
