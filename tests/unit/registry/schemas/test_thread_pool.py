"""No schema is parsed or compared on the event loop. Covers: registry/schemas/thread_pool."""

import asyncio
import json
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
from tests.unit.registry.rest_client import Asked

from ottla.registry.compatibility import avro
from ottla.registry.errors import RegistryError
from ottla.registry.schemas import thread_pool
from ottla.registry.schemas.schema_types import Avro

WAIT_SECONDS = 30


def order(fields: int) -> dict[str, str]:
    named = [{"name": f"field{number}", "type": "int", "default": 0} for number in range(fields)]
    return {"schema": json.dumps({"type": "record", "name": "Order", "fields": named})}


def record_threads(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[int]:
    """Return a list that gets the thread of each call of a function."""
    threads: list[int] = []
    function = getattr(owner, name)

    def recording(*arguments: Any, **keywords: Any) -> Any:
        threads.append(threading.get_ident())
        return function(*arguments, **keywords)

    monkeypatch.setattr(owner, name, recording)
    return threads


@asynccontextmanager
async def stalled(ask: Asked, subject: str, body: Any) -> AsyncIterator[asyncio.Task[tuple[int, Any]]]:
    """Start a registration, and keep its thread in the last parse of the schema until the block ends."""
    entered, released = threading.Event(), threading.Event()
    canonical: Callable[..., str] = Avro.canonical

    def stalling(*arguments: Any, normalize: bool, check: bool) -> str:
        text = canonical(*arguments, normalize=normalize, check=check)
        if check and not entered.is_set():
            entered.set()
            assert released.wait(WAIT_SECONDS)
        return text

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Avro, "canonical", stalling)
        async with asyncio.TaskGroup() as group:
            try:
                registration = group.create_task(ask.request("POST", f"/subjects/{subject}/versions", body))
                assert await asyncio.to_thread(entered.wait, WAIT_SECONDS)
                yield registration
            finally:
                released.set()


@pytest.mark.parametrize("size", [1, 500])
def test_schemas_are_compared_in_a_thread_and_each_pair_once(size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    threads = record_threads(monkeypatch, avro, "problems")
    ask = Asked()
    ask("PUT", "/config/orders", {"compatibility": "FULL_TRANSITIVE"})
    for number in range(3):
        assert ask("POST", "/subjects/orders/versions", order(size + number))[0] == 200
    assert len(threads) == 2 * (1 + 2)
    wrong = {"schema": order(size)["schema"].replace('"int"', '"string"').replace("0}", '"0"}')}
    assert ask("POST", "/compatibility/subjects/orders/versions", wrong) == (200, {"is_compatible": False})
    assert ask("POST", "/subjects/orders/versions", wrong)[0] == 409
    assert len(threads) == 2 * (1 + 2) + 2 * 2 * 3
    assert threading.get_ident() not in threads


@pytest.mark.parametrize(
    ("request_line", "body", "method"),
    [
        ("POST /subjects/orders/versions", order(2), "canonical"),
        ("POST /subjects/orders/versions", order(2), "fields"),
        ("POST /subjects/orders", order(1), "canonical"),
        ("POST /subjects/orders/versions?normalize=true", order(2), "canonical"),
        ("POST /compatibility/subjects/orders/versions/1", order(2), "canonical"),
        ("POST /subjects/orders?format=resolved", order(1), "formatted"),
        ("GET /subjects/orders/versions/1?format=resolved", None, "formatted"),
        ("GET /subjects/orders/versions/1/schema?format=resolved", None, "formatted"),
        ("GET /subjects/orders/metadata?format=resolved", None, "formatted"),
        ("GET /schemas?format=resolved", None, "formatted"),
        ("GET /schemas/ids/1?format=resolved", None, "formatted"),
        ("GET /schemas/ids/1/schema?format=resolved", None, "formatted"),
        ("GET /schemas/guids/GUID?format=resolved", None, "formatted"),
    ],
)
def test_every_route_parses_in_a_thread(
    request_line: str, body: Any, method: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    ask = Asked()
    ask("PUT", "/config", {"validateFields": True})
    guid = ask("POST", "/subjects/orders/versions", order(1))[1]["guid"]
    threads = record_threads(monkeypatch, Avro, method)
    verb, path = request_line.replace("GUID", guid).split()
    assert ask(verb, path, body)[0] == 200
    assert threads
    assert threading.get_ident() not in threads


def test_other_requests_are_served_during_a_slow_registration() -> None:
    async def scenario(ask: Asked) -> None:
        await ask.request("POST", "/subjects/orders/versions", order(1))
        async with stalled(ask, "slow", order(2)) as registration:
            assert (await ask.request("GET", "/schemas/ids/1?format=resolved"))[0] == 200
            assert (await ask.request("POST", "/subjects/orders", order(1)))[1]["id"] == 1
            assert (await ask.request("POST", "/subjects/orders/versions", order(3)))[1]["id"] == 2
            assert not registration.done()
        assert registration.result()[1]["id"] == 3

    asyncio.run(scenario(Asked()))


def test_a_slow_registration_is_compared_with_a_version_that_overtook_it() -> None:
    async def scenario(ask: Asked) -> None:
        async with stalled(ask, "orders", order(1)) as registration:
            await ask.request("POST", "/subjects/orders/versions", {"schema": '"int"'})
        assert registration.result()[0] == 409

    asyncio.run(scenario(Asked()))


def test_a_slow_registration_notices_that_its_reference_was_replaced() -> None:
    async def scenario(ask: Asked) -> None:
        await ask.request("POST", "/subjects/part/versions", order(1))
        union = {"schema": '["Order"]', "references": [{"name": "Order", "subject": "part", "version": 1}]}
        async with stalled(ask, "union", union) as registration:
            await ask.request("DELETE", "/subjects/part")
            await ask.request("DELETE", "/subjects/part?permanent=true")
            assert (await ask.request("POST", "/subjects/part/versions", {"schema": '"int"'}))[1]["version"] == 1
        assert "type 'Order' is not defined" in registration.result()[1]["message"]

    asyncio.run(scenario(Asked()))


def test_after_the_deadline_the_remaining_jobs_are_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thread_pool, "BATCH_SECONDS_MAX", 0.01)
    released, second_ran = threading.Event(), threading.Event()

    async def scenario() -> None:
        with pytest.raises(RegistryError, match="Operation timed out"):
            await thread_pool.SchemaThreads().run([lambda: released.wait(WAIT_SECONDS), second_ran.set])
        released.set()

    asyncio.run(scenario())  # It waits for the thread.
    assert not second_ran.is_set()
