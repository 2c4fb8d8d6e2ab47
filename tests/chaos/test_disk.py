"""Acknowledgements wait for the disk if the flush policy requires it. After a disk error there are no more of them."""

from __future__ import annotations

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from chaos.nemesis import build_shim, compiler
from harness.clusters import make_node
from harness.processes import wait_until
from harness.raw import ProtocolFailure, build_batch, retry

TOPIC = "chaos-disk"
SLOW_SECONDS = 0.5


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    """The library that slows down or fails every sync."""
    if compiler() is None:
        pytest.skip("no C compiler for the disk shim")
    return build_shim(tmp_path_factory.mktemp("shim"))


@pytest.fixture
def on_shim(shim, tmp_path, cluster_kind):
    """Start a node with the library that controls its disk. The second value sets the behaviour of the disk."""
    if cluster_kind == "apache":
        pytest.skip("Apache Kafka acknowledges before it flushes")
    order = tmp_path / "order"
    nodes = []

    def start(config=None, **options):
        order.write_text("")
        node = make_node("ottla", tmp_path / f"data{len(nodes)}", config=config or {}, **options)
        node.env = {"LD_PRELOAD": str(shim), "OTTLA_SHIM": str(order)}
        nodes.append(node)
        node.start()
        with node.connect() as connection:
            connection.create_topic(TOPIC, 1)
            retry(lambda: connection.end_offset(TOPIC, 0))
            # The first flush also makes the new names durable: more than one sync.
            connection.produce(TOPIC, 0, build_batch([b"first"]))
        return node, order.write_text

    yield start
    for node in nodes:
        node.kill()


def seconds_to_acknowledge(node, acks):
    with node.connect() as connection:
        begin = time.monotonic()
        connection.produce(TOPIC, 0, build_batch([b"x"]), acks=acks)
        return time.monotonic() - begin


def acknowledges_without_the_disk(node, disk, acks):
    """Return True if a record is acknowledged while no sync returns."""
    disk("hold")
    with contextlib.suppress(TimeoutError), node.connect() as connection:
        connection.produce(TOPIC, 0, build_batch([b"x"]), acks=acks)
        return True
    return False


def acknowledges_on_a_failed_disk(node, disk):
    """Return True if a record is acknowledged after a failed sync, even when later syncs succeed again."""
    acknowledged = 0
    disk("fail")
    for number in range(6):
        if number == 3:
            disk("")
        with contextlib.suppress(ProtocolFailure, OSError), node.connect(timeout=3) as connection:
            connection.produce(TOPIC, 0, build_batch([b"never"]))
            acknowledged += 1
    return acknowledged > 0


@pytest.mark.parametrize(
    ("flush", "acks", "waits"),
    [
        ("auto", -1, True),
        ("auto", 1, False),
        ("never", -1, False),
        ("never", 1, False),
        ("always", -1, True),
        ("always", 1, True),
    ],
)
def test_an_acknowledgement_waits_for_the_disk_as_asked(on_shim, flush, acks, waits):
    node, disk = on_shim({"ottla.flush": flush})
    if waits:
        disk(f"sleep {int(SLOW_SECONDS * 1000)}")
        assert seconds_to_acknowledge(node, acks) >= SLOW_SECONDS
    else:
        assert acknowledges_without_the_disk(node, disk, acks)


def test_one_flush_serves_all_who_wait(on_shim, tmp_path):
    """Twenty appends on a slow disk share a few flushes."""
    node, disk = on_shim()
    (segment,) = node.data.rglob(f"{TOPIC}-0/*.log")
    syncs = tmp_path / "order.syncs"
    syncs.touch()
    disk("hold")

    def produce():
        with node.connect() as connection:
            return connection.produce(TOPIC, 0, build_batch([b"waiting"]))

    with ThreadPoolExecutor(20) as crowd:
        offsets = [crowd.submit(produce) for _ in range(20)]
        wait_until(lambda: segment.read_bytes().count(b"waiting") == 20, seconds=60, what="all appends")
        disk("")
    assert sorted(offset.result() for offset in offsets) == list(range(1, 21))
    assert 0 < syncs.stat().st_size < 10


def test_nothing_is_acknowledged_after_a_failed_flush(on_shim):
    node, disk = on_shim()
    with node.connect() as connection:
        assert connection.produce(TOPIC, 0, build_batch([b"kept"])) == 1
    assert not acknowledges_on_a_failed_disk(node, disk)
    assert "EIO" in node.log_text() or "Input/output error" in node.log_text()
    node.kill()
    node.start()
    with node.connect() as connection:
        wait_until(lambda: retry(lambda: connection.end_offset(TOPIC, 0)) >= 2, seconds=10, what="the kept records")
        assert [record.value for record in connection.fetch(TOPIC, 0, 0)[1][:2]] == [b"first", b"kept"]


def test_a_planted_early_acknowledgement_is_caught(on_shim, planted):
    node, disk = on_shim(launcher=planted("acknowledge-before-flush"))
    assert acknowledges_without_the_disk(node, disk, -1)


def test_a_planted_deaf_ear_is_caught(on_shim, planted):
    node, disk = on_shim(launcher=planted("ignore-failed-flush"))
    assert acknowledges_on_a_failed_disk(node, disk)
