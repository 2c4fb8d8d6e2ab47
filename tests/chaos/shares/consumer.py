"""A member of a share group that keeps a journal: `python -m chaos.shares.consumer CLIENT BOOTSTRAP JOURNAL SEED`."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random
from typing import NoReturn

import confluent_kafka
from confluent_kafka import AcknowledgeType

from chaos.shares.journal import Job, Journal
from ottla.client import AcknowledgementError, ShareRecord, TopicPartition
from ottla.client.sync import ShareConsumer

TOPIC = "jobs"
GROUP = "workers"
POLL_RECORDS = 20
WORK_SECONDS_MAX = 0.1
"""Most kills find a consumer with acquired records."""
RELEASED_SHARE = 0.1
"""Of first deliveries only, so that no record comes near the delivery limit."""


class ConfluentClient:
    def __init__(self, bootstrap: str) -> None:
        config = {"bootstrap.servers": bootstrap, "group.id": GROUP, "reconnect.backoff.max.ms": 500}
        self._consumer = confluent_kafka.ShareConsumer(
            config | {"share.acknowledgement.mode": "explicit", "max.poll.records": POLL_RECORDS}
        )
        self._consumer.subscribe([TOPIC])

    def poll(self) -> dict[Job, int]:
        """Return the acquired records with their delivery counts."""
        return {
            Job(message.partition(), message.offset(), message.value().decode()): message.delivery_count()
            for message in self._consumer.poll(1.0)
        }

    def finish(self, accepted: Sequence[Job], released: Sequence[Job]) -> list[Job]:
        """Return the accepted records that the broker has confirmed."""
        for jobs, outcome in ((accepted, AcknowledgeType.ACCEPT), (released, AcknowledgeType.RELEASE)):
            for job in jobs:
                self._consumer.acknowledge_offset(TOPIC, job.partition, job.offset, outcome)
        confirmed = {key.partition for key, error in self._consumer.commit_sync().items() if error is None}
        return [job for job in accepted if job.partition in confirmed]


class OttlaClient:
    def __init__(self, bootstrap: str) -> None:
        self._consumer = ShareConsumer(
            bootstrap, group=GROUP, topics=[TOPIC], acknowledgement_mode="explicit", max_poll_records=POLL_RECORDS
        )
        self._consumer.start()
        self._records: Mapping[Job, ShareRecord] = {}

    def poll(self) -> dict[Job, int]:
        records = self._consumer.get_many()
        self._records = {Job(record.partition, record.offset, record.value.decode()): record for record in records}
        return {job: record.delivery_count for job, record in self._records.items()}

    def finish(self, accepted: Sequence[Job], released: Sequence[Job]) -> list[Job]:
        for jobs, outcome in ((accepted, "accept"), (released, "release")):
            for job in jobs:
                self._consumer.acknowledge(self._records[job], outcome)
        try:
            confirmed = self._consumer.commit()
        except AcknowledgementError as error:
            confirmed = error.confirmed
        return [job for job in accepted if job.offset in confirmed.get(TopicPartition(TOPIC, job.partition), ())]


CLIENTS = {"confluent": ConfluentClient, "ottla": OttlaClient}


def main(library: str, bootstrap: str, path: Path, random: Random) -> NoReturn:
    journal = Journal(path)
    client = CLIENTS[library](bootstrap)
    while True:
        if delivery_counts := client.poll():
            journal.write("received", list(delivery_counts))
            time.sleep(random.uniform(0, WORK_SECONDS_MAX))
            new = [job for job, count in delivery_counts.items() if count == 1]
            released = [job for job in new if random.random() < RELEASED_SHARE]
            accepted = [job for job in delivery_counts if job not in released]
            journal.write("accepting", accepted)
            journal.write("confirmed", client.finish(accepted, released))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]), Random(sys.argv[4]))
