"""Send commands to the share coordinators on other brokers.

Commands that come while a round is on its way are sent with the next one, in one request for each API and group.
"""

import asyncio
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, NamedTuple, assert_never

from ottla.broker.cluster.broker_channel import BrokerChannel, Rounds
from ottla.model import Uuid
from ottla.runtime.supervisor import Supervisor
from ottla.shares.coordinator.commands import DONE, Delete, Initialize, Read, ReadSummary, StateCommand
from ottla.shares.coordinator.records import batch_messages, batches_of
from ottla.shares.state import SharePartitionKey, ShareState, StateSummary, StateUpdate
from ottla.wire import DecodeError
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import delete_share_group_state_request as delete
from ottla.wire.messages import initialize_share_group_state_request as initialize
from ottla.wire.messages import read_share_group_state_request as read
from ottla.wire.messages import read_share_group_state_summary_request as summary
from ottla.wire.messages import write_share_group_state_request as write
from ottla.wire.share_losses import decode_losses, encode_losses

type Commands = Mapping[SharePartitionKey, StateCommand]
type Outcomes = dict[SharePartitionKey, object]
"""The response to each command, or its ``KafkaError``."""


class _Schema(NamedTuple):
    request: type
    topic: type


_SCHEMAS: Final[Mapping[type, _Schema]] = {
    Initialize: _Schema(initialize.InitializeShareGroupStateRequest, initialize.InitializeStateData),
    Read: _Schema(read.ReadShareGroupStateRequest, read.ReadStateData),
    StateUpdate: _Schema(write.WriteShareGroupStateRequest, write.WriteStateData),
    Delete: _Schema(delete.DeleteShareGroupStateRequest, delete.DeleteStateData),
    ReadSummary: _Schema(summary.ReadShareGroupStateSummaryRequest, summary.ReadStateSummaryData),
}


class RemoteCoordinators:
    """The share coordinators of the other brokers."""

    def __init__(self, brokers: BrokerChannel, supervisor: Supervisor) -> None:
        self._brokers = brokers
        self._supervisor = supervisor
        self._rounds: dict[int, Rounds[SharePartitionKey, StateCommand, object]] = {}

    async def ask(self, node_id: int, key: SharePartitionKey, command: StateCommand) -> object:
        """Return the response or the ``KafkaError``: COORDINATOR_NOT_AVAILABLE if the broker does not answer."""
        if node_id not in self._rounds:
            send = partial(self._send_round, node_id)
            self._rounds[node_id] = Rounds(name=f"share state at {node_id}", send=send, supervisor=self._supervisor)
        return await self._rounds[node_id].ask(key, command)

    async def _send_round(self, node_id: int, commands: Commands) -> Outcomes:
        requests: dict[tuple[type, str], dict[SharePartitionKey, StateCommand]] = defaultdict(dict)
        for key, command in commands.items():
            requests[type(command), key.group_id][key] = command
        answered = await asyncio.gather(*(self._send(node_id, request) for request in requests.values()))
        return {key: outcome for outcomes in answered for key, outcome in outcomes.items()}

    async def _send(self, node_id: int, commands: Commands) -> Outcomes:
        request = request_of(commands)
        try:
            return outcomes_of(commands, await self._brokers.request(node_id, ApiKey(request.API_KEY), request))
        except ConnectionError as error:
            code, reason = ErrorCode.COORDINATOR_NOT_AVAILABLE, str(error)
        except (KafkaError, DecodeError) as error:
            code, reason = ErrorCode.UNKNOWN_SERVER_ERROR, str(error)
        return {key: KafkaError(code, f"the share coordinator on broker {node_id}: {reason}") for key in commands}


def request_of(commands: Commands) -> Any:
    """Return the request for commands of one type and one group."""
    partitions: dict[Uuid, list[object]] = defaultdict(list)
    for key, command in commands.items():
        partitions[key.topic_id].append(_partition_data(key.partition, command))
    key, command = next(iter(commands.items()))
    schema = _SCHEMAS[type(command)]
    topics = [schema.topic(topic_id=topic_id, partitions=data) for topic_id, data in partitions.items()]
    return schema.request(group_id=key.group_id, topics=topics)


def outcomes_of(commands: Commands, response: Any) -> Outcomes:
    """Read the response to ``request_of(commands)``. Raises ``DecodeError``."""
    results = {(topic.topic_id, result.partition): result for topic in response.results for result in topic.partitions}
    return {key: _outcome(command, results.get((key.topic_id, key.partition))) for key, command in commands.items()}


def _partition_data(partition: int, command: StateCommand) -> object:
    match command:
        case StateUpdate():
            return write.PartitionData(
                partition=partition,
                state_epoch=command.state_epoch,
                leader_epoch=command.leader_epoch,
                start_offset=command.start_offset,
                delivery_complete_count=command.delivery_complete_count,
                state_batches=batch_messages(command.batches, write.StateBatch),
                unknown_tagged_fields=encode_losses(command.losses),
            )
        case Read():
            return read.PartitionData(partition=partition, leader_epoch=command.leader_epoch)
        case Initialize():
            return initialize.PartitionData(
                partition=partition, state_epoch=command.state_epoch, start_offset=command.start_offset
            )
        case ReadSummary():
            return summary.PartitionData(partition=partition)
        case Delete():
            return delete.PartitionData(partition=partition)
        case _:
            assert_never(command)


def _outcome(command: StateCommand, result: Any) -> object:
    if result is None:
        return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "the share coordinator's response lacks the partition")
    if result.error_code:
        return KafkaError(ErrorCode.of(result.error_code), result.error_message)
    losses = decode_losses(result.unknown_tagged_fields)
    if isinstance(command, Read):
        batches = batches_of(result.state_batches)
        return ShareState(
            state_epoch=result.state_epoch, start_offset=result.start_offset, batches=batches, losses=losses
        )
    if isinstance(command, ReadSummary):
        return StateSummary(
            state_epoch=result.state_epoch,
            leader_epoch=result.leader_epoch,
            start_offset=result.start_offset,
            delivery_complete_count=result.delivery_complete_count,
            losses=losses,
        )
    return DONE
