"""Tells librdkafka's implicit acknowledgements from a broker's success without an offset.

If a batch fails and the next one succeeds before its retry, librdkafka reports both as delivered, the first without
offsets. Only its debug log says so.
"""

import logging
import re


class ImplicitAcks(logging.Handler):
    """Counts the implicitly acknowledged ``records`` of the producer that has the ``settings``."""

    def __init__(self) -> None:
        super().__init__()
        self.records = 0
        logger = logging.Logger("librdkafka")  # noqa: LOG001 - one for each producer, and its lines go nowhere else
        logger.addHandler(self)
        self.settings = {"debug": "eos", "logger": logger}

    def emit(self, record: logging.LogRecord) -> None:
        if found := re.search(r"(\d+) message\(s\) implicitly acked", record.getMessage()):
            self.records += int(found[1])
