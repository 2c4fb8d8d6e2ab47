"""The steps of a history, and the model of what the cluster contains after each."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from copy import deepcopy
from itertools import count
from random import Random
from typing import Final, NamedTuple

from msgspec import Struct

from harness.tiering import eventually
from ottla.client import Admin, KafkaError, Producer, TopicPartition

ORDERS: Final = "orders"
REPARTITION: Final = "sum-by-user-repartition"
CHANGELOG: Final = "sum-totals-changelog"
TOTALS: Final = "totals"
ALERTS: Final = "alerts"
QUERY_TOPICS: Final = (REPARTITION, CHANGELOG, TOTALS, ALERTS)
SALES: Final = "sales"
INVOICES: Final = "invoices"
OPERATED: Final = ("a", "b", "c")
"""The topics that the operator changes."""


class Stored(NamedTuple):
    offset: int
    value: int
    timestamp: int


class Log(Struct):
    start_offset: int = 0
    written: list[Stored] = []

    @property
    def records(self) -> list[Stored]:
        return [record for record in self.written if record.offset >= self.start_offset]


class Topic(Struct):
    incarnation: int
    logs: list[Log]


class State(Struct, kw_only=True):
    time_ms: int = 0
    topics: dict[str, Topic] = {}
    offsets: dict[tuple[str, str], int] = {}
    """By group and topic. Groups read only topics with one partition."""


class Moment(Struct, kw_only=True):
    state: State
    earlier: State
    """The state at the restore point before it."""
    later: State
    changed: set[str]
    """The topics to which more has happened between those points than new records."""


class History:
    def __init__(self, bootstrap: str, admin: Admin, query: Producer, alerter: Producer, rng: Random) -> None:
        self.steps: list[str] = []
        self.moments: list[Moment] = []
        self._bootstrap = bootstrap
        self._admin = admin
        self._query = query
        self._alerter = alerter
        self._rng = rng
        self._state = State()
        self._changed: set[str] = set()
        self._numbers = count(1)
        self._copied_orders = 0

    async def open_shop(self) -> None:
        for name in (ORDERS, SALES, INVOICES, *QUERY_TOPICS, *OPERATED[:2]):
            await self._create(name, 2 if name in OPERATED else 1)
        await self.write()
        await self.run_query()

    async def run(self, steps: int, sample: Callable[[], Awaitable[None]]) -> None:
        """Perform the steps between two restore points. `sample` is called on both sides of each moment."""
        weights = {self.trim_orders: 1, self.write: 5, self.run_query: 3, self.trim_repartition: 2, self.bill: 1}
        weights |= {self.add_partitions: 1, self.delete_records: 2, self.delete_topic: 1, self.create_topic: 2}
        earlier = deepcopy(self._state)
        self._copied_orders = len(earlier.topics[ORDERS].logs[0].written)
        self._changed = set()
        states = []
        for step in self._rng.choices(list(weights), list(weights.values()), k=steps):
            await step()
            await sample()
            states.append(await self._quiet_moment())
            self.steps.append(f"{step.__name__} before {states[-1].time_ms}")
            await sample()
        self.steps.append("restore point")
        self.moments += [Moment(state=s, earlier=earlier, later=states[-1], changed=self._changed) for s in states]

    async def write(self) -> None:
        async with Producer(self._bootstrap) as producer:
            for name in (ORDERS, SALES, *OPERATED):
                logs = self._state.topics[name].logs if name in self._state.topics else []
                for index in range(len(logs)):
                    if name == ORDERS or self._rng.random() < 0.7:
                        await self._send(producer, name, next(self._numbers), index)

    async def run_query(self) -> None:
        """Let some stages catch up. The records between two stages are in flight."""
        stages = [self._repartition, self._aggregate, self._alert]
        for stage in self._rng.choice((stages, stages, stages[:1], [stages[1], stages[0]])):
            await stage()

    async def trim_repartition(self) -> None:
        await self._trim(REPARTITION, 0, self._state.offsets.get(("sum", REPARTITION), 0))
        self._changed.update(QUERY_TOPICS)

    async def trim_orders(self) -> None:
        """Delete the orders that the query has read and that the last restore point has."""
        offset = min(self._state.offsets.get(("sum", ORDERS), 0), self._copied_orders)
        await self._trim(ORDERS, 0, max(offset, self._state.topics[ORDERS].logs[0].start_offset))
        self._changed.add(ORDERS)

    async def bill(self) -> None:
        """Run a job without transactions that keeps the timestamps of its input."""
        if sales := self._unread("billing", SALES):
            async with Producer(self._bootstrap) as producer:
                for sale in sales:
                    await self._send(producer, INVOICES, sale.value, timestamp=sale.timestamp)
            await self._admin.alter_group_offsets("billing", self._advance("billing", SALES, sales))
            self._changed.add(INVOICES)

    async def add_partitions(self) -> None:
        if name := self._choose_existing():
            logs = self._state.topics[name].logs
            logs += [Log() for _ in range(self._rng.randint(1, 2))]
            _check(await self._admin.create_partitions({name: len(logs)}))
            await self._wait_for_leaders(name)

    async def delete_records(self) -> None:
        if name := self._choose_existing():
            for index, log in enumerate(self._state.topics[name].logs):
                await self._trim(name, index, self._rng.randint(log.start_offset, len(log.written)))

    async def delete_topic(self) -> None:
        if name := self._choose_existing():
            del self._state.topics[name]
            _check(await self._admin.delete_topics([name]))

            async def is_gone() -> bool:
                return name not in {topic.name for topic in await self._admin.list_topics()}

            await eventually(is_gone)

    async def create_topic(self) -> None:
        """Create a missing topic, or else replace one."""
        if self._state.topics.keys() >= set(OPERATED):
            await self.delete_topic()
        name = self._rng.choice([name for name in OPERATED if name not in self._state.topics])
        self._changed.add(name)
        await self._create(name, self._rng.randint(1, 3))

    async def _repartition(self) -> None:
        if orders := self._unread("sum", ORDERS):
            await self._commit(self._query, "sum", ORDERS, orders, [(REPARTITION, order.value) for order in orders])

    async def _aggregate(self) -> None:
        if records := self._unread("sum", REPARTITION):
            changelog = self._state.topics[CHANGELOG].logs[0].written
            total = sum(record.value for record in (*changelog[-1:], *records))
            await self._commit(self._query, "sum", REPARTITION, records, [(CHANGELOG, total), (TOTALS, total)])

    async def _alert(self) -> None:
        if totals := self._unread("alert", TOTALS):
            await self._commit(self._alerter, "alert", TOTALS, totals, [(ALERTS, total.value) for total in totals])

    async def _commit(
        self, producer: Producer, group: str, source: str, read: list[Stored], outputs: list[tuple[str, int]]
    ) -> None:
        async with producer.transaction():
            for name, value in outputs:
                await self._send(producer, name, value)
            await producer.send_offsets(self._advance(group, source, read), group)

        async def has_markers() -> bool:
            places = {TopicPartition(name, 0): "latest" for name, _ in outputs}
            stable = await self._admin.list_offsets(places, read_committed=True)
            _check(stable)
            return all(
                stable[place].offset > self._state.topics[place.topic].logs[0].written[-1].offset for place in places
            )

        await eventually(has_markers)
        _check(await self._admin.group_offsets(group, require_stable=True))

    def _unread(self, group: str, name: str) -> list[Stored]:
        offset = self._state.offsets.get((group, name), 0)
        return [record for record in self._state.topics[name].logs[0].written if record.offset >= offset]

    def _advance(self, group: str, name: str, read: list[Stored]) -> dict[TopicPartition, int]:
        self._state.offsets[group, name] = read[-1].offset + 1
        return {TopicPartition(name, 0): read[-1].offset + 1}

    async def _send(self, producer: Producer, name: str, value: int, index: int = 0, timestamp: int = 0) -> None:
        if not timestamp:
            # Only copies have equal timestamps.
            await _next_millisecond()
            timestamp = _now_ms()
        sent = await producer.send(name, b"%d" % value, partition=index, timestamp_ms=timestamp)
        self._state.topics[name].logs[index].written.append(Stored(sent.offset, value, timestamp))

    async def _trim(self, name: str, index: int, offset: int) -> None:
        self._state.topics[name].logs[index].start_offset = offset
        _check(await self._admin.delete_records({TopicPartition(name, index): offset}))

    async def _create(self, name: str, partitions: int) -> None:
        self._state.topics[name] = Topic(next(self._numbers), [Log() for _ in range(partitions)])
        await self._admin.create_topic(name, partitions=partitions)
        await self._wait_for_leaders(name)

    async def _wait_for_leaders(self, name: str) -> None:
        places = {TopicPartition(name, index): "latest" for index in range(len(self._state.topics[name].logs))}

        async def is_served() -> bool:
            return _check(await self._admin.list_offsets(places))

        await eventually(is_served)

    def _choose_existing(self) -> str | None:
        names = [name for name in OPERATED if name in self._state.topics]
        if not names:
            return None
        name = self._rng.choice(names)
        self._changed.add(name)
        return name

    async def _quiet_moment(self) -> State:
        await _next_millisecond()
        self._state.time_ms = _now_ms()
        await _next_millisecond()
        return deepcopy(self._state)


def _check(results: Mapping[object, object]) -> bool:
    for result in results.values():
        if isinstance(result, KafkaError):
            raise result
    return True


async def _next_millisecond() -> None:
    start_ms = _now_ms()
    while _now_ms() < start_ms + 2:
        await asyncio.sleep(0.001)


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
