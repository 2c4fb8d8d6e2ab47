"""The errors of analytical queries. A mistake in the SQL itself is a ``duckdb.Error``."""


class AnalyticsError(Exception):
    """A topic cannot be read as a table, or written from one."""


class BadRecordError(AnalyticsError):
    """A record does not fit the columns of its topic."""

    def __init__(self, topic: str, partition: int, offset: int, reason: str) -> None:
        super().__init__(topic, partition, offset, reason)
        self.topic = topic
        self.partition = partition
        self.offset = offset
        self.reason = reason

    def __str__(self) -> str:
        return f"topic {self.topic}, partition {self.partition}, offset {self.offset}: {self.reason}"
