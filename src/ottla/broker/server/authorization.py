"""Authorization. The broker has no authorizer and checks no ACLs: every principal may perform every operation.

Responses report the authorized operations (KIP-430) as a bit field, with one bit for the code of each ACL operation.
"""

from typing import Final

NOT_ASKED: Final = -(2**31)
"""The value of the field if the request did not ask for it."""
TOPIC_OPERATIONS: Final = 0xDF8
"""Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs."""
GROUP_OPERATIONS: Final = 0xD48
"""Read, Delete, Describe, DescribeConfigs, AlterConfigs."""
CLUSTER_OPERATIONS: Final = 0x1FA0
"""Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite."""
