"""The objects of a backup in a directory: what is read back, and what is refused by name."""

import asyncio
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from msgspec import Struct
from msgspec.structs import replace

from harness.http_stub import Reply, http_stub
from ottla.backup.errors import BackupError, DamageError
from ottla.backup.layout import Entry, Slice, entry_name
from ottla.backup.store import BackupStore, neighbours, open_store
from ottla.records.crc import crc32c
from ottla.records.documents import encode_document
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.buckets.directory import DirectoryBucket
from ottla.runtime.object_store import NotImplementedByStoreError, StoreLocation


@pytest.fixture
def store(tmp_path: Path) -> Iterator[BackupStore]:
    with closing(open_store(str(tmp_path))) as opened:
        yield opened


@pytest.mark.parametrize("location", ["s3:/bucket/nightly", "S3:bucket", "gs//bucket", "az:/container", "file:/mnt/a"])
def test_a_mistyped_url_is_not_taken_for_a_directory(location: str) -> None:
    with pytest.raises(ValueError, match="is not a URL"):
        open_store(location)


@pytest.mark.parametrize("location", ["s3", "s3/nightly", "./s3:/bucket", "backup-02:00"])
def test_a_directory_may_resemble_a_url(location: str) -> None:
    with closing(open_store(location)) as store:
        assert store.url == Path(location).absolute().as_uri()


def piece(start: int, end: int, data: bytes = b"", position: int = 0) -> Slice:
    return Slice(
        log_id=7, start_offset=start, end_offset=end, chunk="c", position=position, size=len(data), crc32c=crc32c(data)
    )


def entry(number: int, *slices: Slice) -> Entry:
    return Entry(number=number, cluster_id="one", is_base=number == 1, slices=slices)


async def test_slices_must_cover_a_range(store: BackupStore) -> None:
    await store.append_entry(entry(1, piece(0, 10)))
    await store.append_entry(entry(2, piece(10, 20), piece(25, 30)))
    journal = await store.read_journal()
    assert journal.slices(7, 5, 11) == [piece(0, 10), piece(10, 20)]
    assert journal.slices(7, 10, 20) == [piece(10, 20)]
    assert journal.slices(8, 3, 3) == []
    with pytest.raises(DamageError, match="lacks offsets 20 to 24 of log 7"):
        journal.slices(7, 0, 30)
    with pytest.raises(DamageError, match="lacks offsets 30 to 30 of log 7"):
        journal.slices(7, 25, 31)


async def test_neighbouring_slices_are_read_together_and_checked(store: BackupStore, tmp_path: Path) -> None:
    slices = [piece(0, 1, b"abc"), piece(1, 2, b"fg", 5), piece(2, 3, b"de", 3)]
    await store.put_chunk("c", b"abcdefg")
    assert list(neighbours(slices)) == [slices[:2], slices[2:]]
    assert [bytes(data) async for _, data in store.read_slices(slices)] == [b"abc", b"fg", b"de"]
    (tmp_path / "chunks/c").write_bytes(b"abXdef")
    with pytest.raises(DamageError, match=r"chunks/c is damaged: .* wrong checksum"):
        await store.read_slice(slices[0])
    with pytest.raises(DamageError, match=r"chunks/c is damaged: .* truncated"):
        await store.read_slice(slices[1])
    await store.delete("chunks/c")
    with pytest.raises(DamageError, match="chunks/c is missing"):
        await store.read_slice(slices[2])


@pytest.mark.parametrize("lost", [1, 2])
async def test_a_missing_entry_is_named(store: BackupStore, lost: int) -> None:
    for number in (1, 2, 3):
        await store.append_entry(entry(number))
    await store.delete(entry_name(lost))
    with pytest.raises(DamageError, match=f"{entry_name(lost)} is missing"):
        await store.read_journal()
    assert list((await store.read_journal(skip_damaged=True)).damaged_entries) == [lost]


async def test_an_entry_of_a_later_release_is_not_called_damaged(store: BackupStore, tmp_path: Path) -> None:
    class Later(Struct):
        version: int = 3

    (tmp_path / "journal").mkdir()
    (tmp_path / entry_name(1)).write_bytes(encode_document(Later()))
    with pytest.raises(BackupError, match="has version 3; this release reads up to 2"):
        await store.read_journal(skip_damaged=True)


async def test_one_writer_gets_each_number(store: BackupStore, tmp_path: Path) -> None:
    rivals = [replace(entry(1), entry_id=str(writer)) for writer in range(8)]
    outcomes = await asyncio.gather(*map(store.append_entry, rivals))
    assert outcomes.count(True) == 1
    winner = rivals[outcomes.index(True)]
    assert await store.read_entry(1) == winner
    assert await store.append_entry(winner), "a retry after a lost response"
    assert [file.stat().st_mode & 0o777 for file in (tmp_path / "journal").iterdir()] == [0o600]


@pytest.mark.parametrize("conditions", ["ignored", "refused"])
async def test_a_second_writer_is_noticed_without_conditional_puts(
    store: BackupStore, monkeypatch: pytest.MonkeyPatch, conditions: str
) -> None:
    async def refuse(*_: object) -> None:
        raise NotImplementedByStoreError("501 Not Implemented")

    def written_by(writer: str, number: int) -> Entry:
        return replace(entry(number), entry_id=f"{writer}{number}", previous_id=f"{writer}{number - 1}" * (number > 1))

    monkeypatch.setattr(
        DirectoryBucket, "create_async", refuse if conditions == "refused" else DirectoryBucket.put_async
    )
    assert await store.append_entry(written_by("a", 1))
    assert not await store.append_entry(written_by("b", 1))
    assert await store.append_entry(written_by("a", 2))
    # The other writer has looked before this one wrote, and its put arrives late.
    await store.put_document(entry_name(2), replace(written_by("b", 2), previous_id="a1"))
    assert not await store.append_entry(written_by("a", 3))
    assert await store.append_entry(written_by("b", 3))
    await store.put_document(entry_name(2), written_by("a", 2))
    with pytest.raises(DamageError, match=f"{entry_name(2)} was replaced by another"):
        await store.read_journal()


async def test_a_number_that_a_prune_has_freed_is_not_taken_for_the_newest(store: BackupStore) -> None:
    await store.append_entry(replace(entry(5), is_base=True))
    assert not await store.append_entry(entry(3))
    assert [summary.number for summary in (await store.read_journal()).entries] == [5]


@pytest.mark.slow
@pytest.mark.parametrize("option", [{}, {"conditional_put": "disabled"}])
async def test_a_bucket_without_conditional_puts_is_told_from_other_failures(option: dict[str, str]) -> None:
    pytest.importorskip("obstore")
    keys = {"access_key_id": "test", "secret_access_key": "test", "region": "us-east-1"}
    with http_stub(Reply(501)) as server:
        bucket = CloudBucket(StoreLocation(url="s3://bucket", endpoint=server.url, options=keys | option, retries=0))
        with pytest.raises(NotImplementedByStoreError):
            await bucket.create_async("entry", b"")
