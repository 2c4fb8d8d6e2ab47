"""Programs for the releases whose versions were plain integers keep working."""

import copy
import json
import pickle
import sqlite3
from collections.abc import Callable
from contextlib import closing
from typing import Any

import msgspec
import pytest

from ottla.client import ConsumerRecord, History, Version
from ottla.client._history.events import with_records
from ottla.client._history.version import version_of

TEXT = "41-9f3c2a7d1e0b5a64"
RECORD = ConsumerRecord("t", 0, 41, 1_800_000_000_000, b"k", b"v", (("ottla.event.id", b"a"),))


def through_sqlite(version: int) -> Any:
    with closing(sqlite3.connect(":memory:")) as database:
        return database.execute("SELECT ?", [version]).fetchone()


def history_of(version: Any) -> History[int]:
    return History(events=[1], offsets=[41], version=version)


USES: list[Callable[[Any], Any]] = [
    lambda v: (v == 41, v != -1, v < 42, bool(v), hash(v), {41: "found"}.get(v), max(v, 0), isinstance(v, int)),
    lambda v: (v + 1, 1 - v, v // 2, -v, int(v), float(v), range(v), list(range(50))[v]),
    lambda v: (str(v), repr(v), f"{v} {v:>5} {v:03d} {v!r}", "%s %d" % (v, v), b"%d" % v),  # noqa: UP031 - under test
    lambda v: (copy.copy(v), copy.deepcopy(v), pickle.loads(pickle.dumps(v))),
    lambda v: (json.dumps({v: [v]}), json.dumps(v, indent=1)),
    lambda v: (msgspec.json.encode({v: v}), msgspec.msgpack.encode(v), msgspec.to_builtins(v), msgspec.convert(v, int)),
    lambda v: msgspec.json.decode(msgspec.json.encode(history_of(v)), type=History[int]),
    through_sqlite,
]


def check_as_integer(use: Callable[[Any], Any]) -> None:
    for text, number in ((TEXT, 41), ("0-9f3c2a7d1e0b5a64", 0), ("-1", -1)):
        assert repr(use(Version.parse(text))) == repr(use(number))


def test_a_version_acts_as_its_integer() -> None:
    for use in USES:
        check_as_integer(use)


@pytest.mark.slow
def test_libraries_take_a_version_for_its_integer() -> None:
    pydantic = pytest.importorskip("pydantic")
    adapt = pytest.importorskip("psycopg.adapt")
    row = pydantic.create_model("Row", lax=(int, ...), strict=(pydantic.StrictInt, ...), untyped=(Any, ...))
    check_as_integer(lambda v: row(lax=v, strict=v, untyped=v).model_dump_json())
    for form in adapt.PyFormat:
        check_as_integer(lambda v, form=form: adapt.Transformer().dump_sequence([v, [v]], [form, form]))


def test_copies_keep_the_identity() -> None:
    version = Version.parse(TEXT)
    assert copy.deepcopy(version).text == pickle.loads(pickle.dumps(version)).text == TEXT
    assert b"_history" not in pickle.dumps(version)
    history = with_records(history_of(version), [RECORD])
    assert pickle.loads(pickle.dumps(history)).recorded[0].id == "a"


def test_the_stored_text_depends_on_the_event_and_not_on_its_place() -> None:
    text = "41-d92988ac037d6017"
    assert version_of(RECORD).text == text
    for same in ({"topic": "copy"}, {"leader_epoch": 7}, {"headers": (("mirror", b""), *RECORD.headers)}):
        assert version_of(msgspec.structs.replace(RECORD, **same)).text == text
    for other in ({"key": b"j"}, {"value": None}, {"timestamp": 1}, {"headers": ()}):
        assert version_of(msgspec.structs.replace(RECORD, **other)).text != text
