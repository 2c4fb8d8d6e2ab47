"""The records that the application was given last, and how many of them it has finished.

An application that iterates over records has finished a record when it asks for the next one. An application that takes
batches or lists has finished them when it asks for more. Only finished records are committed automatically; all records
that were handed out count for the position. A record that did not reach the application counts for neither. Therefore a
call that has taken records from the fetcher neither waits nor raises afterwards.

Iteration has no cost per record: the progress is read from the list's iterator when it is needed, also while another
thread iterates. If a partition is taken away, its list is emptied, which ends the iteration.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from ottla.client._consumer.decode import (
    ConsumerRecord,
    DeserializationError,
    Fetched,
    RecordBatch,
    SchemaUnavailableError,
    iter_batches,
    open_batch,
)
from ottla.client._consumer.fetcher import Fetcher
from ottla.client._consumer.positions import Reading
from ottla.client._errors import error_of
from ottla.records.batch import BatchHeader
from ottla.wire.errors import KafkaError

_NO_MORE: Final[Iterator[RecordBatch]] = iter(())
LOOP_WAIT_SECONDS: Final = 0.005
"""How long records are handed out before the event loop gets time to fetch ahead."""


class DeliveredRecords:
    """Takes fetched data from the fetcher and hands it out as batches, records or lists of records."""

    def __init__(self, fetcher: Fetcher, *, check_crcs: bool, make: Callable[..., Any]) -> None:
        self.on_fetched: Callable[[Fetched], None] | None = None
        """Sees each piece before it is handed out, with its transaction markers."""
        self._fetcher = fetcher
        self._check_crcs = check_crcs
        self._make = make
        self._deserializes = make is not ConsumerRecord
        self._loop = asyncio.get_running_loop()
        self._piece: Iterator[RecordBatch] | None = None
        self._only: tuple[Fetched, BatchHeader] | None = None
        """The start of the current piece, if the piece is a single batch."""
        self._reading: Reading | None = None
        self._piece_end = -1
        self._records: list[ConsumerRecord] = []
        self._iterator: Iterator[ConsumerRecord] = iter(self._records)
        self._batch: RecordBatch | None = None
        self._stepwise = False
        """True if the application takes the records of ``_iterator`` one by one."""
        self._open: set[Reading] = set()
        """The readings of which records were handed out since the application's last call."""
        self._waiting = False
        self._fetching_schema: asyncio.Future[None] | None = None
        self._seen = (self._loop.time(), 0)
        self._active = asyncio.Event()
        self._loop_ran_at = self._loop.time()
        fetcher.dropped = self._drop
        fetcher.settle = self.settle

    async def batch(self, seconds: float | None) -> RecordBatch | None:
        """Return the next batch; ``None`` if none arrives within ``seconds``. Raises ``KafkaError``."""
        left = self._note_call()
        if not left or self._batch is None or self._reading is None:
            return await self._next_batch(seconds)
        # The application iterated before and asks for batches now: return the rest of its records first, and only once.
        rest = self._batch.tail(len(self._batch) - left)
        self._records.clear()
        self._iterator = iter(self._records)
        self._reading.position = rest.next_offset
        self._open.add(self._reading)
        return rest

    def batch_at_hand(self) -> RecordBatch | None:
        """Return the next batch without waiting, if the current piece holds another one. Raises ``KafkaError``."""
        if self._piece is None or self._records:
            return None
        self._note_call()
        try:
            return self._open_batch()
        except SchemaUnavailableError as error:
            if error.fetch is None:
                raise
            return None

    async def next_of_piece(self, seconds: float) -> RecordBatch | None:
        """Return the next batch of the piece that was given to ``begin``; ``None`` at its end. Raises ``KafkaError``,
        and ``TimeoutError`` if a schema does not arrive within ``seconds``.
        """
        self._note_call()
        try:
            return self._open_batch()
        except SchemaUnavailableError as error:
            if error.fetch is None:
                raise
            if not await self._fetch_schema(error.fetch, seconds):
                raise TimeoutError from None
            return None  # The rest of the piece is fetched again.

    def more_batches(self) -> list[RecordBatch]:
        """Return the rest of the current piece, up to a batch that cannot be read: the next call raises that error."""
        batches = []
        with suppress(KafkaError):
            while (batch := self._open_batch()) is not None:
                batches.append(batch)
        return batches

    async def records(self, seconds: float | None) -> Iterator[ConsumerRecord] | None:
        """Return an iterator over the next records. Use it up before the next call."""
        if self._stepwise and self._left():
            if self._loop.time() - self._loop_ran_at > LOOP_WAIT_SECONDS:
                await self._let_loop_run()
            if self._left():
                return self._iterator
        if not self._note_call():
            batch = await self._next_batch(seconds)
            if batch is None:
                return None
            self._hold(batch)
        self._stepwise = True
        return self._iterator

    async def many(self, count: int, seconds: float | None) -> list[ConsumerRecord]:
        """Return up to ``count`` records that are available; wait up to ``seconds`` for the first."""
        self._note_call()
        taken: list[ConsumerRecord] = []
        while len(taken) < count:
            if not self._left():
                batch = self._batch_without_waiting() if taken else await self._next_batch(seconds)
                if batch is None:
                    break
                self._hold(batch)
            reading = self._reading
            taken += islice(self._iterator, count - len(taken))
            if reading is not None:
                self._open.add(reading)
                self._update_position(reading, self._left())
        return taken

    def settle(self) -> None:
        """Update the position of the partition that the application iterates over, and which of its records are
        finished.
        """
        reading = self._reading
        if reading is None or not self._records:
            return
        left = self._left()
        self._update_position(reading, left)
        if self._stepwise:
            yielded = len(self._records) - left
            reading.finished = max(reading.finished, self._records[max(0, yielded - 1)].offset)
            self._open.discard(reading)

    def stop(self, *, finished: bool) -> None:
        """End the handing out of records. With ``finished`` the application has finished all records that it was
        given.
        """
        self.settle()
        if finished:
            self._fetcher.readings.finish()
        self._records, self._iterator, self._reading, self._piece, self._only = [], iter(()), None, None, None

    def hand_out_again(self) -> None:
        """Hand out the records of the last call again: they did not reach the application."""
        for reading in self._open:
            if self._fetcher.readings.current(reading):
                again = reading.renewed()
                again.move(reading.finished, reading.epoch)
                self._fetcher.readings.put(again)
        self._open.clear()
        self._fetcher.changed()

    def idle_seconds(self) -> float:
        """Return how long the application has neither called nor taken a record."""
        now, left = self._loop.time(), self._left()
        if self._waiting or left != self._seen[1]:
            self._seen = (now, left)
        return now - self._seen[0]

    async def wait_active(self) -> None:
        """Wait until the application calls again."""
        if not self._waiting:
            self._active.clear()
            await self._active.wait()

    def _note_call(self) -> int:
        """Note a call of the application: it has finished the records that it took. Return the number of records it has
        not taken yet.
        """
        left = self._left()
        self._seen = (self._loop.time(), left)
        self._active.set()
        if self._reading is not None and self._records:
            self._update_position(self._reading, left)
            self._open.add(self._reading)
        self._stepwise = False
        for reading in self._open:
            reading.finished = reading.position
        self._open.clear()
        return left

    async def _next_batch(self, seconds: float | None) -> RecordBatch | None:
        self._records = []
        self._iterator = iter(self._records)
        while True:
            try:
                batch = self._open_batch()
            except SchemaUnavailableError as error:
                if error.fetch is None:
                    raise
                if not await self._fetch_schema(error.fetch, seconds):
                    return None
                continue
            if batch is not None:
                return batch
            if self._loop.time() - self._loop_ran_at > LOOP_WAIT_SECONDS:
                await self._let_loop_run()
            got = self._fetcher.at_hand()
            if got is None:
                self._waiting = True
                self._active.set()
                try:
                    got = await self._fetcher.arrival(seconds)
                finally:
                    self._waiting = False
                    self._loop_ran_at = self._loop.time()
                    self._seen = (self._loop_ran_at, 0)
            if got is None:
                return None
            self.begin(*got)

    async def _fetch_schema(self, fetch: Callable[[], None], seconds: float | None) -> bool:
        """Ask the registry for a schema in a thread. Return False if it does not answer within ``seconds``: the next
        call goes on waiting for it.
        """
        if self._fetching_schema is None:
            self._fetching_schema = self._loop.run_in_executor(None, fetch)
        done, _ = await asyncio.wait({self._fetching_schema}, timeout=seconds)
        if not done:
            return False
        self._fetching_schema = None
        self._seen = (self._loop.time(), 0)
        for future in done:
            future.result()
        return True

    def _batch_without_waiting(self) -> RecordBatch | None:
        """Return the next available batch, for a call that has records already. An error is left to the next call."""
        while True:
            try:
                batch = self._open_batch()
            except KafkaError:
                # The batch is fetched again, and raises again if it is still damaged.
                return None
            if batch is not None:
                return batch
            try:
                got = self._fetcher.at_hand()
            except Exception as error:
                self._fetcher.fail(error)
                return None
            if got is None:
                return None
            self.begin(*got)

    def begin(self, reading: Reading, fetched: Fetched) -> None:
        """Hand out this piece next."""
        self._reading = reading
        self._piece_end = fetched.next_offset
        if self.on_fetched is not None:
            self.on_fetched(fetched)
        if fetched.only is None:
            self._only = None
            self._piece = iter_batches(fetched, check_crcs=self._check_crcs, make=self._make)
        else:
            self._only, self._piece = (fetched, fetched.only), _NO_MORE

    def _open_batch(self) -> RecordBatch | None:
        """Return the next batch of the current piece."""
        reading = self._reading
        if self._piece is None or reading is None:
            return None
        try:
            only, self._only = self._only, None
            if only is None:
                batch = next(self._piece, None)
            else:
                batch = open_batch(*only, check_crcs=self._check_crcs, make=self._make)
            if self._deserializes and batch is not None:
                batch = self._deserialized(batch)
        except KafkaError as error:
            # Fetch again from here: another answer may be undamaged, and the application may seek elsewhere.
            self._piece = self._reading = None
            if self._fetcher.readings.current(reading):
                self._fetcher.readings.put(reading.renewed())
                self._fetcher.changed()
            if isinstance(error, DeserializationError | SchemaUnavailableError):
                raise
            where = f"{reading.partition} cannot be read at offset {reading.position}"
            raise error_of(error.code, f"{where}: {error.message}; seek past it to continue") from error
        if batch is None:
            if reading not in self._open:
                reading.finished = self._piece_end
            reading.position = self._piece_end
            self._piece = self._reading = None
            return None
        reading.position = batch.next_offset
        self._open.add(reading)
        return batch

    def _deserialized(self, batch: RecordBatch) -> RecordBatch:
        """Return the batch with its records made. If one cannot be made, return the records before it; the error comes
        next.
        """
        try:
            batch.records  # noqa: B018 - makes them
        except (DeserializationError, SchemaUnavailableError) as error:
            good = batch.before(error.offset)
            if not good:
                raise
            self._piece = _failing(error)
            return good
        return batch

    async def _let_loop_run(self) -> None:
        """Let the event loop run other tasks."""
        await asyncio.sleep(0)
        self._loop_ran_at = self._loop.time()

    def _hold(self, batch: RecordBatch) -> None:
        self._batch = batch
        self._records = batch.records
        self._iterator = iter(self._records)

    def _left(self) -> int:
        left: int = self._iterator.__length_hint__()  # type: ignore[attr-defined]  # a list's iterator knows
        return left

    def _update_position(self, reading: Reading, left: int) -> None:
        if left:
            reading.position = self._records[-left].offset
        elif self._batch is not None:
            reading.position = self._batch.next_offset

    def _drop(self) -> None:
        """Stop handing out records of readings that were dropped."""
        readings = self._fetcher.readings
        held = self._open if self._reading is None else {*self._open, self._reading}
        now = [(reading, readings.get(reading.partition)) for reading in held]
        # A reading can be replaced, for example by a pause: its successor stays open if the position is unchanged.
        self._open = {new for old, new in now if new is not None and new.position == old.position}
        if self._reading is not None and not readings.current(self._reading):
            self._records.clear()
            self._piece = self._only = self._reading = None


def _failing(error: Exception) -> Iterator[RecordBatch]:
    """Return an iterator of batches that begins with an error."""
    raise error
    yield
