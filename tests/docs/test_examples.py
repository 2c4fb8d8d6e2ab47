"""The programs in `examples/` print what their README says."""

from __future__ import annotations

import shutil
from pathlib import Path

from docs.test_pages import DOCS, execute
from harness.clusters import Cluster

EXAMPLES = DOCS.parent / "examples"


def test_the_readme_runs_every_example(cluster: Cluster, tmp_path: Path) -> None:
    readme = EXAMPLES / "README.md"
    for program in EXAMPLES.glob("*.py"):
        assert f"python {program.name} " in readme.read_text(encoding="utf-8")
        shutil.copy(program, tmp_path)
    execute(readme, tmp_path, {"bootstrap": cluster.bootstrap})
