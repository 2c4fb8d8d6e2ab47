"""The group coordinator, on the partitions of ``__consumer_offsets``."""
