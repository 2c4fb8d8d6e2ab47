"""Encode and decode the records of ``__share_group_state`` for the driver of share shards."""

from ottla.shares.coordinator.records import ShareRecord, decode_record, encode_record


class ShareCodec:
    """``MachineCodec`` of share shards. The log has no transactions."""

    def encode(self, record: ShareRecord, /) -> tuple[bytes, bytes | None]:
        return encode_record(record)

    def decode(self, key: bytes, value: bytes | None, producer_id: int, /) -> ShareRecord | None:
        return decode_record(key, value)

    def decode_marker(self, producer_id: int, committed: bool, /) -> ShareRecord | None:
        return None
