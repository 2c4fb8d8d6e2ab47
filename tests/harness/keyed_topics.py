"""A topic with a key index and random records, for the readers of a key's history."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partialmethod
from random import Random
from typing import NamedTuple

import pytest

from harness import seeds
from ottla.client import Admin
from ottla.client.sync import Producer
from ottla.testing import KafkaBroker

INDEXED = {"ottla.key.index": "true", "retention.ms": "-1"}


class Written(NamedTuple):
    partition: int
    offset: int
    key: bytes
    is_committed: bool


def fill(broker: KafkaBroker, topic: str, keys: Sequence[bytes]) -> list[Written]:
    """Write transactions to partitions 0 and 1, and abort every third, including the last. Return them sorted."""
    random = Random(seeds.seed())
    written = []
    with Producer(broker.bootstrap_servers, transactional_id=topic, compression="zstd") as producer:
        for is_committed in (True, True, False) * 2:
            places = [(key, partition) for key in keys for partition in (0, 1) for _ in range(random.randint(1, 2))]
            random.shuffle(places)
            producer.begin_transaction()
            for key, partition in places:
                offset = producer.send(topic, b"event", key=key, partition=partition).offset
                written.append(Written(partition, offset, key, is_committed))
            if is_committed:
                producer.commit_transaction()
            else:
                producer.abort_transaction()
    return sorted(written)


def use_small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Admin, "key_history", partialmethod(Admin.key_history, page_bytes=100))
