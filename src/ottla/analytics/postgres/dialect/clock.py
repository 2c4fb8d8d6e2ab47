"""``now()`` and its relatives. They tell the start of the transaction, and DuckDB's that of the statement."""

from collections.abc import Callable
from datetime import datetime
from typing import Final

_NOW: Final = "getvariable('_transaction_start')::TIMESTAMPTZ"
# DuckDB calls these for CURRENT_TIMESTAMP, CURRENT_DATE, LOCALTIMESTAMP and LOCALTIME.
_FUNCTIONS: Final = {
    **dict.fromkeys(("now", "transaction_timestamp", "get_current_timestamp"), _NOW),
    "current_date": f"{_NOW}::DATE",
    "current_localtimestamp": f"{_NOW}::TIMESTAMP",
    "current_localtime": f"{_NOW}::TIMESTAMP::TIME",
    "statement_timestamp": "system.main.now()",
}


class Clock:
    """Replaces these functions in one database."""

    def __init__(self, execute: Callable[[str], object]) -> None:
        self._execute = execute
        self._start: datetime | None = None
        for name, body in _FUNCTIONS.items():
            execute(f'CREATE MACRO "{name}"() AS {body}')

    def set(self, start: datetime) -> None:
        if start != self._start:
            self._execute(f"SET VARIABLE _transaction_start = TIMESTAMPTZ '{start.isoformat()}'")
            self._start = start
