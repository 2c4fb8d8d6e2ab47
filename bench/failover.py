"""Time from `kill -9` of a partition leader that stays dead to the next acknowledged record, with default settings.

python bench/failover.py [--rounds 10] [--kind ottla-default]

Three nodes run on this host. librdkafka sends a record every 5 ms, and Ottla's producer one right after the kill, both
with acks=all. The leader is either a standby controller or the active one; it is restarted after each measurement.
"""

import argparse
import logging
import statistics
import sys
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parent / "tests"), str(HERE.parent / "tools")]

from bench_results import Samples, add_save_option  # noqa: E402
from harness.several import wait_in_sync  # noqa: E402  # the path above comes first
from measure import KINDS  # noqa: E402  # the path above comes first
from ottla.client.sync import Admin, Producer  # noqa: E402  # the path above comes first
from several import COUNT, Brokers, outage  # noqa: E402  # the path above comes first


def kill_leader(brokers: Brokers, topic: str, *, is_controller: bool) -> dict[str, float]:
    """Return for each client the outage in seconds of a new topic's partition whose leader is killed."""
    with Admin(brokers.bootstrap) as admin:
        admin.create_topic(topic, partitions=COUNT, replication_factor=COUNT)
        wait_in_sync(admin, topic)
        controller = admin.describe_quorum().leader
        partitions = admin.describe_topics([topic])[0].partitions
    index = next(index for index in partitions if (partitions[index].leader == controller) == is_controller)
    leader = brokers.nodes[partitions[index].leader]
    seconds: dict[str, float] = {}
    with Producer(brokers.bootstrap) as producer:

        def send() -> None:
            producer.send(topic, value=b"x" * 100, partition=index)

        def kill_and_send() -> None:
            began = time.monotonic()
            leader.kill()
            send()
            seconds["Ottla's producer"] = time.monotonic() - began

        send()
        seconds["librdkafka"] = outage(brokers.bootstrap, topic, index, kill_and_send)
    leader.start()
    with Admin(brokers.bootstrap) as admin:
        wait_in_sync(admin, topic)
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10, help="the kills for each of the two cases")
    parser.add_argument("--kind", choices=KINDS, default="ottla-default")
    add_save_option(parser)
    options = parser.parse_args()
    samples = Samples()
    logging.getLogger("ottla").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory() as scratch:
        brokers = Brokers(Path(scratch) / "cluster", options.kind)
        try:
            brokers.start()
            for case, is_controller in (("standby controller", False), ("active controller", True)):
                outages = [
                    kill_leader(brokers, f"failover-{is_controller}-{kill}", is_controller=is_controller)
                    for kill in range(options.rounds)
                ]
                for client in outages[0]:
                    seconds = [by_client[client] for by_client in outages]
                    for value in seconds:
                        samples.add(case, client, {"seconds": value})
                    print(f"{case}, {client}: median {statistics.median(seconds):.2f} s, maximum {max(seconds):.2f} s")
        finally:
            brokers.stop()
    samples.save(options.save)


if __name__ == "__main__":
    main()
