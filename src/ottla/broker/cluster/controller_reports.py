"""Send reports to the controller until it has answered them.

One request is sent at a time. Reports that are made meanwhile go out together with the next one, so a node that leads a
thousand partitions after a crash sends one or two requests. Of two reports with the same key only the later one is
sent. If the controller cannot be reached, the reports are sent again.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Final

from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire.errors import ErrorCode, KafkaError

log = get_logger(__name__)

RETRY_SECONDS: Final = 0.5


class ControllerReports[KeyT: Hashable, ReportT]:
    """Reports of one kind, which ``name`` names in the log."""

    def __init__(
        self,
        *,
        name: str,
        send: Callable[[Sequence[ReportT]], Awaitable[Sequence[ErrorCode]]],
        on_refused: Callable[[ReportT, ErrorCode], None],
        supervisor: Supervisor,
        is_current: Callable[[ReportT], bool] = lambda _report: True,
        batch_max: int | None = None,
    ) -> None:
        """``send`` returns an outcome for each report and raises ``KafkaError`` if the controller cannot be asked. A
        report that is not ``is_current`` any more is not sent again."""
        self._name = name
        self._send = send
        self._on_refused = on_refused
        self._supervisor = supervisor
        self._is_current = is_current
        self._batch_max = batch_max
        self._waiting: dict[KeyT, ReportT] = {}
        self._is_sending = False

    def add(self, key: KeyT, report: ReportT) -> None:
        """Send ``report`` as soon as possible."""
        self._waiting[key] = report
        if not self._is_sending:
            self._is_sending = True
            self._supervisor.spawn(self._send_all(), self._name)

    async def _send_all(self) -> None:
        try:
            while self._waiting:
                batch = {key: self._waiting.pop(key) for key in list(self._waiting)[: self._batch_max]}
                try:
                    outcomes = await self._send(list(batch.values()))
                except KafkaError as error:
                    log.warning(f"{self._name} put off", count=len(batch), reason=error)
                    await asyncio.sleep(RETRY_SECONDS)
                    for key, report in batch.items():
                        if self._is_current(report):
                            self._waiting.setdefault(key, report)
                    continue
                for report, outcome in zip(batch.values(), outcomes, strict=True):
                    if outcome is not ErrorCode.NONE:
                        self._on_refused(report, outcome)
        finally:
            self._is_sending = False
