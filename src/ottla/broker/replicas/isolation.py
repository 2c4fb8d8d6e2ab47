"""How far a fetch may read: as a follower, or as a consumer with one of the two isolation levels."""

from enum import Enum


class Isolation(Enum):
    """The end of the records that a fetch may read."""

    LOG_END = "log_end"
    HIGH_WATERMARK = "high_watermark"
    LAST_STABLE = "last_stable"


# Reading a member from its enum costs as much as a call, and a fetch does it for each partition.
LOG_END, HIGH_WATERMARK, LAST_STABLE = Isolation.LOG_END, Isolation.HIGH_WATERMARK, Isolation.LAST_STABLE
