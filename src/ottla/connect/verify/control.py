"""The connector under verification, as the blocking code of a verification sees it."""

import time
from collections.abc import Callable, Iterable
from typing import Final, Protocol
from uuid import uuid4

from ottla.connect.tasks.messages import Recapture, RecapturedTable
from ottla.connect.verify.messages import ConnectorState
from ottla.connect.verify.reports import Progress, VerifyRequest

_POLL_SECONDS: Final = 0.05
_NAMES_SHOWN: Final = 20


class CannotTell(Exception):
    """The two sides cannot be compared. The message says why."""


class NotCaughtUp(CannotTell):
    """The connector is halted or behind, which concerns all of its tables."""


class Owner(Protocol):
    """The Connect worker."""

    def state(self, *, of_source: bool = False) -> ConnectorState:
        """Return the state of the connector, or that of the source whose topics a sink reads."""
        ...

    def recapture(self, request: Recapture) -> str:
        """Wait until the source's task has accepted a request. Return why it has not, or an empty text."""
        ...


class Control:
    """Waits for the connector, and holds the progress."""

    def __init__(self, request: VerifyRequest, owner: Owner) -> None:
        self.request = request
        self.owner = owner
        self.progress = Progress("starting")
        """Another thread sends it to the client."""

    def state(self, *, of_source: bool = False) -> ConnectorState:
        """Return the state of a connector that is not halted. Raises ``NotCaughtUp``."""
        state = self.owner.state(of_source=of_source)
        if state.halted is not None:
            raise NotCaughtUp(state.halted)
        return state

    def wait_until(self, obstacle: Callable[[ConnectorState], str | None], *, of_source: bool = False) -> None:
        """Wait until the connector runs and ``obstacle`` returns None. Raises ``NotCaughtUp`` with its last text."""
        seconds = self.request.timeout_seconds
        deadline = time.monotonic() + seconds
        while True:
            state = self.state(of_source=of_source)
            reason = obstacle(state) if state.is_running else "the connector's tasks are not running"
            if reason is None:
                return
            if time.monotonic() >= deadline:
                status = f"; its status says: {state.waiting}" if state.waiting else ""
                raise NotCaughtUp(f"after {seconds} s, {reason}{status}")
            self.progress = Progress(f"waiting: {reason}")
            time.sleep(_POLL_SECONDS)

    def recapture(self, table: RecapturedTable) -> None:
        """Have the source backfill a table. Raises ``NotCaughtUp``."""
        self.progress = Progress(f"requesting a backfill of {table.namespace}.{table.name}")
        if reason := self.owner.recapture(Recapture(uuid4().hex, table)):
            raise NotCaughtUp(reason)

    def is_selected(self, table: str) -> bool:
        """Return True if the request asks for a table, with or without the qualifiers of its name."""
        return not self.request.tables or any(_names(table, wanted) for wanted in self.request.tables)

    def check_selection(self, tables: Iterable[str]) -> None:
        """Raise ``CannotTell`` if the request asks for a table that is not one of the connector's."""
        known = sorted(tables)
        if not known:
            raise CannotTell("the connector has no table")
        for wanted in self.request.tables:
            if not any(_names(table, wanted) for table in known):
                more = ", ..." if len(known) > _NAMES_SHOWN else ""
                raise CannotTell(f"the connector has no table {wanted}; it has {', '.join(known[:_NAMES_SHOWN])}{more}")


def _names(table: str, wanted: str) -> bool:
    return table == wanted or table.endswith(f".{wanted}")
