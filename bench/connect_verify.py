"""`ottla connect verify` on the table and the sink of bench/connect.py.

    python bench/connect_verify.py [--rows 750000]

    source   a PostgreSQL table of six columns against its topic of JSON events without schemas
    sink     that topic against the table of a JDBC sink

The time is that of the whole command. CPU time and resident memory are those of the verification's process, sampled
while it runs, without broker and database.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

from connect import Benchmark, run_benchmark

# isort: split
from harness.clusters import ottla_command
from harness.processes import usage
from runs import POLL_SECONDS, Run, RunFailed, exit_status


class VerifyBenchmark(Benchmark):
    async def verify(self) -> None:
        rows = self.options.rows
        self._create_table("verified", rows)
        source = await self._source_config("ottla", "verified") | {"heartbeat.interval.ms": "100"}
        sink = self._sink_config("ottla.public.verified", "verified_copy") | {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector",
            "primary.key.mode": "record_key",
            "collection.name.format": "verified_copy",
            "schema.evolution": "basic",
        }
        for name in ("pk.mode", "pk.fields", "table.name.format"):
            del sink[name]
        async with self._worker("ottla", "verify", {"source": source, "sink": sink}) as run:
            await run.next_commit(partial(self._consumed, "sink"), rows - 1)
            for name in ("source", "sink"):
                await self._verify(run, name)

    async def _verify(self, run: Run, connector: str) -> None:
        settings = (self.scratch / "ottla-verify.properties").read_text().splitlines()
        url = dict(line.split("=", 1) for line in settings)["listeners"]
        command = [*ottla_command(), "connect", "verify", connector, "--url", url, "-o", "json"]
        others = set(run.pids())
        began = time.monotonic()
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
        output = asyncio.ensure_future(process.communicate())
        cpu_seconds = 0.0
        resident_bytes = 0
        while not (await asyncio.wait([output], timeout=POLL_SECONDS))[0]:
            with suppress(OSError):  # The process may exit meanwhile.
                for used in map(usage, set(run.pids()) - others):
                    cpu_seconds = max(cpu_seconds, used.cpu_seconds)
                    resident_bytes = max(resident_bytes, used.resident_bytes)
        seconds = time.monotonic() - began
        report = json.loads(output.result()[0])
        rows = sum(table["rows"] for table in report["tables"])
        if (report["verdict"], rows) != ("equal", self.options.rows):
            raise RunFailed(f"the {connector} was not found equal: {report}")
        rates = f"{rows / seconds:,.0f} rows/s, {rows / cpu_seconds:,.0f} per CPU second"
        print(f"verify {connector}: {rates}, {resident_bytes / 1e6:.0f} MB", flush=True)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=750_000, help="the length of the table")
    parser.add_argument("--cluster", choices=("ottla", "apache"), default="ottla")
    parser.set_defaults(workloads=["verify"], save=None)
    return parser.parse_args()


async def main(options: argparse.Namespace, scratch: Path) -> bool:
    return await run_benchmark(options, scratch, VerifyBenchmark)


if __name__ == "__main__":
    sys.exit(exit_status(partial(main, parse_arguments())))
