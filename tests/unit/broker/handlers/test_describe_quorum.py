"""DescribeQuorum at the leader of a simulated quorum."""

from harness.quorum_simulation import Simulation
from ottla.broker.handlers.describe_quorum import DescribeQuorumHandler
from ottla.broker.server.request_context import RequestContext
from ottla.metadata.image import ClusterImage
from ottla.quorum.roles import Leader
from ottla.wire.apis import ApiKey
from ottla.wire.frame import RequestHeader
from ottla.wire.messages.describe_quorum_request import DescribeQuorumRequest, PartitionData, TopicData


def test_an_observer_is_forgotten_after_five_minutes_of_silence() -> None:
    simulation = Simulation(0, 3)
    simulation.run(5000)
    leader = simulation.leader()
    assert leader is not None
    raft = simulation.nodes[leader].raft
    assert raft is not None
    assert isinstance(raft.role, Leader)
    for observer, fetched_at_ms in ((4, 1000), (5, 2000)):
        raft.role.progress_of(observer, None, raft.voters).last_fetch_ms = fetched_at_ms
    handler = DescribeQuorumHandler(raft=raft, image=ClusterImage)
    request = DescribeQuorumRequest(topics=[TopicData(topic_name="__cluster_metadata", partitions=[PartitionData()])])

    def replicas(now_ms: int) -> list[int]:
        header = RequestHeader(ApiKey.DESCRIBE_QUORUM, 1, 0, "test")
        context = RequestContext(header=header, client_address=("127.0.0.1", 1), listener_name="", now_ms=now_ms)
        partition = handler.handle(context, request).topics[0].partitions[0]
        return sorted(replica.replica_id for replica in (*partition.current_voters, *partition.observers))

    assert replicas(300_999) == [1, 2, 3, 4, 5]
    assert replicas(301_000) == [1, 2, 3, 5]
    assert replicas(900_000) == [1, 2, 3]
