"""The key and value messages of the records of streams groups, by record type."""

from collections.abc import Mapping
from typing import Any, Final

from ottla.wire.messages.streams_group_current_member_assignment_key import StreamsGroupCurrentMemberAssignmentKey
from ottla.wire.messages.streams_group_current_member_assignment_value import StreamsGroupCurrentMemberAssignmentValue
from ottla.wire.messages.streams_group_member_metadata_key import StreamsGroupMemberMetadataKey
from ottla.wire.messages.streams_group_member_metadata_value import StreamsGroupMemberMetadataValue
from ottla.wire.messages.streams_group_metadata_key import StreamsGroupMetadataKey
from ottla.wire.messages.streams_group_metadata_value import StreamsGroupMetadataValue
from ottla.wire.messages.streams_group_target_assignment_member_key import StreamsGroupTargetAssignmentMemberKey
from ottla.wire.messages.streams_group_target_assignment_member_value import StreamsGroupTargetAssignmentMemberValue
from ottla.wire.messages.streams_group_target_assignment_metadata_key import StreamsGroupTargetAssignmentMetadataKey
from ottla.wire.messages.streams_group_target_assignment_metadata_value import StreamsGroupTargetAssignmentMetadataValue
from ottla.wire.messages.streams_group_topology_key import StreamsGroupTopologyKey
from ottla.wire.messages.streams_group_topology_value import StreamsGroupTopologyValue

MESSAGES: Final[Mapping[int, tuple[Any, Any]]] = {
    key.API_KEY: (key, value)
    for key, value in (
        (StreamsGroupMetadataKey, StreamsGroupMetadataValue),
        (StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue),
        (StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue),
        (StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue),
        (StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue),
        (StreamsGroupTopologyKey, StreamsGroupTopologyValue),
    )
}
