"""Keys that begin like the id of a schema which the user may not read."""

import asyncio
from unittest.mock import Mock

import pytest

from ottla.formats.detection.detector import Sampled
from ottla.formats.registry_client import RegistryClientError
from ottla.rest_proxy.decoding import Decoder
from ottla.rest_proxy.media_types import Format


async def read_key(key: bytes, status: int) -> bytes:
    registry = Mock(**{"schema.side_effect": RegistryClientError("refused", status, status)})
    decoder = Decoder(registry, asyncio.to_thread)
    detected = await decoder.detect_keys("t", [Sampled(key)])
    return bytes(await decoder.key(Format.AVRO, "t", key, (), detected))


async def test_a_number_is_read() -> None:
    assert await read_key((2**24).to_bytes(8), 403) == b'"16777216"'


@pytest.mark.parametrize(("key", "status"), [(b"\0\0\0\0\1\x0aorder", 403), ((2**24).to_bytes(8), 503)])
async def test_a_key_with_a_schema_fails_and_so_does_an_outage(key: bytes, status: int) -> None:
    with pytest.raises(RegistryClientError):
        await read_key(key, status)
