"""Membership for services: workers of a protocol type of their own find each other in a classic group."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

import pytest

from ottla.client import Consumer, KafkaError
from ottla.client.worker_group import WorkerAssignment, WorkerGroup

PATIENCE = 30.0


class Member:
    """A worker that shares numbers, and remembers what happened to it."""

    def __init__(self, name: str, numbers: Sequence[int] = range(6)) -> None:
        self.name = name
        self.numbers = numbers
        self.events: list[str] = []
        self.has: frozenset[int] = frozenset()
        self.changed = asyncio.Event()

    def protocols(self) -> Sequence[tuple[str, bytes]]:
        return (("numbers", self.name.encode()),)

    async def assign(self, protocol: str, members: Mapping[str, bytes]) -> Mapping[str, bytes]:
        self.events.append(f"assigns {protocol} to {b','.join(sorted(members.values())).decode()}")
        order = sorted(members, key=members.__getitem__)
        return {one: bytes(self.numbers[place :: len(order)]) for place, one in enumerate(order)}

    async def revoked(self) -> None:
        await self._have(b"")

    async def assigned(self, assignment: WorkerAssignment) -> None:
        await self._have(assignment.data)

    async def _have(self, data: bytes) -> None:
        self.has = frozenset(data)
        self.changed.set()

    async def until(self, *numbers: int) -> None:
        async with asyncio.timeout(PATIENCE):
            while self.has != frozenset(numbers):
                self.changed.clear()
                await self.changed.wait()


def group_of(bootstrap: str, group_id: str, member: Member, session_timeout_ms: int = 6_000) -> WorkerGroup:
    return WorkerGroup(
        {"bootstrap.servers": bootstrap},
        group_id,
        "numbers",
        member,
        session_timeout_ms=session_timeout_ms,
        heartbeat_interval_ms=100,
        rebalance_timeout_ms=10_000,
    )


async def be(group: WorkerGroup) -> None:
    async with group:
        await group.run()


async def end(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait((task,))


def test_members_share_and_take_over(
    bootstrap: str, unique: Callable[[str], str], run: Callable[[Awaitable[Any]], Any]
) -> None:
    async def main() -> None:
        group_id, one, two = unique("group"), Member("one"), Member("two")
        # The session outlasts the test.
        first_group = group_of(bootstrap, group_id, one, session_timeout_ms=300_000)
        first = asyncio.create_task(be(first_group))
        await one.until(*range(6))
        assert first_group.member_id
        second = asyncio.create_task(be(group_of(bootstrap, group_id, two)))
        await two.until(1, 3, 5)
        await one.until(0, 2, 4)
        assert one.events == ["assigns numbers to one", "assigns numbers to one,two"]
        # The leader has something new to share.
        one.numbers = range(8)
        first_group.rejoin()
        await two.until(1, 3, 5, 7)
        await one.until(0, 2, 4, 6)
        # A member that is cancelled gives back its share and leaves: the others need not wait for its session to end.
        await end(first)
        assert one.has == frozenset()
        await two.until(*range(6))
        await end(second)

    run(main())


def test_a_group_of_another_kind_is_told_at_once(
    bootstrap: str, make_topic: Callable[..., str], unique: Callable[[str], str], run: Callable[[Awaitable[Any]], Any]
) -> None:
    async def main() -> None:
        group_id = unique("group")
        async with Consumer(bootstrap, group=group_id, topics=[topic]) as consumer:
            while not consumer.assignment():
                await consumer.poll(0.1)
            with pytest.raises(KafkaError, match="INCONSISTENT_GROUP_PROTOCOL"):
                await be(group_of(bootstrap, group_id, Member("one")))

    topic = make_topic()
    run(main())
