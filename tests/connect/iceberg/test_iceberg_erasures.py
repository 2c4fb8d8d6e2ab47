"""An erasure deletes its key's row and no other, or is counted as not applied."""

import json

import pytest

from ottla.client import ConsumerRecord

pytest.importorskip("pyiceberg", reason="needs the iceberg extra")

from harness.iceberg_lake import Lake

BY_ID = {
    "iceberg.tables.upsert-mode-enabled": "true",
    "iceberg.tables.default-id-columns": "id",
    "key.converter": "StringConverter",
    "value.converter": "JsonConverter",
    "value.converter.schemas.enable": "false",
}
ONE_UNAPPLIED = {"erased keys": 1}


def events(ids: list[tuple[bytes, int]]) -> list[ConsumerRecord[bytes, bytes]]:
    values = [(key, json.dumps({"id": number, "op": "U"}).encode()) for key, number in ids]
    return [ConsumerRecord("t", 0, offset, 7, key, value) for offset, (key, value) in enumerate(values)]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("settings", [{}, {"iceberg.tables.cdc-field": "op"}])
@pytest.mark.parametrize(
    ("ids", "erased", "kept", "dropped"),
    [
        ([(b"1", 1), (b"2", 2)], b"2", [1], {}),
        ([(b"1", 1), (b"1", 2), (b"2", 3)], b"2", [1, 2, 3], ONE_UNAPPLIED),  # The orders of two customers.
        ([(b"ann", 1), (b"bob", 2)], b"ann", [1, 2], ONE_UNAPPLIED),
    ],
)
def test_an_erasure_deletes_a_row_only_if_the_ids_are_the_keys(
    lake: Lake,
    settings: dict[str, str],
    restarts: bool,
    ids: list[tuple[bytes, int]],
    erased: bytes,
    kept: list[int],
    dropped: dict[str, int],
) -> None:
    with lake.sink(BY_ID, settings) as sink:
        sink.consume(events(ids))
        sink.flush()
        if restarts:
            sink.restart()
        sink.consume([ConsumerRecord("t", 0, len(ids), 7, erased, None, (("ottla.erased", b"true"),))])
        sink.flush()
        assert sink._policy.dropped() == dropped
    assert lake.ids() == kept
