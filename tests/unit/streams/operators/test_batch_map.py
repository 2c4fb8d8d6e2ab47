"""Functions of whole batches. Covers: streams/operators/batch_map."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest

from ottla.streams import App, Batch, Stream, TestDriver, TopologyError

NUMBERS = range(40)


def by_parity(batch: Batch) -> Batch:
    return batch.with_keys([str(number % 2) for number in batch.values])


def by_parity_in_place(batch: Batch) -> Batch:
    batch.keys[:] = by_parity(batch).keys
    return batch


def run(build: Callable[[Stream[str, int]], object], **options: Any) -> TestDriver:
    app = App("shop", "127.0.0.1:1", **options)
    build(app.stream("in", key=str, value=int))
    driver = TestDriver(app, partitions=4)
    with driver.batch():
        for number in NUMBERS:
            driver.send("in", number, key=f"key{number % 10}")
    return driver


@pytest.mark.parametrize("function", [by_parity, by_parity_in_place])
@pytest.mark.parametrize(
    "use",
    [
        lambda stream: stream.group_by_key().count(name="n"),
        lambda stream: stream.filter(bool).to_table(name="n"),
        lambda stream: stream.join(stream, max, within=1, name="n"),
    ],
)
def test_new_keys_cannot_reach_a_store_unpartitioned(function: Any, use: Callable[[Any], object]) -> None:
    with pytest.raises(TopologyError, match="map_batch has replaced a key"):
        run(lambda numbers: use(numbers.map_batch(function)), on_error="skip")


def test_new_keys_may_be_written_and_repartitioned() -> None:
    def build(numbers: Stream[str, int]) -> None:
        rekeyed = numbers.map_batch(by_parity_in_place)
        rekeyed.to("out")
        rekeyed.group_by_key(name="parity").count(name="n")
        numbers.group_by_key().count(name="original")

    driver = run(build)
    assert driver.store("n") == Counter(key for key, _ in driver.read("out", key=str)) == {"0": 20, "1": 20}
    assert driver.store("original") == {f"key{number}": 4 for number in range(10)}


def test_a_function_may_drop_records_and_retype_keys_whose_bytes_stay() -> None:
    def even_only(batch: Batch) -> Batch:
        batch = batch.without([index for index, number in enumerate(batch.values) if number % 2])
        return batch.with_keys([key.encode() for key in batch.keys])

    driver = run(lambda numbers: numbers.map_batch(even_only, key=bytes).group_by_key().count(name="n"))
    assert driver.store("n") == {b"key%d" % number: 4 for number in range(0, 10, 2)}


def test_a_repeated_call_sees_the_original_values() -> None:
    def increment(batch: Batch) -> Batch:
        for value in batch.values:
            value["n"] += 1
        return batch.with_values([100 // (value["n"] - 8) and value["n"] for value in batch.values])

    driver = run(lambda numbers: numbers.map(lambda n: {"n": n}).map_batch(increment).to("out"), on_error="skip")
    assert sorted(int(text) for _, text in driver.read("out")) == [n + 1 for n in NUMBERS if n != 7]


def test_columns_may_be_arrays() -> None:
    numpy = pytest.importorskip("numpy")

    def halve(batch: Batch) -> Batch:
        timestamps = numpy.array(batch.values).astype("datetime64[s]").astype("datetime64[ns]")
        return Batch(numpy.array(batch.keys), numpy.array(batch.values) / 2, timestamps)

    records = run(lambda numbers: numbers.map_batch(halve).to("out")).read_records("out", key=str, value=bytes)
    found = sorted((record.timestamp, record.key, float(record.value)) for record in records)
    assert found == [(1000 * number, f"key{number % 10}", number / 2) for number in NUMBERS]


@pytest.mark.parametrize(
    ("function", "error"),
    [
        (lambda batch: batch.values, TopologyError),
        (lambda batch: batch.with_values([]), TopologyError),
        (lambda batch: Batch([], [], [], offsets=batch.offsets), TopologyError),
        (lambda batch: batch.with_timestamps([-1] * len(batch)), ValueError),
    ],
)
def test_a_malformed_result_is_refused(function: Any, error: type[Exception]) -> None:
    with pytest.raises(error, match=r"must return a Batch|is negative"):
        run(lambda numbers: numbers.map_batch(function).to("out"))
