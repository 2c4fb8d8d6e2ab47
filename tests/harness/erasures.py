"""Search files for erased data, as someone with access to the disks would."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from harness.processes import wait_until
from ottla.client.sync import Admin
from ottla.records.batch import Codec
from ottla.records.compression import decompress
from ottla.wire.errors import KafkaError

SHORT_DEADLINE = {"ottla.erasure.deadline.ms": "1000"}
_BATCH = struct.Struct(">8xi4xb4xh38x")
"""The length, the format and the attributes."""


def files_with(root: Path, needles: Iterable[bytes]) -> list[str]:
    """Return the files that have one of the byte strings, also in a compressed batch at any position."""
    needles = list(needles)
    found = []
    for path in sorted(root.rglob("*")):
        with suppress(FileNotFoundError, IsADirectoryError):
            data = path.read_bytes()
            texts = [data, *_compressed_bodies(data)]
            if any(needle in text for needle in needles for text in texts):
                found.append(str(path.relative_to(root)))
    return found


def _compressed_bodies(data: bytes) -> list[bytes]:
    bodies = []
    magic_position = data.find(b"\x02", 16)
    while 0 <= magic_position <= len(data) - _BATCH.size + 16:
        start = magic_position - 16
        length, _, attributes = _BATCH.unpack_from(data, start)
        if 1 <= attributes & 7 <= 4 and _BATCH.size < 12 + length <= len(data) - start:
            with suppress(KafkaError):
                bodies.append(bytes(decompress(Codec(attributes & 7), data[start + _BATCH.size : start + 12 + length])))
        magic_position = data.find(b"\x02", magic_position + 1)
    return bodies


def wait_erased(admin: Admin, *topics: str, remaining: tuple[str, ...] = ()) -> None:
    """Wait until the replicas have nothing left of erased keys but ``remaining``."""
    for topic in topics:
        wait_until(
            lambda topic=topic: all(status.remaining in remaining for status in admin.describe_erasures(topic)),
            seconds=120,
            what=f"the erasures of {topic}",
            pause=0.05,
        )
