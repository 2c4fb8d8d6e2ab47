"""ShareFetch and ShareAcknowledge: sessions, acquisition, acknowledgements, redelivery and dead letters."""

from __future__ import annotations

from typing import Any

from harness.differential.topics import fetch, make, put
from harness.processes import wait_until
from harness.raw_transactions import TransactionalProducer, nothing_open
from harness.share_requests import ACCEPT, GAP, REJECT, RELEASE, RENEW, ShareRequests, acquired_of, partitions_of
from harness.twins import Case, Row, Steps, Twin
from ottla.model import Uuid
from ottla.records.reader import read_all_records
from ottla.wire.messages.alter_share_group_offsets_request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from ottla.wire.messages.delete_records_request import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from ottla.wire.messages.fetch_request import FetchPartition
from ottla.wire.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.wire.messages.share_fetch_request import ForgottenTopic

GROUP_RESOURCE = 32
WAIT: dict[str, Any] = {"max_wait_ms": 30_000}
"""For a fetch that will get records or an error."""
NO_LIMITS: dict[str, Any] = {"min_bytes": 0, "max_bytes": 0, "max_records": 0, "batch_size": 0}


class _Queue:
    """A new group, and a topic with batches of these sizes."""

    def __init__(self, twin: Twin, *sizes: int, start: int = 0, settings: dict[str, str] | None = None) -> None:
        twin.connection.socket.settimeout(60)
        self.twin = twin
        self.group = twin.unique("group")
        if settings:
            configs = [AlterableConfig(name=name, value=value) for name, value in settings.items()]
            resource = AlterConfigsResource(resource_type=GROUP_RESOURCE, resource_name=self.group, configs=configs)
            (altered,) = twin.call(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
            assert not altered.error_code, altered
        # A broker that knows this topic also knows the earlier settings.
        self.topic = make(twin, twin.unique("topic"), 2)
        for size in sizes:
            put(twin, self.topic, *[Row()] * size)
        first = AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=start)
        topics = [AlterShareGroupOffsetsRequestTopic(topic_name=self.topic, partitions=[first])]

        def is_initialized() -> bool:
            response = twin.call(AlterShareGroupOffsetsRequest(group_id=self.group, topics=topics), 0)
            return not response.error_code and not partitions_of(response)[0].error_code

        wait_until(is_initialized, seconds=120, what="the share state")

    def member(self, member_id: str = "a") -> ShareRequests:
        return ShareRequests(self.group, member_id, self.twin.ids[self.topic])


def sessions(twin: Twin) -> Steps:
    """Ids, epochs, and the partitions of a session."""
    queue = _Queue(twin, 2, 2)
    member = queue.member()
    for api, request in (("fetch", member.fetch), ("acknowledge", member.acknowledge)):
        for label, fields in (
            ("null group", {"group_id": None}),
            ("empty group", {"group_id": ""}),
            ("null member", {"member_id": None}),
            ("empty member", {"member_id": ""}),
            ("long member", {"member_id": "m" * 37}),
            ("no session", {}),
        ):
            yield f"{api} {label}", twin.ask(request(share_session_epoch=1, **fields), 2)
        yield f"{api} closes no session", twin.ask(request(share_session_epoch=-1), 2)
    yield "acknowledge opens", twin.ask(member.acknowledge(share_session_epoch=0), 2)
    yield "opens with acknowledgements", twin.ask(member.fetch((0, 0, ACCEPT), share_session_epoch=0), 2)
    yield "opens without partitions", twin.ask(member.fetch(partitions=()), 1)
    yield "adds", twin.ask(member.fetch(max_records=1, **WAIT), 1)
    for epoch in (1, 3, -2):
        yield f"fetch epoch {epoch}", twin.ask(member.fetch(share_session_epoch=epoch), 2)
        yield f"acknowledge epoch {epoch}", twin.ask(member.acknowledge(share_session_epoch=epoch), 2)
    yield "incremental", twin.ask(member.fetch(partitions=(), **WAIT), 2)
    yield "nothing new", twin.ask(member.fetch(), 2)
    member.epoch = 0
    yield "opens again", twin.ask(member.fetch(), 2)
    yield "keeps its locks", twin.ask(member.acknowledge((0, 0, ACCEPT)), 1)
    put(twin, queue.topic)
    forgotten = [ForgottenTopic(topic_id=member.topic_id, partitions=[0])]
    yield "forgets", twin.ask(member.fetch((1, 1, ACCEPT), forgotten_topics_data=forgotten), 2)
    yield "adds again", twin.ask(member.fetch(**WAIT), 2)
    yield "fetch closes", twin.ask(member.fetch((4, 4, ACCEPT), share_session_epoch=-1), 2)
    other = queue.member("b")
    yield "released by the close", twin.ask(other.fetch(**WAIT), 2)
    twin.close()
    twin.connection.socket.settimeout(60)
    yield "released by the disconnect", twin.ask(queue.member("c").fetch(**WAIT), 2)
    yield "closed by the disconnect", twin.ask(other.fetch(), 2)


def unknown_partitions(twin: Twin) -> Steps:
    """Partitions that do not exist, or that the group does not have."""
    queue = _Queue(twin, 2)
    for label, member, partition in (
        ("topic", ShareRequests(queue.group, "a", Uuid(b"\x01" * 16)), 0),
        ("partition", queue.member("b"), 7),
        ("state", queue.member("c"), 1),
    ):
        yield f"fetch, no {label}", twin.ask(member.fetch(partitions=[partition], **WAIT), 2)
        yield f"acknowledge, no {label}", twin.ask(member.acknowledge((0, 0, ACCEPT), partition=partition), 2)


def acquisition(twin: Twin) -> Steps:
    """The limits of a fetch, in both modes."""
    member = _Queue(twin, *[4] * 20, start=2).member()
    for label, fields in (
        ("start within a batch", {"max_records": 1}),
        ("rounded up", {"max_records": 5}),
        ("whole batches", {"max_records": 8}),
        ("batch size", {"max_records": 20, "batch_size": 6}),
        ("one byte", {"max_bytes": 1}),
        ("bytes of two and a half", {"max_bytes": 240}),
        ("min bytes", {"min_bytes": 200, "max_records": 4}),
        ("strict", {"max_records": 5, "batch_size": 2, "share_acquire_mode": 1}),
        ("strict within a batch", {"max_records": 2, "share_acquire_mode": 1}),
        ("rest of that batch", {"max_records": 1}),
    ):
        yield label, twin.ask(member.fetch(**fields, **WAIT), 2)
    yield "no records", twin.ask(member.fetch(max_records=0), 2)
    yield "no bytes", twin.ask(member.fetch(max_bytes=0, min_bytes=0), 2)


def lock_limit(twin: Twin) -> Steps:
    """The limit counts from the start offset, which follows the start of the log."""
    queue = _Queue(twin, *[40] * 9, settings={"share.partition.max.record.locks": "100"})
    member = queue.member()
    yield "fills", twin.ask(member.fetch(**WAIT), 2)
    yield "accepts the end", twin.ask(member.acknowledge((10, 119, ACCEPT)), 2)
    yield "still full", twin.ask(member.fetch(), 2)
    yield "redelivers", twin.ask(member.fetch((0, 9, RELEASE), **WAIT), 2)
    yield "accepts the start", twin.ask(member.acknowledge((0, 9, ACCEPT)), 2)
    yield "continues", twin.ask(member.fetch(max_records=1, **WAIT), 2)
    deleted = DeleteRecordsTopic(name=queue.topic, partitions=[DeleteRecordsPartition(offset=210)])
    twin.call(DeleteRecordsRequest(topics=[deleted], timeout_ms=30_000), 2)
    # Apache Kafka answers the fetch that meets the deletion without records.
    acquired: list[Any] = []
    while not acquired:
        acquired = acquired_of(twin.call(member.fetch(max_records=1, **WAIT), 2))
    yield "after a deletion", acquired
    yield "accepts deleted records", twin.ask(member.acknowledge((120, 159, ACCEPT)), 2)


def acknowledgements(twin: Twin) -> Steps:
    """Valid and invalid acknowledgements, and renewals."""
    queue = _Queue(twin, 10, 10)
    member, other = queue.member(), queue.member("b")
    twin.call(member.fetch(max_records=1, **WAIT), 2)
    twin.call(other.fetch(**WAIT), 2)
    for label, verdicts in (
        ("none", []),
        ("reversed", [(3, 2, ACCEPT)]),
        ("negative", [(-5, 2, ACCEPT)]),
        ("descending", [(4, 5, ACCEPT), (1, 2, ACCEPT)]),
        ("overlapping", [(1, 5, ACCEPT), (3, 6, ACCEPT)]),
        ("no type", [(0, 0)]),
        ("too few types", [(0, 2, ACCEPT, ACCEPT)]),
        ("unknown type", [(0, 0, 5)]),
        ("undeclared renewal", [(0, 0, RENEW)]),
        ("beyond the end", [(30, 31, ACCEPT)]),
        ("across the end", [(0, 31, ACCEPT)]),
        ("partly another member's", [(0, 1, ACCEPT), (9, 10, ACCEPT)]),
        ("mixed", [(0, 5, ACCEPT, GAP, RELEASE, RELEASE, REJECT, RELEASE), (8, 8, ACCEPT)]),
        ("again, below the start", [(0, 0, RELEASE)]),
        ("again, above the start", [(8, 8, ACCEPT)]),
        ("released", [(2, 2, ACCEPT)]),
    ):
        yield label, twin.ask(member.acknowledge(*verdicts), 2)
    yield "redelivered", twin.ask(other.fetch(**WAIT), 2)
    yield "refused in a fetch", twin.ask(member.fetch((2, 2, ACCEPT)), 2)
    yield "renews", twin.ask(member.acknowledge((6, 7, RENEW, ACCEPT), is_renew_ack=True), 2)
    put(twin, queue.topic)
    yield "renews in a fetch", twin.ask(member.fetch((6, 6, RENEW), is_renew_ack=True, **NO_LIMITS), 2)
    yield "renews with limits", twin.ask(member.fetch((6, 6, RENEW), is_renew_ack=True), 2)
    settings = {"share.renew.acknowledge.enable": "false", "share.record.lock.duration.ms": "45000"}
    member = _Queue(twin, 1, settings=settings).member()
    yield "own lock duration", twin.ask(member.fetch(**WAIT), 2)
    yield "renewal disabled", twin.ask(member.acknowledge((0, 0, RENEW), is_renew_ack=True), 2)


def poison_record(twin: Twin) -> Steps:
    """A member releases every response, until offset 0 has reached the delivery limit."""
    for limit in (3, 5, 8):
        member = _Queue(twin, 32, settings={"share.delivery.count.limit": str(limit)}).member()
        deliveries = []
        for _ in range(limit):
            acquired = acquired_of(twin.call(member.fetch(**WAIT), 2))
            deliveries.append(acquired)
            twin.call(member.acknowledge(*[(first, last, RELEASE) for first, last, _ in acquired]), 2)
        yield f"limit {limit}", deliveries
        yield f"limit {limit}, next", acquired_of(twin.call(member.fetch(**WAIT), 2))[0][0]


def transactions(twin: Twin) -> Steps:
    """A committed, an aborted, a committed and an open transaction, of one record each."""
    for level in ("read_committed", "read_uncommitted"):
        queue = _Queue(twin, settings={"share.isolation.level": level})
        producer = TransactionalProducer(twin.node, twin.unique("writer"), queue.topic)
        producer.init()
        for commit in (True, False, True):
            producer.send(b"v")
            producer.end(commit=commit)
        wait_until(lambda topic=queue.topic: nothing_open(twin, topic), seconds=60, what="the markers")
        producer.send(b"v")
        producer.link.close()
        acquired = acquired_of(twin.call(queue.member().fetch(**WAIT), 2))
        offsets = [offset for first, last, _ in acquired for offset in range(first, last + 1)]
        yield f"{level} records", [offset for offset in offsets if offset % 2 == 0]
        yield f"{level} markers", [offset for offset in offsets if offset % 2]


def dead_letters(twin: Twin) -> Steps:
    """One record is rejected, and one reaches the delivery limit."""
    for copies in ("false", "true"):
        topic = make(twin, twin.unique("dlq.topic"), errors_deadletterqueue_group_enable="true")
        settings = {
            "errors.deadletterqueue.topic.name": topic,
            "errors.deadletterqueue.copy.record.enable": copies,
            "share.delivery.count.limit": "2",
        }
        member = _Queue(twin, 3, settings=settings).member()
        for offset, verdict in enumerate([(0, 2, GAP, REJECT, RELEASE), (2, 2, RELEASE)]):
            twin.call(member.fetch(**WAIT), 2)
            yield f"copies={copies} acknowledgement {offset}", twin.ask(member.acknowledge(verdict), 2)
            wanted = FetchPartition(fetch_offset=offset, partition_max_bytes=1 << 20)
            (data,) = partitions_of(twin.call(fetch(twin, 12, wanted, topic=topic, min_bytes=1, **WAIT), 12))
            letters = [(record.key, record.value, record.headers) for record in read_all_records(data.records)]
            yield f"copies={copies} letter {offset}", letters


CASES: list[Case] = [
    sessions,
    unknown_partitions,
    acquisition,
    lock_limit,
    acknowledgements,
    poison_record,
    transactions,
    dead_letters,
]
