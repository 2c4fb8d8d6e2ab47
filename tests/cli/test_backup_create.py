"""`ottla backup create`, `list`, `verify` and `prune` as processes."""

import json
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from harness import clusters, names
from harness.backup_copies import Stored, state_of, stored_records
from harness.command import Ottla
from harness.faulty_s3 import faulty_s3
from harness.processes import end, spawn, wait_until
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, s3_server
from harness.seeds import noise
from ottla.backup.layout import Point
from ottla.backup.store import open_store
from ottla.client.sync import Admin, Producer
from ottla.model import TopicPartition
from ottla.runtime import loop

SECONDS = 90


@pytest.fixture(scope="module")
def cluster(cluster_kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[clusters.Cluster]:
    """A backup has all topics, so these tests do not share the cluster of the others."""
    node = clusters.make_node(cluster_kind, tmp_path_factory.mktemp("cluster") / "data")
    node.start()
    yield node
    node.kill()


@pytest.fixture
def topic(cluster: clusters.Cluster) -> Iterator[str]:
    name = names.unique("backup")
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(name, partitions=2, config={"retention.ms": "-1"})
        yield name
        admin.delete_topics([name])


def send(ottla: Ottla, topic: str, values: list[bytes]) -> None:
    with Producer(ottla.bootstrap) as producer:
        for value in values:
            producer.send(topic, value, partition=0)


def newest(
    url: str, topic: str, endpoint: str = "", options: dict[str, str] | None = None
) -> tuple[Point, list[Stored]]:
    async def read() -> tuple[Point, list[Stored]]:
        with closing(open_store(url, endpoint, options)) as store:
            point = (await store.read_journal()).points[-1]
            return point, await stored_records(store, point, topic)

    return loop.run(read())


def test_a_backup_is_created_extended_verified_and_pruned(ottla: Ottla, topic: str, tmp_path: Path) -> None:
    url = str(tmp_path / "nightly")
    send(ottla, topic, [b"a" * 50_000, b"b"])
    with Admin(ottla.bootstrap) as admin, Producer(ottla.bootstrap, transactional_id=topic) as producer:
        admin.alter_group_offsets(topic, {TopicPartition(topic, 0): 1})
        producer.begin_transaction()
        producer.send(topic, b"committed", partition=0)
        producer.commit_transaction()
        producer.begin_transaction()
        producer.send(topic, b"open", partition=0)
        producer.flush()
        assert b"warning" not in ottla("backup", "create", url).stderr
        producer.abort_transaction()
    point, records = newest(url, topic)
    assert [(offset, value) for offset, _, value in records][1:] == [(1, b"b"), (2, b"committed"), (4, b"open")]
    assert {"__consumer_offsets", "__transaction_state"} < {state.name for state in point.topics}
    assert [state.configs for state in point.topics if state.name == topic] == [{"retention.ms": "-1"}]

    ottla("backup", "create", url)
    first, second = ottla.json("backup", "list", url)
    assert first["moment_ms"] == point.moment_ms < second["moment_ms"]
    assert first["new_bytes"] > 50_000
    assert second["new_bytes"] < 5000
    assert ottla("backup", "verify", url).stdout.startswith(b"2 of 2 restore points intact")
    announced = ottla("consume", "_ottla_backups", "--offset", "-1:end").stdout
    assert json.loads(announced) == {"moment_ms": second["moment_ms"], "previous_ms": first["moment_ms"]}

    ottla("backup", "forget", url)

    assert b"--yes" in ottla("backup", "prune", url, "--keep", "1", code=2).stderr
    ottla("backup", "prune", url, "--older-than", "0s", "--yes")
    point, records = newest(url, topic)
    assert (point.moment_ms, len(records), state_of(point, topic).end_offset) == (second["moment_ms"], 4, 6)

    largest = max((tmp_path / "nightly/chunks").iterdir(), key=lambda file: file.stat().st_size)
    largest.write_bytes(largest.read_bytes().replace(b"aaaa", b"aaab", 1))
    report = ottla("backup", "verify", url, code=1).stdout.decode()
    assert f"chunks/{largest.name} is damaged" in report
    assert f"lacks records of {topic}-0" in report


def test_a_killed_run_is_resumed_and_followed_despite_failing_requests(
    ottla: Ottla, topic: str, tmp_path: Path
) -> None:
    values = [noise(100_000) for _ in range(40)]
    send(ottla, topic, values)
    keys = {"access_key_id": ACCESS_KEY, "secret_access_key": SECRET_KEY, "region": "us-east-1"}
    url = f"s3://{BUCKET}/nightly"
    log = tmp_path / "log"
    with s3_server() as server, faulty_s3(server.url, seed=1, failure_share=0.1) as proxy:
        place = [url, "--endpoint", proxy.stub.url, *(f"--store-option={key}={value}" for key, value in keys.items())]
        # Other tests check the health of this cluster, and must not find a follower that has stopped.
        create = [*clusters.ottla_command(), "backup", "create", *place, "--no-metric"]
        # At this rate, the copy would take longer than the wait for it.
        process = spawn([*create, "--rate-limit", "40k"], stderr=log, env=ottla.environment)
        wait_until(lambda: "copied" in log.read_text(), seconds=SECONDS, what="a checkpoint")
        end(process, signal.SIGKILL)
        process = spawn([*create, "--follow", "--interval", "10ms"], stderr=log, env=ottla.environment)
        try:
            wait_until(lambda: log.read_text().count("restore point") >= 3, seconds=SECONDS, what="restore points")
            ottla("backup", "prune", *place, "--keep", "2", "--yes")
            send(ottla, topic, [b"last"])
            points = log.read_text().count("restore point")
            wait_until(lambda: log.read_text().count("restore point") >= points + 2, seconds=SECONDS, what="more")
        finally:
            status = end(process)
        assert status == 0, log.read_text()
        assert ottla.json("backup", "verify", *place)["damage"] == []
        assert [value for _, _, value in newest(url, topic, server.url, keys)[1]] == [*values, b"last"]
        assert proxy.failures
        assert "ignores conditional puts" not in log.read_text()


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("create", "b", "--interval", "1s"), 2, b"--interval needs --follow"),
        (("create", "ftp://host/b"), 2, b"is not a URL such as s3://bucket"),
        (("create", "b", "--exclude-topic", "__consumer_offsets"), 2, b"cannot be excluded"),
        (("verify", "absent"), 1, b"there is no backup at"),
    ],
)
def test_wrong_use_is_refused(arguments: tuple[str, ...], code: int, message: bytes, tmp_path: Path) -> None:
    ottla = Ottla("127.0.0.1:1", tmp_path)
    assert message in ottla("backup", *arguments, code=code, cwd=tmp_path).stderr
    assert not list(tmp_path.iterdir())
