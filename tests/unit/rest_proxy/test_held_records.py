"""What an instance may commit. Covers: rest_proxy/consumers/held_records, rest_proxy/consumers/options."""

import pytest

from ottla.client import ConsumerRecord, TopicPartition
from ottla.rest_proxy.consumers.held_records import RECORDS_MAX, HeldRecords, Record
from ottla.rest_proxy.consumers.options import parse_options
from ottla.services.http import HttpError

A, B = TopicPartition("t", 0), TopicPartition("t", 1)


def record(partition: TopicPartition, offset: int, size: int = 10) -> Record:
    return ConsumerRecord(partition.topic, partition.partition, offset, 0, None, b"x" * size)


def holding(*records: Record) -> HeldRecords:
    held = HeldRecords()
    held.add(records)
    return held


def test_offsets_pass_a_response_only_when_it_is_confirmed() -> None:
    held = holding(record(A, 3), record(B, 7), record(A, 5))
    positions = {A: 8, B: 9}
    held.mark_sent(held.next_response(20))
    assert held.confirmed_offsets(positions) == {A: 3, B: 7}
    held.confirm()
    assert held.confirmed_offsets(positions) == {A: 5, B: 9}


def test_a_response_that_was_not_written_or_was_lost_is_returned_again() -> None:
    records = [record(A, 0), record(A, 1), record(A, 2)]
    held = holding(*records)
    assert held.next_response(20) == records[:2]
    held.confirm()
    held.mark_sent(held.next_response(20))
    assert held.next_response(100) == records[2:]
    held.resend()
    assert held.next_response(100) == records


def test_a_response_has_one_record_of_any_size_and_a_bounded_number_of_empty_ones() -> None:
    assert len(holding(record(A, 0, 500), record(A, 1)).next_response(0)) == 1
    empty = holding(*(record(A, offset, 0) for offset in range(RECORDS_MAX + 1)))
    assert empty.has(1)
    assert len(empty.next_response(1)) == RECORDS_MAX
    assert not HeldRecords().has(-1)


def test_a_response_that_is_written_after_a_seek_does_not_take_the_records_fetched_again() -> None:
    held = holding(record(A, 0), record(B, 0))
    response = held.next_response(100)
    held.drop({A})
    held.add([record(A, 0)])
    held.mark_sent(response)
    assert held.next_response(100) == [record(A, 0)]


def test_options_may_be_strings_and_have_the_values_of_v1() -> None:
    given = {"format": "AVRO", "auto.offset.reset": "smallest", "auto.commit.enable": "false", "fetch.min.bytes": "9"}
    options = parse_options({**given, "name": None})
    assert (options.format, options.bytes_min) == ("avro", 9)
    assert options.consumer_config() == {"auto.offset.reset": "earliest", "enable.auto.commit": False}


def test_the_shorter_timeout_applies() -> None:
    limited = parse_options({"consumer.request.timeout.ms": "3000"})
    assert [limited.wait_seconds(given, 1000) for given in (None, 2000, 9000)] == [3, 2, 3]
    assert [parse_options({}).wait_seconds(given, 1000) for given in (None, 0, 9000)] == [1, 0, 9]


@pytest.mark.parametrize(
    "body",
    [{"enable.auto.commit": False}, {"format": "xml"}, {"name": ".."}, {"name": ""}, {"name": "a", "id": "b"}],
    ids=str,
)
def test_other_options_are_refused(body: dict[str, object]) -> None:
    with pytest.raises(HttpError) as refused:
        parse_options(body)
    assert (refused.value.status, refused.value.code) == (422, 42204)
