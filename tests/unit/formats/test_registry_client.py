"""Failover, retries and references of the registry's client. Covers: formats/registry_client, formats/registry/rest."""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from harness.converters import converter_of
from harness.http_stub import Reply, Request, Stub, http_stub
from ottla.connect.converters.registry_converter import RegistryConverter
from ottla.formats.registry_client import RegistryClient, RegistryClientError
from ottla.services.errors import ErrorClass, classify

SCHEMA = Reply(200, {"schema": '"string"', "id": 1})
NO_CLUSTER = Reply(503, {"error_code": 503, "message": "no cluster"})
NO_SCHEMA = Reply(404, {"error_code": 40403, "message": "no schema"})


@pytest.fixture(autouse=True)
def waits(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The seconds that the client would wait between attempts, at the upper end of their jitter."""
    seconds: list[float] = []
    monkeypatch.setattr("ottla.formats.registry.rest.sleep", seconds.append)
    monkeypatch.setattr("random.uniform", lambda _low, high: high)
    return seconds


@pytest.fixture
def good() -> Iterator[Stub]:
    with http_stub(SCHEMA) as stub:
        yield stub


@pytest.fixture
def broken() -> Iterator[Stub]:
    with http_stub(NO_CLUSTER) as stub:
        yield stub


@pytest.fixture
def unused_port() -> Iterator[int]:
    """A port at which nothing answers, and that no other process can take."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield unused.getsockname()[1]


def test_the_next_address_is_asked_when_one_does_not_answer(
    broken: Stub, good: Stub, unused_port: int, waits: list[float]
) -> None:
    client = RegistryClient(f"http://127.0.0.1:{unused_port}, {broken.url},{good.url}")
    assert client.schema(1).text == client.schema(2).text == '"string"'
    assert (len(broken.requests), len(good.requests), waits) == (1, 2, [])


def test_an_answer_counts_also_if_it_is_no(good: Stub) -> None:
    with http_stub(NO_SCHEMA) as empty, pytest.raises(RegistryClientError, match="no schema"):
        RegistryClient(f"{empty.url},{good.url}").schema(1)
    assert not good.requests


def test_without_an_answer_every_address_is_named(broken: Stub, unused_port: int) -> None:
    with pytest.raises(RegistryClientError, match=f"{unused_port} cannot be queried: .*; .*no cluster") as raised:
        RegistryClient(f"http://127.0.0.1:{unused_port},{broken.url}").schema(1)
    assert raised.value.retriable


def test_a_converter_asks_all_its_addresses_with_its_password(broken: Stub, good: Stub) -> None:
    config = {
        "schema.registry.url": f"{broken.url},{good.url}",
        "basic.auth.user.info": "me:secret",
    }
    converter = converter_of("io.confluent.connect.avro.AvroConverter", config)
    assert isinstance(converter, RegistryConverter)
    assert converter.from_bytes("t", b"\0\0\0\0\1\4hi")[0] == "hi"
    for stub in (broken, good):
        assert [(request.target, request.headers["Authorization"]) for request in stub.requests] == [
            ("/schemas/ids/1?subject=t-value&referenceFormat=qualified", "Basic bWU6c2VjcmV0")
        ]


@pytest.mark.parametrize("status", [0, 200, 404, 408, 429, 500, 502, 503, 504])
def test_a_transient_failure_is_retried(good: Stub, status: int) -> None:
    good.script += [Reply(status, b"<html>a gateway's page</html>")] * 3
    assert RegistryClient(good.url).register("s", '"string"') == 1
    assert len(good.requests) == 4


@pytest.mark.parametrize("status", [301, 400, 401, 403, 409, 422])
def test_a_permanent_failure_is_not_retried(good: Stub, status: int) -> None:
    good.script.append(Reply(status, {"error_code": status, "message": "the cause"}))
    with pytest.raises(RegistryClientError, match="the cause") as raised:
        RegistryClient(good.url).register("s", '"string"')
    assert classify(raised.value) is ErrorClass.FATAL
    assert len(good.requests) == 1


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({}, [1, 2, 4]),
        ({"max.retries": 0}, []),
        (
            {"max.retries": "4", "retries.wait.ms": "500", "schema.registry.retries.max.wait.ms": 1500},
            [0.5, 1, 1.5, 1.5],
        ),
    ],
)
def test_the_backoff_follows_the_settings(
    broken: Stub, waits: list[float], config: dict[str, Any], expected: list[float]
) -> None:
    with pytest.raises(RegistryClientError, match="no cluster"):
        RegistryClient(broken.url, config).schema(1)
    assert (waits, len(broken.requests)) == (expected, len(expected) + 1)


def test_retry_after_is_obeyed_up_to_the_longest_wait(good: Stub, waits: list[float]) -> None:
    good.script += [Reply(429, headers={"Retry-After": value}) for value in ("7", "3600", "soon")]
    RegistryClient(good.url).schema(1)
    assert waits == [7, 20, 4]


@pytest.mark.parametrize(("status", "repeated"), [(0, False), (500, False), (504, False), (429, True), (503, True)])
def test_a_deletion_that_may_have_taken_effect_is_not_repeated(good: Stub, status: int, repeated: bool) -> None:
    with http_stub(Reply(status)) as failing:
        client = RegistryClient(f"{failing.url},{good.url}")
        if repeated:
            client.ask("DELETE", "/subjects/s/versions/latest")
        else:
            with pytest.raises(RegistryClientError):
                client.ask("DELETE", "/subjects/s/versions/latest")
    assert (len(failing.requests), len(good.requests)) == (1, int(repeated))


def test_only_an_unknown_id_is_the_fault_of_a_record_and_it_is_not_cached(good: Stub) -> None:
    client = RegistryClient(good.url)
    good.script += [NO_SCHEMA, NO_SCHEMA]
    with pytest.raises(RegistryClientError) as by_id:
        client.schema(1)
    with pytest.raises(RegistryClientError) as by_text:
        client.find("s", '"string"')
    assert (classify(by_id.value), classify(by_text.value)) == (ErrorClass.BAD_RECORD, ErrorClass.FATAL)
    assert client.schema(1).text == '"string"'


@pytest.mark.parametrize("body", [[1], {"status": "ok"}, {"schema": 5}, None])
def test_json_of_another_service_is_a_clear_error(body: object) -> None:
    with http_stub(Reply(200, body)) as other, pytest.raises(RegistryClientError, match="not that of a schema reg"):
        RegistryClient(other.url).schema(1)


def test_a_long_chain_of_references_is_fetched_once_without_recursion(monkeypatch: pytest.MonkeyPatch) -> None:
    length, paths = 2 * sys.getrecursionlimit(), []

    def ask(_method: str, path: str, _body: object = None) -> object:
        paths.append(path)
        level = length if path.startswith("/schemas") else int(path.split("/")[2])
        # Each schema refers to the two before it, so the number of paths through the graph is exponential.
        used = [below for below in (level - 1, level - 2) if below >= 0]
        return {
            "schema": f"text {level}",
            "references": [{"name": f"n{n}", "subject": str(n), "version": 1} for n in used],
        }

    client = RegistryClient("127.0.0.1:1")
    monkeypatch.setattr(client, "ask", ask)
    assert list(client.schema(1).references.items()) == [(f"n{level}", f"text {level}") for level in range(length)]
    assert len(paths) == length + 1


def test_a_cycle_of_references_ends() -> None:
    def respond(_: Request) -> Reply:
        return Reply(200, {"schema": "text", "references": [{"name": "itself", "subject": "s", "version": 1}]})

    with http_stub(respond) as stub:
        assert RegistryClient(stub.url).schema(1).references == {"itself": "text"}
