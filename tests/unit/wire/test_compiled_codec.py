"""The compiled codec gives what the generated functions give, or leaves the message to them."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

import pytest
from msgspec import Struct

from harness import seeds
from ottla.wire import DecodeError, EncodeError, codec, decode, encode, encode_segments, frame
from ottla.wire.codec import INLINE_BYTES_MAX, Gathered
from ottla.wire.frame import RequestHeader, decode_request, encode_request, encode_response, read_request_header
from ottla.wire.layouts import LAYOUTS

compiled = pytest.importorskip("ottla.wire.compiled_codec", reason="Ottla is installed as pure Python")

WRONG_VALUES = (
    None,
    -1,
    128,
    1 << 15,
    1 << 31,
    1 << 63,
    -(1 << 63) - 1,
    1.5,
    "x",
    "\ud800",
    "y" * 40_000,
    b"z",
    [],
    [None],
)


@contextmanager
def generated_only() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        for name in ("try_read", "try_write"):
            patch.setattr(codec, name, lambda *_: None)
        for name in ("try_read", "try_read_prefix", "try_write_response"):
            patch.setattr(frame, name, lambda *_: None)
        yield


def outcome(function: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    try:
        return function(*arguments, **named)
    except (DecodeError, EncodeError) as error:
        return type(error), str(error)


def assert_same(function: Callable[..., Any], *arguments: Any, **named: Any) -> None:
    with generated_only():
        expected = outcome(function, *arguments, **named)
    assert outcome(function, *arguments, **named) == expected


def structs_in(value: Any) -> Iterator[Struct]:
    if isinstance(value, Struct):
        yield value
        for name in value.__struct_fields__:
            yield from structs_in(getattr(value, name))
    elif isinstance(value, list):
        for item in value:
            yield from structs_in(item)


@pytest.fixture(params=sorted(LAYOUTS))
def messages(request: pytest.FixtureRequest, sample: Callable[..., Any], load: Callable[[str], Any]) -> list[Any]:
    """Samples of one message, each with its version."""
    cls, rng = load(request.param), Random(seeds.seed())
    versions = range(cls.LOWEST_VERSION, cls.HIGHEST_VERSION + 1)
    samples = [(sample(request.param, version, rng), version) for version in versions for _ in range(12)]
    # A deeply nested sample nearly always has a tagged field somewhere, and would not be compiled.
    for message, _ in samples[:7]:
        for struct in structs_in(message):
            struct.unknown_tagged_fields = ()
    return samples


def test_valid_messages_are_the_same_and_most_are_compiled(messages: list[Any]) -> None:
    written = read = 0
    for message, version in messages:
        assert_same(encode_segments, message, version, b"prefix")
        assert_same(encode_response, message.API_KEY, version, -7, message)
        raw = encode(message, version)
        assert_same(decode, type(message), b"xy" + raw, version, start=2)
        assert_same(decode, type(message), raw + b"\0", version)
        assert_same(decode, type(message), memoryview(raw + b"\0"), version, allow_trailing=True)
        assert_same(decode_request, type(message), b"xy" + raw + b"\0", version, 2)
        written += compiled.try_write(message, version, b"") is not None
        read += compiled.try_read(type(message), raw, version, 0, False) is not None
    # The others have tagged fields.
    assert written == read > len(messages) / 2


def test_damaged_bytes_give_the_same_message_or_error(messages: list[Any]) -> None:
    rng = Random(seeds.seed())
    for message, version in messages:
        raw = encode(message, version)
        for _ in range(8):
            damaged = bytearray(raw)
            damaged[rng.randrange(len(raw))] = rng.choice((0, 1, 2, 0x7F, 0x80, 0xFE, 0xFF))
            assert_same(decode, type(message), damaged, version, allow_trailing=True)
            assert_same(decode, type(message), raw[: rng.randrange(len(raw))], version)


def test_wrong_values_and_versions_give_the_same_bytes_or_error(messages: list[Any]) -> None:
    rng = Random(seeds.seed())
    for message, version in messages:
        for other in (version - 1, version + 1, message.LOWEST_VERSION, message.HIGHEST_VERSION):
            assert_same(encode_segments, message, other)
        for _ in range(6):
            struct = rng.choice(list(structs_in(message)))
            name = rng.choice(struct.__struct_fields__)
            before = getattr(struct, name)
            setattr(struct, name, rng.choice(WRONG_VALUES))
            assert_same(encode_segments, message, version)
            setattr(struct, name, before)


def test_request_headers_are_read_the_same_also_if_damaged(load: Callable[[str], Any]) -> None:
    rng = Random(seeds.seed())
    request = load("ProduceRequest")()
    for client_id in (None, "", "app", "caf\u00e9"):
        for version in (3, 13):
            header = RequestHeader(0, version, -(2**31), client_id)
            raw = encode_request(header, request)[4:]
            assert read_request_header(raw)[0] == header
            for position in range(len(raw)):
                damaged = bytearray(raw)
                damaged[position] = rng.choice((0, 1, 0x7F, 0x80, 0xFF))
                assert_same(read_request_header, damaged)
                assert_same(read_request_header, memoryview(raw)[:position])


class Region:
    def __len__(self) -> int:
        return 70_000


@pytest.mark.parametrize("version", [4, 11, 12, 18])
def test_large_records_and_regions_stay_segments_of_their_own(load: Callable[[str], Any], version: int) -> None:
    from ottla.wire.messages.fetch_response import FetchableTopicResponse, PartitionData

    large = bytes(INLINE_BYTES_MAX)
    contents = (large[1:], large, memoryview(large), bytearray(large), Region(), Gathered.of(large), Gathered([]), b"")
    for last in contents:
        partitions = [PartitionData(records=content) for content in (*contents, last)]
        response = load("FetchResponse")(responses=[FetchableTopicResponse(partitions=partitions)])
        assert compiled.try_write_response(response, version, 5) is not None
        assert_same(encode_response, response.API_KEY, version, 5, response)
        assert_same(encode_segments, response, version)
