"""The benchmarks still import, and each says what it does."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec.structs import replace

import bench_results
import generate_performance_docs

BENCHES = Path(__file__).parents[2] / "bench"
COMMANDS = sorted(path.name for path in BENCHES.glob("*.py") if "__main__" in path.read_text())
# One process for all benchmarks, because nearly all of the time goes into the imports that they share.
SHOW_HELP = """
import runpy, sys

for name in sys.argv[1:]:
    sys.argv = [name, "--help"]
    try:
        runpy.run_path(name, run_name="__main__")
    except SystemExit as stop:
        assert not stop.code, name
"""


def test_each_bench_imports_and_says_what_it_does() -> None:
    pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")
    command = [sys.executable, "-c", SHOW_HELP, *COMMANDS]
    done = subprocess.run(command, cwd=BENCHES, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.count("usage:") == len(COMMANDS) > 0


@pytest.mark.parametrize(
    "workloads", ["avro", pytest.param("json group-by latest last-minute", marks=pytest.mark.soak)]
)
def test_the_analytics_bench_measures_both_contenders(workloads: str, tmp_path: Path) -> None:
    pytest.importorskip("duckdb", reason="the analytics extra is not installed")
    options = ["--scale", "0.01", "--save", tmp_path / "analytics.json", "--workloads", *workloads.split()]
    subprocess.run([sys.executable, BENCHES / "analytics.py", *options], check=True)
    samples = bench_results.load(tmp_path)["analytics"].samples
    for workload in workloads.split():
        assert len(samples[workload]["per_cpu_second"]) == 2


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("gcc"), reason="the load generator needs Linux and gcc")
def test_the_small_requests_bench_measures_each_protocol_version(tmp_path: Path) -> None:
    pytest.importorskip("confluent_kafka", reason="confluent-kafka is not installed (extra `interop`)")
    lines = ["plain-consumers", "idempotent-consumers", "spread"]
    options = ["--rounds", "1", "--seconds", "0.1", "--partitions", "3", "--save", tmp_path / "requests.json"]
    command = [sys.executable, BENCHES / "small_requests.py", "--kinds", "ottla-default", "--lines", *lines, *options]
    subprocess.run(command, check=True)
    samples = bench_results.load(tmp_path)["requests"].samples
    assert list(samples) == lines
    assert samples["idempotent-consumers"]["fetches_per_second"]["ottla-default"][0] > 0
    assert samples["spread"]["records_per_request"]["ottla-default"][0] >= 1


@pytest.mark.soak
def test_the_results_of_the_events_bench_fit_on_the_page(tmp_path: Path) -> None:
    command = [sys.executable, BENCHES / "publish.py", "events", "--smoke", tmp_path, "--earlier", BENCHES.parent]
    subprocess.run(command, check=True)
    published = bench_results.load(bench_results.PUBLISHED)
    events = replace(published["broker"], samples=bench_results.load(tmp_path)["events"].samples)
    assert "`--earlier`" in generate_performance_docs.page(published | {"events": events})
