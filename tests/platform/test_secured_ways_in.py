"""Every way into a topic passes the same guards, and no error tells a user what that user may not read.

The rows are `harness.ways_in.WAYS`, and the columns `GUARDS`. The first two tests compare both with the source.
"""

from __future__ import annotations

import ast
import asyncio
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from random import Random

import pytest

import ottla
from harness import seeds
from harness.http_stub import Reply, http_stub
from harness.processes import wait_until
from harness.secured_services import User
from harness.started import started
from harness.ways_in import WAYS, Choice, Platform, Record, produce, reject, run_as_ann
from ottla import client
from ottla.client import Acl, AclFilter, ConfigResource, KafkaError, RejectRecord, ShareRecord, TopicPartition
from ottla.client._share.delayed_jobs import DelayedJobs
from ottla.client.sync import Admin, Producer, ShareConsumer
from ottla.config.definitions import topic_keys
from ottla.config.log import field_name
from ottla.model.delays import delay_topic

pytestmark = pytest.mark.timeout(240)

SOURCE = Path(ottla.__file__).parent
STRATEGY = "confluent.value.subject.name.strategy"
STRATEGIES = "io.confluent.kafka.serializers.subject"
VALIDATED = {"confluent.value.schema.validation": "true"}
PAYLOADS = {**VALIDATED, "ottla.schema.validation": "payload", STRATEGY: f"{STRATEGIES}.RecordNameStrategy"}
SCHEMAS = {
    "sales.Takeover": {"properties": {"target": {"enum": ["Northwind"]}}},
    "team.Order": {"required": ["amount"]},
}
HIDDEN, OWN = (b"\0" + number.to_bytes(4) for number in (1, 2))
SECRETS = re.compile(r"Takeover|Northwind|properties/target|actual 0")
GOOD = OWN + b'{"amount": 1}'
GOOD_RECORD = Record(GOOD)
NOISE = Random(seeds.seed()).randbytes(400).hex().encode()
DAY_MS = 86_400_000
_numbers = count()


@dataclass(frozen=True)
class Guard:
    """A topic with `config`, below `prefix`, refuses `record` with an error that matches `error`.

    Only a way with the choices `needs` can make that record. `also` are further settings of the same check.
    """

    error: str
    config: Mapping[str, str] = field(default_factory=dict)
    record: Record = GOOD_RECORD
    needs: Choice = Choice.NONE
    prefix: str = "team"
    also: tuple[str, ...] = ()


GUARDS: Mapping[str, Guard] = {
    "acl": Guard("(?i)authoriz", prefix="other"),
    "schema_id": Guard(
        "INVALID_RECORD|schema",
        VALIDATED,
        Record(b"no schema id"),
        also=("confluent.key.schema.validation", "confluent.key.subject.name.strategy"),
    ),
    "hidden_subject": Guard(
        "INVALID_RECORD|not registered",
        {**VALIDATED, STRATEGY: f"{STRATEGIES}.TopicRecordNameStrategy"},
        Record(HIDDEN + b"{}"),
        Choice.VALUE,
    ),
    "hidden_payload": Guard("INVALID_RECORD|not match", PAYLOADS, Record(HIDDEN + b'{"target": 1}'), Choice.VALUE),
    "size": Guard(
        "(?i)too.large|exceeds the maximum",
        {"max.message.bytes": "64"},
        Record(NOISE),
        also=("segment.bytes", "max.decompressed.message.bytes"),
    ),
    "key": Guard("(?i)INVALID_RECORD|key|compacted", {"cleanup.policy": "compact"}, Record(GOOD, key=None)),
    "timestamp": Guard(
        "(?i)timestamp",
        {"message.timestamp.before.max.ms": str(DAY_MS)},
        Record(GOOD, age_ms=2 * DAY_MS),
        Choice.TIMESTAMP,
        also=("message.timestamp.after.max.ms", "message.timestamp.type"),
    ),
    "condition": Guard(
        "Offset conflict",
        {"ottla.key.index": "true"},
        Record(GOOD, headers={"ottla.expected.offset": b"-1"}),
        Choice.CONDITION,
        prefix="drop",
    ),
}
CELLS = [(way, guard) for way in WAYS for guard in GUARDS if GUARDS[guard].needs in WAYS[way].choices]

OTHER_WRITERS: Mapping[str, str] = {
    "backup/create/announcement.py": "the status of backups, with the login of the backup",
    "backup/restore/logs.py": "writes a data directory, without a broker",
    "backup/restore/metadata.py": "the same, for the metadata log",
    "backup/topic_restore/appender.py": "records that a topic has accepted before, with the user's own login",
    "backup/topic_restore/topic.py": "the same",
    "client/_dead_letters/topics.py": "an ordinary producer with the login of the worker, or of the redrive",
    "broker/coordinators/coordinator_logs.py": "the coordinators' internal topics",
    "broker/coordinators/machine_driver.py": "the coordinators' internal topics",
    "broker/coordinators/transaction/markers.py": "transaction markers, which have no data",
    "broker/kraft/metadata_log.py": "the metadata log",
    "broker/kraft/raft_driver.py": "the metadata log",
    "broker/logs/log_dir_moves.py": "copies a log to another directory",
    "broker/replicas/append_group.py": "the append itself",
    "broker/replicas/follower_log.py": "copies what the leader has accepted",
    "broker/handlers/erase_key.py": "a tombstone and a marker without a value of the user, with Delete on the topic",
    "broker/replicas/partition.py": "the append itself",
    "broker/replicas/replica_fetchers.py": "copies what the leader has accepted",
    "broker/tiered/metadata_topic.py": "__remote_log_metadata",
    "cli/commands/bench.py": "generated records, with the user's own login",
    "cli/tiering/restore_command.py": "__remote_log_metadata of a new topic, with the user's own login",
    "client/_delays/mover.py": "delayed records, by ordinary requests with the worker's own login",
    "connect/connectors/mirror/source.py": "offset syncs, with the connector's login",
    "connect/tasks/offsets_topic.py": "source offsets, with the connector's login",
    "monitoring/loss_topic.py": "the status of losses, with the login of the health check",
    "services/topic_machine.py": "the services' own topics",
    "sql/execution/processing_log.py": "the server's own topic",
    "streams/health/reporter.py": "the status of an application, with its own login",
}
"""The writers that put no new record of a user into a topic."""

WRITE_PATH = ("broker/handlers/produce.py", "broker/replicas/*append*.py", "broker/schemas/*.py")
NO_GUARDS = re.compile(r"compression\..*")


# The table is complete


def _writes(call: ast.Call, *, has_logs: bool) -> bool:
    function = ast.unparse(call.func)
    if re.search(r"(\b|Broker)Producer(\.from_config)?$|\.producer?$", function):
        return True
    if not has_logs:
        return False
    # A list's `append` has one argument.
    is_append = function.endswith(".append") and len(call.args) + len(call.keywords) > 1 and "builder" not in function
    return is_append or function.endswith(("ProduceRequest", "AppendGroup", ".begin_group", ".append_marker"))


def test_every_writer_in_the_source_is_a_row() -> None:
    found = set()
    for file in SOURCE.rglob("*.py"):
        name = file.relative_to(SOURCE).as_posix()
        text = file.read_text()
        has_logs = name.startswith(("broker/", "backup/"))
        if name.startswith(("wire/", "client/sync/")) or not (has_logs or re.search(r"roducer?[(.]", text)):
            continue
        if any(isinstance(node, ast.Call) and _writes(node, has_logs=has_logs) for node in ast.walk(ast.parse(text))):
            found.add(name)
    assert found == {source for way in WAYS.values() for source in way.sources} | OTHER_WRITERS.keys()


def test_every_topic_setting_that_an_append_reads_is_a_column() -> None:
    text = "".join(file.read_text() for pattern in WRITE_PATH for file in SOURCE.glob(pattern))
    read = set(re.findall(r"\bconfig\.(\w+)", text.replace("config.compact", "config.cleanup_policy")))
    settings = {key.name for key in topic_keys() if field_name(key.name) in read and not NO_GUARDS.fullmatch(key.name)}
    assert settings == {name for guard in GUARDS.values() for name in (*guard.config, *guard.also)}


# The cells


@pytest.fixture(scope="module")
def platform(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Platform]:
    pytest.importorskip("cryptography", reason="the secure extra is not installed")
    pytest.importorskip("duckdb", reason="the analytics extra is not installed")
    home = tmp_path_factory.mktemp("ways")
    files = tmp_path_factory.mktemp("files")
    settings = (
        "errors.deadletterqueue.topic.name.prefix=",
        "group.initial.rebalance.delay.ms=0",
        "connect.ottla.connect.teams=team",
        "connect.ottla.connect.team.team.hosts=127.0.0.1,localhost",
        f"connect.ottla.connect.team.team.directories={files},{home}",
    )
    options = ("--secure", "--services", "all", *(f"-c{setting}" for setting in settings))
    with pytest.MonkeyPatch.context() as patch, http_stub(Reply(200, {"accepted": True})) as stub:
        patch.setenv("XDG_CONFIG_HOME", str(home / "config"))
        with started(home, *options) as (_, urls):
            ca_file = str(home / "data/ca.pem")
            password = (home / "data/admin.password").read_text().strip()
            tls = {"bootstrap.servers": urls["bootstrap"], "security.protocol": "SASL_SSL", "ssl.ca.location": ca_file}
            root = {**tls, "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password}
            login = {**tls, "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann", "sasl.password": "ann-secret"}
            for subject, schema in SCHEMAS.items():
                body = {"schemaType": "JSON", "schema": json.dumps({"title": subject, **schema})}
                User.with_password(ca_file, "admin", password).ask(
                    urls["registry"], f"/subjects/{subject}/versions", body
                )
            with Admin.from_config(root) as admin:
                _add_ann(admin)
                ann = User.with_password(ca_file, "ann", "ann-secret")
                assert [ann.ask(urls["registry"], f"/schemas/ids/{number}").status for number in (1, 2)] == [403, 200]
                yield Platform({**urls, "stub": stub.url}, files, login, root, admin, ann)


def _add_ann(admin: Admin) -> None:
    assert not any(admin.alter_users({("ann", "SCRAM-SHA-512"): "ann-secret"}).values())
    grants = (
        *(("topic", prefix, "all") for prefix in ("team.", "in.")),
        *(("topic", "other.", operation) for operation in ("read", "describe_configs")),
        *(("topic", "drop.", operation) for operation in ("write", "describe_configs")),
        *(("group", prefix, "all") for prefix in ("team.", "connect-team.")),
        *(("transactional_id", prefix, "all") for prefix in ("team.", "connect-cluster-team.", "ottla-")),
    )
    acls = [Acl(kind, prefix, "User:ann", operation, pattern_type="prefixed") for kind, prefix, operation in grants]
    assert not any(admin.create_acls(acls).values())


def new_topic(platform: Platform, config: Mapping[str, str], prefix: str = "team") -> str:
    name = f"{prefix}.in.t{next(_numbers)}"
    platform.admin.create_topic(name, partitions=1, config={**config, "errors.deadletterqueue.group.enable": "true"})
    return name


def attempt(platform: Platform, way: str, topic: str, record: Record) -> tuple[str | None, int]:
    """Return what the user is told about a failure, and the number of values that were added to the topic."""

    def values() -> int:
        return sum(stored.value is not None for stored in platform.stored(topic))

    before = values()
    with WAYS[way].write(platform, topic, record) as failure:
        wait_until(lambda: bool(failure()) or values() > before, seconds=90, what="a record or an error", pause=0.05)
        return failure(), values() - before


@pytest.mark.parametrize("way", WAYS)
def test_a_good_record_passes_all_guards(platform: Platform, way: str) -> None:
    choices = WAYS[way].choices
    config = {"max.message.bytes": "2000", **GUARDS["timestamp"].config, **GUARDS["condition"].config}
    if Choice.VALUE in choices:
        config |= {**PAYLOADS, **GUARDS["key"].config}
    record = GUARDS["condition"].record if Choice.CONDITION in choices else Record(GOOD)
    assert attempt(platform, way, new_topic(platform, config), record) == (None, 1)


@pytest.mark.parametrize(("way", "name"), CELLS)
def test_a_violation_is_refused_and_the_error_reveals_nothing(platform: Platform, way: str, name: str) -> None:
    guard = GUARDS[name]
    topic = new_topic(platform, guard.config, guard.prefix)
    if guard.needs is Choice.CONDITION:
        with Producer.from_config(platform.root) as producer:
            producer.send(topic, GOOD, key=guard.record.key)
    failure, added = attempt(platform, way, topic, guard.record)
    assert added == 0
    assert re.search(guard.error, failure or ""), failure
    assert not SECRETS.search(failure or ""), failure


def test_a_transaction_ends_on_a_topic_whose_limit_is_below_the_size_of_a_marker(platform: Platform) -> None:
    with Producer.from_config(platform.login, transactional_id="team.small") as producer:
        producer.begin_transaction()
        with pytest.raises(KafkaError, match="TOO_LARGE"):
            producer.send(new_topic(platform, GUARDS["size"].config), GOOD)
        producer.abort_transaction()
        with producer.transaction():
            producer.send(new_topic(platform, {}), GOOD)


def test_a_user_with_the_permissions_gets_the_details(platform: Platform) -> None:
    with produce(platform, new_topic(platform, PAYLOADS), Record(OWN + b"{}")) as failure:
        assert "amount" in str(failure())
    with produce(platform, new_topic(platform, GUARDS["hidden_subject"].config), Record(GOOD)) as failure:
        assert "-team.Order" in str(failure())
    topic = new_topic(platform, GUARDS["condition"].config)
    for expected in ("None", "expected -1, actual 0"):
        with produce(platform, topic, GUARDS["condition"].record) as failure:
            assert expected in str(failure())


def test_the_broker_writes_the_dead_letter_of_a_worker_that_may_not(platform: Platform) -> None:
    topic = new_topic(platform, {}, "other")
    source = platform.input_of(topic, Record(GOOD))
    group = f"team.{source}"
    settings = {
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": topic,
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    assert not any(platform.admin.alter_configs({ConfigResource("group", group): settings}).values())
    with ShareConsumer.from_config({**platform.login, "group.id": group}, topics=[source]) as consumer:

        def handle(_: object) -> None:
            consumer.stop()
            raise RejectRecord

        consumer.run(handle)
    wait_until(lambda: bool(platform.stored(topic)), seconds=60, what="the dead letter")
    with Admin.from_config(platform.login) as ann:
        assert [(letter.value, letter.error_class) for letter in ann.list_dead_letters(group)] == [(GOOD, None)]
        assert ann.redrive_dead_letters(group).sent == {source: 1}


def test_a_delayed_record_needs_write_on_its_topic(platform: Platform) -> None:
    """`ann` may do everything with the delay topics, but only read the queue."""
    topic = new_topic(platform, {}, "other")
    name = delay_topic(topic)
    platform.admin.create_acls([Acl(kind, name, "User:ann", "all") for kind in ("topic", "group")])
    with Producer.from_config(platform.root) as producer:
        producer.send(topic, GOOD, delay_ms=1)
    refusal = f"needs Write on Topic:{topic}"
    with Producer.from_config(platform.login) as producer:
        with pytest.raises(KafkaError, match=refusal):
            producer.send(topic, b"hers", delay_ms=1)
        with pytest.raises(KafkaError, match=refusal):
            producer.send(name, b"hers", partition=0)
    assert refusal in str(run_as_ann(platform, "topic", "deliver", topic))


def test_a_worker_needs_only_the_documented_permissions_for_retries(platform: Platform) -> None:
    topic = new_topic(platform, {}, "other")
    job = ShareRecord(topic, 0, 0, 0, None, GOOD)
    prefix = "_ottla_retry_team.retries_"
    grants = [("group", "read"), *(("topic", operation) for operation in ("create", "read", "write", "delete"))]

    async def store(consumer: client.ShareConsumer[bytes, bytes]) -> bool:
        async with DelayedJobs(consumer._fetcher) as delayed:
            return await delayed.store_retry(job, delay_ms=0)

    async def main() -> None:
        config = {**platform.login, "group.id": "team.retries"}
        async with client.ShareConsumer.from_config(config, topics=[topic]) as consumer:

            async def handle(retried: ShareRecord) -> None:
                assert retried.value == GOOD
                consumer.stop()

            for kind, operation in grants:
                assert not await store(consumer)
                platform.admin.create_acls([Acl(kind, prefix, "User:ann", operation, pattern_type="prefixed")])
            assert await store(consumer)
            await asyncio.wait_for(consumer.run(handle), 60)

    asyncio.run(main())


def test_dead_letters_wait_while_their_author_lacks_a_permission(platform: Platform) -> None:
    """`bob` may configure the group whose member is `ann`, and needs each permission that a copy of her job needs."""
    admin = platform.admin
    topic = new_topic(platform, {}, "other")
    source = platform.input_of(topic, Record(GOOD))
    group = ConfigResource("group", f"team.{source}")
    assert not any(admin.alter_users({("bob", "SCRAM-SHA-512"): "bob-secret"}).values())
    write = Acl("topic", topic, "User:bob", "write")
    admin.create_acls([write, Acl("group", group.name, "User:bob", "alter_configs")])
    settings = {
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": topic,
        "errors.deadletterqueue.copy.record.enable": "true",
        "ottla.deadletterqueue.author": "User:admin from 127.0.0.1",
    }
    with Admin.from_config({**platform.login, "sasl.username": "bob", "sasl.password": "bob-secret"}) as bob:
        assert bob.alter_configs({group: settings}) == {group: None}

    def wait_for(cause: str) -> None:
        def is_reported() -> bool:
            return cause in str(admin.share_group_dead_letter_errors(group.name, [TopicPartition(source, 0)]))

        wait_until(is_reported, seconds=60, what=cause)

    reject(platform, group.name, source)
    wait_for("needs Read on")
    admin.delete_acls([AclFilter("topic", topic, "User:bob")])
    admin.create_acls([Acl("topic", source, "User:bob", "read")])
    wait_for("needs Write on")
    assert platform.stored(topic) == []
    assert admin.alter_configs({group: {"errors.deadletterqueue.topic.name": topic}}) == {group: None}
    wait_for("{}")
    assert [letter.value for letter in platform.stored(topic)] == [GOOD]
