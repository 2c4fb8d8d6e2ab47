"""After any history of elections, crashes and failed requests, the bucket has all that it must and no more."""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from harness.patches import patch_in_thread
from harness.tiered_histories import PARTITION, RECORD_BYTES, History
from ottla.broker.tiered.jobs import Jobs
from ottla.broker.tiered.parts import lineage_of
from ottla.records.documents import decode_document
from ottla.tiering.layout import Manifest, descriptor_key, segment_keys

pytestmark = pytest.mark.slow
SEEDS_PER_TEST = 50


@pytest.fixture(autouse=True)
def _without_threads_and_timers(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    """Leave the order of events to the seed."""

    async def call(function: Callable[..., Any], *arguments: object) -> Any:
        return function(*arguments)

    patch_in_thread(monkeypatch, asyncio, "to_thread", call)
    monkeypatch.setattr(Jobs, "_back_off", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr("ottla.runtime.slicing.SLICE_SECONDS", 3600)
    caplog.set_level(logging.ERROR, "ottla")


def assert_nothing_is_missing(history: History) -> None:
    log = history.current.log
    entries = history.current.entries
    objects = history.bucket.objects
    remote = history.metadata.get(PARTITION)
    assert log.log_start_offset <= history.allowed_start
    assert all(key in objects for segment in remote.finished for key in segment_keys(PARTITION, segment))
    assert not remote.finished or descriptor_key(PARTITION) in objects
    uploaded = b""
    for segment, start, end in remote.pieces(log.log_start_offset, lineage_of(log)):
        data = objects[segment_keys(PARTITION, segment).log]
        uploaded += data[(start - segment.start_offset) * RECORD_BYTES : (end - segment.start_offset) * RECORD_BYTES]
    rolled = entries[log.log_start_offset : log.active_segment.base_offset]
    assert uploaded.startswith(b"".join(entry.batch for entry in rolled))


def assert_nothing_is_left_over(history: History) -> None:
    """Judge the objects by their content. Only an upload that may still finish can be incomplete."""
    log = history.current.log
    objects = history.bucket.objects
    remote = history.metadata.get(PARTITION)
    retention_ms, retention_bytes = history.config.retention
    retained = {entry.batch for entry in history.current.entries[log.log_start_offset :]}
    assert not remote.deleting
    for upload in remote.uploading.values():
        assert lineage_of(log).agreed_end(upload) > max(log.log_start_offset, log.active_segment.base_offset)
    unfinished = {key for upload in remote.uploading.values() for key in segment_keys(PARTITION, upload)}
    by_segment = defaultdict(list)
    for key in objects.keys() - unfinished - {descriptor_key(PARTITION)}:
        by_segment[key.rpartition(".")[0]].append(key)
    assert by_segment or remote or not objects
    stored_bytes = sum(len(objects.get(f"{stem}.log", b"")) for stem in by_segment)
    for stem, keys in by_segment.items():
        assert len(keys) == 3, keys
        manifest = decode_document(objects[f"{stem}.json"], Manifest)
        data = objects[f"{stem}.log"]
        batches = {data[position : position + RECORD_BYTES] for position in range(0, len(data), RECORD_BYTES)}
        is_recorded = remote.is_finished(manifest.segment.segment_id)
        if is_recorded and batches & retained:
            continue
        assert not is_recorded or manifest.next_offset > log.log_start_offset, stem
        assert not 0 <= retention_ms < history.clock.now_ms() - manifest.max_timestamp, stem
        assert not 0 <= retention_bytes <= (remote.size if is_recorded else stored_bytes) - len(data), stem


async def check(directory: Path, seed: int) -> None:
    history = History(directory, seed)
    await history.run()
    try:
        assert_nothing_is_missing(history)
        assert_nothing_is_left_over(history)
        if history.config.retention_ms >= 0:
            history.clock.advance(history.config.retention_ms)
            await history.settle()
            assert history.bucket.objects == {}
            assert not history.metadata.get(PARTITION)
    finally:
        await history.close()


async def test_an_unfinished_upload_goes_if_a_partly_abandoned_segment_has_its_records(tmp_path: Path) -> None:
    await check(tmp_path, seed=200)


@pytest.mark.parametrize("block", [0, *(pytest.param(block, marks=pytest.mark.soak) for block in range(1, 20))])
async def test_the_bucket_ends_with_what_retention_allows(tmp_path: Path, block: int) -> None:
    for seed in range(block * SEEDS_PER_TEST, (block + 1) * SEEDS_PER_TEST):
        try:
            await check(tmp_path / str(seed), seed)
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
