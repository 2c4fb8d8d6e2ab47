"""What a handler of `ottla work` gets. Covers: cli/work/handlers, cli/work/decoding, cli/commands/work."""

import inspect
import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Literal

import click
import pytest
from msgspec import Struct

from harness.memory_registry import MemoryRegistry
from harness.tables import each_row
from ottla.cli.commands.work import CONCURRENCY, command
from ottla.cli.work.decoding import NoRegistryError
from ottla.cli.work.handlers import Handler, HandlerSource, load_handler
from ottla.client import RejectRecord, ShareConsumer, ShareRecord, upgrade_from
from ottla.client._internal import DependencyError
from ottla.formats import serde_of
from ottla.formats.registry.cache import SchemaCache
from ottla.formats.registry_client import RegistryClientError
from ottla.operations.positions import parse_duration


@dataclass
class Fine:
    days: int


@dataclass
class Refund:
    days: int


class Loan(Struct):
    days: int


REGISTRY: Any = MemoryRegistry()


def with_schema(kind: str, schema: object, payload: bytes) -> bytes:
    number = REGISTRY.register("jobs-value", schema if isinstance(schema, str) else json.dumps(schema), kind)
    return b"\0" + number.to_bytes(4) + payload


def avro_record(name: str) -> dict[str, object]:
    return {"type": "record", "name": f"library.{name}", "fields": [{"name": "days", "type": "int"}]}


PROTO = 'syntax = "proto3"; package library; message Fine { int32 days = 1; } message Refund { int32 days = 1; }'
THREE_DAYS = {
    "json": b'{"days": 3}',
    "avro": with_schema("AVRO", avro_record("Refund"), b"\6"),
    "avro union": with_schema("AVRO", [avro_record("Fine"), avro_record("Refund")], b"\2\6"),
    "protobuf": with_schema("PROTOBUF", PROTO, b"\2\2\x08\3"),
    "json schema": with_schema("JSON", {"title": "Refund", "type": "object"}, b'{"days": 3}'),
}


def record(value: bytes | None, **fields: Any) -> ShareRecord:
    return ShareRecord("jobs", 0, 7, 0, **{"key": None, "value": value, **fields})


def handler(annotation: Any, registry: Any = REGISTRY) -> Handler:
    return Handler(lambda job: job, annotation, SchemaCache(lambda: registry))


@each_row("writer", THREE_DAYS)
def test_each_type_is_read_from_each_format(writer: str) -> None:
    job = record(THREE_DAYS[writer], key=b"ann")
    for kind in (Fine, Loan, dict):
        assert handler(kind).call(job) == kind(days=3)
    assert handler(Fine | None).call(job) == Fine(3)
    assert handler(ShareRecord[str, Fine]).call(job) == record(Fine(3), key="ann")
    assert handler(ShareRecord[Any, Any]).call(job) == record({"days": 3}, key=b"ann")
    assert handler(ShareRecord).call(job) == job
    assert handler(bytes).call(job) == job.value
    if writer != "json":
        assert handler(Fine | Refund).call(job) == Refund(3)


@each_row("writer", [writer for writer in THREE_DAYS if writer != "json"])
def test_a_union_reads_the_former_name_of_a_class(writer: str) -> None:
    @upgrade_from("Refund", lambda fields: {"hours": fields["days"] * 24})
    @dataclass
    class Credit:
        hours: int

    assert handler(Fine | Credit).call(record(THREE_DAYS[writer])) == Credit(72)


def test_pydantic_models() -> None:
    pydantic = pytest.importorskip("pydantic")
    fine = pydantic.create_model("Fine", days=int, kind=(Literal["fine"], "fine"))
    refund = pydantic.create_model("Refund", days=int, kind=(Literal["refund"], "refund"))
    either = Annotated[fine | refund, pydantic.Field(discriminator="kind")]
    for writer, value in THREE_DAYS.items():
        assert handler(refund).call(record(value)) == refund(days=3)
        if writer != "json":
            assert handler(either).call(record(value)) == refund(days=3)
    as_json = record(b'{"kind": "refund", "days": 3}')
    assert handler(either).call(as_json) == refund(days=3)
    type Either = either
    assert handler(ShareRecord[bytes, Either]).call(as_json).value == refund(days=3)
    assert handler(fine | refund).call(record(b'{"type": "Refund", "kind": "refund", "days": 3}')) == refund(days=3)
    with pytest.raises(RejectRecord, match="days"):
        handler(fine).call(record(b"{}"))


@each_row(
    ("annotation", "value", "expected"),
    [
        (Fine | Refund, serde_of(Fine | Refund).serialize(Refund(3)), Refund(3)),
        (Fine | Refund, with_schema("JSON", {}, b'{"type": "Refund", "days": 3}'), Refund(3)),
        (str, "é".encode(), "é"),
        (str | None, b"ann", "ann"),
        (str | None, None, None),
        (str, with_schema("AVRO", '"string"', b"\6ann"), "ann"),
        (int, b"12345678", 12345678),
        *((int, number.to_bytes(8, signed=True), number) for number in (-1, 10, 2**24, 1_700_000_000_000)),
        (float, b"1.5", 1.5),
        (bool, b"\1", True),
    ],
)
def test_other_values(annotation: Any, value: bytes | None, expected: object) -> None:
    assert handler(annotation).call(record(value)) == expected


@each_row(
    ("annotation", "value", "reason"),
    [
        (Fine, b'{"days": "3"}', "the value is not a valid Fine: Expected `int`, got `str` - at `$.days`"),
        (Fine, b"\xff", "malformed"),
        (Fine, b"", "truncated"),
        (Fine, None, "it is null"),
        (ShareRecord[str, Fine], None, "it is null"),
        (Fine, THREE_DAYS["avro"][:-1], "not a valid Fine"),
        (Fine, THREE_DAYS["protobuf"][:-1], "not a valid Fine"),
        (Fine | Loan, THREE_DAYS["avro"], "'type' is missing"),
        (Fine | Refund, b'{"type": "Loan", "days": 3}', "not a valid Fine | Refund: 'Loan'"),
        (list, b"[" * 100_000, "not a valid list"),
        (str, b"\xff", "utf-8"),
        (str, THREE_DAYS["avro"], "Expected `str`"),
        (int, b"tomorrow", "not a valid int"),
    ],
)
def test_a_job_that_does_not_fit_is_rejected(annotation: Any, value: bytes | None, reason: str) -> None:
    with pytest.raises(RejectRecord) as rejected:
        handler(annotation).call(record(value))
    assert reason in str(rejected.value)


def test_a_record_may_be_annotated_with_an_alias() -> None:
    type Job[T] = ShareRecord[str, T]
    type FineJob = Job[Fine]
    assert handler(FineJob).call(record(THREE_DAYS["json"], key=b"ann")) == record(Fine(3), key="ann")
    type AnyKey = Any
    assert handler(ShareRecord[AnyKey, Fine]).call(record(THREE_DAYS["json"], key=b"ann")).key == b"ann"


def test_an_erasure_reaches_only_a_handler_that_allows_none() -> None:
    tombstone = record(None, key=b"ann", headers=(("ottla.erased", b"true"),))
    assert handler(Fine | None).call(tombstone) is None
    assert handler(ShareRecord[str, Fine | None]).call(tombstone).key == "ann"
    assert handler(ShareRecord).call(tombstone) == tombstone
    for annotation in (Fine, bytes, ShareRecord[str, Fine]):
        with pytest.raises(Exception, match="erasure") as skipped:
            handler(annotation).call(tombstone)
        assert not isinstance(skipped.value, RejectRecord)


async def test_a_job_is_not_rejected_for_want_of_a_registry(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_arguments: object) -> None:
        raise RegistryClientError("the registry is down", 503)

    async def remember(job: Fine) -> None:
        jobs.append(job)

    jobs: list[Fine] = []
    job = record(THREE_DAYS["avro"])
    with pytest.raises(NoRegistryError, match="--registry"):
        await Handler(remember, Fine, None).call_async(job)
    typed = Handler(remember, Fine, SchemaCache(lambda: REGISTRY))
    # It may be the wrong registry, or one that was restored from an older backup.
    with pytest.raises(RegistryClientError, match="no schema 256"):
        await typed.call_async(record(b"\0\0\0\1\0"))
    with monkeypatch.context() as patch:
        patch.setattr(REGISTRY, "schema", refuse)
        with pytest.raises(DependencyError, match="down"):
            await typed.call_async(job)
    await typed.call_async(job)
    assert jobs == [Fine(3)]


MODULE = """
import dataclasses, functools

@dataclasses.dataclass
class Job:
    number: int

def plain(job: Job, database: OnlyForTypeCheckers = None) -> AlsoOnly:
    return job

@functools.wraps(plain)
def decorated(*arguments):
    return plain(*arguments)

class Service:
    def method(self, job: Job):
        return job
    async def __call__(self, job: Job): ...

service = Service()
bound = functools.partial(plain, database=1)
def untyped(job): return job
def two(job, database): ...
def unknown(job: Missing): ...
def ambiguous(job: dict | Job): ...
def generator(job): yield
"""


@pytest.fixture(params=["", "from __future__ import annotations"], ids=["deferred", "strings"])
def module(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "work_jobs.py").write_text(request.param + MODULE)
    (tmp_path / "work_broken.py").write_text("raise ConnectionError('no database')")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    yield
    sys.modules.pop("work_jobs", None)


def load(target: str) -> Handler:
    return load_handler(HandlerSource(target=target, registry=None, config={}))


@pytest.mark.usefixtures("module")
def test_any_callable_can_be_the_handler() -> None:
    job = record(b'{"number": 4}')
    for name in ("plain", "decorated", "service.method", "bound"):
        loaded = load(f"work_jobs:{name}")
        assert (loaded.is_async, loaded.call(job).number) == (False, 4)
    assert load("work_jobs:untyped").call(job) == job
    assert load("work_jobs:service").is_async


@pytest.mark.usefixtures("module")
@each_row(
    ("target", "message"),
    [
        ("work_jobs", "use work_jobs:FUNCTION"),
        ("work_missing:plain", "there is no module 'work_missing'"),
        ("work_missing.py:plain", "the file work_missing.py does not exist"),
        ("work_broken:plain", "ConnectionError: no database"),
        ("work_jobs:plane", "has no function 'plane': use work_jobs:plain or"),
        ("work_jobs:two", "it must take one argument"),
        ("work_jobs:unknown", "'Missing' is not defined"),
        ("work_jobs:ambiguous", "cannot be a handler"),
        ("work_jobs:generator", "does not run the job"),
        ("work_jobs:Service", "does not run the job"),
    ],
)
def test_a_wrong_target_is_explained(target: str, message: str) -> None:
    with pytest.raises(click.ClickException) as refused:
        load(target)
    assert message in refused.value.message


def test_each_argument_of_run_is_an_option_that_shows_its_default() -> None:
    options = {option.name: option for option in command.params if isinstance(option, click.Option)}
    arguments = inspect.signature(ShareConsumer.run).parameters
    assert arguments["concurrency"].default == CONCURRENCY
    for name, argument in arguments.items():
        if argument.kind is argument.KEYWORD_ONLY:
            shown = (options[name].help or "").partition("[default: ")[2].removesuffix("]")
            parse = parse_duration if name.endswith("_ms") else int
            assert (parse(shown) if shown else None) == argument.default, name
