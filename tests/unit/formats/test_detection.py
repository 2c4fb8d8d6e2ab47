"""The formats that the bytes of a sample suggest. Covers: formats/detection/detector, formats/detection/keys."""

import struct
from typing import Any

import pytest

from ottla.formats.detection.detector import Detected, Name, Sampled, detect
from ottla.formats.detection.keys import WindowedKey, WindowKind, join_window, split_window
from ottla.formats.framing import FRAME_BYTES, Headers, frame

NOW = struct.pack(">q", 1_767_225_600_000)
REGISTERED = frame(1, b"abc")


def matches_schema(data: bytes, _headers: Headers) -> bool:
    return data == REGISTERED


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ([b"anna", b"erik"], ["text"]),
        ([b"anna", struct.pack(">i", 7)], ["int32"]),
        ([NOW], ["int64"]),
        ([bytes(8), struct.pack(">d", 0.1)], ["float64"]),
        ([struct.pack(">d", 0.1), NOW, NOW], ["int64"]),
        ([REGISTERED], ["registered"]),
        ([REGISTERED, frame(1, b"abd")], ["int64"]),
        ([REGISTERED, frame(1, b"damaged")], ["registered"]),
        ([frame(2, b"abcd")], ["unknown schema"]),
        ([REGISTERED + NOW], ["registered", "time"]),
        ([NOW, b"tea" + NOW], ["text", "time"]),
        ([NOW + NOW], ["int64", "time"]),
        ([b'{"id":1}' + NOW + NOW], ["json", "session"]),
        ([b"\xff\xfe" + NOW], ["binary", "time"]),
        ([b"\xff\xfe" + bytes(8)], ["binary"]),
        ([b"\xfftea" + NOW, b"\xff"], ["binary"]),
    ],
)
def test_the_most_likely_format_of_keys(keys: list[bytes], expected: list[Any]) -> None:
    assert detect("key", list(map(Sampled, keys)), matches_schema) == Detected(*expected)


@pytest.mark.parametrize("window", ["time", "session"])
@pytest.mark.parametrize("start_ms", [18_000_000, 1_767_225_600_000])
@pytest.mark.parametrize(
    ("name", "layout", "numbers"), [("int64", ">q", (171_196_701, 73_175)), ("int32", ">i", (1, 2))]
)
def test_windowed_numbers_are_numbers_although_one_matches_a_schema(
    name: Name, layout: str, numbers: tuple[int, int], start_ms: int, window: WindowKind
) -> None:
    """Any bytes are a value of the Avro schema ``"bytes"``."""
    times = struct.pack(">q", start_ms) * (2 if window == "session" else 1)
    keys = [struct.pack(layout, number) + times for number in numbers]
    found = detect("key", list(map(Sampled, keys)), lambda data, _: data[:FRAME_BYTES] == keys[0][:FRAME_BYTES])
    assert found == Detected(name, window)


def test_keys_that_end_like_a_window_are_registered_if_all_match() -> None:
    keys = [frame(1, payload + bytes(8)) for payload in (b"abc", b"abd")]
    assert detect("key", list(map(Sampled, keys)), lambda data, _: data in keys) == Detected("registered")


def test_a_key_before_a_window_is_no_number_with_another_window() -> None:
    keys = [frame(1, payload + bytes(8)) + NOW for payload in (b"abc", b"abd")]
    sample = list(map(Sampled, keys))
    assert detect("key", sample, lambda data, _: data + NOW == keys[0]) == Detected("registered", "time")
    assert detect("key", sample) == Detected("unknown schema", "time")


def test_a_value_has_no_window() -> None:
    assert detect("value", [Sampled(b"tea" + NOW)]) == Detected("binary")


def test_a_session_has_its_end_before_its_start() -> None:
    data = b"tea" + struct.pack(">qq", 9, 5)
    assert split_window(data, "session") == WindowedKey(b"tea", 5, 9)
    assert join_window(WindowedKey(b"tea", 5, 9)) == data
    with pytest.raises(ValueError, match="end before its start"):
        join_window(WindowedKey(b"tea", 9, 5))
