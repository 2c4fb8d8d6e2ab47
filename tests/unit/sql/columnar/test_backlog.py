"""What a process imports for a query, and when. Each test has a new interpreter, and the product's own limits."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from ottla.sql.columnar.backlog import missing_requirement

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
{before}
from harness.sql_log import CommandLog
from ottla.sql.columnar.backlog import path_text
from ottla.sql.operators.topology import topology_of
from ottla.streams.batch import Input
from ottla.streams.local import LocalRun
from ottla.streams.task import Task

log = CommandLog('''CREATE STREAM s (id BIGINT KEY, n INT, word STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
    CREATE STREAM c AS SELECT id, n * 2 AS twice, word FROM s WHERE n IN (1) AND word LIKE 'a%' AND ROWTIME > 39000;
    CREATE TABLE t AS SELECT word, COUNT(*) AS total, MIN(n) AS low FROM s
        WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY word;''')
for query in log.catalog.queries.values():
    outputs = []
    run = LocalRun(topology_of(query, "q"), 1, outputs.append)
    task = run.tasks[0]
    for start in range(0, 130_000, 5000):
        offsets = list(range(start, start + 5000))
        times = [offset // 3 for offset in offsets]
        task.add(Input("s", [bytes(8)] * 5000, [b'{{"n":1,"word":"a"}}'] * 5000, times, offsets, start + 5000))
        run.run(lambda task: task.process(lags={lags}), [task], in_batches=True)
    run.run(Task.flush, run.tasks, in_batches=True)
    print(outputs[-1].values[-1].decode())
print(path_text(query, is_joined=False))
print([name for name in ("pyarrow", "pyarrow.acero", "duckdb", "pandas") if sys.modules.get(name)])
"""


def path_and_imports(*, lags: bool, before: str = "") -> list[str]:
    if (missing := missing_requirement()) is not None:
        pytest.skip(missing)
    command = [sys.executable, "-c", PROGRAM.format(lags=lags, before=before)]
    done = subprocess.run(command, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert lines[:2] == ['{"TWICE":2,"WORD":"a"}', '{"TOTAL":130000,"LOW":1}']
    return lines[2:]


def test_a_query_that_keeps_up_imports_nothing_and_nor_does_explain() -> None:
    assert path_and_imports(lags=False) == ["Backlog: in columns", "[]"]


def test_a_backlog_imports_only_the_kernels() -> None:
    assert path_and_imports(lags=True) == ["Backlog: in columns", "['pyarrow']"]


def test_without_the_extra_a_backlog_takes_the_general_path() -> None:
    assert path_and_imports(lags=True, before="sys.modules['pyarrow'] = None") == [
        "Backlog: row by row, because the extra is missing: pip install 'ottla[analytics]'",
        "[]",
    ]


def test_so_it_does_if_pyarrow_is_broken() -> None:
    path_and_imports(lags=True, before="sys.modules['pyarrow.compute'] = None")


def test_so_it_does_if_pyarrow_was_built_for_another_numpy(tmp_path: Path) -> None:
    (tmp_path / "pyarrow.py").write_text("raise ValueError('numpy.dtype size changed')")
    path_and_imports(lags=True, before=f"sys.path.insert(0, {str(tmp_path)!r})")


@pytest.mark.parametrize("kernel", ["min_max", "indices_nonzero = pc.bit_wise_not"], ids=["decoding", "computing"])
def test_so_it_does_if_a_kernel_fails(kernel: str) -> None:
    path_and_imports(lags=True, before=f"import pyarrow.compute as pc; pc.{kernel} = None")


@pytest.mark.parametrize("metadata", ["Name: pyarrow\nVersion: 19.0.1", ""], ids=["too old", "half removed"])
def test_explain_names_the_version_of_pyarrow_that_it_needs(tmp_path: Path, metadata: str) -> None:
    (tmp_path / "pyarrow-19.0.1.dist-info").mkdir()
    (tmp_path / "pyarrow-19.0.1.dist-info" / "METADATA").write_text(metadata)
    assert path_and_imports(lags=True, before=f"sys.path.insert(0, {str(tmp_path)!r})") == [
        "Backlog: row by row, because it needs pyarrow 20 or later: pip install 'ottla[analytics]'",
        "[]",
    ]
