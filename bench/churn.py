"""The memory of one node while clients, groups and topics come and go.

    python bench/churn.py [--minutes 120] [--expiry-minutes 0]

Each round, confluent-kafka connects a new idempotent producer, a new transactional producer that commits or aborts,
and a member of a new group that commits its offsets; some sockets connect and send nothing. Every fifth round creates a
topic and deletes an old one. One topic stays throughout.

Kafka's rules keep a producer id for a day, and a transactional id and a group's offsets for a week, so a node's state
grows by a few dozen bytes of each for that long. `--expiry-minutes` shortens the three, and the log's retention:
whatever still grows then is a leak. With 0 the node has its default settings.

The figure is the process's anonymous memory, which leaves out the mapped files that the kernel drops and reads again.
"""

import argparse
import itertools
import socket
import statistics
import sys
import tempfile
import time
from collections import deque
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

HERE = Path(__file__).resolve().parent
for directory in (HERE.parent / "tests", HERE.parent / "tools"):
    sys.path.insert(0, str(directory))

from harness.started import started  # noqa: E402  # the path above comes first

LASTING_TOPIC = "orders"
PARTITIONS = 3
ROUNDS_PER_TOPIC = 5
TOPICS_KEPT = 4
BARE_CONNECTIONS = 5
RECORDS = 10
TIMEOUT_SECONDS = 120
REPORTS = 12


def expiry_options(minutes: int) -> list[str]:
    if not minutes:
        return []
    expiry_ms = minutes * 60_000
    check_ms = expiry_ms // 10
    settings = {
        "producer.id.expiration.ms": expiry_ms,
        "producer.id.expiration.check.interval.ms": check_ms,
        "transactional.id.expiration.ms": expiry_ms,
        "transaction.remove.expired.transaction.cleanup.interval.ms": check_ms,
        "offsets.retention.minutes": minutes,
        "offsets.retention.check.interval.ms": check_ms,
        "log.retention.ms": expiry_ms,
        "log.roll.ms": expiry_ms,
        "log.retention.check.interval.ms": check_ms,
    }
    return [f"-c{name}={value}" for name, value in settings.items()]


def run_round(bootstrap: str, number: int, topics: list[str]) -> None:
    settings = {"bootstrap.servers": bootstrap, "client.id": f"client-{number}", "log_level": 3}
    idempotent = Producer({**settings, "enable.idempotence": True})
    send(idempotent, topics)

    transactional = Producer({**settings, "transactional.id": f"payments-{number}"})
    transactional.init_transactions(TIMEOUT_SECONDS)
    transactional.begin_transaction()
    send(transactional, topics)
    if number % 3:
        transactional.commit_transaction(TIMEOUT_SECONDS)
    else:
        transactional.abort_transaction(TIMEOUT_SECONDS)

    protocol = "classic" if number % 2 else "consumer"
    member = {"group.id": f"group-{number}", "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, **member})
    consumer.subscribe(topics)
    message = consumer.poll(TIMEOUT_SECONDS)
    if message is None or message.error():
        raise SystemExit(f"round {number}: the consumer got {message and message.error()}")
    consumer.commit(offsets=[TopicPartition(topic, 0, 1) for topic in topics], asynchronous=False)
    consumer.close()

    host, port = bootstrap.split(":")
    for _ in range(BARE_CONNECTIONS):
        socket.create_connection((host, int(port))).close()


def send(producer: Producer, topics: list[str]) -> None:
    for topic, key in itertools.product(topics, range(RECORDS)):
        producer.produce(topic, key=str(key), value=b"x" * 100)
    if producer.flush(TIMEOUT_SECONDS):
        raise SystemExit("records were not acknowledged")


def anonymous_bytes(pid: int) -> int:
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return sum(int(fields[name].split()[0]) for name in ("RssAnon", "VmSwap")) * 1024


def churn(pid: int, bootstrap: str, *, minutes: float, round_seconds: float) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 3})
    topics: deque[str] = deque()
    samples: list[int] = []
    reports = 0
    began = time.monotonic()
    print("minutes  rounds  median MB  descriptors  threads", flush=True)
    for number in itertools.count():
        if number % ROUNDS_PER_TOPIC == 0:
            topics.append(f"scratch-{number}")
            admin.create_topics([NewTopic(topics[-1], PARTITIONS)])[topics[-1]].result()
        if len(topics) > TOPICS_KEPT:
            oldest = topics.popleft()
            admin.delete_topics([oldest])[oldest].result()
        run_round(bootstrap, number, [LASTING_TOPIC, topics[-1]])
        samples.append(anonymous_bytes(pid))

        elapsed = time.monotonic() - began
        if elapsed >= (reports + 1) * minutes * 60 / REPORTS:
            descriptors, threads = (len(list(Path(f"/proc/{pid}/{name}").iterdir())) for name in ("fd", "task"))
            megabytes = statistics.median(samples) / 1e6
            print(f"{elapsed / 60:7.0f}{number + 1:8}{megabytes:11.2f}{descriptors:13}{threads:9}", flush=True)
            samples.clear()
            reports += 1
        if reports == REPORTS:
            return
        time.sleep(max(0.0, (number + 1) * round_seconds - elapsed))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, default=120, help="the length of the run")
    parser.add_argument(
        "--expiry-minutes", type=int, default=0, help="how long the node keeps state; 0 for the defaults"
    )
    parser.add_argument("--round-seconds", type=float, default=3, help="the time from one round to the next")
    options = parser.parse_args()
    arguments = ["--topic", f"{LASTING_TOPIC}:{PARTITIONS}", *expiry_options(options.expiry_minutes)]
    with (
        tempfile.TemporaryDirectory(prefix="ottla-bench-") as scratch,
        started(Path(scratch), *arguments, lines=1) as (process, addresses),
    ):
        churn(process.pid, addresses["bootstrap"], minutes=options.minutes, round_seconds=options.round_seconds)


if __name__ == "__main__":
    main()
