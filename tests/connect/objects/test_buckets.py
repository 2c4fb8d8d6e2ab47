"""One table of names and operations for every kind of bucket, both of its interfaces, and both of its callers.

Covers: runtime/buckets, runtime/object_store.
"""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from harness.faulty_s3 import faulty_s3
from harness.names import unique
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, S3Server
from harness.tiering import TOPIC, eventually, tiered
from ottla.cli.connection import Connection
from ottla.cli.tiering.restore_command import RestoreRequest, restore_topic
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.testing import SinkTester, SourceTester
from ottla.runtime.buckets.bucket import PART_BYTES, StoredObject
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.buckets.directory import DirectoryBucket
from ottla.runtime.buckets.urls import open_bucket
from ottla.runtime.object_store import ObjectChangedError, ObjectNotFoundError, ObjectStoreError, StoreLocation

KEYS = {"access_key_id": ACCESS_KEY, "secret_access_key": SECRET_KEY}
NAMES = [
    "plain",
    "a b",
    "t+0+1",
    "day=1/hour=2",
    "50%",
    "a%2Fb",
    "é/日本",
    "a#b?c&d",
    "*[x]",
    "..a",
    ".hidden",
    "n" * 240,
]
INVALID_NAMES = ["../outside", "a/../../outside", "/absolute", "a//b", "a/", ".", "a/./b", "a\0"]
SPANS = [(0, 10), (2, 5), (9, 10), (5, 99), (4, 4), (10, 12), (50, 60)]
DIGITS = b"0123456789"


class Blocking:
    """The blocking methods of a bucket, with the signatures of `Asynchronous`."""

    def __init__(self, bucket: Any) -> None:
        self.bucket = bucket

    async def put(self, name: str, *chunks: bytes) -> None:
        self.bucket.put(name, chunks, sum(map(len, chunks)), {})

    async def get(self, name: str, span: tuple[int, int] | None = None) -> bytes:
        stored = self.bucket.find(name) or StoredObject(name, 1, None)
        return self.bucket.read(stored, *(span or (0, stored.size)))

    async def names(self, directory: str) -> list[str]:
        return sorted(stored.name for stored in self.bucket.list(directory))

    async def delete(self, name: str) -> None:
        self.bucket.delete(name)


class Asynchronous:
    def __init__(self, bucket: Any) -> None:
        self.bucket = bucket

    async def put(self, name: str, *chunks: bytes) -> None:
        async def stream() -> AsyncIterator[bytes]:
            for chunk in chunks:
                yield chunk

        if len(chunks) == 1:
            await self.bucket.put_async(name, chunks[0])
        else:
            await self.bucket.put_stream_async(name, stream())

    async def get(self, name: str, span: tuple[int, int] | None = None) -> bytes:
        return bytes(await self.bucket.get_async(name, span))

    async def names(self, directory: str) -> list[str]:
        return await self.bucket.list_async(directory)

    async def delete(self, name: str) -> None:
        await self.bucket.delete_async([name])


def cloud(endpoint: str, options: dict[str, str] = KEYS, **uploads: Any) -> CloudBucket:
    location = StoreLocation(url=f"s3://{BUCKET}/{unique('bucket')}", endpoint=endpoint, options=options, retries=0)
    return CloudBucket(location, **uploads)


def folder(root: Path, **options: Any) -> closing[DirectoryBucket]:
    return closing(DirectoryBucket(root.as_uri(), root, **options))


def files_in(root: Path) -> list[str]:
    return sorted(path.relative_to(root).as_posix() for path in root.rglob("*") if path.is_file())


@pytest.fixture(params=["cloud", "shared directory", "exclusive directory"])
def bucket(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Any]:
    if request.param == "cloud":
        yield cloud(request.getfixturevalue("s3").url)
    else:
        with folder(tmp_path / "bucket", is_shared=request.param == "shared directory") as opened:
            yield opened


@pytest.fixture(params=[Blocking, Asynchronous])
def interface(request: pytest.FixtureRequest) -> Any:
    return request.param


async def test_an_object_is_put_read_replaced_copied_and_deleted(bucket: Any, interface: Any) -> None:
    store = interface(bucket)
    for name in NAMES:
        await store.put(name, b"an older and longer version")
        await store.put(name, DIGITS[:3], DIGITS[3:])
        assert [await store.get(name, span) for span in SPANS] == [DIGITS[start:end] for start, end in SPANS]
        await bucket.copy_async(name, f"copies/{name}")
        assert await store.names("") == sorted([name, f"copies/{name}"])
        await store.delete(name)
        await store.delete(name)
        assert bucket.find(name) is None
        with pytest.raises(ObjectNotFoundError, match="^" + re.escape(f"{bucket.url}/{name}: ")):
            await store.get(name)
        with pytest.raises(ObjectStoreError, match="^" + re.escape(f"{bucket.url}/{name}: ")):  # SeaweedFS says 400.
            await bucket.copy_async(name, "target")
        assert await store.get(f"copies/{name}") == DIGITS
        await store.delete(f"copies/{name}")


async def test_a_listing_has_whole_segments_in_order(bucket: Any, interface: Any) -> None:
    store = interface(bucket)
    assert await store.names("t") == []
    for name in ("t/b", "t/a/z", "t/a-1", "t/10", "t/9", "t2/a"):
        await store.put(name, b"")
    assert await store.names("t") == ["t/10", "t/9", "t/a-1", "t/a/z", "t/b"]
    assert await store.get("t/b") == b""


async def test_a_large_object_is_put_in_parts(bucket: Any, interface: Any) -> None:
    store = interface(bucket)
    await store.put("large", *(bytes([number]) * (PART_BYTES // 2) for number in range(3)))
    if isinstance(bucket, CloudBucket):
        assert "-2" in bucket.find("large").etag, "the ETag of a multipart upload ends with the number of parts"
    await bucket.copy_async("large", "copy")
    assert bucket.find("copy").size == 3 * PART_BYTES // 2
    assert await store.get("copy", (PART_BYTES - 1, PART_BYTES + 1)) == b"\1\2"


async def test_no_name_leads_out_of_the_bucket(bucket: Any, interface: Any, tmp_path: Path) -> None:
    store = interface(bucket)
    await store.put("a/source", b"x")
    (tmp_path / "outside").write_bytes(b"kept")
    for name in INVALID_NAMES:
        name = name.replace("/absolute", str(tmp_path / "outside"))  # noqa: PLW2901
        calls = [store.put(name, b"x"), store.get(name), store.names(name), store.delete(name)]
        errors = await asyncio.gather(*calls, bucket.copy_async("a/source", name), return_exceptions=True)
        assert all(type(error) is ObjectStoreError and "empty segment" in str(error) for error in errors), errors
    assert (tmp_path / "outside").read_bytes() == b"kept"
    assert await store.names("") == ["a/source"]


async def test_an_interrupted_put_leaves_the_previous_version(bucket: Any) -> None:
    def failing() -> Iterator[bytes]:
        yield b"new"
        raise EOFError

    async def hanging() -> AsyncIterator[bytes]:
        yield b"new"
        written.set()
        await asyncio.Event().wait()

    await bucket.put_async("a", b"old")
    with pytest.raises(EOFError):
        bucket.put("a", failing(), 6, {})
    written = asyncio.Event()
    upload = asyncio.create_task(bucket.put_stream_async("a", hanging()))
    await written.wait()
    assert await bucket.list_async("") == ["a"]
    upload.cancel()
    await asyncio.wait([upload])
    assert await bucket.get_async("a") == b"old"


def test_a_replaced_object_is_not_read_as_the_earlier_one(bucket: Any) -> None:
    bucket.replace("a", b"first", None)
    first = bucket.find("a")
    bucket.replace("a", b"the second", first)
    with pytest.raises(ObjectChangedError):
        bucket.read(first, 0, 5)


def test_a_conditional_put_fences_an_earlier_writer(s3: S3Server) -> None:
    bucket = cloud(s3.url)
    first = bucket.replace("a", b"1", None)
    bucket.replace("a", b"2", first)
    for stale in (None, first):
        with pytest.raises(ObjectChangedError):
            bucket.replace("a", b"3", stale)
    cloud(s3.url, conditional_writes=False).replace("a", b"3", first)


async def test_only_an_outage_is_retriable(s3: S3Server, interface: Any, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with faulty_s3(s3.url, seed=1, failure_share=1.0) as proxy, folder(tmp_path / "file", is_shared=True) as broken:
        for bucket, name, reason, is_retriable in [
            *[(cloud(proxy.stub.url), "a", "", True)] * 6,  # The proxy has several ways to fail.
            (cloud(s3.url, KEYS | {"secret_access_key": "wrong"}), "a", "403", False),
            (cloud(s3.url), "a\tb", "control character", False),
            (broken, "a", "Not a directory", False),
        ]:
            with pytest.raises(ObjectStoreError, match=f"^{re.escape(bucket.url)}/{name}: .*{reason}") as raised:
                await interface(bucket).put(name, b"x")
            assert raised.value.retriable == is_retriable
    with pytest.raises(ValueError, match="regoin"):
        open_bucket(f"s3://{BUCKET}", s3.url, KEYS | {"regoin": "eu-central-1"})


@pytest.mark.parametrize("chunks", [[b"abc"], [b"a", b"bc"]])
@pytest.mark.parametrize("is_shared", [True, False])
async def test_a_file_is_synced_before_it_gets_its_name(
    interface: Any, chunks: list[bytes], is_shared: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "bucket/t/a"
    synced = []

    def note(descriptor: int) -> None:
        status = os.fstat(descriptor)
        synced.append((status.st_ino, status.st_size, path.exists()))

    for module in ("fsync", "buckets.directory"):
        monkeypatch.setattr(f"ottla.runtime.{module}.sync_fully", note)
    with folder(tmp_path / "bucket", is_shared=is_shared) as bucket:
        await interface(bucket).put("t/a", *chunks)
    expected = [(tmp_path, False), (tmp_path / "bucket", False), (path, False), (path.parent, True)]
    assert [(inode, is_named) for inode, _, is_named in synced] == [(at.stat().st_ino, named) for at, named in expected]
    assert synced[2] == (path.stat().st_ino, 3, False)


@pytest.mark.parametrize(
    ("is_shared", "leftover", "remaining"), [(True, ".e8b7be43.ottla-partial", ["t"]), (False, "a.partial", [])]
)
async def test_the_partial_file_of_a_killed_release_is_hidden_reused_and_deleted(
    interface: Any, is_shared: bool, leftover: str, remaining: list[str], tmp_path: Path
) -> None:
    (tmp_path / "t").mkdir()
    (tmp_path / "t" / leftover).write_bytes(b"half of it")
    with folder(tmp_path, is_shared=is_shared) as bucket:
        store = interface(bucket)
        assert await store.names("t") == []
        with pytest.raises(ObjectStoreError, match="reserved"):
            await store.put(f"t/{leftover}", b"no listing would have it")
        await store.put("t/a", b"x")
        assert (files_in(tmp_path), await store.get("t/a")) == (["t/a"], b"x")
        (tmp_path / "t" / leftover).touch()
        await store.delete("t/a")
    assert [path.name for path in tmp_path.rglob("*")] == remaining


@pytest.mark.parametrize(("root_mode", "allowed"), [(None, 0o700), (0o755, 0o700), (0o2770, 0o770)])
async def test_tiered_records_are_private(root_mode: int | None, allowed: int, tmp_path: Path) -> None:
    root = tmp_path / "mount" / "bucket"
    if root_mode is not None:
        root.mkdir(parents=True)
        root.chmod(root_mode)
    umask = os.umask(0o002)
    try:
        with closing(open_bucket(root.as_uri(), "", {})) as bucket:
            await bucket.put_async("topic/0/segment", b"records")
            await bucket.create_async("owner", b"cluster")
    finally:
        os.umask(umask)
    created = [*root.rglob("*"), *([root] if root_mode is None else [])]
    assert {path.stat().st_mode & 0o777 for path in created} == {allowed, allowed & 0o666}


async def test_an_upload_that_is_deleted_meanwhile_does_not_appear_in_part(tmp_path: Path) -> None:
    async def chunks() -> AsyncIterator[bytes]:
        yield b"first"
        await bucket.delete_async(["a"])
        yield b"second"

    with folder(tmp_path, is_shared=False) as bucket, pytest.raises(ObjectNotFoundError):
        await bucket.put_stream_async("a", chunks())
    assert files_in(tmp_path) == []


async def test_a_link_does_not_lead_out_of_the_allowed_directories(interface: Any, tmp_path: Path) -> None:
    root = tmp_path / "allowed"
    root.mkdir()
    (root / "link").symlink_to(tmp_path)
    (tmp_path / "outside").write_bytes(b"kept")
    with folder(root, is_shared=True, allowed=AllowedDirectories.parse(str(root))) as bucket:
        store = interface(bucket)
        calls = [store.put("link/new/a", b"x"), store.get("link/outside"), store.delete("link/outside")]
        errors = await asyncio.gather(*calls, bucket.copy_async("link/outside", "a"), return_exceptions=True)
    assert all(type(error) is ObjectStoreError and "is outside the directories" in str(error) for error in errors)
    assert sorted(os.listdir(tmp_path)) == ["allowed", "outside"]


@pytest.mark.parametrize("kind", ["cloud", "directory"])
def test_the_connectors_write_and_read_below_every_name(kind: str, s3: S3Server, tmp_path: Path) -> None:
    store = s3.settings if kind == "cloud" else {"store.url": tmp_path.as_uri()}
    for name in NAMES:
        top = f"{unique('topics')}/{name}"
        config = store | {"topics.dir": top, "format.class": "JsonFormat"}
        with SinkTester(config | {"connector.class": "S3Sink", "topics": "t", "flush.size": "1"}) as sink:
            sink.send("t", name)
        written = f"{top}/t/partition=0/t+0+0000000000.json"
        assert s3.store().head(written) if kind == "cloud" else (tmp_path / written).exists()
        with SourceTester(config | {"connector.class": "S3Source"}) as source:
            assert [record.value for record in source.read(1)] == [name]


@pytest.mark.parametrize("kind", ["cloud", "directory"])
async def test_tiered_storage_uploads_reads_and_restores_below_an_odd_name(
    kind: str, s3: S3Server, tmp_path: Path
) -> None:
    prefix = f"{unique('tiers')}/day=1/a b+é"
    settings = {"ottla.remote.storage.url": (tmp_path / prefix).as_uri()}
    options = {}
    if kind == "cloud":
        options = KEYS
        settings = {"ottla.remote.storage.url": f"s3://{BUCKET}/{prefix}", "ottla.remote.storage.endpoint": s3.url}
        settings |= {f"rsm.config.{key.replace('_', '.')}": value for key, value in KEYS.items()}
    async with tiered(tmp_path, settings, name="lost") as cluster:
        await cluster.create()
        await cluster.fill(0, 12)
        await eventually(lambda: cluster.replica().log.local_start_offset == 10)
        await cluster.assert_readable(0, 12)
        descriptor = f"{prefix}/{TOPIC}/{cluster.replica().topic_id}/0/partition.json"
    assert s3.store().head(descriptor) if kind == "cloud" else (tmp_path / descriptor).exists()
    async with tiered(tmp_path, settings) as cluster:
        unset: dict[str, Any] = dict.fromkeys(("new_name", "topic_id", "replicas", "endpoint"))
        request = RestoreRequest(name=TOPIC, config={}, options=options, dry_run=False, **unset)
        await restore_topic(Connection(config={"bootstrap.servers": cluster.bootstrap}), request)
        await cluster.assert_readable(0, 10)
