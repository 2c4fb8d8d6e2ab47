"""The continuous balancer's planner on a simulated cluster: `python bench/balancer.py [--brokers N] [--partitions N]`.

Each scenario is planned from the controller's metadata and the brokers' reports, as in a running controller. The
longest step is the time for which the event loop would be blocked, beyond its slice of 10 ms.
"""

import argparse
import time
from collections import Counter
from collections.abc import Mapping
from random import Random

from msgspec.structs import replace

from ottla.balancing.config import BalancerConfig
from ottla.balancing.continuous import Balancer
from ottla.metadata.image import BrokerRegistration, ClusterImage, PartitionImage, TopicImage
from ottla.model import TopicPartition, Uuid
from ottla.wire.balancer import DirectoryLoad

RACKS = 3
PARTITIONS_PER_TOPIC = 50
DISK_BYTES = 16 * 10**12
HOUR_MS = 3_600_000
CONFIG = BalancerConfig.resolve({"confluent.balancer.enable": "true"})

Assignment = dict[TopicPartition, tuple[int, ...]]


def image_of(assignment: Assignment, brokers: int, dead: int | None) -> ClusterImage:
    partitions: dict[str, list[PartitionImage]] = {}
    for key, replicas in assignment.items():
        isr = tuple(broker for broker in replicas if broker != dead)
        partition = PartitionImage(replicas=replicas, isr=isr, leader=isr[0], leader_epoch=0, partition_epoch=0)
        partitions.setdefault(key.topic, []).append(partition)
    topics = [
        TopicImage(name=name, topic_id=Uuid(name.encode().ljust(16)), partitions=tuple(listed))
        for name, listed in partitions.items()
    ]
    registration = BrokerRegistration(broker_id=0, epoch=0, incarnation_id=Uuid.ZERO)
    return ClusterImage(
        brokers={
            broker: replace(registration, broker_id=broker, rack=f"rack-{broker % RACKS}", fenced=broker == dead)
            for broker in range(brokers)
        },
        topics={topic.name: topic for topic in topics},
        topics_by_id={topic.topic_id: topic for topic in topics},
    )


def report(balancer: Balancer, image: ClusterImage, sizes: Mapping[TopicPartition, int], now_ms: int) -> None:
    held: dict[int, dict[str, dict[int, int]]] = {broker.broker_id: {} for broker in image.active_brokers()}
    for key, size in sizes.items():
        for broker in image.topics[key.topic].partitions[key.partition].isr:
            held[broker].setdefault(key.topic, {})[key.partition] = size
    balancer.survey.record_image(image, now_ms)
    for broker, topics in held.items():
        used = sum(sum(partitions.values()) for partitions in topics.values())
        directory = DirectoryLoad(total_bytes=DISK_BYTES, usable_bytes=DISK_BYTES - used, sizes=topics)
        balancer.survey.record_report(broker, [directory], image, CONFIG, now_ms)


def run(name: str, assignment: Assignment, sizes: Mapping[TopicPartition, int], brokers: int, dead: int | None) -> None:
    """Plan, print the figures, and apply the plan to ``assignment``."""
    image = image_of(assignment, brokers, dead)
    balancer = Balancer(CONFIG)
    # A tenth of each partition was written in the last hour.
    report(balancer, image, {key: size * 9 // 10 for key, size in sizes.items()}, 0)
    report(balancer, image, sizes, HOUR_MS)
    began = last = time.thread_time()
    longest = 0.0
    for _ in balancer.plan(image, HOUR_MS):
        now = time.thread_time()
        longest = max(longest, now - last)
        last = now
    queue = balancer.moves.queue
    copied = [planned.size for planned in queue.values() for broker in planned.after if broker not in planned.before]
    assignment.update((key, planned.after) for key, planned in queue.items())
    stored: Counter[int] = Counter()
    for key, replicas in assignment.items():
        stored.update(dict.fromkeys(replicas, sizes[key]))
    spread = max(stored.values()) / min(stored.values()) - 1
    print(
        f"{name:22} {last - began:6.2f} s  longest step {longest * 1000:4.0f} ms  {len(queue):6,} partitions change  "
        f"{len(copied):6,} replicas and {sum(copied) / stored.total():6.2%} of the bytes move  spread {spread:.1%}"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--brokers", type=int, default=100)
    parser.add_argument("--partitions", type=int, default=100_000)
    options = parser.parse_args()
    random = Random(1)
    old = options.brokers - max(1, options.brokers // 10)
    assignment: Assignment = {}
    sizes = {}
    for topic in range(options.partitions // PARTITIONS_PER_TOPIC):
        typical = random.lognormvariate(19, 1.8)
        for index in range(PARTITIONS_PER_TOPIC):
            key = TopicPartition(f"topic-{topic}", index)
            replicas = [random.randrange(rack, old, RACKS) for rack in range(RACKS)]
            random.shuffle(replicas)
            assignment[key] = tuple(replicas)
            sizes[key] = int(typical * random.uniform(0.5, 1.5))
    run("random placement", assignment, sizes, old, None)
    run("a tenth more brokers", assignment, sizes, options.brokers, None)
    run("nothing to do", assignment, sizes, options.brokers, None)
    run("a lost broker", assignment, sizes, options.brokers, 0)


if __name__ == "__main__":
    main()
