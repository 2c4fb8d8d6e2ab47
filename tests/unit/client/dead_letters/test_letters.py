"""What is read from the dead letters of each writer."""

from __future__ import annotations

from ottla.client import ConsumerRecord
from ottla.client._dead_letters.letters import letter_of, redriven_headers, with_source_record
from ottla.model.delays import Retry, retry_topic, wrap_retry

OWN = (("trace", b"7"),)


def letter(prefix: str, facts: dict[str, str], own: tuple[tuple[str, bytes | None], ...] = OWN) -> ConsumerRecord:
    headers = (*own, *((prefix + name, text.encode()) for name, text in facts.items()))
    return ConsumerRecord("dlq.jobs", 0, 9, 5000, None, b"job" if own else None, headers)


def test_the_dead_letters_of_connect_and_streams_have_their_source_and_error() -> None:
    position = {"topic": "jobs", "partition": "1", "offset": "4"}
    connect = letter("__connect.errors.", {**position, "exception.class.name": "E", "exception.message": "bad"})
    streams = letter("__streams.errors.", {**position, "exception": "E", "message": "bad"})
    for read in map(letter_of, (connect, streams)):
        assert (str(read.source), read.source_offset, read.error, read.headers) == ("jobs-1", 4, "E: bad", OWN)


def test_any_record_can_be_listed() -> None:
    read = letter_of(letter("__dlq.errors.", {"topic": "jobs", "partition": "-1", "offset": "9" * 30}))
    assert (read.source, read.error, read.value) == (None, None, b"job")


def test_a_retry_that_the_broker_gave_up_names_the_original_job() -> None:
    retry = Retry(topic="jobs", partition=1, offset=4, timestamp=1000, attempts=2, tries=3)
    facts = {"topic": retry_topic("g", "jobs"), "partition": "0", "offset": "0", "delivery.count": "5"}
    read = letter_of(letter("__dlq.errors.", facts, wrap_retry(OWN, retry)))
    assert (str(read.source), read.source_offset, read.attempts) == ("jobs-1", 4, 8)
    assert redriven_headers(read) == (*OWN, ("ottla.redriven.from", b"dlq.jobs:0:9"))


def test_another_record_at_the_source_offset_is_not_taken_for_the_job() -> None:
    position = {"topic": "jobs", "partition": "1", "offset": "4"}
    brokers = letter_of(letter("__dlq.errors.", position, ()))
    workers = letter_of(letter("__dlq.errors.", {**position, "timestamp": "1000"}, ()))
    for read, timestamp, value in ((brokers, 4000, b"job"), (brokers, 6000, None), (workers, 4000, None)):
        completed = with_source_record(read, ConsumerRecord("jobs", 1, 4, timestamp, None, b"job"))
        assert (completed.value, completed.missing is None) == (value, value is not None)
