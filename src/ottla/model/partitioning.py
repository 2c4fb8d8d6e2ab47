"""Assign a group, a transactional id or a share partition to a partition of its coordinator's topic."""


def string_hash(text: str) -> int:
    """Return ``String.hashCode()`` of Java, which all Kafka brokers use: 32 bits, signed, over UTF-16 units."""
    value = 0
    encoded = text.encode("utf-16-be", "surrogatepass")
    for position in range(0, len(encoded), 2):
        value = (31 * value + (encoded[position] << 8) + encoded[position + 1]) & 0xFFFFFFFF
    return value - 0x1_0000_0000 if value & 0x8000_0000 else value


def partition_for(key: str, partitions: int) -> int:
    """Return the coordinator partition of a group id or a transactional id. Kafka's ``Utils.abs`` negates a negative
    hash, and takes 0 for the lowest one."""
    return (abs(string_hash(key)) & 0x7FFFFFFF) % partitions


def partition_in_format_1(key: str, partitions: int) -> int:
    """Return the partition in a directory of format 1, which masked the sign bit instead."""
    return (string_hash(key) & 0x7FFFFFFF) % partitions
