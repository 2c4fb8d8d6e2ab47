"""The story in the README, to be run against the addresses that `ottla start` has printed."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

README = Path(__file__).resolve().parents[2] / "README.md"
TITLE = "## One story through the platform\n"


class Story:
    """Writes the story's program into ``directory``, where its commands run too."""

    def __init__(self, directory: Path, addresses: Mapping[str, str]) -> None:
        section = README.read_text(encoding="utf-8").partition(TITLE)[2].partition("\n## ")[0]
        ((name, program),) = re.findall(r'^```python title="(.*?)"\n(.*?)^```$', section, re.MULTILINE | re.DOTALL)
        (commands,) = re.findall(r"^```bash\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
        self.directory = directory
        self.program: Path = directory / name
        self.program.write_text(program.replace("localhost:9092", addresses["bootstrap"]), encoding="utf-8")
        self.commands: str = commands.replace("localhost:8083", addresses["connect"].removeprefix("http://"))
        self._environment = {
            **os.environ,
            "KAFKA_BOOTSTRAP_SERVERS": addresses["bootstrap"],
            "OTTLA_SQL_SERVER": addresses["sql"],
            "SCHEMA_REGISTRY_URL": addresses["registry"],
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        }

    def run(self, commands: str) -> str:
        """Run shell commands, end those that they left in the background, and return the output."""
        done = subprocess.run(
            ["bash", "-eu", "-c", f"{commands}\nkill $(jobs -p) 2>/dev/null || true\n"],
            cwd=self.directory,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=100,
            check=False,
        )
        assert done.returncode == 0, (done.stdout, done.stderr[-3000:])
        return done.stdout
