"""Names with several addresses, some of which do not answer."""

from __future__ import annotations

import asyncio
import socket
from typing import Any

import pytest

from harness.clocks import Stopwatch
from ottla.net import dial
from ottla.net.dial import Dialer

DEAD, ALIVE, OTHER = ("127.0.0.1", 1), ("127.0.0.1", 2), ("127.0.0.1", 3)


@pytest.fixture
def tried(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, int]]:
    """Return the addresses in the order in which they were tried. The first one never answers."""
    tries: list[tuple[str, int]] = []

    async def resolve(*_: Any) -> list[tuple[Any, ...]]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in (DEAD, ALIVE, OTHER)]

    async def connect(_loop: Any, _kind: Any, address: tuple[str, int]) -> Any:
        tries.append(address)
        if address == DEAD:
            await asyncio.sleep(60)

    monkeypatch.setattr(dial, "_resolve", resolve)
    monkeypatch.setattr(dial, "_connect", connect)
    return tries


def test_an_address_that_does_not_answer_takes_its_share_of_the_time_only(tried: list[tuple[str, int]]) -> None:
    async def main() -> None:
        watch = Stopwatch()
        _, address = await Dialer().open("broker", 9092, 0.3)
        assert address == ALIVE
        assert watch.idle_seconds == pytest.approx(0.1, abs=0.01)
        assert tried == [DEAD, ALIVE]

    asyncio.run(main())


def test_the_next_try_begins_with_the_next_address(tried: list[tuple[str, int]]) -> None:
    async def main() -> None:
        dialer = Dialer()
        await dialer.open("broker", 9092, 0.3)
        tried.clear()
        await dialer.open("broker", 9092, 60.0)
        # It took the connection and then did not answer.
        dialer.failed(ALIVE)
        await dialer.open("broker", 9092, 60.0)
        assert tried == [ALIVE, OTHER]

    asyncio.run(main())


def test_the_number_of_remembered_failures_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dial, "FAILURES_MAX", 3)
    dialer = Dialer()
    for port in range(10):
        dialer.failed(("127.0.0.1", port))
    assert len(dialer._failures) <= 3
