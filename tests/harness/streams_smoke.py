"""Kafka Streams' own smoke test with exactly_once_v2.

Its driver produces 20,000 records, which a running application aggregates, joins and windows, and then checks every
result: a record that is lost, counted twice or read before its commit makes a sum differ.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

import oracle
from harness.clusters import LOG_FLAG
from harness.processes import end

TOPICS = (
    *("echo", "data", "min", "min-suppressed", "min-raw", "max", "sum", "dif", "cnt", "avg", "tagg"),
    *("sws-raw", "sws-suppressed", "fk", "flush"),
)
PARTITIONS = 5
RESTARTS = 4
DURATIONS = (40, pytest.param(90, marks=pytest.mark.soak))
"""Seconds over which the driver spreads its records. Kafka's own driver takes 90."""
DRIVER_SECONDS = 300.0
APPLICATION = "org.apache.kafka.streams.tests.StreamsSmokeTest"
FLAGS = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", LOG_FLAG)


def run_smoke_test(
    bootstrap: str, directory: Path, restart: Callable[[int], None], seconds: int, options: str = ""
) -> str:
    """Run the driver and an application on empty `TOPICS`, and call `restart` with 0, 1 ... meanwhile.

    Return what the driver has printed in the end. `options`: more lines for the application's configuration.
    """
    properties = directory / "streams.properties"
    properties.write_text(
        f"bootstrap.servers={bootstrap}\nstate.dir={directory}/state\nprocessing.guarantee=exactly_once_v2\n{options}"
    )
    programs = []
    try:
        programs.append(_start(directory / "process.log", APPLICATION, str(properties), "process"))
        driver = _start(directory / "driver.log", "SmokeDriver", bootstrap, str(seconds))
        programs.append(driver)
        began = time.monotonic()
        for number in range(RESTARTS):
            # By the clock, so that slow restarts do not push the last one beyond the driver's end.
            time.sleep(max(0.0, began + (number + 1) * seconds / (RESTARTS + 1) - time.monotonic()))
            assert programs[0].poll() is None, (directory / "process.log").read_text(errors="replace")[-3000:]
            assert driver.poll() is None, "the driver ended before the last restart"
            restart(number)
        driver.wait(DRIVER_SECONDS)
        return (directory / "driver.log").read_text(errors="replace")
    finally:
        for program in programs:
            end(program, patience=30.0)


def _start(printed: Path, *arguments: str) -> subprocess.Popen[bytes]:
    class_path = oracle.compiled(Path(__file__).with_name("SmokeDriver.java"))
    command = [oracle.require_java(), *FLAGS, "-cp", class_path, *arguments]
    with printed.open("wb") as output:
        return subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
