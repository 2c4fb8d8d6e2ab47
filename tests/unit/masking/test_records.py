"""Connect's secrets in the records that the console shows. Covers: console/masking."""

from __future__ import annotations

import json

import pytest

from ottla.masking.records import masked_record

PROPERTIES = {
    "connection.url": "jdbc:postgresql://db/shop?password=s3cret",
    "connection.password": "s3cret",
    "producer.override.ssl.keystore.key": "s3cret",
    "api.token": 123456,
    "tasks.max": 1,
    "topic.prefix": None,
}
SHOWN = PROPERTIES | {
    "connection.url": "jdbc:postgresql://db/shop?password=[hidden]",
    "connection.password": "[hidden]",
    "producer.override.ssl.keystore.key": "[hidden]",
    "api.token": "[hidden]",
}


@pytest.mark.parametrize(
    ("key", "stored", "shown"),
    [
        (b"connector-orders", {"properties": PROPERTIES}, {"properties": SHOWN}),
        (b"task-orders-0", {"properties": PROPERTIES}, {"properties": SHOWN}),
        (b"connector-old", {"payload": {"properties": PROPERTIES}}, {"payload": {"properties": SHOWN}}),
        (
            b"connector-typed",
            {"properties": {"pin": "1234"}, "ottla.passwords": ["pin"]},
            {"properties": {"pin": "[hidden]"}, "ottla.passwords": ["pin"]},
        ),
        (b"status-task-a-0", {"trace": "at http://me:s3cret@host"}, {"trace": "at http://me:[hidden]@host"}),
        (b"session-key", {"key": "c2VjcmV0", "algorithm": "Hmac"}, {"key": "[hidden]", "algorithm": "Hmac"}),
    ],
)
def test_secrets_are_masked_and_the_rest_stays(key: bytes, stored: object, shown: object) -> None:
    assert json.loads(masked_record(key, json.dumps(stored).encode()) or b"") == shown


@pytest.mark.parametrize("end", [b"", b'\xff"}}', b'"},"deep":' + b"[" * 100_000], ids=["cut", "Latin-1", "nested"])
def test_a_configuration_that_cannot_be_parsed_is_masked_whole(end: bytes) -> None:
    assert masked_record(b"connector-orders", b'{"properties":{"password":"s3cret' + end) == b"[hidden]"


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (None, b'{"properties": {"password": "x"}}'),
        (b"user-7", b'{"properties": {"password": "x"}}'),
        (b"connector-orders", None),
        (b"connector-orders", b'{"properties": {"topics": "a", "rate": 1.10}}'),
        (b"task-7", b"\x00\x01 water the plants"),
        (b"task-7", b'["properties"]'),
    ],
)
def test_other_records_keep_their_bytes(key: bytes | None, value: bytes | None) -> None:
    assert masked_record(key, value) == value
