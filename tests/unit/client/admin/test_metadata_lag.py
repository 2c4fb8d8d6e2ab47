"""Apache Kafka's controller confirms the creation or deletion of a topic before the brokers' metadata has it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from harness.scripted import TOPIC, TOPIC_ID, ScriptedCluster
from ottla.client import Admin, CreatedTopic, NewTopic
from ottla.client._admin import metadata_lag
from ottla.model import Uuid
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.messages.create_topics_response import CreatableTopicResult, CreateTopicsResponse
from ottla.wire.messages.delete_topics_response import DeletableTopicResult, DeleteTopicsResponse
from ottla.wire.messages.metadata_response import MetadataResponseTopic

LISTED = MetadataResponseTopic(name=TOPIC, topic_id=TOPIC_ID)
NAMESAKE = MetadataResponseTopic(name=TOPIC, topic_id=Uuid(b"scripted-topic-2"))
MISSING = MetadataResponseTopic(name=TOPIC, error_code=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
DENIED = MetadataResponseTopic(name=TOPIC, error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def lagging(*answers: MetadataResponseTopic | None, code: ErrorCode = ErrorCode.NONE) -> ScriptedCluster:
    """The broker describes the topic with each answer in turn, and then repeats the last. None is no answer."""
    cluster = ScriptedCluster()
    metadata = cluster.handlers[ApiKey.METADATA]
    topic_id = TOPIC_ID if code is ErrorCode.NONE else Uuid.ZERO

    def describe(node: int, request: Any) -> Any:
        response = metadata(node, request)
        if request.topics:
            response.topics = [answers[min(lookups(cluster), len(answers)) - 1]]
        return None if None in response.topics else response

    cluster.handlers[ApiKey.METADATA] = describe
    cluster.handlers[ApiKey.CREATE_TOPICS] = lambda _node, _request: CreateTopicsResponse(
        topics=[CreatableTopicResult(name=TOPIC, topic_id=topic_id, error_code=code)]
    )
    cluster.handlers[ApiKey.DELETE_TOPICS] = lambda _node, _request: DeleteTopicsResponse(
        responses=[DeletableTopicResult(name=TOPIC, topic_id=topic_id, error_code=code)]
    )
    return cluster


def lookups(cluster: ScriptedCluster) -> int:
    return sum(1 for request in cluster.asked(ApiKey.METADATA) if request.topics)


def administer(cluster: ScriptedCluster, call: Callable[[Admin], Awaitable[Any]]) -> Any:
    async def main() -> Any:
        async with cluster, Admin(cluster.bootstrap) as admin:
            return await call(admin)

    return asyncio.run(asyncio.wait_for(main(), 30))


@pytest.mark.parametrize("code", [ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION])
def test_a_deleted_topic_is_not_found_afterwards(code: ErrorCode) -> None:
    async def delete_and_find(admin: Admin) -> object:
        await admin.delete_topics([TOPIC])
        return await admin.find_topics([TOPIC])

    cluster = lagging(LISTED, LISTED, MISSING, code=code)
    assert administer(cluster, delete_and_find) == {}
    assert not any(request.allow_auto_topic_creation for request in cluster.asked(ApiKey.METADATA))


@pytest.mark.parametrize("code", [ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS])
def test_a_created_topic_is_found_afterwards(code: ErrorCode) -> None:
    async def create_and_find(admin: Admin) -> object:
        await admin.create_topics([NewTopic(TOPIC, 1)])
        return list(await admin.find_topics([TOPIC]))

    assert administer(lagging(MISSING, MISSING, LISTED, code=code), create_and_find) == [TOPIC]


def test_a_created_topic_is_not_mistaken_for_an_earlier_one_of_its_name() -> None:
    cluster = lagging(NAMESAKE, MISSING, LISTED)
    administer(cluster, lambda admin: admin.create_topic(TOPIC))
    assert lookups(cluster) == 3


def test_a_deletion_does_not_wait_for_a_topic_that_a_producer_has_created_again() -> None:
    cluster = lagging(LISTED, NAMESAKE)
    assert administer(cluster, lambda admin: admin.delete_topics([TOPIC])) == {TOPIC: None}
    assert lookups(cluster) == 2


def test_a_user_who_may_not_describe_the_topic_does_not_wait() -> None:
    cluster = lagging(DENIED)
    assert isinstance(administer(cluster, lambda admin: admin.create_topic(TOPIC)), CreatedTopic)
    assert lookups(cluster) == 1


def test_nothing_is_looked_up_after_a_validation_or_a_refusal() -> None:
    validated, refused = lagging(MISSING), lagging(LISTED, code=ErrorCode.TOPIC_DELETION_DISABLED)
    administer(validated, lambda admin: admin.create_topic(TOPIC, validate_only=True))
    administer(refused, lambda admin: admin.delete_topics([TOPIC]))
    assert (lookups(validated), lookups(refused)) == (0, 0)


@pytest.mark.parametrize("answer", [LISTED, None], ids=["stale", "silent"])
def test_a_deletion_is_reported_although_the_broker_never_shows_it(
    answer: MetadataResponseTopic | None, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(metadata_lag, "WAIT_SECONDS", 0.1)
    assert administer(lagging(answer), lambda admin: admin.delete_topics([TOPIC])) == {TOPIC: None}
    assert f"created or deleted: {TOPIC}" in caplog.text
