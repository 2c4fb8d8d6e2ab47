"""What a commit reads and writes depends on the rows that it changes, not on the size of the table."""

from collections.abc import Iterable
from itertools import count
from random import Random
from typing import Any

import pytest

from ottla.connect.api import SinkRecord
from ottla.connect.testing import SinkTester

pytest.importorskip("pyiceberg", reason="needs the iceberg extra")
from pyiceberg.io.pyarrow import PyArrowFile
from pyiceberg.types import LongType

from harness.iceberg_lake import Lake, records

UPSERT = {"iceberg.tables.upsert-mode-enabled": "true", "iceberg.tables.default-id-columns": "id"}


class Upserts:
    """Commits rows, and counts the data files that each commit reads and removes."""

    def __init__(self, lake: Lake, sink: SinkTester, monkeypatch: pytest.MonkeyPatch) -> None:
        self._lake = lake
        self._sink = sink
        self._offsets = count()
        self._opened: set[str] = set()
        open_file = PyArrowFile.open

        def counting(file: PyArrowFile, *arguments: Any, **options: Any) -> Any:
            if file.location.endswith(".parquet"):
                self._opened.add(file.location)
            return open_file(file, *arguments, **options)

        monkeypatch.setattr(PyArrowFile, "open", counting)

    def commit(self, ids: Iterable[object], version: int = 0) -> tuple[int, int]:
        """Return how many files were read, and how many were rewritten."""
        self._opened.clear()
        values = ({"id": key, "version": version} for key in ids)
        self._sink.put([SinkRecord(topic="t", value=value, offset=next(self._offsets)) for value in values])
        assert self._sink.waiting is None
        summary: Any = self._lake.table().snapshots()[-1].summary
        return len(self._opened), int(summary["deleted-data-files"] or 0)


def test_ordered_ids_are_found_by_the_bounds_of_files(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    with lake.sink(UPSERT) as sink:
        upserts = Upserts(lake, sink, monkeypatch)
        assert [upserts.commit(range(start, start + 300)) for start in range(0, 1800, 300)] == [(0, 0)] * 6
        changed = [*range(250), *range(1500, 1750)]
        assert upserts.commit(changed, version=1) == (2, 2)
    assert [row["id"] for row in lake.rows() if row["version"]] == changed
    assert lake.ids() == list(range(1800))


def test_a_file_of_random_ids_is_read_in_vain_only_once(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    random = Random(1)
    files = [[random.randbytes(16).hex() for _ in range(300)] for _ in range(6)]
    with lake.sink(UPSERT) as sink:
        upserts = Upserts(lake, sink, monkeypatch)
        assert [upserts.commit(ids) for ids in files] == [(0, 0)] + [(1, 0)] * 5
        assert upserts.commit(files[0][:10] + files[5][:10], version=1) == (2, 2)
        assert upserts.commit(files[0][:10] + files[2][:10] + files[5][:10], version=2) == (3, 3)
    assert lake.ids() == sorted(key for ids in files for key in ids)


def test_only_the_bucket_of_an_id_is_read(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    with lake.sink(UPSERT, {"iceberg.tables.default-partition-by": "bucket(id, 8)"}) as sink:
        upserts = Upserts(lake, sink, monkeypatch)
        upserts.commit(range(400))
        assert upserts.commit([200]) == (1, 1)


def test_a_large_file_of_another_writer_becomes_small_ones(lake: Lake, monkeypatch: pytest.MonkeyPatch) -> None:
    import pyarrow as pa

    monkeypatch.setattr("ottla.connect.connectors.iceberg.data_files.FILE_BYTES_MAX", 16_000)
    monkeypatch.setattr("ottla.connect.connectors.iceberg.data_files._READ_ROWS_MAX", 500)
    table = lake.create(id=LongType(), version=LongType())
    table.append(pa.table({"id": range(5000), "version": [0] * 5000}))
    with lake.sink(UPSERT) as sink:
        upserts = Upserts(lake, sink, monkeypatch)
        assert upserts.commit([2600], version=1) == (1, 1)
        assert upserts.commit([4000], version=1) == (1, 1)
    summary: Any = lake.table().snapshots()[-1].summary
    assert int(summary["deleted-records"]) <= 1500
    assert [row["id"] for row in lake.rows() if row["version"]] == [2600, 4000]
    assert lake.ids() == list(range(5000))


@pytest.mark.parametrize("updates", [False, True])
def test_manifests_are_merged(lake: Lake, updates: bool) -> None:
    threshold = {"iceberg.tables.auto-create-props.commit.manifest.min-count-to-merge": "3"}
    with lake.sink(threshold, UPSERT if updates else {}) as sink:
        for number in range(8):
            if updates:
                sink.send("t", {"id": 0})
            else:
                sink.put(records(number, number + 1))
    table = lake.table()
    assert max(len(snapshot.manifests(table.io)) for snapshot in table.snapshots()) < 3
    assert lake.ids() == ([0] if updates else list(range(8)))
