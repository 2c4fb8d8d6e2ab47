"""Ottla compared with Apache Kafka on the same machine in the same run: `python bench/compare.py --rounds 3`.

Rounds are interleaved: each round measures all nodes of a line, with another one first each time. The table shows
medians and the ratio to Apache Kafka. `--brokers 3` measures clusters, and `--secure` SASL_SSL with 1,000 ACLs. All
data directories are on the same file system.

The nodes run through all lines. A produce or consume run lasts --seconds, after a warm-up with the same load that is
repeated until the JIT compilers of the broker and of Java's producer take under 5% of a core. "apache-sync" flushes
each message, and so has the durability of "ottla-default"; "ottla-never" has that of "apache".
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

HERE = Path(__file__).resolve().parent
for place in (HERE, HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(place))

import measure  # noqa: E402  # the path above comes first
import oracle  # noqa: E402
import secured  # noqa: E402
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from runs import add_earlier_option, add_warm_up_options  # noqa: E402

if TYPE_CHECKING:
    import several

# The ratio is always Ottla's value divided by Apache Kafka's, also for units where less is better.
UNITS = {
    "records_per_second": "records/s",
    "cpu_seconds_per_gb": "broker CPU s/GB",
    "megabytes_per_second": "MB/s of values",
    "cpu_us_per_request": "broker CPU µs/Produce",
    "records_per_request": "records/Produce",
    "fetches_per_second": "fetches/s",
    "lag_max": "records of lag at most",
    "client_cores": "cores in the client",
    "measured_seconds": "s measured",
    "jit_share": "cores in JIT",
    "commits_per_second": "commits/s",
    "commit_p50_ms": "p50 ms a transaction",
    "join_ms": "ms to first record",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "seconds": "s to first ack",
    "outage_p50": "s without an ack, p50",
    "outage_p95": "s without an ack, p95",
    "idle_mb": "MB idle",
    "usable_ms": "ms to usable",
    "import_ms": "ms of import",
    "stop_ms": "ms to stop",
}

ALL_KINDS = (*measure.PRODUCE_KINDS, *measure.EARLIER.values())


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure the chosen lines and print the table."""
    options = _options(arguments)
    # Installed modules are compiled. Without compiled modules, a start would measure the compiler.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    lines = _lines(options)
    names = [name for name in lines if not options.line or any(part in name for part in options.line)]
    kinds = options.kind or [*measure.PRODUCE_KINDS, *(measure.EARLIER.values() if options.earlier else ())]
    samples = Samples()
    succeeded = True
    with tempfile.TemporaryDirectory(dir=options.scratch, prefix="ottla-bench-") as scratch:
        make_bench = secured.SecuredBench if options.secure else measure.Bench
        bench = make_bench(
            scratch=Path(scratch),
            scale=options.scale,
            seconds=options.seconds,
            warm_up_seconds=options.warm_up,
            warm_up_seconds_max=options.warm_up_max,
            earlier=options.earlier,
        )
        measured = bench if options.brokers == 1 else _clusters(bench)
        versions = {"librdkafka": bench.native.version}
        if any(kind.startswith("apache") for kind in kinds):
            versions |= {"Apache Kafka": oracle.KAFKA_VERSION, "Java": java_version()}
        try:
            for name in names:
                run, able = lines[name]
                for number in range(options.rounds):
                    for kind in in_turns(name, able, kinds, number):
                        succeeded &= add_round(name, partial(run, measured), kind, samples)
                samples.save(options.save, versions)
                bench.end_line()
        finally:
            measured.close()
    print(render(samples.values))
    return 0 if succeeded else 1


def _lines(options: argparse.Namespace) -> Mapping[str, tuple[Callable[..., measure.Values], Sequence[str]]]:
    if options.brokers == 1:
        return secured.LINES if options.secure else measure.LINES
    import several

    return several.LINES


def _clusters(bench: measure.Bench) -> several.Clusters:
    import several

    return several.Clusters(bench)


def _options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--line", action="append", help="only lines whose name has this text (may be given again)")
    parser.add_argument("--kind", action="append", choices=ALL_KINDS, help="only these nodes")
    add_earlier_option(parser)
    parser.add_argument("--brokers", type=int, choices=(1, 3), default=1, help="measure clusters of three brokers")
    parser.add_argument("--secure", action="store_true", help="produce and consume over SASL_SSL with 1,000 ACLs")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1.0, help="factor on the number of records, where it is fixed")
    parser.add_argument("--seconds", type=float, default=10.0, help="the length of a produce or consume run")
    add_warm_up_options(parser, seconds=1.0)
    parser.add_argument("--scratch", type=Path, help="where the data directories go (default: the temporary directory)")
    add_save_option(parser)
    parser.add_argument("--list", action="store_true", help="print the names of the lines")
    options = parser.parse_args(arguments)
    if not options.earlier and any(kind in measure.EARLIER.values() for kind in options.kind or ()):
        parser.error("--earlier says where the earlier version is")
    if options.secure and (options.earlier or options.brokers > 1):
        parser.error("--secure measures one broker of this version")
    if options.list:
        print("\n".join(_lines(options)))
        parser.exit()
    return options


def in_turns(name: str, able: Sequence[str], kinds: Sequence[str], number: int) -> Sequence[str]:
    """Return the nodes of a line in the order of this round.

    Another one is first each time, so that work left by one node, above all deletions, does not always slow down the
    same next one.
    """
    able = (*able, *(measure.EARLIER[kind] for kind in able if kind in measure.EARLIER and name != "fixture"))
    chosen = [kind for kind in able if kind in kinds]
    first = number % len(chosen) if chosen else 0
    return (*chosen[first:], *chosen[:first])


def add_round(name: str, run: Callable[[str], measure.Values], kind: str, samples: Samples) -> bool:
    """Add one run to the samples. Return True if it has succeeded."""
    began = time.monotonic()
    try:
        values = run(kind)
    except Exception as failure:
        print(f"{name}, {kind}: {type(failure).__name__}: {failure}", file=sys.stderr)
        return False
    samples.add(name, kind, values)
    shown = ", ".join(f"{value:.4g} {UNITS.get(key, key)}" for key, value in values.items())
    print(f"{name}, {kind}: {shown} ({time.monotonic() - began:.0f} s in all)", file=sys.stderr, flush=True)
    return True


def render(samples: Mapping[str, Mapping[str, Mapping[str, Sequence[float]]]]) -> str:
    """Return a Markdown table of medians, with ratios to Apache Kafka and the earlier version, or to ottla-never."""
    measured = {kind for values in samples.values() for by_kind in values.values() for kind in by_kind}
    kinds = [kind for kind in ALL_KINDS if kind in measured]
    rows = ["| line | unit | " + " | ".join(kinds) + " |", "|---|---|" + "---|" * len(kinds)]
    for name, values in samples.items():
        for key, by_kind in values.items():
            medians = {kind: statistics.median(found) for kind, found in by_kind.items()}
            cells = [_cell(kind, medians) for kind in kinds]
            rows.append(f"| {name} | {UNITS.get(key, key)} | " + " | ".join(cells) + " |")
    return "\n".join(rows)


def _cell(kind: str, medians: Mapping[str, float]) -> str:
    if kind not in medians:
        return ""
    median = medians[kind]
    references = [name for name in ("apache", measure.EARLIER.get(kind)) if name in medians and name != kind]
    if not references and kind == "ottla-default":
        references = ["ottla-never"]
    ratios = ", ".join(f"{median / medians[name]:.2f}x {name}" for name in references if medians.get(name))
    ratio = f" ({ratios})" if ratios else ""
    return f"{median:,.0f}{ratio}" if median >= 1000 else f"{median:.3g}{ratio}"


if __name__ == "__main__":
    sys.exit(main())
