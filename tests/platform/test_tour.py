"""The story in the README, executed: its program and its commands, against a platform that has just been started."""

from __future__ import annotations

import re
from pathlib import Path

from harness.processes import wait_until
from harness.started import started
from harness.story import README, Story


def test_the_story_in_the_readme(tmp_path: Path) -> None:
    with started(tmp_path, "--services", "all") as (_, addresses):
        story = Story(tmp_path, addresses)
        printed = story.run(story.commands)
        assert "ann has 2" in printed
        assert "ben has 1" in printed
        assert '{"user":"ann","grams":250}' in printed
        last = story.commands.strip().splitlines()[-1]
        wait_until(lambda: re.search(r"ann\W+14", story.run(last)) is not None, seconds=60, what="the total of ann")
        lines = tmp_path / "orders.txt"
        wait_until(lambda: lines.read_text().count("\n") == 3, seconds=60, what="the rows in the file")


def test_the_programs_in_the_readme_do_not_disturb_each_other() -> None:
    """A reader leaves the first consumer running; a streams program of the same group would be refused."""
    text = README.read_text(encoding="utf-8")
    groups = re.findall(r'group="(.*?)"', text) + re.findall(r'App\("(.*?)"', text)
    assert len(groups) == len(set(groups)) == 2
