"""A tiered topic with its bucket, users, ACLs, a quota and an open transaction."""

from __future__ import annotations

from pathlib import Path

from ottla.client.sync import Admin, Producer
from release_fixture.release import Release, wait_until
from release_fixture.shop import DAY_0

PROPERTIES = """\
remote.log.manager.task.interval.ms=200
log.retention.check.interval.ms=200
log.segment.delete.delay.ms=0
rlmm.config.remote.log.metadata.topic.num.partitions=3
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
"""
TIERED = {"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "1"}
USERS = ("admin", "writer", "reader")
ACLS = (
    "allow writer produce topic:shop-*",
    "deny writer write topic:shop-audit",
    "allow reader consume topic:shop-orders group:billing-*",
)


def bucket_options(directory: Path) -> tuple[str, str]:
    """Return the options of `ottla start` for the bucket in a working directory."""
    return "-c", f"ottla.remote.storage.url={(directory / 'bucket').as_uri()}"


def write(release: Release) -> None:
    """Fill the bucket, and grant permissions."""
    release.configure(PROPERTIES)
    with release.started(options=bucket_options(release.directory)):
        write_history(release)
        release.command("topic", "create", "shop-orders", "shop-audit", "ledger")
        for user in USERS:
            release.command("user", "create", user, stdin=f"{user}-password\n")
        for acl in ACLS:
            release.command("acl", *acl.split())
        release.command("quota", "set", "--user", "writer", "producer_byte_rate=1048576")
        with Producer(release.bootstrap) as producer:
            producer.send("ledger", b"before")
            release.open_transaction("abandoned", "ledger")
            producer.send("ledger", b"after")
        release.kill_if_due()


def write_history(release: Release) -> None:
    """Write 0 to 29 to each partition, one a second, in at least three remote segments.

    Partition 0 has transactions, and three aborted records. Partition 1 has no markers, whose timestamps are the
    broker's and would answer every look-up by time.
    """
    with (
        Admin(release.bootstrap) as admin,
        Producer(release.bootstrap) as plain,
        Producer(release.bootstrap, transactional_id="historian") as transactional,
    ):
        admin.create_topic("history", partitions=2, config=TIERED)
        for first in (0, 10, 20):
            transactional.begin_transaction()
            transactional.send("history", b"aborted", partition=0, timestamp_ms=DAY_0)
            transactional.abort_transaction()
            with transactional.transaction():
                for number in range(first, first + 10):
                    for partition, producer in enumerate((transactional, plain)):
                        producer.send(
                            "history", b"%d" % number, partition=partition, timestamp_ms=DAY_0 + 1000 * number
                        )
            wait_until(lambda: _is_only_remote(release.directory), "the deletion of the local segments")


def _is_only_remote(directory: Path) -> bool:
    try:
        return not any(path.read_bytes().strip(b"\x7f") for path in directory.glob("data/history-*/*.log*"))
    except FileNotFoundError:
        return False
