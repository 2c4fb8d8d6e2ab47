"""The rules of producing. Covers: rest_proxy/produce, rest_proxy/buffer and rest_proxy/settings."""

import json
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ottla.client import (
    BatchRejectedError,
    BufferExhaustedError,
    ErrorCode,
    InvalidRecordError,
    KafkaTimeoutError,
    OutcomeUnknownError,
    ProducerRecord,
    RecordMetadata,
)
from ottla.rest_proxy.buffer import RequestBuffer
from ottla.rest_proxy.errors import Code
from ottla.rest_proxy.produce.documents import ObjectSplitter
from ottla.rest_proxy.produce.envelope import response_to
from ottla.rest_proxy.produce.sending import record_error, resendable
from ottla.rest_proxy.settings import rest_settings
from ottla.services.http import HttpError

STORED = RecordMetadata("t", 0, 7, 0)
REJECTED = BatchRejectedError(ErrorCode.INVALID_RECORD, "because of another")
UNKNOWN = OutcomeUnknownError(ErrorCode.REQUEST_TIMED_OUT, "not known")
TEXTS = st.text('{}"\\ aé\n', max_size=6)
OBJECTS = st.dictionaries(
    TEXTS, st.recursive(TEXTS, lambda inner: st.lists(inner) | st.dictionaries(TEXTS, inner), max_leaves=4), max_size=3
)


@given(st.lists(OBJECTS, max_size=4), st.sampled_from(["", " ", "\r\n"]), st.data())
def test_objects_are_split_wherever_the_chunks_end(objects: list[Any], gap: str, data: st.DataObject) -> None:
    stream = "".join(json.dumps(one, ensure_ascii=False) + gap for one in objects).encode()
    cuts = data.draw(st.just(range(len(stream))) | st.lists(st.integers(0, len(stream))).map(sorted))
    splitter = ObjectSplitter()
    found = [part for start, stop in pairwise([0, *cuts, len(stream)]) for part in splitter.feed(stream[start:stop])]
    assert ([json.loads(part) for part in found], splitter.pending) == (objects, 0)


@pytest.mark.parametrize(
    ("key", "partition", "later", "is_resent"),
    [
        (b"other", None, STORED, True),
        (None, None, STORED, True),
        (b"k", None, STORED, False),
        (b"k", None, UNKNOWN, False),
        (b"k", None, InvalidRecordError(ErrorCode.INVALID_RECORD), True),
        (None, 0, STORED, False),
        (None, 1, STORED, True),
    ],
)
def test_a_record_is_sent_again_unless_that_changes_an_order(
    key: bytes | None, partition: int | None, later: Any, is_resent: bool
) -> None:
    records = [ProducerRecord("t", key=key, partition=partition), ProducerRecord("t", key=b"k")]
    assert resendable(records, [REJECTED, later]) == ([0] if is_resent else [])


@pytest.mark.parametrize("kind", [KafkaTimeoutError, BufferExhaustedError, BatchRejectedError])
def test_a_temporary_error_without_doubt_says_that_nothing_was_written(kind: Any) -> None:
    assert record_error(kind(ErrorCode.REQUEST_TIMED_OUT)).code == Code.NOT_WRITTEN


def test_the_status_of_a_list_hides_no_failure_and_no_doubt() -> None:
    invalid, unknown = HttpError(422, "invalid"), record_error(UNKNOWN)
    lists: list[list[Any]] = [[STORED, STORED], [STORED, invalid], [invalid, invalid], [invalid, unknown]]
    assert [response_to(results, None, None)[0] for results in lists] == [200, 207, 422, 504]


def test_one_user_leaves_room_in_the_buffer_and_a_lease_returns_all() -> None:
    buffer = RequestBuffer(100)
    with buffer.lease("ann") as ann, buffer.lease("ann") as again, buffer.lease("bob") as bob:
        ann.take(50)
        with pytest.raises(HttpError, match="nothing was written"):
            again.take(1)
        bob.take(25)
    with buffer.lease(None) as anyone:
        anyone.take(100)
        with pytest.raises(HttpError, match="send several"):
            anyone.check(1)
    assert buffer.used == 0


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("producer.acks=1", "acks=all"),
        ("acks=0", "acks=all"),
        ("producer.enable.idempotence=false", "idempotence"),
        ("producer.retries=0", "retries"),
        ("producer.max.in.flight.requests.per.connection=6", "in flight"),
        ("producer.transactional.id=t", "transactional.id"),
        ("producer.sasl.username=other", "client.sasl.username"),
        ("producer.linger=1", "unknown setting"),
        ("request.max.byte=2000", "did you mean request.max.bytes"),
        ("request.max.bytes=20000000", "request.buffer.bytes: the minimum is twice"),
    ],
)
def test_a_setting_that_would_weaken_a_response_or_have_no_effect_is_refused(setting: str, reason: str) -> None:
    key, value = setting.split("=")
    with pytest.raises(ValueError, match=reason):
        rest_settings({"bootstrap.servers": "127.0.0.1:1", key: value})


def test_confluents_prefixes_reach_the_clients() -> None:
    given = {"client.security.protocol": "SSL", "client.id": "own", "linger.ms": "3", "producer.batch.size": "9"}
    settings = rest_settings({"bootstrap.servers": "127.0.0.1:1", **given})
    assert settings.clients.items() >= {"security.protocol": "SSL", "client.id": "own", "linger.ms": "3"}.items()
    assert (settings.producer["batch.size"], "linger.ms" in settings.producer) == ("9", False)
