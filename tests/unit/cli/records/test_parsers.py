"""Lines as records: separators, blank lines, JSON that is a record and JSON that is not."""

from __future__ import annotations

import json

import pytest

from ottla.cli.options import Failure
from ottla.cli.records.lines import Chunk
from ottla.cli.records.ndjson import InputRecord, NotARecord, decode_line
from ottla.cli.records.parsers import Parse, ProduceOptions, parser, quoted, read_chunk, read_separator, split


def make(form: str, **options: object) -> Parse:
    parse = parser(form, ProduceOptions(topic="t", headers=(("h", b"1"),), **options))  # type: ignore[arg-type]
    assert parse is not None
    return parse


@pytest.mark.parametrize(
    ("typed", "separator"),
    [
        ("±", "±".encode()),
        ("→→", "→→".encode()),
        ("::", b"::"),
        ("\\t", b"\t"),
        ("\t", b"\t"),
        ("\\0", b"\0"),
        ("\\001", b"\1"),
        ("\\u0001", b"\1"),
        ("\\u00b1", "±".encode()),
        ("\\xb1", b"\xb1"),
        ("\\\\x41", b"\\x41"),
        ("\\", b"\\"),
        ("\\q", b"\\q"),
        ("", b""),
    ],
)
def test_separators_as_people_type_them(typed: str, separator: bytes) -> None:
    assert read_separator(typed) == separator


def test_keys_end_at_the_first_separator_and_blank_lines_hold_no_record() -> None:
    assert split("a±b±c".encode(), "±".encode()) == (b"a", "b±c".encode())
    assert split(b"\t", b"\t") == (b"", b"")
    assert (split(b"", b","), split(b"  ", b",")) == (None, None)
    with pytest.raises(ValueError, match=r"no key separator '\\t' in 'a b'"):
        split(b"a b", b"\t")


@pytest.mark.parametrize("form", ["%k:%v", "json", "JSON"])
def test_blank_lines_are_left_out_where_a_line_has_several_fields(form: str) -> None:
    assert read_chunk(Chunk([b"", b"  "], 3, "", 0), make(form)) == {}
    assert read_chunk(Chunk([b"", b" "], 3, "", 0), make("lines", separator=b":")) == {}


def test_a_blank_line_is_an_empty_record_where_a_line_is_a_value() -> None:
    for form in ("lines", "%v"):
        assert [record[1] for record in read_chunk(Chunk([b"", b"x"], 3, "", 0), make(form)).values()] == [b"", b"x"]


def test_a_wrong_line_is_named_with_its_file_and_number() -> None:
    with pytest.raises(Failure, match=r"^a.csv, line 12: not of the form"):
        read_chunk(Chunk([b"k:v", b"x"], 6, "a.csv, ", 10), make("%k:%v"))


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ({"id": 1, "name": "ann"}, "a record needs the field `value`; this object has `id`, `name`"),
        ({"key": "a", "vaule": "b"}, "this object has `key`, `vaule`"),
        ({"key": "a"}, "this object has `key`"),
        ({}, "this object has none"),
        ({"value": "x", "id": 1}, "unknown record field `id`"),
        ({"value": {"a": 1}}, "a key or value is a string, null or"),
        ([{"value": "x"}], "not a JSON object"),
        (3, "not a JSON object"),
        ({"payload": 3}, "kcat"),
    ],
)
def test_json_that_is_no_record_is_refused(line: object, cause: str) -> None:
    with pytest.raises(NotARecord, match=cause):
        decode_line(json.dumps(line).encode())


@pytest.mark.parametrize(
    ("line", "cause"),
    [(b"{", "jq -c"), (b"[", "jq -c"), (b'{"value":"\xe4"}', "iconv"), (b'{"value":"x"},', "trailing")],
)
def test_lines_that_are_no_json_say_what_would_help(line: bytes, cause: str) -> None:
    with pytest.raises(ValueError, match=cause):
        decode_line(line)


def test_what_kcat_prints_is_read() -> None:
    line = {"topic": "t", "partition": 1, "offset": 7, "tstype": "create", "ts": 5, "broker": 0}
    sent = {**line, "headers": ["a", "1", "b", None], "key": "k", "payload": "v"}
    assert decode_line(json.dumps(sent).encode()) == InputRecord(1, 5, b"k", b"v", (("a", b"1"), ("b", None)))
    deleted = {**line, "key": "k", "payload": None}
    assert decode_line(json.dumps(deleted).encode()) == InputRecord(1, 5, b"k", None, ())


def test_bytes_are_quoted_as_people_know_them() -> None:
    assert quoted("ä\t\0".encode() + b"\xff") == r"'ä\t\x00\xff'"
