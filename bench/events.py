"""The cost of schema validation and of the key index: `python bench/events.py [--earlier DIR]`.

All records have a key and an Avro value of 100 B. librdkafka sends them to six partitions with acks=all, and brokers
have default settings.

produce  Topics with each setting take turns with a plain topic, and with one on the release in `--earlier`. 100,000
         keys recur. The CPU time is that of the broker and its child processes until they are idle again, so it
         includes background work.
load     `EventStore.load` returns the 100 events of a random key among 10 million records, each from another batch.
         It takes turns with two single Fetch requests at the offset of one of those events: one for a consumer's
         default of 1 MiB, and one for only that batch. All three use Ottla's client on an open connection, end with
         record objects whose values are bytes, and read from the page cache.
store    `EventStore.load` of keys with 1 and with 100 events, as objects and as bytes. A store has appended them
         one by one. It takes turns with the release in `--earlier`, which has its own broker, client and events.
memory   The peak resident size of a new broker after 1 and 10 million distinct keys, and lookups among them.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from random import Random
from statistics import median

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from bench_results import Samples, add_save_option  # noqa: E402  # the path above comes first
from harness.clusters import OttlaNode, ottla_command  # noqa: E402
from harness.processes import descendants, first_line, peak_bytes, usage  # noqa: E402
from loads import NativeClient, Throughput  # noqa: E402
from ottla.client import EventStore, InvalidRecordError, TopicPartition, sync  # noqa: E402
from ottla.client._internal import Cluster, Fetched, iter_batches  # noqa: E402
from ottla.client._producer.partitioner import partition_for_key  # noqa: E402
from ottla.formats.texts import TextSerializer  # noqa: E402
from ottla.runtime import loop  # noqa: E402
from ottla.wire.apis import ApiKey  # noqa: E402
from ottla.wire.messages.fetch_request import FetchPartition, FetchRequest, FetchTopic  # noqa: E402
from runs import EARLIER, PROMPT_DELETION, add_earlier_option, in_checkout  # noqa: E402

TOPIC = "events"
PARTITIONS = 6
KEYS = 100_000
EVENTS_PER_KEY = 100
VALUE_BYTES = 100
DISTINCT_VALUES = 20_011
"""More than a batch holds, so that compression finds no repeated value."""
LOADS_PER_ROUND = 15
FIELDS = {"id": "string", "kind": "string", "cents": "long", "time": "long", "note": "string"}
SCHEMA = {"type": "record", "name": "Event", "fields": [{"name": name, "type": kind} for name, kind in FIELDS.items()]}
INDEXED = {"ottla.key.index": "true"}
VALIDATED = {"confluent.value.schema.validation": "true"}
SETTINGS = {
    "plain": {},
    "ids": VALIDATED,
    "payload": VALIDATED | {"ottla.schema.validation": "payload"},
    "index": INDEXED,
}
BATCHES = {
    "16 KB": {"batch_size": "16384"},
    "16 KB, zstd": {"batch_size": "16384", "compression_type": "zstd"},
    "1 MB, zstd": {"linger_ms": "1000", "compression_type": "zstd"},
}
"""The default limits of Java's producer and of librdkafka, before compression."""
FETCH_BYTES = {"fetch": 1024 * 1024, "one batch": 1}
FETCH_VERSION = 12
KEY_COUNTS = {"few": 1_000_000, "many": 10_000_000}


class Broker:
    """A running `ottla start` with its registry, and the producer that writes to it."""

    def __init__(self, node: OttlaNode, registry: str, client: NativeClient) -> None:
        self.node = node
        self._client = client
        self._values = node.data.with_name("values")
        self._values.write_bytes(b"".join(values(registry)))

    @contextmanager
    def topic(self, config: Mapping[str, str]) -> Iterator[None]:
        with sync.Admin(self.node.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=PARTITIONS, config={"retention.ms": "-1", **config})
            yield
            admin.delete_topics([TOPIC])

    def produce(self, count: int | str, keys: int, **options: str) -> Throughput:
        """Send records whose keys take turns. A `count` such as "10s" is a duration."""
        options |= {"acks": "all", "partitioner": "murmur2_random", "queue_buffering_max_messages": "100000"}
        done = self._client.run("events", self.node.bootstrap, TOPIC, keys, count, VALUE_BYTES, self._values, **options)
        return Throughput(records=int(done["records"]), seconds=done["seconds"])

    def rejects_garbage(self) -> bool:
        try:
            with sync.Producer(self.node.bootstrap) as producer:
                producer.send(TOPIC, b"garbage")
        except InvalidRecordError:
            return True
        return False

    def wait_until_idle(self) -> float:
        """Return the CPU seconds that the broker and its child processes have used by then."""
        while True:
            before = self._cpu_seconds()
            time.sleep(0.3)
            after = self._cpu_seconds()
            if after - before < 0.025:
                return after

    def _cpu_seconds(self) -> float:
        seconds = 0.0
        for pid in (self.node.pid, *descendants(self.node.pid)):
            with suppress(FileNotFoundError, ProcessLookupError):
                seconds += usage(pid).cpu_seconds
        return seconds


def main() -> None:
    workloads = {"produce": measure_produce, "load": measure_load, "store": measure_store, "memory": measure_memory}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workloads", nargs="+", choices=workloads, default=list(workloads))
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=6, help="the duration of each producer in a round")
    parser.add_argument("--scale", type=float, default=1, help="factor on the number of keys for load and memory")
    add_earlier_option(parser)
    add_save_option(parser)
    options = parser.parse_args()
    samples = Samples()
    with tempfile.TemporaryDirectory() as scratch:
        client = NativeClient(Path(scratch))
        for name in options.workloads:
            for workload, contender, metrics in workloads[name](client, options):
                samples.add(workload, contender, metrics)
                figures = ", ".join(f"{metric} {value:,.2f}" for metric, value in metrics.items())
                print(f"{workload}, {contender}: {figures}", flush=True)
            samples.save(options.save, {"librdkafka": client.version})


Rounds = Iterator[tuple[str, str, dict[str, float]]]
"""The workload, the contender and the metrics of each round."""


def measure_produce(client: NativeClient, options: argparse.Namespace) -> Rounds:
    with ExitStack() as stack:
        brokers = dict.fromkeys(SETTINGS, stack.enter_context(running(client)))
        if options.earlier:
            brokers = {EARLIER: stack.enter_context(running(client, options.earlier)), **brokers}
        order = list(brokers)
        for _ in range(options.rounds):
            for name in order:
                yield "produce", name, produce_round(brokers[name], SETTINGS.get(name, {}), options.seconds)
            order.reverse()


def produce_round(broker: Broker, config: Mapping[str, str], seconds: float) -> dict[str, float]:
    with broker.topic(config):
        broker.produce(10_000, KEYS)  # The broker imports its modules, and fetches the schema.
        assert broker.rejects_garbage() == (VALIDATED.items() <= config.items())
        before = broker.wait_until_idle()
        done = broker.produce(f"{seconds}s", KEYS)
        cpu_seconds = broker.wait_until_idle() - before
    return {
        "per_second": done.per_second,
        "per_cpu_second": done.records / cpu_seconds,
        "measured_seconds": done.seconds,
    }


def measure_load(client: NativeClient, options: argparse.Namespace) -> Rounds:
    keys = int(KEYS * options.scale)
    random = Random(1)
    with running(client) as broker:
        for name, batching in BATCHES.items():
            with broker.topic(INDEXED):
                broker.produce(keys * EVENTS_PER_KEY, keys, **batching)
                broker.wait_until_idle()
                for _ in range(options.rounds):
                    chosen = [key_of(number) for number in random.sample(range(keys), LOADS_PER_ROUND)]
                    loop.run(load_round(broker.node.bootstrap, chosen))  # Some systems evict idle pages early.
                    for contender, seconds in loop.run(load_round(broker.node.bootstrap, chosen)).items():
                        yield f"load: {name}", contender, {"ms": median(seconds) * 1000}


async def load_round(bootstrap: str, keys: list[bytes]) -> dict[str, list[float]]:
    """Return the seconds of each load and each fetch."""
    seconds = defaultdict(list)
    async with EventStore(bootstrap, TOPIC) as store, Cluster(bootstrap, topics=[TOPIC]) as cluster:
        for key in keys:
            began = time.perf_counter()
            history = await store.load(key)
            seconds["load"].append(time.perf_counter() - began)
            assert len(history.events) == EVENTS_PER_KEY
            partition = TopicPartition(TOPIC, partition_for_key(key, PARTITIONS))
            for name, size in FETCH_BYTES.items():
                began = time.perf_counter()
                first = await fetch(cluster, partition, history.offsets[EVENTS_PER_KEY // 2], size)
                seconds[name].append(time.perf_counter() - began)
                assert first == history.events[EVENTS_PER_KEY // 2]
    return seconds


async def fetch(cluster: Cluster, partition: TopicPartition, offset: int, size: int) -> bytes | None:
    """Send one Fetch request, and decode its records as a consumer does. Return the first value."""
    wanted = FetchPartition(partition=partition.partition, fetch_offset=offset, partition_max_bytes=size)
    request = FetchRequest(max_wait_ms=0, min_bytes=0, topics=[FetchTopic(topic=TOPIC, partitions=[wanted])])
    peer = await cluster.peer(cluster.leader(partition))
    response = await peer.request(ApiKey.FETCH, request, FETCH_VERSION)
    data = memoryview(response.responses[0].partitions[0].records)
    batches = [batch.records for batch in iter_batches(Fetched(partition, data, offset))]
    return batches[0][0].value


def measure_store(client: NativeClient, options: argparse.Namespace) -> Rounds:
    checkouts = {"ottla": None} | ({EARLIER: options.earlier} if options.earlier else {})
    with ExitStack() as stack:
        commands = {}
        for name, checkout in checkouts.items():
            broker = stack.enter_context(running(client, checkout))
            stack.enter_context(broker.topic(INDEXED))
            command = [sys.executable, str(HERE / "event_loads.py"), broker.node.bootstrap, TOPIC]
            commands[name] = command if checkout is None else in_checkout(checkout, command)
            subprocess.check_output([*commands[name], "fill"])
            broker.wait_until_idle()
        order = list(commands)
        for _ in range(options.rounds):
            for name in order:
                for kind, ms in json.loads(subprocess.check_output([*commands[name], "load"])).items():
                    yield f"store: {kind}", name, {"ms": ms}
            order.reverse()


def measure_memory(client: NativeClient, options: argparse.Namespace) -> Rounds:
    for _ in range(options.rounds):
        for name, count in KEY_COUNTS.items():
            keys = int(count * options.scale)
            with running(client) as broker, broker.topic(INDEXED):
                broker.produce(keys, keys)
                broker.wait_until_idle()
                with sync.EventStore(broker.node.bootstrap, TOPIC) as store:
                    for number in range(0, keys, keys // 200):
                        assert len(store.load(key_of(number)).events) == 1
                yield "memory", name, {"peak_megabytes": peak_bytes(broker.node.pid) / 1e6}


@contextmanager
def running(client: NativeClient, checkout: Path | None = None) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory() as scratch:
        launcher = None if checkout is None else in_checkout(checkout, ottla_command())
        node = OttlaNode(Path(scratch) / "data", config=PROMPT_DELETION, launcher=launcher)
        node.options = ["--services", "registry"]
        node.start()
        try:
            yield Broker(node, first_line(node.process, seconds=30).partition("=")[2], client)
        finally:
            if status := node.stop():
                raise RuntimeError(f"the broker exited with {status}:\n{node.log_text()[-3000:]}")


def values(registry: str) -> Iterator[bytes]:
    """Register the schema, and yield values that all have `VALUE_BYTES`."""
    write = TextSerializer(registry, ("AVRO", json.dumps(SCHEMA))).for_topic(TOPIC, "value")
    random = Random(1)
    for number in range(DISTINCT_VALUES):
        event = {
            "id": random.randbytes(16).hex(),
            "kind": random.choice(["deposited", "withdrawn"]),
            "cents": random.randrange(10_000, 1_000_000),
            "time": 1_800_000_000_000 + number,
            "note": f"bank transfer with the reference {random.randrange(10**9):09}",
        }
        value = write(event)
        assert len(value) == VALUE_BYTES
        yield value


def key_of(number: int) -> bytes:
    """Return a key as rdkafka_load.c writes it."""
    return b"account-%08d" % number


if __name__ == "__main__":
    main()
