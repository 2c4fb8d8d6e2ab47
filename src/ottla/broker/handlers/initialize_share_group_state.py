"""InitializeShareGroupState (83), version 0: the group coordinator creates or resets the state of share partitions.

A lower state epoch than the stored one gets FENCED_STATE_EPOCH.

Deviations:
- A request with the stored state epoch and no start offset is a retry, and changes nothing. Apache Kafka discards the
  progress since the first attempt.
- A reset keeps the leader epoch. Apache Kafka stores 0, and accepts former leaders again once the log is pruned.
"""

from typing import Final

from ottla.broker.coordinators.share.state_api import StateApi
from ottla.shares.coordinator.commands import Initialize
from ottla.wire.messages.initialize_share_group_state_request import PartitionData
from ottla.wire.messages.initialize_share_group_state_response import (
    InitializeShareGroupStateResponse,
    InitializeStateResult,
    PartitionResult,
)

API: Final = StateApi[PartitionData](
    command_of=lambda data: Initialize(state_epoch=data.state_epoch, start_offset=data.start_offset),
    response=InitializeShareGroupStateResponse,
    topic_result=InitializeStateResult,
    partition_result=PartitionResult,
)
