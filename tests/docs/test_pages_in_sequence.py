"""A reader follows one page after another, in one directory and against one `ottla start`.

Each section of the manual runs by itself, so that the sections run in parallel. The whole manual is a `soak` test.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import pytest

from docs.test_pages import DOCS, ORDINARY_PAGES, blocks, execute
from harness.started import started
from harness.story import TOUR, Story

NAVIGATION = (DOCS.parent / "mkdocs.yml").read_text(encoding="utf-8")
READING_ORDER = sorted([TOUR, *ORDINARY_PAGES], key=lambda page: NAVIGATION.index(f" {page.relative_to(DOCS)}\n"))
SECTIONS = {page: "start" if page.parent == DOCS else page.parent.name for page in READING_ORDER}


def test_no_page_overwrites_a_file_of_another() -> None:
    pages_by_file = Counter(
        title
        for page in (DOCS.parent / "README.md", *READING_ORDER)
        for title in {block.title for block in blocks(page.read_text(encoding="utf-8")) if block.title}
    )
    assert [title for title, pages in pages_by_file.items() if pages > 1] == []


@pytest.mark.timeout(600)
@pytest.mark.parametrize("section", sorted(set(SECTIONS.values())))
def test_the_pages_of_a_section_work_one_after_another(section: str, tmp_path: Path) -> None:
    follow((page for page in READING_ORDER if SECTIONS[page] == section), tmp_path)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_all_pages_work_one_after_another(tmp_path: Path) -> None:
    follow(READING_ORDER, tmp_path)


def follow(pages: Iterable[Path], directory: Path) -> None:
    with started(directory, "--services", "all") as (_, addresses):
        for page in pages:
            if page == TOUR:
                story = Story(directory, addresses)
                story.run(story.commands)
            else:
                execute(page, directory, addresses)
