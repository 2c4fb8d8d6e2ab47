"""A checkout refuses to run a compiled module whose source has changed."""

import os
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import ottla

RECORD = "from ottla import _compiled_sources as s; s.record_compiled(s.checksums_of(['turn.py', 'turn.pxd']))"


def test_a_changed_source_is_refused_until_it_is_compiled_again(tmp_path: Path) -> None:
    package = tmp_path / "ottla"
    package.mkdir()
    for name in ("__init__.py", "_compiled_sources.py"):
        shutil.copy(Path(ottla.__file__).with_name(name), package)
    (package / "turn.py").write_text("A = 1\n")
    (package / "turn.pxd").write_text("cdef int A\n")

    def run(code: str) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"PYTHONPATH": str(tmp_path)}
        command = [sys.executable, "-S", "-c", code]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    assert run(RECORD).returncode == 0
    assert run("import ottla").returncode == 0
    (package / "turn.pxd").write_text("cdef long A\n")
    refused = run("import ottla")
    assert refused.returncode == 1
    assert f"{package / 'turn.pxd'} has changed since it was compiled" in refused.stderr
    # As `hatch_build.py` does it: by its path, because the package cannot be imported.
    by_path = (
        f"import runpy; s = runpy.run_path({str(package / '_compiled_sources.py')!r}); "
        "s['record_compiled'](s['checksums_of'](['turn.pxd']))"
    )
    assert run(by_path).returncode == 0
    assert run("import ottla").returncode == 0


def test_a_source_that_is_saved_during_its_compilation_is_compiled_again(tmp_path: Path) -> None:
    package = tmp_path / "src" / "ottla"
    package.mkdir(parents=True)
    shutil.copy(Path(ottla.__file__).with_name("_compiled_sources.py"), package)
    source = package / "turn.py"
    source.write_text("A = 1\n")

    def compile_and_edit(names: list[str], _root: Path, directory: Path) -> dict[str, Path]:
        source.write_text("A = 2\n")
        for name in names:
            (directory / name).touch()
        return {name: directory / name for name in names}

    compile_in_place = runpy.run_path(str(Path(__file__).parents[2] / "hatch_build.py"))["compile_in_place"]
    compile_in_place.__globals__.update(MODULES={"turn": {}}, compile_modules=compile_and_edit)
    assert [compile_in_place(tmp_path) for _ in range(3)] == [["turn"], ["turn"], []]


def test_syntax_that_cython_would_misread_is_refused(tmp_path: Path) -> None:
    pytest.importorskip("Cython")
    source = tmp_path / "src/ottla/runtime/turn.py"
    source.parent.mkdir(parents=True)
    source.write_text("try:\n    pass\nexcept KeyError, ValueError:\n    pass\n")
    build = runpy.run_path(str(Path(__file__).parents[2] / "hatch_build.py"))
    with pytest.raises(build["CannotCompile"], match=r"older syntax.*turn\.py"):
        build["compile_modules"](["runtime/turn"], tmp_path, tmp_path)
