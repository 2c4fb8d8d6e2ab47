"""Feeds topics to a sink task in this process: in a random order, with kills, and until it has committed all."""

from collections.abc import Collection, Mapping
from random import Random

from harness.histories.clock import SkippingClock
from harness.histories.tasks import is_permanent, reject_defect
from harness.histories.topics import Topics
from ottla.client import TopicPartition
from ottla.connect.testing import SinkTester
from ottla.services.errors import describe

FUTILE_RESTARTS_MAX = 3
KILLS_MAX = 2


class Sink:
    def __init__(self, config: Mapping[str, str], topics: Topics, subscribed: Collection[str], rng: Random) -> None:
        self._config = config
        self._topics = topics
        self._ends = topics.ends(subscribed)
        self._rng = rng
        self._kills_left = rng.randint(0, KILLS_MAX)
        self._committed: dict[TopicPartition, int] = dict.fromkeys(self._ends, 0)

    def consume(self, clock: SkippingClock, batch_sizes: range, place: str) -> str | None:
        """Return None once all is committed, or else the error or the status that restarts do not get past."""
        futile_restarts = 0
        problem = None
        while self._committed != self._ends:
            if futile_restarts == FUTILE_RESTARTS_MAX:
                return problem or ""
            before = dict(self._committed)
            try:
                problem = self._run_task(clock, batch_sizes)
            except Exception as error:
                reject_defect(error, place)
                problem = describe(error)
                if is_permanent(error):
                    return problem
            if self._committed == before and problem != "killed":
                futile_restarts += 1
        return None

    def _run_task(self, clock: SkippingClock, batch_sizes: range) -> str | None:
        """Run a task from the committed offsets until it is killed or has got all records. Return its status."""
        with SinkTester(self._config, offsets=self._committed) as tester:
            for batch in self._topics.batches(self._rng, dict(self._committed), batch_sizes):
                tester.consume(batch)
                if self._kills_left and self._rng.random() < 0.2:
                    self._kills_left -= 1
                    return "killed"  # The batch is written, but its offsets are not committed.
                if self._rng.random() < 0.7:
                    self._committed |= tester.offsets
            clock.skip(61)
            tester.flush()
            self._committed |= tester.offsets
            return tester.waiting
