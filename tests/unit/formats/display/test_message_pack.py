"""MessagePack as JSON, compared with the `msgpack` library. Covers: formats/display/message_pack and decodings."""

import json
from random import Random
from typing import Any

import pytest

from harness import seeds
from harness.displayed_records import random_document
from ottla.formats.display.decodings import decoder_for
from ottla.formats.display.rendering import Rendered


@pytest.fixture
def msgpack() -> Any:
    return pytest.importorskip("msgpack")


def shown(data: bytes) -> Rendered:
    decoder = decoder_for("msgpack")
    assert decoder is not None
    return decoder(data, 100_000)


def test_documents_of_the_library_are_the_same_json(msgpack: Any) -> None:
    rng = Random(seeds.seed())
    for _ in range(200):
        document = random_document(rng)
        assert json.loads(shown(msgpack.packb(document)).text) == document


def test_types_that_json_lacks_keep_their_values(msgpack: Any) -> None:
    value = {
        "largest": 2**64 - 1,
        "floats": [float("nan"), float("-inf"), None],
        "binary": b"\xff\x00",
        "extension": msgpack.ExtType(5, b"\1"),
        "times": [msgpack.Timestamp(1, 0), msgpack.Timestamp(1, 999_999_999), msgpack.Timestamp(-1, 1)],
        "keys": {7: 1, "7": 2, None: 3, False: 4, (1, "a"): 5},
    }
    assert shown(msgpack.packb(value)).text == (
        '{"largest":18446744073709551615,"floats":["NaN","-Infinity",null],"binary":"/wA=",'
        '"extension":{"extension":5,"base64":"AQ=="},'
        '"times":["1970-01-01T00:00:01Z","1970-01-01T00:00:01.999999999Z","1969-12-31T23:59:59.000000001Z"],'
        '"keys":{"7":1,"7":2,"null":3,"false":4,"[1,\\"a\\"]":5}}'
    )


def test_damaged_values_decode_only_if_the_library_decodes_them(msgpack: Any) -> None:
    rng = Random(seeds.seed())
    rejected = 0
    for _ in range(500):
        data = bytearray(msgpack.packb(random_document(rng)))
        data[rng.randrange(len(data))] = rng.randrange(256)
        try:
            msgpack.unpackb(data, strict_map_key=False, use_list=False, object_pairs_hook=tuple)
        except ValueError, msgpack.UnpackException:
            rejected += 1
            # The library also rejects the extension types that the specification reserves.
            result = shown(bytes(data))
            assert result.form == "undecodable" or '"extension":-' in result.text, data
    assert rejected > 100


@pytest.mark.parametrize(
    "data", [b"", b'{"a":1}', b"\x92\x01", b"\xc1", b"\xa1\xff", pytest.param(b"\x91" * 100_000, id="deep")]
)
def test_other_data_is_shown_as_undecodable(data: bytes) -> None:
    result = shown(data)
    assert result.form == "undecodable"
    assert result.text.startswith(f"not valid MessagePack: {data[:7].hex(' ')}")
