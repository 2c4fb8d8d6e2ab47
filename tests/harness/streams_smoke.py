"""Kafka Streams' own smoke test with exactly_once_v2.

Its driver produces for about 90 seconds what a running application aggregates, joins and windows, and then checks every
result: a record that is lost, counted twice or read before its commit makes a sum differ.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import oracle
from harness.clusters import LOG_FLAG, class_path
from harness.processes import end

TOPICS = (
    *("echo", "data", "min", "min-suppressed", "min-raw", "max", "sum", "dif", "cnt", "avg", "tagg"),
    *("sws-raw", "sws-suppressed", "fk", "flush"),
)
PARTITIONS = 5
RESTARTS = 4
SECONDS_BETWEEN_RESTARTS = 18.0
DRIVER_SECONDS = 300.0
LOOKED_TWICE = "is larger than topic endOffset"
"""The driver's last question is whether all transactions are over. It asks for the ends of the partitions twice, and
gives up where the second lies behind the first: a marker that the application, which goes on, has written in between is
enough, on any broker. One such verdict is none."""
FLAGS = ("-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", LOG_FLAG)


def run_smoke_test(bootstrap: str, directory: Path, restart: Callable[[int], None], options: str = "") -> str:
    """Run the driver and an application on empty `TOPICS`, and call `restart` with 0, 1 ... meanwhile.

    Return what the driver has printed in the end. `options`: more lines for the application's configuration.
    """
    properties = directory / "streams.properties"
    properties.write_text(
        f"bootstrap.servers={bootstrap}\nstate.dir={directory}/state\nprocessing.guarantee=exactly_once_v2\n{options}"
    )
    programs = []
    try:
        programs.append(_start(properties, "process", directory / "process.log"))
        driver = _start(properties, "run", directory / "driver.log")
        programs.append(driver)
        for number in range(RESTARTS):
            time.sleep(SECONDS_BETWEEN_RESTARTS)
            assert driver.poll() is None, "the driver ended before the last restart"
            restart(number)
        driver.wait(DRIVER_SECONDS)
        return (directory / "driver.log").read_text(errors="replace")
    finally:
        for program in programs:
            end(program, patience=30.0)


def _start(properties: Path, role: str, printed: Path) -> subprocess.Popen[bytes]:
    program = "org.apache.kafka.streams.tests.StreamsSmokeTest"
    command = [oracle.require_java(), *FLAGS, "-cp", class_path(), program, str(properties), role]
    with printed.open("wb") as output:
        return subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT)
