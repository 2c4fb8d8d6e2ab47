"""Send the requests of the metadata quorum to the other nodes, and give their answers to the Raft machine.

Fetches wait at the leader, and votes must not wait behind them, so each kind has its own connections. A request that
gets no answer is sent again until the machine sends that voter a newer one: only the newest matters. A fetch is not
repeated here, because the machine decides about the next one.

The addresses are those in the record of the voters, or those that the configuration or other nodes name: if one does
not answer, the other one is tried, because the voters may have moved while none of them could write a record.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import Struct

from ottla.broker.cluster.node_connections import Address, NodeConnections, NodeLogin
from ottla.broker.kraft.metadata_snapshots import quorum_records_in, read_control
from ottla.broker.kraft.quorum_requests import TOPIC
from ottla.model import Uuid
from ottla.net.peer import PeerLost
from ottla.quorum.effects import (
    Request,
    SendBeginQuorumEpoch,
    SendEndQuorumEpoch,
    SendFetch,
    SendFetchSnapshot,
    SendVersionsQuery,
    SendVote,
    SnapshotId,
    VoterRequest,
)
from ottla.quorum.events import (
    EpochChangeAnswered,
    Event,
    FetchAnswered,
    FetchedBatch,
    FetchFailed,
    FetchSnapshotAnswered,
    VersionsAnswered,
    VoteAnswered,
)
from ottla.quorum.voters import VoterSet
from ottla.records.batch import CorruptRecord, iter_headers, verify_crc
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.wire import DecodeError
from ottla.wire.apis import ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import begin_quorum_epoch_request as begin_request
from ottla.wire.messages import end_quorum_epoch_request as end_request
from ottla.wire.messages import fetch_request, fetch_snapshot_request, vote_request
from ottla.wire.messages.fetch_response import FetchResponse
from ottla.wire.messages.fetch_response import PartitionData as FetchedPartition
from ottla.wire.messages.fetch_snapshot_response import FetchSnapshotResponse

log = get_logger(__name__)

FETCH_BYTES: Final = 1024 * 1024
FETCH_WAIT_MS_MAX: Final = 500
"""How long a leader that has no new records may hold a fetch."""
RETRY_SECONDS: Final = 0.05
LAST_WORDS_SECONDS: Final = 1.0
"""Time for the last requests of a node that stops: they tell the other voters to elect a new leader."""


class NetworkSettings(Struct, frozen=True, kw_only=True):
    """``voters`` has the address of each configured voter, also of this node if it is one, and under numbers below zero
    the addresses where a node asks for the leader (``RaftSettings.contacts``). ``own`` is the address of this node."""

    node_id: int
    cluster_id: str
    voters: Mapping[int, Address] = {}
    own: Address | None = None
    directory_id: Uuid = Uuid(bytes(16))
    listener_name: str = "CONTROLLER"
    request_timeout_ms: int = 2000
    fetch_wait_ms: int = FETCH_WAIT_MS_MAX


class VoterNetwork:
    """The connections of one node to the voters."""

    def __init__(self, settings: NetworkSettings, login: NodeLogin | None = None) -> None:
        self._settings = settings
        self._named: dict[int, Address] = dict(settings.voters)
        """The addresses that the configuration and other nodes name."""
        self._voters = VoterSet()
        self._moved: set[int] = set()
        """The nodes that were not found at the address in the record of the voters."""
        client_id = f"raft-client-{settings.node_id}"
        self._fetches = NodeConnections(client_id, login=login)
        self._elections = NodeConnections(client_id, login=login)
        self._changes = NodeConnections(client_id, login=login)
        """For changes of the voters, which may wait at the leader."""
        self._newest: dict[int, Request] = {}
        self._refusals: dict[int, int] = {}
        """The last refusal of each node that was logged."""
        self._stopping = False
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._supervisor: Supervisor
        self._deliver: Callable[[Event], None]

    def start(self, supervisor: Supervisor, deliver: Callable[[Event], None]) -> None:
        """Set the function that takes the answers. Call it before the first ``send``."""
        self._supervisor, self._deliver = supervisor, deliver

    def address_of(self, node_id: int) -> Address | None:
        """Return host and port of a controller's listener."""
        if node_id == self._settings.node_id and self._settings.own is not None:
            return self._settings.own
        voter, named = self._voters.get(node_id), self._named.get(node_id)
        if voter is not None and voter.endpoints and (named is None or node_id not in self._moved):
            names = {one.name: (one.host, one.port) for one in voter.endpoints}
            return names.get(self._settings.listener_name) or next(iter(names.values()))
        return named

    def address_on(self, listener_name: str, node_id: int) -> Address | None:
        """Return host and port of one listener of a controller. Its other listeners may have other protocols."""
        if listener_name == self._settings.listener_name:
            return self.address_of(node_id)
        voter = self._voters.get(node_id)
        endpoints = () if voter is None else voter.endpoints
        return next(((endpoint.host, endpoint.port) for endpoint in endpoints if endpoint.name == listener_name), None)

    def set_voters(self, voters: VoterSet) -> None:
        """Use the addresses of the present voters. A removed one keeps its address: it may still be the leader."""
        for former in self._voters.ids:
            if voters.get(former) is None and (address := self.address_of(former)) is not None:
                self._named[former] = address
        self._voters = voters

    def learn_endpoint(self, node_id: int, listener_name: str, address: Address) -> None:
        """Take an address of a leader from its request, if it is of the listener to which this node connects."""
        if listener_name == self._settings.listener_name:
            self._named[node_id] = address

    def send(self, request: Request) -> None:
        """Send a request of the machine. Its answer is delivered as an event."""
        if isinstance(request, SendFetch | SendFetchSnapshot):
            self._spawn(self._fetch(request), f"metadata fetch from {request.to}")
        elif isinstance(request, VoterRequest):
            self._spawn(self._change(request), f"change of voters at {request.to}")
        else:
            self._newest[request.to] = request
            self._spawn(self._ask(request), f"quorum request to {request.to}")

    async def stop(self) -> None:
        """Wait a moment for the last requests, and close all connections. Voters that cannot be reached may be gone:
        they are not asked again."""
        self._stopping = True
        self._fetches.close()
        self._changes.close()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=LAST_WORDS_SECONDS)
        self._newest.clear()
        self._elections.close()
        for task in self._tasks:
            task.cancel()

    def _spawn(self, coroutine: Any, name: str) -> None:
        task = self._supervisor.spawn(coroutine, name)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)

    # --- elections and epochs ---------------------------------------------------------------------------------------

    async def _ask(self, request: SendVote | SendBeginQuorumEpoch | SendEndQuorumEpoch) -> None:
        address, seconds = self.address_of(request.to), self._settings.request_timeout_ms / 1000
        if address is None:
            if self._voters.get(request.to) is not None:
                log.warning("no address of a voter", voter=request.to)
            return
        api_key, message = self._message_of(request)
        deadline = asyncio.get_running_loop().time() + seconds
        while self._newest.get(request.to) is request and asyncio.get_running_loop().time() < deadline:
            try:
                answer = await self._elections.request(address, api_key, message, seconds=seconds)
            except (PeerLost, KafkaError, DecodeError) as error:
                log.debug("no answer of a voter", voter=request.to, api=api_key.name, reason=error)
                if self._stopping:
                    return
                self._moved ^= {request.to}
                address = self.address_of(request.to) or address
                await asyncio.sleep(RETRY_SECONDS)
                continue
            self._answered(request, answer)
            return

    def _answered(self, request: SendVote | SendBeginQuorumEpoch | SendEndQuorumEpoch, answer: Any) -> None:
        if answer.error_code or len(answer.topics) != 1 or len(answer.topics[0].partitions) != 1:
            self._warn_refused(request, answer.error_code)
            return
        partition = answer.topics[0].partitions[0]
        leader_id = None if partition.leader_id < 0 else partition.leader_id
        if not isinstance(request, SendVote):
            self._deliver(EpochChangeAnswered(sender=request.to, epoch=partition.leader_epoch, leader_id=leader_id))
            return
        self._deliver(
            VoteAnswered(
                sender=request.to,
                epoch=partition.leader_epoch,
                leader_id=leader_id,
                granted=partition.vote_granted,
                request_epoch=request.epoch,
                pre_vote=request.pre_vote,
            )
        )

    def _message_of(self, request: SendVote | SendBeginQuorumEpoch | SendEndQuorumEpoch) -> tuple[ApiKey, Message]:
        match request:
            case SendVote():
                return ApiKey.VOTE, self._vote(request)
            case SendBeginQuorumEpoch():
                return ApiKey.BEGIN_QUORUM_EPOCH, self._begin(request)
            case SendEndQuorumEpoch():
                return ApiKey.END_QUORUM_EPOCH, self._end(request)

    def _vote(self, request: SendVote) -> Message:
        settings = self._settings
        partition = vote_request.PartitionData(
            replica_epoch=request.epoch,
            replica_id=settings.node_id,
            replica_directory_id=settings.directory_id,
            voter_directory_id=self._directory_of(request.to),
            last_offset_epoch=request.last_epoch,
            last_offset=request.last_offset,
            pre_vote=request.pre_vote,
        )
        topic = vote_request.TopicData(topic_name=TOPIC, partitions=[partition])
        return vote_request.VoteRequest(cluster_id=settings.cluster_id, voter_id=request.to, topics=[topic])

    def _begin(self, request: SendBeginQuorumEpoch) -> Message:
        settings = self._settings
        partition = begin_request.PartitionData(
            leader_id=settings.node_id, leader_epoch=request.epoch, voter_directory_id=self._directory_of(request.to)
        )
        host, port = self._own_address()
        return begin_request.BeginQuorumEpochRequest(
            cluster_id=settings.cluster_id,
            voter_id=request.to,
            topics=[begin_request.TopicData(topic_name=TOPIC, partitions=[partition])],
            leader_endpoints=[begin_request.LeaderEndpoint(name=settings.listener_name, host=host, port=port)],
        )

    def _end(self, request: SendEndQuorumEpoch) -> Message:
        settings = self._settings
        partition = end_request.PartitionData(
            leader_id=settings.node_id,
            leader_epoch=request.epoch,
            preferred_candidates=[
                end_request.ReplicaInfo(candidate_id=candidate, candidate_directory_id=self._directory_of(candidate))
                for candidate in request.preferred_candidates
            ],
        )
        host, port = self._own_address()
        return end_request.EndQuorumEpochRequest(
            cluster_id=settings.cluster_id,
            topics=[end_request.TopicData(topic_name=TOPIC, partitions=[partition])],
            leader_endpoints=[end_request.LeaderEndpoint(name=settings.listener_name, host=host, port=port)],
        )

    def _directory_of(self, node_id: int) -> Uuid:
        voter = self._voters.get(node_id)
        return Uuid.ZERO if voter is None or voter.directory_id is None else voter.directory_id

    def _own_address(self) -> Address:
        address = self.address_of(self._settings.node_id)
        assert address is not None, "a leader has a listener"
        return address

    # --- changes of the voters --------------------------------------------------------------------------------------

    async def _change(self, request: VoterRequest) -> None:
        """Send a request once. The machine sends another one if the change is still necessary."""
        from ottla.broker.kraft import voter_requests  # noqa: PLC0415 - only with several voters, and seldom

        settings, address = self._settings, self.address_of(request.to)
        if isinstance(request, SendVersionsQuery):
            address = voter_requests.address_of(request.voter, settings.listener_name)
        event = None
        if address is not None:
            event = await voter_requests.send(
                self._changes, address, request, settings.cluster_id, settings.request_timeout_ms / 1000
            )
        if event is not None:
            self._deliver(event)
        elif isinstance(request, SendVersionsQuery):
            self._deliver(VersionsAnswered(sender=request.to, supported=None))

    # --- the log ----------------------------------------------------------------------------------------------------

    async def _fetch(self, request: SendFetch | SendFetchSnapshot) -> None:
        if isinstance(request, SendFetch):
            api_key, message = ApiKey.FETCH, self._records_after(request)
        else:
            api_key, message = ApiKey.FETCH_SNAPSHOT, self._part_of(request)
        try:
            address = self.address_of(request.to)
            if address is None:
                raise PeerLost(f"the address of node {request.to} is not known")
            answer = await self._fetches.request(
                address, api_key, message, seconds=self._settings.request_timeout_ms / 1000
            )
            if isinstance(request, SendFetch):
                self._deliver(self._fetched(request, answer))
            else:
                self._deliver(self._fetched_part(request, answer))
        except (PeerLost, KafkaError, DecodeError, CorruptRecord) as error:
            log.debug("no metadata from the leader", leader=request.to, reason=error)
            self._moved ^= {request.to}
            refused = isinstance(error.__cause__, ConnectionRefusedError)
            self._deliver(FetchFailed(sender=request.to, connection_refused=refused))

    def _records_after(self, request: SendFetch) -> Message:
        settings = self._settings
        partition = fetch_request.FetchPartition(
            current_leader_epoch=request.epoch,
            fetch_offset=request.fetch_offset,
            last_fetched_epoch=request.last_fetched_epoch,
            replica_directory_id=settings.directory_id,
            high_watermark=request.high_watermark,
        )
        return fetch_request.FetchRequest(
            cluster_id=settings.cluster_id,
            replica_state=fetch_request.ReplicaState(replica_id=settings.node_id),
            max_wait_ms=settings.fetch_wait_ms,
            max_bytes=FETCH_BYTES,
            session_epoch=0,
            topics=[fetch_request.FetchTopic(topic_id=Uuid.ONE, partitions=[partition])],
        )

    def _part_of(self, request: SendFetchSnapshot) -> Message:
        settings, snapshot = self._settings, request.snapshot
        partition = fetch_snapshot_request.PartitionSnapshot(
            current_leader_epoch=request.epoch,
            snapshot_id=fetch_snapshot_request.SnapshotId(end_offset=snapshot.end_offset, epoch=snapshot.epoch),
            position=request.position,
            replica_directory_id=settings.directory_id,
        )
        return fetch_snapshot_request.FetchSnapshotRequest(
            cluster_id=settings.cluster_id,
            replica_id=settings.node_id,
            max_bytes=FETCH_BYTES,
            topics=[fetch_snapshot_request.TopicSnapshot(name=TOPIC, partitions=[partition])],
        )

    def _fetched(self, request: SendFetch, answer: FetchResponse) -> Event:
        """Return the event for an answer. Raises ``CorruptRecord``."""
        if answer.error_code or len(answer.responses) != 1 or len(answer.responses[0].partitions) != 1:
            self._warn_refused(request, answer.error_code)
            return FetchFailed(sender=request.to)
        for node in answer.node_endpoints:
            if node.node_id == request.to or node.node_id not in self._named:
                self._named[node.node_id] = (node.host, node.port)
        partition = answer.responses[0].partitions[0]
        leader, diverging, snapshot = partition.current_leader, partition.diverging_epoch, partition.snapshot_id
        return FetchAnswered(
            sender=request.to,
            request_epoch=request.epoch,
            fetch_offset=request.fetch_offset,
            last_fetched_epoch=request.last_fetched_epoch,
            epoch=leader.leader_epoch,
            leader_id=None if leader.leader_id < 0 else leader.leader_id,
            refused=partition.error_code != 0,
            diverging=None if diverging.epoch < 0 else (diverging.epoch, diverging.end_offset),
            snapshot=None if snapshot.epoch < 0 else SnapshotId(snapshot.end_offset, snapshot.epoch),
            high_watermark=partition.high_watermark,
            batches=read_batches(partition, request.fetch_offset, request.last_fetched_epoch),
        )

    def _fetched_part(self, request: SendFetchSnapshot, answer: FetchSnapshotResponse) -> Event:
        if answer.error_code or len(answer.topics) != 1 or len(answer.topics[0].partitions) != 1:
            self._warn_refused(request, answer.error_code)
            return FetchFailed(sender=request.to)
        partition = answer.topics[0].partitions[0]
        data = partition.unaligned_records or b""
        assert isinstance(data, bytes | memoryview), "received records are bytes"
        leader = partition.current_leader
        return FetchSnapshotAnswered(
            sender=request.to,
            request_epoch=request.epoch,
            snapshot=request.snapshot,
            position=partition.position,
            epoch=leader.leader_epoch,
            leader_id=None if leader.leader_id < 0 else leader.leader_id,
            refused=partition.error_code != 0 or not data,
            size=partition.size,
            data=bytes(data),
        )

    def _warn_refused(self, request: Request, error_code: int) -> None:
        """Log an answer without a partition, but not the same one again. The other node then belongs to another
        cluster, or it is stopping."""
        if error_code != ErrorCode.BROKER_NOT_AVAILABLE and self._refusals.get(request.to) != error_code:
            self._refusals[request.to] = error_code
            name = type(request).__name__.removeprefix("Send")
            log.warning("refused by a voter", voter=request.to, request=name, error=ErrorCode(error_code).name)


def read_batches(partition: FetchedPartition, offset: int, epoch: int) -> tuple[FetchedBatch, ...]:
    """Return the whole batches of an answer, unchanged. The last one may be incomplete and is left out then.

    Raises ``CorruptRecord`` if a batch is damaged, or does not continue a log that ends at ``offset`` with a record of
    ``epoch``.
    """
    data = partition.records
    if not data:
        return ()
    assert isinstance(data, bytes | memoryview), "received records are bytes"
    batches: list[FetchedBatch] = []
    for position, header in iter_headers(data, partial_tail=True):
        verify_crc(data, position, header)
        if header.base_offset != offset or header.next_offset <= offset:
            raise CorruptRecord(f"batch of {header.base_offset} to {header.last_offset} instead of offset {offset}")
        if not epoch <= header.partition_leader_epoch <= partition.current_leader.leader_epoch:
            raise CorruptRecord(f"batch of epoch {header.partition_leader_epoch} after one of epoch {epoch}")
        offset, epoch = header.next_offset, header.partition_leader_epoch
        batches.append(
            FetchedBatch(
                record_count=offset - header.base_offset,
                epoch=epoch,
                payload=bytes(data[position : position + header.size]),
                quorum=quorum_records_in(read_control(data, position, header)) if header.is_control else None,
            )
        )
    return tuple(batches)
