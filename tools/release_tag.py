"""Checks that a release's tag names the version of the package, the chart and the changelog.

The hosted workflow publishes nothing unless `python tools/release_tag.py vX.Y.Z` succeeds.
"""

from __future__ import annotations

import argparse
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

VERSIONS = {
    # pyproject.toml takes its version from this file.
    "src/ottla/__init__.py": r'^__version__ = "(.+)"$',
    "charts/ottla/Chart.yaml": r"^version: (.+)$",
    "CHANGELOG.md": r"^## (\S+)",
}
"""The first match in each file is its version."""


def version_in(root: Path, file: str) -> str | None:
    match = re.search(VERSIONS[file], (root / file).read_text(encoding="utf-8"), re.MULTILINE)
    return match[1] if match else None


def problems_of(tag: str, root: Path) -> list[str]:
    """Return the reasons why the checkout at ``root`` cannot be released as ``tag``."""
    if not re.fullmatch(r"v\d+\.\d+\.\d+", tag):
        return [f"the tag {tag} is not of the form vX.Y.Z"]
    version = tag.removeprefix("v")
    problems = [
        f"{file} has the version {found}, not {version}"
        for file in VERSIONS
        if (found := version_in(root, file)) != version
    ]
    changelog = (root / "CHANGELOG.md").read_text(encoding="utf-8")
    if not re.search(rf"^## {re.escape(version)} \(\d{{4}}-\d\d-\d\d\)$", changelog, re.MULTILINE):
        problems.append(f"CHANGELOG.md has no heading `## {version} (YYYY-MM-DD)`")
    return problems


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Check that this checkout can be released under a tag.")
    parser.add_argument("tag", help="such as v1.2.3")
    sys.exit("\n".join(problems_of(parser.parse_args().tag, ROOT)) or None)
