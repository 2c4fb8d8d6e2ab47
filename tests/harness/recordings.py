"""A pytest plugin that replays the recorded answers of Java programs, so that a comparison with them needs no JVM.

    expected = recording.answer(PROGRAM, question, lambda: ask_the_jvm(question))  # `recording` is a fixture

An answer is stored under its test and a digest of the question, the program's sources and the versions of its jars. If
one of them changes, the answer is missing, and the test fails with the command that records it. Each test module has
one file of compressed JSON in `tests/data/recordings`, which `xzcat` shows.

| run | asks Java | the recording |
|---|---|---|
| `pytest` | no | gives the answer |
| `pytest --ask-java` | yes | must have the same answer, if it has one |
| `pytest --rewrite` | yes | takes over the answer |
| a test marked `soak` | yes | is not used |
"""

from __future__ import annotations

import ast
import fcntl
import hashlib
import lzma
import os
import reprlib
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from pathlib import Path
from typing import Any

import msgspec
import pytest

Answers = dict[str, Any]
"""The answers of one test in their stored form, by the digest of their question."""

DIRECTORY = "tests/data/recordings"
_COLLECTED = pytest.StashKey[set[str]]()


class Mode(Enum):
    REPLAY = auto()
    VERIFY = auto()
    RECORD = auto()
    LIVE = auto()


def fingerprint(jars: object, sources: Iterable[Path]) -> str:
    """Return the identity of a program: the versions of its jars, and the Java or Python files that produce answers."""
    return _digest([jars, [_code(source) for source in sorted(sources)]])


class Recording:
    """The answers that one test gets from Java."""

    def __init__(self, mode: Mode, recorded: Answers, module: str) -> None:
        self._mode = mode
        self._recorded = recorded
        self._module = module
        self.asked: Answers = {}

    def answer[Answer](self, program: str, question: object, ask: Callable[[], Answer]) -> Answer:
        """Return what `ask` returns, or returned when it was recorded. `program` is a `fingerprint`.

        `question` and the answer must be the same in every run: without ports, paths, times and random ids. An answer
        consists of JSON's types, tuples and bytes.
        """
        __tracebackhide__ = True
        if self._mode is Mode.LIVE:
            return ask()
        key = _digest([program, question])
        renewal = f"With Java and its jars (tools/oracle.py), run: pytest {self._module} --rewrite"
        if self._mode is Mode.REPLAY:
            if key not in self._recorded:
                reason = "the test is new, or its input, the oracle's source or a jar's version has changed"
                pytest.fail(f"Java's answer is not recorded: {reason}.\n{renewal}")
            return _restored(self._recorded[key])
        try:
            stored = _stored(ask())
        except pytest.skip.Exception as missing:
            pytest.fail(f"cannot ask Java: {missing}")
        if self._mode is Mode.VERIFY and self._recorded.get(key, stored) != stored:
            difference = _first_difference(self._recorded[key], stored)
            pytest.fail(f"Java's answer differs from the recording{difference}\n{renewal}")
        self.asked[key] = stored
        return _restored(stored)


def pytest_addoption(parser: pytest.Parser) -> None:
    help_text = "ask Java instead of replaying its answers, and fail if one differs from the recording"
    parser.getgroup("ottla tests").addoption("--ask-java", action="store_true", help=help_text)


def pytest_itemcollected(item: pytest.Item) -> None:
    item.config.stash.setdefault(_COLLECTED, set()).add(item.nodeid)


@pytest.fixture
def recording(request: pytest.FixtureRequest, module_recordings: dict[str, Answers]) -> Iterator[Recording]:
    """Java's answers for this test."""
    module, _, test = request.node.nodeid.partition("::")
    mode = _mode(request)
    recording = Recording(mode, module_recordings.get(test, {}), module)
    yield recording
    if mode is Mode.RECORD and recording.asked:
        module_recordings[test] = recording.asked


@pytest.fixture(scope="module")
def module_recordings(request: pytest.FixtureRequest) -> Iterator[dict[str, Answers]]:
    """The answers of a module's tests, by test. With `--rewrite`, the changes are saved at the end."""
    config = request.config
    module = request.node.nodeid
    path = config.rootpath / DIRECTORY / Path(module).relative_to("tests").with_suffix(".json.xz")
    before = _read(path)
    tests = dict(before)
    yield tests
    if config.getoption("--rewrite"):
        changed = {test: answers for test, answers in tests.items() if answers != before.get(test)}
        removed = {test for test in before if f"{module}::{test}" not in config.stash[_COLLECTED]}
        if any("::" in argument for argument in config.args):
            removed.clear()  # Only the named tests were collected.
        if changed or removed:
            _update(path, changed, removed)


def _mode(request: pytest.FixtureRequest) -> Mode:
    if request.node.get_closest_marker("soak"):
        return Mode.LIVE
    if request.config.getoption("--rewrite"):
        return Mode.RECORD
    return Mode.VERIFY if request.config.getoption("--ask-java") else Mode.REPLAY


def _read(path: Path) -> dict[str, Answers]:
    return msgspec.json.decode(lzma.decompress(path.read_bytes())) if path.exists() else {}


def _update(path: Path, changed: dict[str, Answers], removed: set[str]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        fcntl.flock(directory, fcntl.LOCK_EX)  # Another test process may have other tests of the module.
        tests = _read(path) | changed
        kept = {test: tests[test] for test in sorted(tests) if test not in removed}
        staged = path.with_suffix(".new")
        staged.write_bytes(lzma.compress(msgspec.json.encode(kept)))
        staged.replace(path)
    finally:
        os.close(directory)


def _code(source: Path) -> list[str]:
    """Return the lines of a file. Python's imports are left out, so that moving a module keeps the recordings."""
    lines = dict(enumerate(source.read_text().splitlines(), start=1))
    if source.suffix == ".py":
        for statement in ast.parse(source.read_text()).body:
            if isinstance(statement, ast.Import | ast.ImportFrom):
                for number in range(statement.lineno, (statement.end_lineno or 0) + 1):
                    del lines[number]
    return [line for line in lines.values() if line.strip()]


def _digest(value: object) -> str:
    return hashlib.sha256(msgspec.json.encode(value, order="deterministic")).hexdigest()[:12]


def _stored(value: Any) -> Any:
    """Return a value in JSON's types: `(1, b"a")` becomes `{"$tuple": [1, {"$bytes": "61"}]}`."""
    if isinstance(value, dict):
        assert all(isinstance(key, str) for key in value), f"the keys of an answer must be strings: {value!r}"
        return {key: _stored(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_stored(item) for item in value]
    if isinstance(value, tuple):
        return {"$tuple": [_stored(item) for item in value]}
    if isinstance(value, bytes):
        return {"$bytes": value.hex()}
    assert value is None or isinstance(value, str | int | float), f"an answer cannot contain {value!r}"
    return value


def _restored(value: Any) -> Any:
    match value:
        case {"$tuple": items}:
            return tuple(_restored(item) for item in items)
        case {"$bytes": digits}:
            return bytes.fromhex(digits)
        case dict():
            return {key: _restored(item) for key, item in value.items()}
        case list():
            return [_restored(item) for item in value]
    return value


def _first_difference(recorded: Any, asked: Any, path: str = "") -> str:
    if isinstance(recorded, list) and isinstance(asked, list):
        recorded = dict(enumerate(recorded))
        asked = dict(enumerate(asked))
    if isinstance(recorded, dict) and isinstance(asked, dict):
        for key in recorded | asked:
            sides = [side.get(key, "absent") for side in (recorded, asked)]
            if sides[0] != sides[1]:
                return _first_difference(*sides, f"{path}[{key!r}]")
    short = reprlib.Repr()
    short.maxstring = 300
    return f"{path and ' at '}{path}:\n  recorded: {short.repr(recorded)}\n  now:      {short.repr(asked)}"
