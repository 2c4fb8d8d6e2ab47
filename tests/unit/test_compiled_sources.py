"""A checkout refuses to run a compiled module whose source has changed."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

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
