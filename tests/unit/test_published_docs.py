"""What PyPI and the site get has links that work there, and does not deny that it is published."""

from __future__ import annotations

import re
import tomllib

from published_docs import ROOT, published_texts, with_description

REPOSITORY = "https://example.org/Team/Ottla"


def test_every_link_of_the_readme_leads_to_a_file_of_the_commit() -> None:
    text = published_texts(ROOT, REPOSITORY, "abc")["README.md"]
    pyproject = with_description((ROOT / "pyproject.toml").read_text(encoding="utf-8"), text)
    readme = tomllib.loads(pyproject)["project"]["readme"]["text"]
    assert f"]({REPOSITORY}/raw/abc/docs/images/console.png)" in readme
    for link in set(re.findall(r"\]\(([^)#]+)", readme)) - {REPOSITORY}:
        prefix, _, path = link.partition("/abc/")
        assert prefix in {f"{REPOSITORY}/blob", f"{REPOSITORY}/raw"}, link
        assert (ROOT / path).exists(), link


def test_no_page_denies_the_publication() -> None:
    texts = published_texts(ROOT, REPOSITORY, "abc")
    assert "`ghcr.io/team/ottla:VERSION`" in texts["docs/operate/containers.md"]
    for file in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")):
        page = file.relative_to(ROOT).as_posix()
        text = texts.get(page) or file.read_text(encoding="utf-8")
        assert not re.search(r"not on PyPI|REPOSITORY_URL|image is published", text), page
