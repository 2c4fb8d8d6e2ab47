"""Today's broker serves the tiered topic, the users and the ACLs of a release, from another directory.

`tools/release_fixture/broker.py` shows what is in the archives.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.processes import wait_until
from harness.started import started
from ottla.client import AuthenticationError, AuthorizationError, ScramSha256, ScramSha512, TopicPartition
from ottla.client.sync import Admin, Consumer, Producer
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.broker import bucket_options
from release_fixture.shop import DAY_0
from release_fixture.topics import read

pytestmark = pytest.mark.parametrize("archive", archives_of("broker"), ids=name_of)
SASL = ("-c", "listeners=SASL_PLAINTEXT://127.0.0.1:0", "-c", "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512")


@contextmanager
def opened(archive: Path, directory: Path, *options: str) -> Iterator[str]:
    unpack(archive, directory)
    options += ("--config", "server.properties", *bucket_options(directory))
    with started(directory, *options, lines=1, cwd=directory) as (_, addresses):
        yield addresses["bootstrap"]


def login(user: str) -> ScramSha512:
    return ScramSha512(user, f"{user}-password")


def test_a_tiered_topic_is_read_from_its_bucket_and_continued(archive: Path, tmp_path: Path) -> None:
    def segments() -> int:
        return len(list(tmp_path.glob("bucket/history/*/*/*.log")))

    with opened(archive, tmp_path) as bootstrap:
        assert not any(path.read_bytes().strip(b"\x7f") for path in tmp_path.glob("data/history-*/*.log"))
        uploaded = segments()
        with Producer(bootstrap) as producer:
            for partition in (0, 1):
                producer.send("history", b"30", partition=partition, timestamp_ms=DAY_0 + 30_000)
        wait_until(lambda: segments() >= uploaded + 2, seconds=60, what="the uploads")
        records = read(bootstrap, "history")
        for partition in (0, 1):
            assert [int(record.value) for record in records if record.partition == partition] == list(range(31))
        assert len(read(bootstrap, "history", isolation="read_uncommitted")) == 2 * 31 + 3
        with Consumer(bootstrap) as consumer:
            partition = TopicPartition("history", 1)
            assert consumer.offsets_at({partition: DAY_0 + 14_500}) == {partition: 15}


def test_an_open_transaction_can_still_be_aborted(archive: Path, tmp_path: Path) -> None:
    with opened(archive, tmp_path) as bootstrap:
        with Producer(bootstrap, transactional_id="abandoned") as producer, producer.transaction():
            producer.send("ledger", b"new")
        wait_until(lambda: len(read(bootstrap, "ledger")) >= 3, seconds=60, what="the markers")
        assert [record.value for record in read(bootstrap, "ledger")] == [b"before", b"after", b"new"]
        assert len(read(bootstrap, "ledger", isolation="read_uncommitted")) == 4


def test_users_keep_their_passwords_permissions_and_quotas(archive: Path, tmp_path: Path) -> None:
    with opened(archive, tmp_path, *SASL) as bootstrap:
        for mechanism in (ScramSha256, ScramSha512):
            with Producer(bootstrap, sasl=mechanism("writer", "writer-password")) as producer:
                producer.send("shop-orders", b"tea")
            with pytest.raises(AuthenticationError), Admin(bootstrap, sasl=mechanism("writer", "wrong")) as admin:
                admin.list_topics()
        assert [record.value for record in read(bootstrap, "shop-orders", sasl=login("reader"))] == [b"tea", b"tea"]
        for user, topic in (("writer", "shop-audit"), ("writer", "ledger"), ("reader", "shop-orders")):
            with pytest.raises(AuthorizationError), Producer(bootstrap, sasl=login(user)) as producer:
                producer.send(topic, b"refused")
        with Admin(bootstrap, sasl=login("reader")) as admin:
            offsets = {TopicPartition("shop-orders", 0): 1}
            assert list(admin.alter_group_offsets("billing-1", offsets).values()) == [None]
            assert [topic.name for topic in admin.list_topics()] == ["shop-orders"]
        with Admin(bootstrap, sasl=login("admin")) as admin:
            assert list(admin.describe_quotas({"user": "writer"}).values()) == [{"producer_byte_rate": 1048576}]
