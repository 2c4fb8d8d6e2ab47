"""The process of a session sends its log to the gateway, whose program has configured the handlers."""

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress


def levels() -> dict[str, int]:
    """Return the levels that this process has set, by the names of its loggers."""
    loggers = [logging.root, *logging.root.manager.loggerDict.copy().values()]
    return {logger.name: logger.level for logger in loggers if isinstance(logger, logging.Logger)}


def forward(gateway_levels: Mapping[str, int], send: Callable[[logging.LogRecord], None]) -> None:
    """Pass this process's log to ``send``, in records that can be pickled."""
    for name, level in gateway_levels.items():
        logging.getLogger(name).setLevel(level)
    logging.root.addHandler(_Forwarder(send))


def emit(record: logging.LogRecord) -> None:
    """Handle a forwarded record as if it had been logged here."""
    logger = logging.getLogger(record.name)
    if logger.isEnabledFor(record.levelno):
        logger.handle(record)


class _Forwarder(logging.Handler):
    def __init__(self, send: Callable[[logging.LogRecord], None]) -> None:
        super().__init__()
        self._send = send

    def emit(self, record: logging.LogRecord) -> None:
        # The text has the arguments and the traceback.
        plain = {name: value for name, value in vars(record).items() if isinstance(value, str | int | float)}
        with suppress(OSError):
            self._send(
                logging.makeLogRecord(plain | {"msg": self.format(record), "exc_text": None, "stack_info": None})
            )
