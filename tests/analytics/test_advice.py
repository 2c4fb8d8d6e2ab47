"""An error names the option that helps as its caller spells it, and that option does help."""

import ast
import re
import traceback
from pathlib import Path

import duckdb
import pytest

from analytics.logs import START_MS, Entry, moment, numbered, write
from ottla import analytics
from ottla.analytics import AnalyticsError, advice, connect
from ottla.cli.commands.query import command
from ottla.cli.options import Failure
from ottla.cli.query.runner import explained
from ottla.client.sync import Admin
from ottla.model import TopicPartition


def test_messages_of_the_library_name_no_flags_and_the_command_has_all_replacements():
    flags = {name for option in command.params for name in (*option.opts, *option.secondary_opts) if name[:2] == "--"}
    assert {option.split()[0] for option in advice.OPTIONS.values()} <= flags
    for path in Path(analytics.__file__).parent.rglob("*.py"):
        if path.name == "advice.py" or "postgres" in path.parent.parts[-2:]:
            continue
        nodes = list(ast.walk(ast.parse(path.read_text())))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        for node in nodes:
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
                assert flags.isdisjoint(re.findall(r"--[a-z-]+", node.value)), path


def test_python_gets_arguments_and_the_command_flags(ottla_bootstrap, make_ottla_topic, capsys):
    old, broken, copy = make_ottla_topic(), make_ottla_topic(), make_ottla_topic()
    write(ottla_bootstrap, old, numbered(3))
    write(ottla_bootstrap, broken, [*numbered(20), Entry(b"{")])
    with Admin(ottla_bootstrap) as admin:
        admin.delete_records({TopicPartition(old, 0): 1})
    nulls = "SELECT 'k' AS _key, NULL AS a"
    large = "SELECT len(list(range)) FROM range(10000000)"
    with connect(ottla_bootstrap, as_of=moment(2 * START_MS), memory_limit="20MB") as db:
        cases = {
            ("partial_history=True", "--partial-history"): lambda: db.sql(f"FROM {old}").fetchall(),
            ('bad_records="skip"', "--skip-bad-records"): lambda: db.sql(f"FROM {broken}").fetchall(),
            ("argument memory_limit=", "--memory-limit"): lambda: db.sql(large).fetchall(),
            ("tombstones=False", "--no-tombstones"): lambda: db.sql(nulls).to_topic(copy),
        }
        for (argument, flag), run in cases.items():
            with pytest.raises((AnalyticsError, duckdb.Error)) as raised:
                run()
            in_python = "".join(traceback.format_exception_only(raised.value))
            with pytest.raises(Failure) as failed, explained():
                raise raised.value
            in_command = f"{vars(failed.value)} {capsys.readouterr().err}"
            assert (argument in in_python, flag in in_python) == (True, False)
            assert (argument in in_command, flag in in_command) == (False, True)
