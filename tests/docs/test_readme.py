"""The README's examples do what their comments say, and the first pages' examples for readers are valid."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from docs.test_pages import DOCS, blocks, environment, run_shell
from harness.clusters import ottla_command
from harness.started import started
from harness.story import Story

README = (DOCS.parent / "README.md").read_text(encoding="utf-8")
INSTALL = (DOCS / "start" / "install.md").read_text(encoding="utf-8")
LINES_MAX = 150
EXTRAS_FOR_CONTRIBUTORS = {"test", "interop", "dev", "docs"}
THIRD_PARTITION = """
from ottla.client.sync import Producer

def test_a_new_topic_has_three_partitions(kafka):
    with Producer(kafka.bootstrap_servers) as producer:
        assert producer.send("loaves", b"rye", partition=2).offset == 0
"""


def test_the_readme_is_short() -> None:
    assert len(README.splitlines()) <= LINES_MAX


def test_the_examples_run_and_leave_room_for_the_tour(tmp_path: Path) -> None:
    produce, frame, fixture, query = (block for block in blocks(README) if block.language in {"bash", "python"})
    with started(tmp_path, "--services", "all") as (_, addresses):
        variables = environment(tmp_path, addresses)
        for program in (fixture, frame):
            content = program.content.replace("localhost:9092", addresses["bootstrap"])
            (tmp_path / program.title).write_text(content, encoding="utf-8")

        orders = [line for line in produce.content.splitlines() if line.startswith("{")]
        printed = run_shell(produce.content, tmp_path, variables).splitlines()
        assert printed[: len(orders)] == orders
        _, *totals = printed[len(orders) :]
        assert ", ".join(" ".join(row.split()) for row in totals) == last_comment(produce.content)

        assert "1 passed" in run_shell(f"python -m pytest -q {fixture.title}", tmp_path, variables)

        _, *rows = run_shell(f"python {frame.title}", tmp_path, variables).splitlines()
        assert ", ".join(" ".join(row.split()[1:]) for row in rows) == last_comment(frame.content)

        assert run_shell(query.content, tmp_path, variables).splitlines()[-1] == last_comment(query.content)

        story = Story(tmp_path, addresses)
        story.run(story.commands)


def last_comment(example: str) -> str:
    return example.rpartition("# ")[2].strip()


def test_the_install_page_lists_every_extra() -> None:
    project = tomllib.loads((DOCS.parent / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    listed = set(re.findall(r"^\| `(\w+)` \|", INSTALL, re.MULTILINE))
    assert listed == project["optional-dependencies"].keys() - EXTRAS_FOR_CONTRIBUTORS
    for text in (README, INSTALL):
        assert f"Python {project['requires-python'].removeprefix('>=')} or newer" in text
        for command in ("pip install", "uv add"):
            assert f"{command} git+REPOSITORY_URL" in text


@pytest.mark.parametrize("page", ["index.md", "start/install.md", "start/tutorial.md", "operate/console.md"])
def test_the_commands_that_start_servers_have_valid_options(page: str) -> None:
    examples = (block.content for block in blocks((DOCS / page).read_text(encoding="utf-8")) if block.language == "sh")
    commands = re.findall(r"^ottla (.*)", "".join(examples), re.MULTILINE)
    assert commands
    settings = (DOCS / "reference" / "console.md").read_text(encoding="utf-8")
    for command in commands:
        subprocess.run([*ottla_command(), *shlex.split(command), "--help"], capture_output=True, timeout=60, check=True)
        for key in re.findall(r"-c ([\w.]+)=", command):
            assert f"| `{key}` |" in settings


def test_the_ini_file_of_the_pytest_page_configures_the_broker(tmp_path: Path) -> None:
    page = (DOCS / "testing" / "pytest.md").read_text(encoding="utf-8")
    (ini,) = (block.content for block in blocks(page) if block.language == "ini")
    (tmp_path / "pytest.ini").write_text(ini, encoding="utf-8")
    (tmp_path / "test_settings.py").write_text(THIRD_PARTITION, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-q"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100, check=False)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
