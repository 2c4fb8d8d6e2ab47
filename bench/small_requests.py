"""Small requests, beside Apache Kafka and an earlier checkout: `python bench/small_requests.py [--earlier DIR]`.

plain, idempotent
    64 producers each send one record of 100 B to one of 12 partitions with acks=all, and wait for the response. In the
    lines "-consumers", 12 consumers wait at the end of the log. small_requests_load.c has the protocol versions.
    A run fails unless the logs have grown by the acknowledged records, and the consumers have kept up and read them.
spread
    One idempotent producer of confluent-kafka spreads records of 200 B over 1,000 partitions: on one broker, with
    SASL_SSL and 1,000 ACLs ("-secure"), and on three brokers with three replicas ("-replicated"). Only Ottla's default
    flush policy is measured. librdkafka counts the requests. Their sizes depend on timing, so they are reported too.

The brokers of a line start once, and take turns in each round. Apache Kafka first runs the chosen loads for --warm-up
seconds, and then for up to --warm-up-max more, until its JIT compilers take under 5% of a core.
CPU time is that of all brokers, including fetches and replication, divided by the clients' Produce requests.
"""

from __future__ import annotations

import argparse
import itertools
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "tests"), str(HERE.parent / "tools")]

import oracle  # noqa: E402  # the path above comes first
from bench_results import Samples, add_save_option, java_version  # noqa: E402
from compare import add_round, in_turns, render  # noqa: E402
from harness.clusters import ApacheNode, OttlaNode  # noqa: E402
from harness.raw import retry  # noqa: E402
from harness.several import wait_in_sync  # noqa: E402
from loads import SmallRequestsClient, SpreadingProducer  # noqa: E402
from measure import EARLIER, KINDS, Bench, Values  # noqa: E402
from ottla.client.sync import Admin  # noqa: E402
from runs import add_earlier_option, add_warm_up_options, jit_cpu_seconds, wait_for_jit  # noqa: E402
from secured import SecuredBench  # noqa: E402
from several import COUNT, Brokers  # noqa: E402

TOPIC = "bench-small-requests"
PARTITIONS = 12
PRODUCERS = 64
LAG_RECORDS_MAX = 5000
"""A consumer that is further behind reads large responses, which is another load than waiting at the end of the log."""
SPREAD_VALUE_BYTES = 200
SPREAD_OPTIONS = {"enable.idempotence": "true", "statistics.interval.ms": "250"}
SETTLING_SECONDS = 0.5
"""The warm-up of a process without a JIT compiler."""
JIT_SAMPLE_SECONDS = 1.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """The load of a line of single records."""

    variant: str
    consumers: int


SINGLE_LINES = {
    "plain": Clients(variant="plain", consumers=0),
    "plain-consumers": Clients(variant="plain", consumers=PARTITIONS),
    "idempotent": Clients(variant="idempotent", consumers=0),
    "idempotent-consumers": Clients(variant="idempotent", consumers=PARTITIONS),
}
SPREAD_LINES = ("spread", "spread-secure", "spread-replicated")
SPREAD_KINDS = ("ottla-default",)


def main() -> int:
    """Measure the chosen lines and print the table."""
    options = _options()
    samples = Samples()
    versions: dict[str, str] = {}
    succeeded = True
    groups = [[line for line in SINGLE_LINES if line in options.lines]]
    groups += [[line] for line in SPREAD_LINES if line in options.lines]
    for lines in filter(None, groups):
        able = _able(lines[0])
        kinds = in_turns(lines[0], able, options.kinds, 0)
        running = single_records if lines[0] in SINGLE_LINES else spread_records
        with _bench(lines[0], options) as bench, running(bench, lines, kinds, options) as run:
            versions["librdkafka"] = bench.native.version
            if "apache" in kinds:
                versions |= {"Apache Kafka": oracle.KAFKA_VERSION, "Java": java_version()}
            for number, line in itertools.product(range(options.rounds), lines):
                for kind in in_turns(line, able, kinds, number):
                    os.sync()  # Otherwise the kernel would write the records of an earlier run during this one.
                    succeeded &= add_round(line, partial(run, line), kind, samples)
            samples.save(options.save, versions)
    print(render(samples.values))
    return 0 if succeeded else 1


Run = Callable[[str, str], Values]
"""Measures one round of a line on the brokers of a kind."""


@contextmanager
def single_records(
    bench: Bench, lines: Sequence[str], kinds: Sequence[str], options: argparse.Namespace
) -> Iterator[Run]:
    """Start a broker of each kind, and warm it up with the loads of all lines."""
    client = SmallRequestsClient(bench.scratch)

    def warm_up(node: ApacheNode | OttlaNode, seconds: float) -> None:
        for line in lines:
            measure_single(client, node, SINGLE_LINES[line], min(seconds, options.seconds), lag_records_max=sys.maxsize)

    for kind in kinds:
        node = bench.node(kind)
        with node.connect(timeout=60) as connection:
            connection.create_topic(TOPIC, PARTITIONS)
        if kind != "apache":
            warm_up(node, SETTLING_SECONDS)
            continue
        deadline = time.monotonic() + options.warm_up
        while time.monotonic() < deadline:
            warm_up(node, JIT_SAMPLE_SECONDS)
        wait_for_jit(partial(warm_up, node, JIT_SAMPLE_SECONDS), [node.pid], options.warm_up_max)
    yield lambda line, kind: measure_single(client, bench.node(kind), SINGLE_LINES[line], options.seconds)


def measure_single(
    client: SmallRequestsClient,
    node: ApacheNode | OttlaNode,
    clients: Clients,
    seconds: float,
    *,
    lag_records_max: int = LAG_RECORDS_MAX,
) -> Values:
    """Run the load once. Raises `RuntimeError` if the logs or the consumers differ from the acknowledgements."""
    starts = _end_offsets(node)
    cpu_before = node.usage().cpu_seconds
    jit_before = jit_cpu_seconds(node.pid)
    counts = {"partitions": PARTITIONS, "producers": PRODUCERS, "consumers": clients.consumers}
    done = client.run(node.port, TOPIC, seconds, variant=clients.variant, **counts)
    cpu_seconds = node.usage().cpu_seconds - cpu_before
    jit_seconds = jit_cpu_seconds(node.pid) - jit_before

    appended = [end - start for start, end in zip(starts, _end_offsets(node), strict=True)]
    if appended != done.acknowledged:
        raise RuntimeError(f"the logs have grown by {appended} records, but {done.acknowledged} were acknowledged")
    values = {
        "records_per_second": done.records / done.seconds,
        "megabytes_per_second": done.records * client.VALUE_BYTES / 1e6 / done.seconds,
        "cpu_us_per_request": cpu_seconds * 1e6 / done.records,
        "p50_ms": done.p50_ms,
        "p99_ms": done.p99_ms,
        "client_cores": done.client_cpu / done.seconds,
        "measured_seconds": done.seconds,
        "jit_share": jit_seconds / done.seconds,
    }
    if not clients.consumers:
        return values
    if done.consumed != done.records:
        raise RuntimeError(f"the consumers have read {done.consumed} of {done.records} records")
    if done.lag_max > lag_records_max:
        raise RuntimeError(f"a consumer was {done.lag_max} records behind")
    return values | {"fetches_per_second": done.fetches / done.seconds, "lag_max": done.lag_max}


def _end_offsets(node: ApacheNode | OttlaNode) -> list[int]:
    with node.connect(timeout=60) as connection:
        return [retry(partial(connection.end_offset, TOPIC, partition)) for partition in range(PARTITIONS)]


@contextmanager
def spread_records(
    bench: Bench, lines: Sequence[str], kinds: Sequence[str], options: argparse.Namespace
) -> Iterator[Run]:
    """Start the brokers of each kind for one line, and create their topic."""
    is_replicated = "spread-replicated" in lines
    replicas = COUNT if is_replicated else 1
    clusters: dict[str, ApacheNode | OttlaNode | Brokers] = {}

    def run(_: str, kind: str) -> Values:
        address, login = (clusters[kind].bootstrap, {}) if is_replicated else bench.access(kind, "librdkafka")
        producer = SpreadingProducer(
            address, TOPIC, partitions=options.partitions, size=SPREAD_VALUE_BYTES, **SPREAD_OPTIONS, **login
        )
        return measure_spread(producer, clusters[kind], options.seconds)

    with ExitStack() as stack:
        for kind in kinds:
            if is_replicated:
                clusters[kind] = brokers = Brokers(bench.scratch / kind, kind, bench.launcher(kind))
                brokers.start()
                stack.callback(brokers.stop)
            else:
                clusters[kind] = bench.node(kind)
            with Admin(clusters[kind].bootstrap) as admin:
                admin.create_topic(TOPIC, partitions=options.partitions, replication_factor=replicas)
                wait_in_sync(admin, TOPIC, replicas)
        yield run


def measure_spread(producer: SpreadingProducer, cluster: ApacheNode | OttlaNode | Brokers, seconds: float) -> Values:
    """Measure a new producer, once it has logged in and written to the partitions."""
    producer.load(min(seconds, SETTLING_SECONDS))
    requests_before = producer.requests()
    cpu_before = cluster.usage().cpu_seconds
    done = producer.load(seconds)
    cpu_seconds = cluster.usage().cpu_seconds - cpu_before
    requests = producer.requests() - requests_before
    return {
        "records_per_second": done.per_second,
        "megabytes_per_second": done.per_second * SPREAD_VALUE_BYTES / 1e6,
        "cpu_us_per_request": cpu_seconds * 1e6 / requests,
        "records_per_request": done.records / requests,
        "measured_seconds": done.seconds,
    }


def _able(line: str) -> Sequence[str]:
    return KINDS if line in SINGLE_LINES else SPREAD_KINDS


@contextmanager
def _bench(line: str, options: argparse.Namespace) -> Iterator[Bench]:
    with tempfile.TemporaryDirectory(prefix="ottla-bench-") as scratch:
        make_bench = SecuredBench if line == "spread-secure" else Bench
        bench = make_bench(
            scratch=Path(scratch),
            scale=0.001,  # The warm-up of `Bench.node` has large batches, which the lines here do not need.
            seconds=options.seconds,
            warm_up_seconds=0,
            warm_up_seconds_max=0,
            earlier=options.earlier,
        )
        with closing(bench):
            yield bench


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--lines", nargs="+", choices=(*SINGLE_LINES, *SPREAD_LINES), help="default: all that apply")
    parser.add_argument("--kinds", nargs="+", choices=(*KINDS, *EARLIER.values()), help="the brokers (default: all)")
    add_earlier_option(parser)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="the length of a run")
    add_warm_up_options(parser, seconds=40.0)
    parser.add_argument("--partitions", type=int, default=1000, help="of the lines `spread`")
    add_save_option(parser)
    options = parser.parse_args()
    options.kinds = options.kinds or [*KINDS, *(EARLIER.values() if options.earlier else ())]
    if not options.earlier and any(kind in EARLIER.values() for kind in options.kinds):
        parser.error("--earlier says where the earlier version is")
    applicable = [line for line in (*SINGLE_LINES, *SPREAD_LINES) if in_turns(line, _able(line), options.kinds, 0)]
    options.lines = options.lines or applicable
    if others := [line for line in options.lines if line not in applicable]:
        parser.error(f"none of these kinds is measured in: {' '.join(others)}")
    return options


if __name__ == "__main__":
    sys.exit(main())
