"""A replay of a segment with several chunks: what the broker downloads, and what it keeps."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.tiering import FIRST_MS, Tiered, eventually, tiered
from ottla.broker.tiered.downloads import Downloads
from ottla.records.builder import build_batch
from ottla.tiering.layout import CHUNK_BYTES
from ottla.wire.errors import ErrorCode, KafkaError

VALUES = [bytes([number]) * 100_000 for number in range(250)]
SEGMENT_BYTES = sum(map(len, VALUES))


@asynccontextmanager
async def uploaded(directory: Path) -> AsyncIterator[tuple[Tiered, Downloads]]:
    """Run a broker whose partition has `VALUES` in one remote segment."""
    async with tiered(directory) as cluster:
        await cluster.create({"internal.segment.bytes": str(2 * SEGMENT_BYTES), "local.retention.bytes": "-1"})
        for value in VALUES:
            await cluster.produce(build_batch([(FIRST_MS, None, value)]))
        await cluster.alter({"local.retention.bytes": "0"})
        await eventually(lambda: cluster.replica().log.local_start_offset == len(VALUES))
        service = cluster.nodes[1].tiered
        assert service is not None
        yield cluster, service.downloads


@pytest.mark.parametrize(("max_bytes", "chunks_kept_max"), [(1 << 20, 2), (1, 12)])
async def test_each_byte_is_downloaded_once(tmp_path: Path, max_bytes: int, chunks_kept_max: int) -> None:
    async with uploaded(tmp_path) as (cluster, downloads):
        assert [record.value for record in await cluster.read(0, len(VALUES), max_bytes=max_bytes)] == VALUES
        assert SEGMENT_BYTES < downloads.downloaded_bytes < SEGMENT_BYTES + CHUNK_BYTES // 10
        assert downloads.cached_bytes <= chunks_kept_max * CHUNK_BYTES


async def test_a_consumer_that_follows_another_reads_from_the_cache(tmp_path: Path) -> None:
    async with uploaded(tmp_path) as (cluster, downloads):
        await cluster.read(0, 10)
        await cluster.read(15, len(VALUES))
        assert [record.value for record in await cluster.read(10, len(VALUES))] == VALUES[10:]
        assert downloads.downloaded_bytes < SEGMENT_BYTES + CHUNK_BYTES // 10


async def test_an_object_that_ends_between_the_chunks_of_a_download_is_corrupt(tmp_path: Path) -> None:
    async with uploaded(tmp_path) as (cluster, downloads):
        (path,) = cluster.objects("0*.log")
        path.write_bytes(path.read_bytes()[: 3 * CHUNK_BYTES])
        with pytest.raises(KafkaError) as failure:
            await cluster.read(0, len(VALUES))
        assert failure.value.code is ErrorCode.CORRUPT_MESSAGE
        assert any(f"position {3 * CHUNK_BYTES} has a wrong checksum" in message for message in downloads.damaged())
