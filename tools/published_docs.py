"""Rewrites the README for PyPI, and the manual for the site. The hosted workflow runs it before it builds them.

The repository's own pages say that nothing is published, and the README's links are relative, which PyPI cannot follow.
"""

from __future__ import annotations

import argparse
import json
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

REPLACEMENTS = {
    "README.md": {
        "Install and start it in a clone of this repository, on": "Install and start it on",
        "pip install -q . &&": "pip install -q ottla &&",
        "Run its unit tests,": "In a clone of [its repository]({repository}), run its unit tests,",
        "Ottla is not on PyPI. To add it to your own project, put this repository's git URL in place of "
        "`REPOSITORY_URL`:": "To add it to your own project:",
        "git+REPOSITORY_URL": "ottla",
    },
    "docs/index.md": {
        "in a clone of the repository, and start it": "and start it",
        "pip install .": "pip install ottla",
    },
    "docs/start/install.md": {
        "It is not on PyPI, so you install it from a clone of its repository or from a git URL. In a clone, run:": (
            "Install it from PyPI:"
        ),
        "pip install .": "pip install ottla",
        "Replace `REPOSITORY_URL` with the address that you would give to `git clone`, beginning with `https://`, "
        "`ssh://` or `file://`.": "This gives you the changes since the last release:",
        "REPOSITORY_URL": "{repository}",
    },
    "docs/start/shop.md": {
        "`examples/shop` of": "[`examples/shop`]({repository}/tree/{commit}/examples/shop) of",
    },
    "docs/operate/containers.md": {
        "No image is published, so build it from": "Each release is `{image}:VERSION`. You can also build it from",
    },
    "docs/operate/kubernetes.md": {
        "Neither the chart nor an image is published, so work from": (
            "Each release is at `oci://{charts}/ottla`, with its image as the default. The steps here start from"
        ),
    },
}
"""By file, in order. A space also matches the end of a line."""
RELATIVE_LINK = re.compile(r"(?P<label>(?P<image>!?)\[[^\]]*\])\((?!\w+:|#)(?P<path>[^)]+)\)")


def published_texts(root: Path, repository: str, commit: str) -> dict[str, str]:
    """Return the new text of each file. Raises ``LookupError`` if a passage of `REPLACEMENTS` was reworded."""
    owner, name = repository.lower().split("/")[-2:]
    places = {
        "repository": repository,
        "commit": commit,
        "image": f"ghcr.io/{owner}/{name}",
        "charts": f"ghcr.io/{owner}/charts",
    }
    texts = {}
    for file, replacements in REPLACEMENTS.items():
        text = (root / file).read_text(encoding="utf-8")
        for old, new in replacements.items():
            text, count = re.subn(r"\s".join(map(re.escape, old.split())), new.format_map(places), text)
            if not count:
                raise LookupError(f"{file} no longer has {old!r}: update tools/published_docs.py")
        texts[file] = text
    texts["README.md"] = with_absolute_links(texts["README.md"], repository, commit)
    return texts


def with_absolute_links(text: str, repository: str, commit: str) -> str:
    def absolute(link: re.Match[str]) -> str:
        view = "raw" if link["image"] else "blob"
        return f"{link['label']}({repository}/{view}/{commit}/{link['path']})"

    return RELATIVE_LINK.sub(absolute, text)


def with_description(pyproject: str, readme: str) -> str:
    """Put the description into the metadata. The source archive keeps the README that its tests check."""
    table = f'{{ content-type = "text/markdown", text = {json.dumps(readme, ensure_ascii=False)} }}'
    return pyproject.replace('readme = "README.md"', f"readme = {table}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Rewrite this checkout for a publication.")
    parser.add_argument("target", choices=("package", "site"), help="changes pyproject.toml, or pages of docs/")
    parser.add_argument("repository", help="its URL on GitHub")
    parser.add_argument("commit", help="that the links lead to")
    options = parser.parse_args()
    files = published_texts(ROOT, options.repository, options.commit)
    description = files.pop("README.md")
    if options.target == "package":
        files = {"pyproject.toml": with_description((ROOT / "pyproject.toml").read_text("utf-8"), description)}
    for path, content in files.items():
        (ROOT / path).write_text(content, encoding="utf-8")
