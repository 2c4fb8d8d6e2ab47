"""Ask another broker, the coordinator of a transactional id, about partitions of its transaction (AddPartitionsToTxn
from version 4 on).

Follows Apache Kafka's ``AddPartitionsToTxnManager``. Questions that come while a request is on its way are sent
together with the next one.
"""

from collections.abc import Mapping

from ottla.broker.cluster.broker_channel import BrokerChannel, Rounds
from ottla.model import TopicPartition
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.transactions.commands import AddPartitions
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.add_partitions_to_txn_request import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)
from ottla.wire.messages.add_partitions_to_txn_response import AddPartitionsToTxnResponse

log = get_logger(__name__)

Errors = dict[TopicPartition, ErrorCode]
_Question = tuple[AddPartitions, bool]


class RemoteCoordinator:
    """The transaction coordinator on one other broker."""

    def __init__(self, node_id: int, brokers: BrokerChannel, supervisor: Supervisor) -> None:
        self._node_id = node_id
        self._brokers = brokers
        self._rounds: Rounds[str, _Question, Errors] = Rounds(
            name=f"transaction verification at {node_id}", send=self._send, supervisor=supervisor
        )

    async def ask(self, command: AddPartitions, *, verify_only: bool) -> Errors:
        """Add partitions to a transaction, or with ``verify_only`` ask whether they were added. Return the error of
        each partition. If the broker does not answer, it is NETWORK_EXCEPTION."""
        return await self._rounds.ask(command.transactional_id, (command, verify_only))

    async def _send(self, questions: Mapping[str, _Question]) -> dict[str, Errors]:
        request = AddPartitionsToTxnRequest(transactions=[_transaction(*one) for one in questions.values()])
        found: dict[str, Errors] = {}
        missing = ErrorCode.NETWORK_EXCEPTION
        try:
            response = await self._brokers.request(self._node_id, ApiKey.ADD_PARTITIONS_TO_TXN, request)
            found = _errors(response)
            if response.error_code != ErrorCode.NONE:
                missing = _overall(ErrorCode.of(response.error_code))
        except (ConnectionError, KafkaError) as error:
            log.info("transactions not verified", broker=self._node_id, reason=str(error))
        return {
            transactional_id: {key: found.get(transactional_id, {}).get(key, missing) for key in command.partitions}
            for transactional_id, (command, _) in questions.items()
        }


def _overall(code: ErrorCode) -> ErrorCode:
    """Return the error for partitions after an error of the whole request. Clients must not see that a broker lacks a
    permission."""
    return ErrorCode.INVALID_TXN_STATE if code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED else code


def _transaction(command: AddPartitions, verify_only: bool) -> AddPartitionsToTxnTransaction:
    topics: dict[str, list[int]] = {}
    for topic, index in command.partitions:
        topics.setdefault(topic, []).append(index)
    return AddPartitionsToTxnTransaction(
        transactional_id=command.transactional_id,
        producer_id=command.producer_id,
        producer_epoch=command.producer_epoch,
        verify_only=verify_only,
        topics=[AddPartitionsToTxnTopic(name=name, partitions=indexes) for name, indexes in topics.items()],
    )


def _errors(response: AddPartitionsToTxnResponse) -> dict[str, Errors]:
    return {
        one.transactional_id: {
            TopicPartition(topic.name, part.partition_index): ErrorCode.of(part.partition_error_code)
            for topic in one.topic_results
            for part in topic.results_by_partition
        }
        for one in response.results_by_transaction
    }
