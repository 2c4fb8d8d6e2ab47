"""The key and value messages of the records of share groups, by record type."""

from collections.abc import Mapping
from typing import Any, Final

from ottla.wire.messages.share_group_current_member_assignment_key import ShareGroupCurrentMemberAssignmentKey
from ottla.wire.messages.share_group_current_member_assignment_value import ShareGroupCurrentMemberAssignmentValue
from ottla.wire.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from ottla.wire.messages.share_group_member_metadata_value import ShareGroupMemberMetadataValue
from ottla.wire.messages.share_group_metadata_key import ShareGroupMetadataKey
from ottla.wire.messages.share_group_metadata_value import ShareGroupMetadataValue
from ottla.wire.messages.share_group_state_partition_metadata_key import ShareGroupStatePartitionMetadataKey
from ottla.wire.messages.share_group_state_partition_metadata_value import ShareGroupStatePartitionMetadataValue
from ottla.wire.messages.share_group_target_assignment_member_key import ShareGroupTargetAssignmentMemberKey
from ottla.wire.messages.share_group_target_assignment_member_value import ShareGroupTargetAssignmentMemberValue
from ottla.wire.messages.share_group_target_assignment_metadata_key import ShareGroupTargetAssignmentMetadataKey
from ottla.wire.messages.share_group_target_assignment_metadata_value import ShareGroupTargetAssignmentMetadataValue

MESSAGES: Final[Mapping[int, tuple[Any, Any]]] = {
    key.API_KEY: (key, value)
    for key, value in (
        (ShareGroupMetadataKey, ShareGroupMetadataValue),
        (ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue),
        (ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue),
        (ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue),
        (ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue),
        (ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue),
    )
}
