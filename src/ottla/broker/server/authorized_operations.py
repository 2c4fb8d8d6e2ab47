"""The authorized operations that responses report (KIP-430): a bit field, with one bit for each ACL operation's code.

A handler sets all the bits below, and the API's rule clears those that are denied.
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
