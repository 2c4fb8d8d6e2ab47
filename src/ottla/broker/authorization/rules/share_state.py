"""Rules for the APIs of the share coordinator. Each needs ClusterAction, and reports a denial for every partition."""

from typing import Any, Final

from ottla.broker.authorization.access import Access, Denial
from ottla.broker.authorization.responses import Rule, response_to
from ottla.broker.authorization.rules.cluster import requires
from ottla.security.acls.model import Operation
from ottla.wire.messages import delete_share_group_state_response as delete_response
from ottla.wire.messages import initialize_share_group_state_response as initialize_response
from ottla.wire.messages import read_share_group_state_response as read_response
from ottla.wire.messages import read_share_group_state_summary_response as read_summary_response
from ottla.wire.messages import write_share_group_state_response as write_response


def _rule(topic_result: type, partition_result: type) -> Rule:
    @requires(Operation.CLUSTER_ACTION)
    def rule(_access: Access, request: Any, denial: Denial) -> Any:
        results = [
            topic_result(
                topic_id=topic.topic_id,
                partitions=[
                    partition_result(partition=data.partition, error_code=denial.code, error_message=denial.message)
                    for data in topic.partitions
                ],
            )
            for topic in request.topics
        ]
        return response_to(request, results=results)

    return rule


initialize: Final = _rule(initialize_response.InitializeStateResult, initialize_response.PartitionResult)
read: Final = _rule(read_response.ReadStateResult, read_response.PartitionResult)
write: Final = _rule(write_response.WriteStateResult, write_response.PartitionResult)
delete: Final = _rule(delete_response.DeleteStateResult, delete_response.PartitionResult)
read_summary: Final = _rule(read_summary_response.ReadStateSummaryResult, read_summary_response.PartitionResult)
