"""Every kind of stored record and every internal topic survives a backup, or the restore says that it has not.

The kinds are those of the generated messages, and the topics those that the source code names. A new one fails until
it has a row. ``tests/cluster/test_backup_settings.py`` does the same for settings.

Covers: backup/create/settings, backup/restore/metadata, backup/restore/run, cli/output/restore_report.
"""

from __future__ import annotations

import asyncio
import json
import pkgutil
import re
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest

import ottla
from harness.command import Ottla
from harness.generated_clusters import AUTHORIZER
from harness.processes import wait_until
from harness.raw import RawConnection
from harness.several import read_all
from harness.share_progress import TOPIC, join_streams_group
from harness.started import ask, started
from harness.tables import each_row
from harness.tiering import TIERED
from ottla import client
from ottla.backup.restore.service_topics import Role
from ottla.client import Acl, ConfigResource, OffsetAndMetadata, TopicPartition
from ottla.client._delays.retries import send_retry
from ottla.client.sync import Admin, Consumer, Producer, ShareConsumer
from ottla.metadata.features import LATEST_METADATA_VERSION
from ottla.model import internal_topics
from ottla.wire import messages

JOBS = TopicPartition(TOPIC, 0)
DAY_MS = 86_400_000
GROUPS = ("classic", "consumer", "streams")
COORDINATOR_TOPICS = ("__consumer_offsets", "__transaction_state", "__share_group_state")


class Platform(NamedTuple):
    admin: Admin
    urls: dict[str, str]
    ottla: Ottla

    def connect(self) -> RawConnection:
        host, _, port = self.urls["bootstrap"].rpartition(":")
        return RawConnection(host, int(port))


class Survives(NamedTuple):
    """``read`` gives the same in the source and in the restored cluster, and not nothing."""

    read: Callable[[Platform], object]


class Told(NamedTuple):
    """Deliberately not restored. The report has these words."""

    reason: str
    words: str


def topics(platform: Platform) -> object:
    """Include the services' topics, also those that no row names."""
    return {topic.name: len(topic.partitions) for topic in platform.admin.list_topics() if topic.name not in TOPICS}


def own_settings(platform: Platform) -> object:
    """The coordinators' topics are written anew, and keep their settings too."""
    resources = [ConfigResource("topic", name) for name in (TOPIC, *COORDINATOR_TOPICS)]
    return {
        resource: {value.name: value.value for value in values}
        for resource, values in platform.admin.describe_configs(resources).items()
    }


def offsets(platform: Platform) -> object:
    found = {group: platform.admin.group_offsets(group)[JOBS] for group in GROUPS}
    return {group: (committed.offset, committed.metadata) for group, committed in found.items()}


def share_state(platform: Platform) -> object:
    found = platform.admin.share_group_offsets("share")[JOBS]
    return found.start_offset, found.lag


def last_producer_id(platform: Platform) -> object:
    """Return True if a new producer's id is above that of the transaction in the log."""
    earlier = platform.admin.latest_record("accounts", b"producer id")
    new_id, _ = platform.admin.fence_producers(["new"])["new"]
    return new_id > int(earlier.value)


def key_index(platform: Platform) -> object:
    record = platform.admin.latest_record("accounts", b"ann")
    return record and (record.offset, record.value)


def features(platform: Platform) -> object:
    return {name: feature.level for name, feature in platform.admin.describe_features().items()}


def streams(platform: Platform) -> object:
    return ask(f"{platform.urls['sql']}/ksql", {"ksql": "SHOW STREAMS;"})[0]["streams"]


def losses(platform: Platform) -> object:
    """Of two groups that have lost records and were reset, one has had its loss acknowledged."""
    rows = json.loads(platform.ottla.run("cluster", "health", "-o", "json").stdout)["checks"]
    found = [row["loss"]["name"] for row in rows if row.get("loss")]
    return found == ["unacknowledged"]


def dead_letter_author(platform: Platform) -> object:
    resource = ConfigResource("group", "share")
    values = platform.admin.describe_configs([resource])[resource]
    return [value.value for value in values if value.name == "ottla.deadletterqueue.author"]


NEW_NODES = Told("the restored cluster has one new node", "The ids of the cluster, its topics and its nodes are new")
NO_MEMBERS = Told("members join again, and bring their subscriptions and topologies", "groups have no members")
NO_USERS = Told("no broker reveals a password's hash", "Create these users again: ann.")
NO_TOKENS = Told("a token is a password", "Delegation tokens")
NOT_TIERED = Told("all records are restored to the disk", "Tiered storage is off for tiered")
NO_TRANSACTIONS = Told("open transactions are aborted, and no old producer may go on", "transactional ids begin anew")
RECORDS: dict[str, Survives | Told] = {
    "topic_record remove_topic_record partition_record": Survives(topics),
    "config_record": Survives(own_settings),
    "access_control_entry_record remove_access_control_entry_record": Survives(lambda it: it.admin.describe_acls()),
    "client_quota_record": Survives(lambda it: it.admin.describe_quotas()),
    "feature_level_record": Survives(features),
    "producer_ids_record": Survives(last_producer_id),
    "offset_commit_key legacy_offset_commit_key": Survives(offsets),
    "share_snapshot_key share_update_key share_group_state_partition_metadata_key": Survives(share_state),
    "share_group_metadata_key": Survives(lambda it: it.admin.list_groups(types=["share"])),
    "user_scram_credential_record remove_user_scram_credential_record": NO_USERS,
    "delegation_token_record remove_delegation_token_record": NO_TOKENS,
    "transaction_log_key": NO_TRANSACTIONS,
    "remote_log_segment_metadata_record remote_log_segment_metadata_snapshot_record "
    "remote_log_segment_metadata_update_record remote_partition_delete_metadata_record": NOT_TIERED,
    "register_broker_record unregister_broker_record broker_registration_change_record fence_broker_record "
    "unfence_broker_record register_controller_record unregister_controller_record voters_record kraft_version_record "
    "partition_change_record clear_elr_record zk_migration_state_record": NEW_NODES,
    "group_metadata_key consumer_group_metadata_key consumer_group_member_metadata_key "
    "consumer_group_partition_metadata_key consumer_group_regular_expression_key "
    "consumer_group_current_member_assignment_key consumer_group_target_assignment_member_key "
    "consumer_group_target_assignment_metadata_key share_group_member_metadata_key "
    "share_group_current_member_assignment_key share_group_target_assignment_member_key "
    "share_group_target_assignment_metadata_key streams_group_metadata_key streams_group_member_metadata_key "
    "streams_group_topology_key streams_group_current_member_assignment_key "
    "streams_group_target_assignment_member_key streams_group_target_assignment_metadata_key": NO_MEMBERS,
}
"""The records of the metadata log and of the coordinators, by their modules in ``ottla.wire.messages``."""
WITHOUT_STATE = """
    begin_transaction_record end_transaction_record abort_transaction_record no_op_record snapshot_header_record
    snapshot_footer_record"""
"""They only frame other records."""
TOPICS: dict[str, Survives | Told] = {
    "__consumer_offsets": Survives(offsets),
    "__share_group_state": Survives(share_state),
    "__transaction_state": NO_TRANSACTIONS,
    "__remote_log_metadata": NOT_TIERED,
    "_ottla_backups": Told("the new cluster has no backup yet", "It has no record of the source's backups"),
    "_ottla_losses": Survives(losses),
    "_ottla_delayed_": Survives(lambda it: it.ottla.json("group", "describe", "share")[0]["delayed"]),
    "_ottla_retry_": Survives(lambda it: it.ottla.json("group", "describe", "share")[0]["waiting_retries"]),
    "_schemas": Survives(lambda it: ask(f"{it.urls['registry']}/schemas")),
    "connect-configs": Survives(lambda it: ask(f"{it.urls['connect']}/connectors/lines/config")),
    "connect-offsets": Survives(lambda it: ask(f"{it.urls['connect']}/connectors/lines/offsets")["offsets"]),
    "connect-status": Told("a connector must not touch production by itself", "resume each connector"),
    "_confluent-ksql-default__command_topic": Survives(streams),
}
OTHERS: dict[str, Survives | Told] = {
    "key indexes": Survives(key_index),
    "authors of dead-letter settings": Survives(dead_letter_author),
    "client metrics": Told("Ottla collects none", "client metrics subscriptions are not copied: latency"),
}
ROWS = RECORDS | TOPICS | OTHERS


def fill(platform: Platform, members: ExitStack, lines: Path) -> None:
    """Store a record of each kind that a client can cause. The members of groups stay until ``members`` is closed."""
    admin = platform.admin
    bootstrap = platform.urls["bootstrap"]
    assert not any(admin.update_features({"metadata.version": LATEST_METADATA_VERSION, "share.version": 2}).values())
    admin.create_topic(TOPIC, partitions=1, config={"retention.ms": "-1"})
    admin.create_topic("accounts", partitions=1, config={"ottla.key.index": "true"})
    admin.create_topic("tiered", partitions=2, config=TIERED)
    admin.create_topic("deleted", partitions=1)
    admin.delete_topics(["deleted"])
    admin.create_acls([Acl("topic", "accounts", "User:ann", "read", host="10.0.0.0/8")])
    admin.alter_quotas({(("user", "ann"),): {"producer_byte_rate": 1e6}})
    admin.alter_users({("ann", "SCRAM-SHA-256"): "secret"})
    admin.alter_configs({ConfigResource("client_metrics", "latency"): {"interval.ms": "1000"}})
    with Producer(bootstrap, transactional_id="writer") as producer, producer.transaction():
        producer.send("accounts", b"5", key=b"ann")
        producer.send("accounts", b"7", key=b"ann")
    with Producer(bootstrap) as producer:
        writer_id = admin.describe_transactions(["writer"])["writer"].producer_id
        producer.send("accounts", b"%d" % writer_id, key=b"producer id")
        for number in range(5):
            producer.send(TOPIC, b"%d" % number)
        producer.send(TOPIC, b"tomorrow", delay_ms=DAY_MS)
    asyncio.run(store_retry(bootstrap))
    fill_groups(platform, members)
    fill_losses(platform)
    changes = {ConfigResource("topic", name): {"max.message.bytes": "2000000"} for name in COORDINATOR_TOPICS}
    assert not any(admin.alter_configs(changes).values())

    statement = "CREATE STREAM s (k INT KEY, v INT) WITH (kafka_topic='s', partitions=1, value_format='AVRO');"
    ask(f"{platform.urls['sql']}/ksql", {"ksql": statement})
    lines.write_text("one\n")
    config = {"connector.class": "FileStreamSource", "file": str(lines), "topic": "lines"}
    ask(f"{platform.urls['connect']}/connectors/lines/config", config, method="PUT")
    read_all(bootstrap, "lines", 1)
    # A task commits its offsets when it stops.
    platform.ottla("connect", "stop", "lines", "--url", platform.urls["connect"])
    wait_until(lambda: TOPICS["connect-offsets"].read(platform), seconds=60, what="the connector's offsets")


async def store_retry(bootstrap: str) -> None:
    async with client.Producer(bootstrap) as producer:
        job = client.ConsumerRecord(TOPIC, 0, 0, 0, None, b"0")
        await (await send_retry(producer, "share", job, delay_ms=DAY_MS))


def fill_groups(platform: Platform, members: ExitStack) -> None:
    bootstrap = platform.urls["bootstrap"]
    for offset, group in enumerate(GROUPS, 1):
        platform.admin.alter_group_offsets(group, {JOBS: OffsetAndMetadata(offset, f"of {group}")})
    join_streams_group(platform, "streams", "member")
    for protocol in ("classic", "consumer"):
        consumer = Consumer(
            bootstrap, group=protocol, topics=[TOPIC], group_protocol=protocol, enable_auto_commit=False
        )
        assert members.enter_context(consumer).get_many(1, seconds=60)
    platform.admin.alter_share_group_offsets("share", {JOBS: 0})
    with ShareConsumer(
        bootstrap, group="share", topics=[TOPIC], acknowledgement_mode="explicit", acquire_mode="record_limit"
    ) as worker:
        jobs = []
        while len(jobs) < 5:
            for job in worker.get_many(5, seconds=60):
                jobs.append(job)
                worker.acknowledge(job, "release" if job.offset == 1 else "accept")
        worker.commit()
    dead_letters = {ConfigResource("group", "share"): {"errors.deadletterqueue.topic.name": "dlq.jobs"}}
    assert not any(platform.admin.alter_configs(dead_letters).values())


def fill_losses(platform: Platform) -> None:
    trimmed = TopicPartition("trimmed", 0)
    groups = ("acknowledged", "unacknowledged")
    with Producer(platform.urls["bootstrap"]) as producer:
        producer.send(trimmed.topic, b"lost", partition=0)
    for group in groups:
        platform.admin.alter_group_offsets(group, {trimmed: 0})
    platform.admin.delete_records({trimmed: 1})
    platform.ottla("cluster", "acknowledge", "consumer-group", "acknowledged")
    for group in groups:
        platform.admin.alter_group_offsets(group, {trimmed: 1})


def read_all_rows(platform: Platform) -> dict[str, object]:
    return {name: row.read(platform) for name, row in ROWS.items() if isinstance(row, Survives)}


class Outcome(NamedTuple):
    before: dict[str, object]
    after: dict[str, object]
    report: str


@pytest.fixture(scope="module")
def outcome(tmp_path_factory: pytest.TempPathFactory) -> Outcome:
    home = tmp_path_factory.mktemp("contents")
    (home / "source").mkdir()
    common = {**AUTHORIZER, "ottla.connect.allowed.directories": str(home)}
    of_source = {"ottla.remote.storage.url": (home / "bucket").as_uri(), "delegation.token.secret.key": "secret"}
    (home / "bucket").mkdir()

    def running(directory: Path, settings: dict[str, str], stack: ExitStack) -> Platform:
        options = [part for name, text in settings.items() for part in ("-c", f"{name}={text}")]
        _, urls = stack.enter_context(started(directory, "--services", "registry,connect,sql", *options, lines=4))
        return Platform(stack.enter_context(Admin(urls["bootstrap"])), urls, Ottla(urls["bootstrap"], home))

    with ExitStack() as stack:
        source = running(home / "source", common | of_source, stack)
        fill(source, stack, home / "lines.txt")
        command = source.ottla
        # The second restore point is made while the topic of the backups exists.
        for _ in range(2):
            command("backup", "create", str(home / "backup"))
        before = read_all_rows(source)
    report = command("backup", "restore", str(home / "backup"), "--data", str(home / "data")).stdout.decode()
    with ExitStack() as stack:
        return Outcome(before, read_all_rows(running(home, common, stack)), report)


@each_row("name", ROWS)
def test_it_survives_or_the_report_says_so(name: str, outcome: Outcome) -> None:
    row = ROWS[name]
    if isinstance(row, Told):
        assert row.words in outcome.report
    else:
        assert outcome.before[name]
        assert outcome.after[name] == outcome.before[name]


def test_every_kind_of_record_has_a_row() -> None:
    kinds = {module.name for module in pkgutil.iter_modules(messages.__path__)}
    stored = {kind for kind in kinds if kind.endswith(("_record", "_key"))}
    assert stored == set(" ".join((*RECORDS, WITHOUT_STATE)).split())


def test_every_internal_topic_has_a_row() -> None:
    names = {role.value for role in Role if role.value}
    for name, value in vars(internal_topics).items():
        # A suffix names topics that belong to an application, and are backed up like its others.
        if name.lstrip("_").isupper() and not name.endswith("_SUFFIX"):
            names.update([value] if isinstance(value, str) else value)
    for path in Path(ottla.__file__).parent.rglob("*.py"):
        names.update(re.findall(r'(?<!TABLE): Final = "(_ottla_\w+)"', path.read_text()))
    assert names == set(TOPICS)
