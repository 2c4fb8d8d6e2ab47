"""The workers of a process share one lookup of their inputs. Covers: streams/runtime/inputs/partition_watch."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from ottla.streams.runtime.inputs import partition_watch
from ottla.streams.runtime.inputs.partition_watch import PartitionWatch

Counts = asyncio.Queue[Mapping[str, int]]


async def test_one_request_serves_all_workers_whichever_of_them_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    requests: list[list[str]] = []
    answers: asyncio.Queue[int | None] = asyncio.Queue()

    async def find_topics(names: Iterable[str]) -> dict[str, SimpleNamespace]:
        wanted = sorted(names)
        count = await answers.get()
        requests.append(wanted)
        if count is None:
            raise ConnectionError
        return dict.fromkeys(wanted, SimpleNamespace(partitions=range(count)))

    monkeypatch.setattr(partition_watch, "Admin", lambda: nullcontext(SimpleNamespace(find_topics=find_topics)))
    monkeypatch.setattr(partition_watch, "INTERVAL_SECONDS", 0.0)
    seen = {"a": Counts(), "b": Counts()}
    first, second = (
        asyncio.create_task(PartitionWatch.shared({}).follow([topic], counts.put_nowait))
        for topic, counts in seen.items()
    )
    answers.put_nowait(2)
    assert [await counts.get() for counts in seen.values()] == [{"a": 2, "b": 2}] * 2
    first.cancel()
    await asyncio.wait([first])
    answers.put_nowait(None)
    answers.put_nowait(3)
    assert [await seen["b"].get(), await seen["b"].get()] == [{}, {"b": 3}]
    second.cancel()
    await asyncio.wait([second])
    assert requests == [["a", "b"], ["b"], ["b"]]
    assert seen["a"].empty()
