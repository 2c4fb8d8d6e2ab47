"""The programs in `examples/` print what their README says."""

from __future__ import annotations

import re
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
    if cluster.kind == "apache":  # It has no conditional append.
        text = re.sub(r"## Event sourcing.*?(?=\n## )", "", readme.read_text(encoding="utf-8"), flags=re.DOTALL)
        readme = tmp_path / readme.name
        readme.write_text(text, encoding="utf-8")
    execute(readme, tmp_path, {"bootstrap": cluster.bootstrap})
