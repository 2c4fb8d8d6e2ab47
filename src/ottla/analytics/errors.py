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


class LateColumnsError(BadRecordError):
    """A valid record needs other columns than those of the rows that were returned. The next run has them all."""


class TopicChangedError(AnalyticsError):
    """Records were removed while a statement needed them. A new statement can succeed."""

    def __init__(self, topic: str, reason: str) -> None:
        super().__init__(topic, reason)
        self.topic = topic
        self.reason = reason

    def __str__(self) -> str:
        return f"topic {self.topic} changed during the statement: {self.reason}; run the statement again"


class CompactedError(TopicChangedError):
    """Compaction may have changed the result of a run. The session repeats the statement if it still can."""


class IncompleteHistoryError(AnalyticsError):
    """Retention or compaction may have removed records that a topic had at the time of ``as_of``."""

    def __init__(self, topic: str, reason: str) -> None:
        super().__init__(topic, reason)
        self.topic = topic
        self.reason = reason

    def __str__(self) -> str:
        return (
            f"topic {self.topic} cannot be shown as it was: {self.reason}; "
            "to query the records that remain, use partial_history=True"
        )
