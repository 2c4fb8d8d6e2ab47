"""The npm packages that `tools/servers` installs. `OTTLA_NODE_MODULES` is their directory."""

import os
import shutil
from pathlib import Path

import pytest


def package_directory(name: str) -> Path:
    """Return the directory of a package. Skips the test without it, or without Node."""
    modules = os.environ.get("OTTLA_NODE_MODULES")
    if not modules or not Path(modules, name).is_dir() or shutil.which("node") is None:
        pytest.skip(f"no Node, or no {name} in OTTLA_NODE_MODULES (tools/servers installs it)")
    return Path(modules, name)
