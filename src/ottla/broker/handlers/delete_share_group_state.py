"""DeleteShareGroupState (86), version 0: the group coordinator deletes the state of share partitions.

Deleting state that does not exist succeeds, if the topic partition exists.
"""

from typing import Final

from ottla.broker.coordinators.share.state_api import StateApi
from ottla.shares.coordinator.commands import Delete
from ottla.wire.messages.delete_share_group_state_request import PartitionData
from ottla.wire.messages.delete_share_group_state_response import (
    DeleteShareGroupStateResponse,
    DeleteStateResult,
    PartitionResult,
)

API: Final = StateApi[PartitionData](
    command_of=lambda _: Delete(),
    response=DeleteShareGroupStateResponse,
    topic_result=DeleteStateResult,
    partition_result=PartitionResult,
)
