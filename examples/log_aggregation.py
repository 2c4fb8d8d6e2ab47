"""Log aggregation: services send their logs to one topic, and a streams program counts the errors of each service.

usage: python log_aggregation.py log SERVICE info|warning|error MESSAGE
       python log_aggregation.py count-errors
"""

import logging
import os
import sys
from dataclasses import dataclass

from ottla.client.sync import Producer
from ottla.formats import STRING, serde_of
from ottla.streams import App

BOOTSTRAP = os.environ.get("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092")
LOGS = "service-logs"
ERROR_COUNTS = "error-counts"


@dataclass(frozen=True)
class LogEntry:
    level: int
    message: str


class TopicHandler(logging.Handler):
    """Sends log records to the topic without waiting for their acknowledgement.

    Add it to the service's own logger, not to the root logger: the producer logs too.
    """

    def __init__(self, producer: Producer, service: str) -> None:
        super().__init__()
        self._producer = producer
        self._service = service

    def emit(self, record: logging.LogRecord) -> None:
        try:
            entry = LogEntry(record.levelno, self.format(record))
            self._producer.send_soon(LOGS, entry, key=self._service, timestamp_ms=int(record.created * 1000))
        except Exception:
            self.handleError(record)


def log(service: str, level: str, message: str) -> None:
    """Log one message as a service would. Leaving the block flushes the producer."""
    with Producer(BOOTSTRAP, key_serializer=STRING, value_serializer=serde_of(LogEntry)) as producer:
        logger = logging.getLogger(f"shop.{service}")
        logger.setLevel(logging.INFO)
        logger.addHandler(TopicHandler(producer, service))
        logger.log(logging.getLevelNamesMapping()[level.upper()], message)


def count_errors() -> None:
    """Keep the counts up to date until SIGINT or SIGTERM. More processes share the partitions."""
    app = App("error-counter", BOOTSTRAP, exactly_once=True, on_error="skip")
    errors = app.stream(LOGS, key=str, value=LogEntry).filter(lambda entry: entry.level >= logging.ERROR)
    errors.group_by_key().count(name="errors").to_stream().map(str, value=str).to(ERROR_COUNTS)
    app.run()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["log", service, "info" | "warning" | "error" as level, message]:
            log(service, level, message)
        case ["count-errors"]:
            count_errors()
        case _:
            sys.exit(__doc__)
