"""The continuous balancer of a controller node. It acts while this node is the active controller.

``ottla.balancing`` has the rules. A plan is made on the event loop in slices, between which requests are served.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from ottla.balancing.config import BalancerConfig
from ottla.balancing.continuous import Balancer
from ottla.balancing.moves import REPAIRS
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.runtime.clock import Clock
from ottla.runtime.logging import get_logger
from ottla.runtime.metrics import Exposition, labels
from ottla.runtime.slicing import time_sliced
from ottla.wire.balancer import BalancerStatus, DirectoryLoad, ReplicaMove
from ottla.wire.errors import KafkaError

log = get_logger(__name__)

BUSY_SECONDS: Final = 0.2
IDLE_SECONDS: Final = 1.0
FAILED_SECONDS: Final = 60.0


class BalancerService:
    """``config`` returns the present settings."""

    def __init__(self, driver: RaftDriver, config: Callable[[], BalancerConfig], clock: Clock) -> None:
        self._driver = driver
        self._config = config
        self._clock = clock
        self._balancer = Balancer(config())
        self._logged = BalancerStatus(state="off")

    async def run(self, is_needed: Callable[[], bool]) -> None:
        """Take steps for as long as ``is_needed``."""
        balancer = self._balancer
        while is_needed():
            balancer.config = self._config()
            balancer.survey.record_image(self._driver.loader.image, self._clock.now_ms())
            is_active = self._driver.controller is not None
            if is_active:
                await self._try_step()
            else:
                balancer.resign()
            await asyncio.sleep(BUSY_SECONDS if balancer.moves.is_busy else IDLE_SECONDS)

    def record_report(self, broker_id: int, directories: Sequence[DirectoryLoad]) -> None:
        image = self._driver.loader.image
        self._balancer.survey.record_report(broker_id, directories, image, self._config(), self._clock.now_ms())

    def status(self) -> BalancerStatus:
        return self._balancer.status()

    def add_metrics(self, exposition: Exposition) -> None:
        """Add the metrics. Only the active controller has the gauges."""
        ended = exposition.counter("ottla_balancer_moves_total", "Moves of the balancer that have ended.")
        for (reason, outcome), count in self._balancer.moves.counts.items():
            ended.add(count, labels(reason=reason, outcome=outcome))
        if self._driver.controller is None:
            return
        status = self.status()
        running = self._balancer.moves.running
        state = exposition.gauge("ottla_balancer_state", "Always 1; the label has the state of the balancer.")
        state.add(1, labels(state=status.state))
        exposition.gauge("ottla_balancer_running_moves", "Replicas that the balancer is moving.").add(len(running))
        exposition.gauge("ottla_balancer_queued_partitions", "Partitions that wait for their move.").add(status.queued)
        remaining = exposition.gauge("ottla_balancer_remaining_bytes", "Bytes that the running moves still copy.")
        remaining.add(sum(max(0, move.size - move.copied) for move in running))

    async def _try_step(self) -> None:
        try:
            await self._step()
        except KafkaError as error:
            # The next active controller continues from the metadata.
            log.debug("a step of the balancer was not committed", reason=error)
        except Exception as error:
            # The same cluster gives the same plan, so this would stop one controller after the other.
            log.error("the balancer failed, and will plan again", exc_info=error)
            self._balancer.resign()
            await asyncio.sleep(FAILED_SECONDS)

    async def _step(self) -> None:
        balancer = self._balancer
        image = self._driver.loader.image
        if balancer.is_plan_due(image, self._clock.now_ms()):
            async for _ in time_sliced(balancer.plan(image, self._clock.now_ms())):
                pass
        moves: list[ReplicaMove] = await self._driver.submit(
            lambda controller, _: balancer.moves.decide(controller.state, balancer.config, self._clock.now_ms())
        )
        for move in moves:
            _log_move(move)
        self._log_status(self.status())

    def _log_status(self, status: BalancerStatus) -> None:
        before, self._logged = self._logged, status
        if (status.state, status.waiting_for) != (before.state, before.waiting_for):
            waiting = {} if status.waiting_for is None else {"waiting_for": status.waiting_for}
            log.info("balancer changed its state", state=status.state, queued=status.queued, **waiting)
        for problem in status.problems:
            if problem not in before.problems:
                log.warning("balancer is blocked", reason=problem)


def _log_move(move: ReplicaMove) -> None:
    keys = {"partition": f"{move.topic}-{move.partition}", "source": move.source, "target": move.target}
    if move.state == "copying":
        write = log.warning if move.reason in REPAIRS else log.info
        write("balancer moves a replica", **keys, bytes=move.size, reason=move.reason)
    elif move.state == "completed":
        log.info("balancer has moved a replica", **keys)
    else:
        log.warning("a move of the balancer was cancelled", **keys, reason=move.detail)
