"""The section of docs/performance.md for each part of bench/publish.py.

The prose describes loads and methods. Every statement about an outcome is computed, so new results cannot refute it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from bench_results import Results
from performance_docs.figures import Workload, conditions, table, times

RATE = "records_per_second"
CPU = "cpu_us_per_request"
LARGE_BATCHES = "produce 1000 B, librdkafka, acks=all"
PRODUCERS = {
    LARGE_BATCHES: "librdkafka, 1 KB, large batches",
    "produce 100 B, java, acks=all": "Java, 100 B, 16 KB batches",
}
PARTITIONS = {f"produce to {count:,} partitions": f"200 B to {count:,} partitions" for count in (12, 100, 1000)}
SINGLE_RECORDS = {
    "plain": "not idempotent",
    "plain-consumers": "not idempotent, with consumers",
    "idempotent": "idempotent",
    "idempotent-consumers": "idempotent, with consumers",
}
SPREAD = {
    "spread": "one broker",
    "spread-secure": "SASL_SSL, 1,000 ACLs",
    "spread-replicated": "three brokers, three replicas",
}
CONSUME = "consume 1000 B, librdkafka"
ONE_BY_ONE = "produce one by one"
SHARE_CONSUMERS = {f"consumers: {count}": str(count) for count in (1, 20)}
BASE = "ottla-base"
QUERIES = {
    "filter": "filter",
    "group-by": "`GROUP BY`",
    "group-by-6": "`GROUP BY`, six partitions",
    "window": "tumbling window",
    "join": "stream-stream join",
}
APPLICATIONS = {"count": "`count`", "aggregate": "`aggregate`", "join": "stream-table join"}
TOPIC_SETTINGS = {"ids": "id validation", "payload": "payload validation", "index": "key index"}
BATCHES = {f"load: {name}": name for name in ("16 KB", "16 KB, zstd", "1 MB, zstd")}
COPY = "COPY and merge"
BROKERS = {
    "ottla-default": "Ottla",
    "ottla-never": "Ottla, `never`",
    "apache": "Kafka",
    "apache-sync": "Kafka, flushing",
}
PAIRINGS = {
    "defaults": ("ottla-default", "apache"),
    "both flush": ("ottla-default", "apache-sync"),
    "neither flushes": ("ottla-never", "apache"),
}
DEFAULTS_HEADER = ["one broker, default settings", "Ottla", "Kafka", "ratio"]
EQUAL_DURABILITY = ("both flush", "neither flushes")
UNFLUSHED_KAFKA = {name: pair for name, pair in PAIRINGS.items() if "apache" in pair}


@dataclass(frozen=True, slots=True)
class Section:
    title: str
    subject: str
    """The part's entry among the other benchmarks, if it has no results."""
    blocks: Callable[[Results], Iterator[str]]


def workloads(results: Results, labels: Mapping[str, str]) -> list[Workload]:
    return [Workload(results, name, label) for name, label in labels.items()]


def _broker(results: Results) -> Iterator[str]:
    yield "Producers write to six partitions. Single records (100 B) are timed until acknowledged."
    rows = [_broker_row(f"{load.label}: records/s", load, RATE) for load in workloads(results, PRODUCERS)]
    single = Workload(results, ONE_BY_ONE)
    rows += [_broker_row(f"single record: {rank} ms", single, f"{rank}_ms") for rank in ("p50", "p99")]
    yield table(["produce", *BROKERS.values(), *PAIRINGS], rows)
    _, ours, theirs, ratio = consume_row(results)
    yield f"With default settings, librdkafka consumes {ours} records/s of 1 KB: {ratio} Kafka's {theirs}."
    yield conditions(results)


def _start(results: Results) -> Iterator[str]:
    yield table(DEFAULTS_HEADER, start_rows(results))


def start_rows(results: Results) -> list[list[str]]:
    start = Workload(results, "start")
    return [
        defaults_row("start to the first acknowledged record: seconds", start, "seconds"),
        defaults_row("idle memory: MB", start, "idle_mb"),
    ]


def consume_row(results: Results) -> list[str]:
    return defaults_row("consume, librdkafka, 1 KB: records/s", Workload(results, CONSUME), RATE)


def defaults_row(label: str, load: Workload, metric: str) -> list[str]:
    """Return the figures of both brokers at their defaults, for `DEFAULTS_HEADER`."""
    ratio = times(load.ratio(metric, *PAIRINGS["defaults"]), lower_is_better=metric != RATE)
    return [label, *(load.figure(metric, broker) for broker in PAIRINGS["defaults"]), ratio]


def _requests(results: Results) -> Iterator[str]:
    yield (
        "64 producers each send one record of 100 B to one of 12 partitions, and wait for the response. The 12 "
        "consumers wait at the end of the log. Idempotent loads use Produce v13 and Fetch v18 with sessions, the "
        "others v7 and v4."
    )
    brokers = ("ottla-default", "ottla-never", "apache")

    def row(label: str, load: Workload, metric: str) -> list[str]:
        return _broker_row(label, load, metric, brokers, UNFLUSHED_KAFKA)

    loads = workloads(results, SINGLE_RECORDS)
    rows = [row(f"{load.label}: records/s", load, RATE) for load in loads]
    details = {CPU: "broker CPU µs per record", "p50_ms": "p50 ms", "p99_ms": "p99 ms"}
    rows += [row(f"the same: {label}", loads[-1], metric) for metric, label in details.items()]
    yield table(["producers", *(BROKERS[broker] for broker in brokers), *UNFLUSHED_KAFKA], rows)

    yield "One idempotent confluent-kafka producer spreads records of 200 B over 1,000 partitions, at Ottla's defaults:"
    spread = workloads(results, SPREAD)
    columns = {RATE: "records/s", "records_per_request": "records per request", CPU: "broker CPU µs per request"}
    rows = [[load.label, *(load.figure(metric, "ottla-default") for metric in columns)] for load in spread]
    yield table(["cluster", *columns.values()], rows)

    if "earlier-default" in results.samples["plain"][RATE]:

        def gains(compared: list[Workload], metric: str, policy: str) -> str:
            ratios = (load.ratio(metric, f"ottla-{policy}", f"earlier-{policy}") for load in compared)
            return ", ".join(times(ratio, lower_is_better=metric != RATE) for ratio in ratios)

        yield (
            f"Against the earlier request path (`--earlier`), by row: single records/s "
            f"{gains(loads, RATE, 'default')}; with `never` {gains(loads, RATE, 'never')}; "
            f"CPU per request at 1,000 partitions {gains(spread, CPU, 'default')}."
        )
    yield conditions(results)


def capacity(parts: Mapping[str, Results]) -> str:
    """Return how much one broker serves, or an empty text without the results of `requests`."""
    if "requests" not in parts:
        return ""
    alone, consumed = (Workload(parts["requests"], name) for name in ("idempotent", "idempotent-consumers"))
    text = (
        f"At its defaults, one broker serves {alone.figure(RATE, 'ottla-default')} Produce requests/s of single "
        f"idempotent records ({alone.figure('megabytes_per_second', 'ottla-default')} MB/s), or "
        f"{consumed.figure(RATE, 'ottla-default')} with consumers at the end of the log."
    )
    if "broker" in parts:
        megabytes = Workload(parts["broker"], LARGE_BATCHES).median(RATE, "ottla-default") * 1000 / 1e6
        text += f" In large batches it takes {megabytes:,.0f} MB/s."
    return f"{text} Add brokers before peak load reaches these rates, which TLS and replication lower."


def _partitions(results: Results) -> Iterator[str]:
    yield (
        "confluent-kafka (librdkafka in Python) spreads the records evenly, with `linger.ms=5`. "
        "Ottla [tunes TCP for loopback](design/request-path.md#many-partitions), so remote "
        "producers may see other ratios."
    )
    rows = [_broker_row(load.label, load, RATE) for load in workloads(results, PARTITIONS)]
    yield table(["records/s", *BROKERS.values(), *PAIRINGS], rows)
    yield conditions(results)


def _shares(results: Results) -> Iterator[str]:
    yield "confluent-kafka's threads accept 100 B records from six partitions. Ratios are to Kafka."
    rows = []
    for load in workloads(results, SHARE_CONSUMERS):
        ratios = (times(load.ratio(RATE, *PAIRINGS[name])) for name in EQUAL_DURABILITY)
        rows.append([load.label, load.figure(RATE, "ottla-default"), *ratios])
    yield table(["consumers", "records/s", *EQUAL_DURABILITY], rows)
    yield conditions(results)


def _events(results: Results) -> Iterator[str]:
    produce = Workload(results, "produce")

    def ratios(ours: str, theirs: str) -> str:
        rate = times(produce.ratio("per_second", ours, theirs))
        return f"{rate} ({times(produce.ratio('per_cpu_second', ours, theirs))})"

    text = (
        f"librdkafka produces {produce.figure('per_second', 'plain')} Avro records/s of 100 B. "
        "Relative throughput (and per broker CPU second): "
        + ", ".join(f"{label} {ratios(name, 'plain')}" for name, label in TOPIC_SETTINGS.items())
    )
    if "earlier" in results.samples["produce"]["per_second"]:
        text += f"; plain topics, against Ottla before these features (`--earlier`), {ratios('plain', 'earlier')}"
    few, many = (Workload(results, "memory").figure("peak_megabytes", keys) for keys in ("few", "many"))
    yield f"{text}. {conditions(results)} With 1 and 10 million keys, the broker peaks at {few} and {many} MB."
    yield "Loading one key's 100 events, scattered among 10 million cached records, against one decoded fetch:"
    rows = []
    for load in workloads(results, BATCHES):
        fetches = (times(load.ratio("ms", "load", fetch), lower_is_better=True) for fetch in ("fetch", "one batch"))
        rows.append([load.label, load.figure("ms", "load"), *fetches])
    yield table(["batches", "ms", "1 MiB fetch", "one-batch fetch"], rows)


def _broker_row(
    label: str,
    load: Workload,
    metric: str,
    brokers: Iterable[str] = BROKERS,
    pairings: Mapping[str, tuple[str, str]] = PAIRINGS,
) -> list[str]:
    ratios = (times(load.ratio(metric, *pair), lower_is_better=metric != RATE) for pair in pairings.values())
    return [label, *(load.figure(metric, broker) for broker in brokers), *ratios]


def _sql(results: Results) -> Iterator[str]:
    yield (
        "Queries read JSON, and commit every second. Ottla runs exactly once, with state on disk; Flink at "
        "least once, with one slot and state on a 1 GB heap. Output is verified."
    )
    loads = workloads(results, QUERIES)
    yield _engines(loads, "flink", "Flink")
    if BASE in results.samples["filter"]["per_second"]:
        yield "Without the extra `analytics`, which reads [backlogs in columns](reference/sql.md#backlogs-in-columns):"
        yield _engines([load for load in loads if load.label != QUERIES["join"]], "flink", "Flink", ours=BASE)
        avro = Workload(results, "group-by-avro")
        rates = [avro.figure("per_second", engine) for engine in ("ottla", BASE)]
        yield f"`GROUP BY` reads {rates[0]} Avro records/s with the extra, and {rates[1]} without."
    yield conditions(results)


def _streams(results: Results) -> Iterator[str]:
    yield (
        "One thread reads JSON with 10,000 keys, exactly once, and commits every second. `aggregate` calls a function "
        "per record. Kafka Streams has a 256 MB heap. Output is verified."
    )
    loads = workloads(results, APPLICATIONS)
    yield _engines(loads, "kafka-streams", "Kafka Streams")
    if "earlier" in results.samples["count"]["per_second"]:
        gains = ", ".join(times(load.ratio("per_cpu_second", "ottla", "earlier")) for load in loads)
        yield f"Per CPU second, against Ottla before columnar conversion (`--earlier`): {gains}."
    yield conditions(results)


def _engines(loads: list[Workload], other: str, name: str, ours: str = "ottla") -> str:
    header = ["records/s", "Ottla", name, "ratio", "ratio per CPU second", f"peak MB: Ottla/{name}"]
    rows = [
        [
            load.label,
            *(load.figure("per_second", engine) for engine in (ours, other)),
            *(times(load.ratio(metric, ours, other)) for metric in ("per_second", "per_cpu_second")),
            "/".join(load.figure("peak_megabytes", engine) for engine in (ours, other)),
        ]
        for load in loads
    ]
    return table(header, rows)


def _connect(results: Results) -> Iterator[str]:
    load = Workload(results, "upsert")
    yield (
        f"The sink upserts {load.figure('per_second')} Avro records/s into PostgreSQL with `fsync=off`, and takes "
        f"{load.figure('peak_megabytes')} MB. That is {times(load.ratio('per_second', 'ottla', COPY))} the "
        f"{load.figure('per_second', COPY)} rows/s of a bare `COPY` and merge from psycopg."
    )
    yield conditions(results)


def _idle(results: Results) -> Iterator[str]:
    figure = Workload(results, "idle").figure
    yield (
        f"{figure('queries')} persistent queries without input take {figure('core_percent')}% of a core together, and "
        f"{figure('megabytes_per_query')} MB each. Their broker takes another {figure('broker_core_percent')}%."
    )


def _analytics(results: Results) -> Iterator[str]:
    def rate(name: str) -> str:
        load = Workload(results, name)
        return f"{load.figure('per_cpu_second')} ({times(load.ratio('per_cpu_second', 'ottla', 'pull query'))})"

    def peaks(name: str) -> str:
        return " and ".join(Workload(results, name).figure("peak_megabytes", topic) for topic in ("short", "long"))

    minute = Workload(results, "last-minute").figure
    yield (
        f"Records per CPU second in a `GROUP BY`, against a pull query: JSON {rate('json')}, Avro {rate('avro')}. "
        f"At 2 and 20 million records it takes {peaks('group-by')} MB; on `latest`, with half as many keys, "
        f"{peaks('latest')} MB. The last of 200 minutes takes {minute('ms', 'long')} ms, and that minute alone "
        f"{minute('ms', 'short')} ms."
    )


def _demo(results: Results) -> Iterator[str]:
    figure = Workload(results, "demo").figure
    yield f"All processes of `ottla demo` take {figure('core_percent')}% of a core and {figure('megabytes')} MB."


def _failover(results: Results) -> Iterator[str]:
    clients = ("Ottla's producer", "librdkafka")
    cases = {"standby controller": "the leader", "active controller": "a leader that is the active controller"}
    rows = [[case.label, *(case.figure("seconds", client) for client in clients)] for case in workloads(results, cases)]
    yield "Seconds from a kill to the next acknowledged record. librdkafka looks for a new leader once a second."
    yield table(["killed", *clients], rows)


def _registry(results: Results) -> Iterator[str]:
    figure = Workload(results, "registry").figure
    yield (
        f"With {figure('schemas')} schemas of 1 KB, on one core, the registry takes {figure('megabytes')} MB, starts "
        f"in {figure('start_seconds')} s, and answers a lookup in {figure('lookup_p50_ms')} ms."
    )


def _protobuf(results: Results) -> Iterator[str]:
    columns = {
        "write: Ottla": "write: Ottla",
        "write: library": "write: generated class",
        "read: Ottla": "read: Ottla",
        "read: MessageToDict": "read: `MessageToDict`",
        "read: object": "read: generated class",
    }
    messages = [Workload(results, name) for name in results.samples]
    rows = [[message.name, *(message.figure("microseconds", column) for column in columns)] for message in messages]
    yield "CPU microseconds per message. Ottla writes and reads dictionaries."
    yield table(["message", *columns.values()], rows)


def _command(results: Results) -> Iterator[str]:
    help_ms = Workload(results, "--help").figure("ms")
    list_ms = Workload(results, "topic list").figure("ms")
    yield f"`ottla --help` takes {help_ms} ms, and `ottla topic list` {list_ms} ms."


SECTIONS = {
    "start": Section("Start", "start and idle memory, compared with Apache Kafka", _start),
    "broker": Section("One broker", "throughput and latency, compared with Apache Kafka", _broker),
    "requests": Section("Small requests", "many producers of single records, compared with Apache Kafka", _requests),
    "partitions": Section("Many partitions", "producing to many partitions", _partitions),
    "shares": Section("Share groups", "share groups, compared with Apache Kafka", _shares),
    "events": Section("Event sourcing", "schema validation and the key index", _events),
    "failover": Section("Three brokers", "the failover of a partition's leader", _failover),
    "streams": Section("Streams", "applications, compared with Kafka Streams", _streams),
    "sql": Section("SQL", "queries, compared with Flink SQL", _sql),
    "idle": Section("Idle queries", "queries without input", _idle),
    "analytics": Section("Analytics", "`ottla query`, compared with pull queries", _analytics),
    "connect": Section("JDBC sink", "the JDBC sink, compared with `COPY`", _connect),
    "demo": Section("Demo", "`ottla demo`", _demo),
    "registry": Section("Schema registry", "a registry with many schemas", _registry),
    "protobuf": Section("Protobuf values", "Protobuf dictionaries, compared with generated classes", _protobuf),
    "command": Section("Command line", "the duration of commands", _command),
}
