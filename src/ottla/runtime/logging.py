"""Logging with keys: an event is a fixed phrase, followed by its variable parts as ``key=value``.

``get_logger(name).bind(node=1).info("log recovered", partition="orders-0", ms=12)`` prints
``log recovered node=1 partition=orders-0 ms=12``. Output goes through the standard ``logging`` package.
The handler of Ottla's own processes masks secrets, also in tracebacks.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

_masks: Final[list[Callable[[str], str]]] = []
"""One for each configuration whose secrets this process uses. Like the loggers, they are shared by all threads."""


class EventLogger:
    """A standard logger with keys that are added to each of its events."""

    __slots__ = ("_bound", "_logger")

    def __init__(self, logger: logging.Logger, bound: tuple[tuple[str, object], ...] = ()) -> None:
        self._logger = logger
        self._bound = bound

    def bind(self, **keys: object) -> "EventLogger":
        return EventLogger(self._logger, (*self._bound, *keys.items()))

    def debug(self, event: str, **keys: object) -> None:
        self._emit(logging.DEBUG, event, keys)

    def info(self, event: str, **keys: object) -> None:
        self._emit(logging.INFO, event, keys)

    def warning(self, event: str, **keys: object) -> None:
        self._emit(logging.WARNING, event, keys)

    def error(self, event: str, *, exc_info: BaseException | None = None, **keys: object) -> None:
        self._emit(logging.ERROR, event, keys, exc_info)

    def _emit(self, level: int, event: str, keys: dict[str, Any], exc_info: BaseException | None = None) -> None:
        if self._logger.isEnabledFor(level):
            pairs = "".join(f" {key}={_text(value)}" for key, value in (*self._bound, *keys.items()))
            self._logger.log(level, "%s%s", event, pairs, exc_info=exc_info)


def _text(value: object) -> str:
    """Return the text of a value, or the class of an error that has none, such as a timeout."""
    return f"{value}" or (type(value).__name__ if isinstance(value, BaseException) else "")


def get_logger(name: str) -> EventLogger:
    return EventLogger(logging.getLogger(name))


def log_info_events(name: str) -> None:
    """Let one logger write at level INFO even if the process logs only warnings. A level that was set for it stays."""
    logger = logging.getLogger(name)
    if logger.level == logging.NOTSET and not logger.isEnabledFor(logging.INFO):
        logger.setLevel(logging.INFO)


def log_to_stderr(level: str) -> None:
    """Write Ottla's log to stderr, because stdout is for data."""
    handler = logging.StreamHandler()
    handler.setFormatter(_MaskingFormatter("%(asctime)s %(levelname)-7s %(name)s %(message)s"))
    root = logging.getLogger("ottla")
    root.addHandler(handler)
    root.setLevel(level.upper())
    root.propagate = False
    if logging.lastResort is not None:  # It writes the warnings of libraries, such as database drivers.
        logging.lastResort.setFormatter(_MaskingFormatter())


def log_level() -> str:
    """Return this process's level, for ``log_to_stderr`` in a child process."""
    return str(logging.getLevelName(logging.getLogger("ottla").getEffectiveLevel()))


@contextmanager
def masked_in_log(mask: Callable[[str], str]) -> Iterator[None]:
    """Apply ``mask`` to every line that this process logs during the block."""
    _masks.append(mask)
    try:
        yield
    finally:
        _masks.remove(mask)


class _MaskingFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line = super().format(record)
        for mask in tuple(_masks):
            line = mask(line)
        if not any(sign in line for sign in ("://", "Basic ", "Bearer ")):
            return line
        from ottla.masking.messages import without_credentials  # noqa: PLC0415 - a broker's start logs no such line

        return without_credentials(line)
