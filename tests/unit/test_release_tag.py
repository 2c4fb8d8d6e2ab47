"""A tag is released only if the package, the chart and the changelog have its version."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla import __version__
from release_tag import ROOT, problems_of, version_in

PACKAGE, CHART, CHANGELOG = "src/ottla/__init__.py", "charts/ottla/Chart.yaml", "CHANGELOG.md"
RELEASE = {
    PACKAGE: '__version__ = "1.2.3"\n',
    CHART: 'apiVersion: v2\nversion: 1.2.3\nkubeVersion: ">=1.28.0-0"\n',
    CHANGELOG: "# Changelog\n\n## 1.2.3 (2027-01-31)\n\n## 1.2.2 (2027-01-01)\n",
}


@pytest.mark.parametrize(
    ("tag", "changes", "problems"),
    [
        ("v1.2.3", {}, []),
        ("1.2.3", {}, ["the tag 1.2.3 is not of the form vX.Y.Z"]),
        ("v1.2.3", {PACKAGE: '__version__ = "1.2.3.dev0"\n'}, [f"{PACKAGE} has the version 1.2.3.dev0, not 1.2.3"]),
        ("v1.2.3", {CHART: "version: 1.2.2\n"}, [f"{CHART} has the version 1.2.2, not 1.2.3"]),
        ("v1.2.3", {CHANGELOG: "## 1.2.3 (unreleased)\n"}, [f"{CHANGELOG} has no heading `## 1.2.3 (YYYY-MM-DD)`"]),
        (
            "v1.2.3",
            {CHANGELOG: "## 1.3.0 (unreleased)\n## 1.2.3 (2027-01-31)\n"},
            [f"{CHANGELOG} has the version 1.3.0, not 1.2.3"],
        ),
    ],
)
def test_a_tag_must_match_every_file(tmp_path: Path, tag: str, changes: dict[str, str], problems: list[str]) -> None:
    for file, text in (RELEASE | changes).items():
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(text)
    assert problems_of(tag, tmp_path) == problems


def test_the_chart_has_the_version_of_the_package() -> None:
    assert version_in(ROOT, PACKAGE) == __version__
    # Helm needs a semantic version.
    assert version_in(ROOT, CHART) == __version__.replace(".dev", "-dev")
