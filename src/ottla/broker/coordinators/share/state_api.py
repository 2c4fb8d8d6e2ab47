"""The shape that the five APIs of the share coordinator have in common.

A request names one group and has a command for each of some partitions. The response has a result for each of them.
As in Apache Kafka, a request without a group id, or with a topic without partitions, gets no results.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec import Struct

from ottla.broker.coordinators.share.coordinator import ShareCoordinator
from ottla.broker.server.request_context import RequestContext
from ottla.net.deferred import Deferred, all_of
from ottla.shares.coordinator.commands import StateCommand
from ottla.shares.state import SharePartitionKey
from ottla.wire import DecodeError
from ottla.wire.errors import ErrorCode, KafkaError


class StateApi[DataT](Struct, frozen=True, kw_only=True):
    """The parts in which the APIs differ. The last three are the classes of the response."""

    command_of: Callable[[DataT], StateCommand]
    fields_of: Callable[[Any], dict[str, Any]] = lambda _: {}
    """Converts the answer to a command into fields of ``partition_result``."""
    response: type
    topic_result: type
    partition_result: type


class StateHandler(Struct, frozen=True, kw_only=True):
    api: StateApi[Any]
    coordinator: ShareCoordinator

    def handle(self, context: RequestContext, request: Any) -> Deferred[Any]:
        is_complete = request.group_id and all(topic.partitions for topic in request.topics)
        topics = [self._topic(request.group_id, topic) for topic in request.topics] if is_complete else []
        return all_of(topics).map(lambda results: self.api.response(results=results))

    def _topic(self, group_id: str, topic: Any) -> Deferred[Any]:
        partitions = [
            self._partition(SharePartitionKey(group_id, topic.topic_id, data.partition), data)
            for data in topic.partitions
        ]
        return all_of(partitions).map(
            lambda results: self.api.topic_result(topic_id=topic.topic_id, partitions=results)
        )

    def _partition(self, key: SharePartitionKey, data: object) -> Deferred[Any]:
        result = partial(self.api.partition_result, partition=key.partition)

        def refused(error: Exception) -> object:
            if not isinstance(error, KafkaError):
                raise error
            return result(error_code=int(error.code), error_message=error.message or error.code.description)

        try:
            answer = self.coordinator.begin(key, self.api.command_of(data))
        except DecodeError as error:
            answer = Deferred()
            answer.fail(KafkaError(ErrorCode.INVALID_REQUEST, str(error)))
        return answer.map(lambda response: result(**self.api.fields_of(response)), refused)
