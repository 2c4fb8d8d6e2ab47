"""How `ottla streams run` and `topology` find an application. Covers: cli/streams/loading."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from ottla.cli.main import run

ONE = "from ottla.streams import App\napp = App('first', 'unused:1')\napp.stream('in').to('out')\n"
MODULES = {
    "loading_one": ONE + "if __name__ == '__main__':\n    raise SystemExit(9)\n",
    "loading_two": "from loading_one import App, app\nother = App('second', 'unused:1')\n",
    "loading_unguarded": ONE + "app.run(processes=2)\nraise SystemExit(9)\n",
    "loading_none": "app = 1\n",
    "loading_broken": "import loading_missing\n",
    "loading_invalid": ONE + "app.config['num.stream.threads'] = 2\n",
}


@pytest.fixture(autouse=True)
def modules(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name, source in MODULES.items():
        (tmp_path / f"{name}.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr("ottla.runtime.logging.log_to_stderr", lambda _level: None)
    yield
    for name in MODULES:
        sys.modules.pop(name, None)


@pytest.mark.parametrize(
    ("target", "name"),
    [
        ("loading_one", "first"),
        ("loading_one.py", "first"),
        ("loading_two:other", "second"),
        ("loading_two.py:app", "first"),
        ("loading_unguarded", "first"),
        ("loading_unguarded.py:app", "first"),
    ],
)
def test_an_application_is_found_and_not_run(target: str, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["streams", "topology", target]) == 0
    assert capsys.readouterr().out.startswith(f"Application {name}\n")


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ("loading_missing", "there is no module 'loading_missing'"),
        ("missing.py", "the file missing.py does not exist"),
        ("../x", "neither the name of a module nor a .py file"),
        ("loading_none:app", "loading_none has no App"),
        ("loading_two", "has several applications: use loading_two:app or loading_two:other"),
        ("loading_one:ap", "has no App named 'ap': use loading_one:app"),
        ("loading_invalid", "num.stream.threads: this setting is not supported"),
    ],
)
def test_wrong_targets(target: str, message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["streams", "run", target]) == 2
    assert message in capsys.readouterr().err


def test_a_failed_import_in_the_module_keeps_its_traceback() -> None:
    with pytest.raises(ModuleNotFoundError, match="loading_missing"):
        run(["streams", "topology", "loading_broken"])


@pytest.mark.parametrize(("options", "processes"), [([], 2), (["--processes", "3"], 3)])
def test_the_option_overrides_the_processes_of_an_unguarded_run(
    options: list[str], processes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[int] = []
    monkeypatch.setattr("ottla.streams.processes.supervise", lambda _app, count: calls.append(count))
    assert run(["streams", "run", "loading_unguarded.py", *options]) == 0
    assert calls == [processes]
