"""The users of a cluster, and the ways in which each connects: the `ottla` command, Kafka clients and HTTPS."""

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness.shop.program import OTTLA

COMMAND_SECONDS = 600.0


def password_of(user: str) -> str:
    return f"{user}-secret"


class Login:
    """One user, with a directory whose current profile has these settings."""

    def __init__(self, directory: Path, client: Mapping[str, str], urls: Mapping[str, str]) -> None:
        self.client = dict(client)
        """Settings that Ottla's client and librdkafka both take."""
        self.environment = {"XDG_CONFIG_HOME": str(directory), "XDG_CACHE_HOME": str(directory)}
        profile = "".join(f"{json.dumps(key)} = {json.dumps(value)}\n" for key, value in {**client, **urls}.items())
        (directory / "ottla").mkdir(parents=True)
        file = directory / "ottla" / "profiles.toml"
        file.write_text(f'current = "shop"\n[profiles.shop]\n{profile}')
        file.chmod(0o600)

    def attempt(self, *arguments: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run an `ottla` command that may fail."""
        around = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
        return subprocess.run(
            [*OTTLA, *map(str, arguments)],
            input=stdin,
            capture_output=True,
            text=True,
            env=around | self.environment,
            timeout=COMMAND_SECONDS,
            check=False,
        )

    def run(self, *arguments: object, stdin: str = "") -> str:
        """Run an `ottla` command that has to succeed, and return its output."""
        done = self.attempt(*arguments, stdin=stdin)
        assert done.returncode == 0, f"ottla {' '.join(map(str, arguments))}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def json(self, *arguments: object) -> Any:
        return json.loads(self.run(*arguments, "-o", "json"))
