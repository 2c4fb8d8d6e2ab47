"""Find the cluster that a new node is to join: the active or any other controller tells its id.

So the id has to be configured on no node. A directory that has an id already keeps it.

The first of controller.quorum.bootstrap.servers founds a cluster only if all the others answer that they are new, too.
One that does not answer may have the cluster of which this node has lost its disk
(docs/design/replication.md#bootstrap-and-voters).
"""

import asyncio
from collections.abc import Callable, Sequence
from socket import gethostname
from typing import Final

from msgspec import Struct

from ottla.broker.cluster.node_connections import Address, NodeConnections, NodeLogin
from ottla.broker.handlers.api_versions import ApiVersionsHandler
from ottla.broker.handlers.describe_cluster import NO_CLUSTER, DescribeNoClusterHandler
from ottla.broker.handlers.sasl_authenticate import SaslAuthenticateHandler
from ottla.broker.handlers.sasl_handshake import SaslHandshakeHandler
from ottla.broker.logs.format import FormatError, Founder
from ottla.broker.server.dispatch import Handler, Route, ServeRoutes
from ottla.config.broker import BrokerConfig
from ottla.metadata.image import ClusterImage, Endpoint
from ottla.net.peer import PeerLost
from ottla.quorum.voter_changes import HIGHEST_KRAFT_VERSION
from ottla.quorum.voters import QuorumRecords, Voter, VoterEndpoint, VoterSet
from ottla.runtime.logging import get_logger
from ottla.storage.directories.checkpoint_files import read_meta_properties
from ottla.storage.disk import Disk
from ottla.wire import DecodeError
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages.describe_cluster_request import DescribeClusterRequest

log = get_logger(__name__)

CONTROLLERS: Final = 2
"""The endpoint type of controllers in DescribeCluster."""
ANSWER_SECONDS: Final = 2.0
RETRY_SECONDS: Final = 0.2
TELL_SECONDS: Final = 3.0
"""After this time the log says for which controllers the node waits."""
FOUNDING_HINT: Final = "to found a cluster without them, name only this node in controller.quorum.bootstrap.servers"


class Answers(Struct, frozen=True, kw_only=True):
    """What the controllers say. ``missing`` are those that have not answered that they are new."""

    cluster_id: str | None = None
    missing: tuple[Address, ...] = ()


async def cluster_to_join(
    config: BrokerConfig, own: Sequence[Endpoint], disk: Disk, serve: ServeRoutes, login: NodeLogin | None = None
) -> str | None:
    """Return the id of the cluster whose controllers the configuration names. Wait until one of them answers.

    Return None if the node needs no answer: it has an id, or it founds the cluster. ``own`` are the addresses of its
    controller. Raises ``FormatError`` if the cluster has another id than the configured one.
    """
    quorum = config.quorum
    if any(voter.node_id == config.node_id for voter in quorum.voters):
        return None
    if config.cluster_id and (quorum.voters or not config.is_controller):
        return None
    if read_meta_properties(disk, config.metadata_log_dir) is not None:
        return None
    addresses = [(voter.host, voter.port) for voter in quorum.voters] or list(quorum.bootstrap_servers)
    others = [address for address in addresses if not _is_own(address, own)]
    if not others:
        return None
    serve(_routes_of_new_node())
    found = await _wait_for_cluster(others, login, may_found=founder_of(config, own) is not None)
    if found is not None and config.cluster_id not in ("", found):
        raise FormatError(f"the controllers belong to cluster {found}, not {config.cluster_id} (ottla.cluster.id)")
    return found


async def _wait_for_cluster(others: Sequence[Address], login: NodeLogin | None, *, may_found: bool) -> str | None:
    loop = asyncio.get_running_loop()
    tell_at: float | None = loop.time() + TELL_SECONDS
    # One object for all attempts, so that a failing login is logged once.
    connections = NodeConnections("cluster-lookup", login=login)
    while True:
        answers = await ask_controllers(others, connections)
        if answers.cluster_id is not None or (may_found and not answers.missing):
            return answers.cluster_id
        if tell_at is not None and loop.time() >= tell_at:
            tell_at = None
            addresses = ", ".join(f"{host}:{port}" for host, port in answers.missing or others)
            if may_found:
                log.warning("waiting for the other controllers", addresses=addresses, hint=FOUNDING_HINT)
            else:
                log.warning("waiting for a controller", addresses=addresses)
        await asyncio.sleep(RETRY_SECONDS)


def _routes_of_new_node() -> dict[int, Route]:
    routes: dict[int, Route] = {}
    builders: dict[ApiKey, Callable[[], Handler]] = {
        ApiKey.API_VERSIONS: lambda: ApiVersionsHandler(routes=routes, image=ClusterImage, supported_features={}),
        ApiKey.DESCRIBE_CLUSTER: DescribeNoClusterHandler,
        ApiKey.SASL_HANDSHAKE: SaslHandshakeHandler,
        ApiKey.SASL_AUTHENTICATE: SaslAuthenticateHandler,
    }
    for api_key, build in builders.items():
        spec = API_SPECS[api_key]
        routes[api_key] = Route(
            api_key=api_key,
            min_version=spec.lowest,
            max_version=spec.latest_stable,
            advertised_min=spec.lowest,
            build=build,
        )
    return routes


def founder_of(config: BrokerConfig, own: Sequence[Endpoint]) -> Founder | None:
    """Return the function for the first voters if this node may found a cluster: it is a controller, and its own
    address is the first of controller.quorum.bootstrap.servers."""
    quorum = config.quorum
    if quorum.voters or not quorum.bootstrap_servers or not config.is_controller:
        return None
    if not _is_own(quorum.bootstrap_servers[0], own):
        return None
    endpoints = tuple(VoterEndpoint(one.name, one.host, one.port) for one in own)
    return lambda directory_id: QuorumRecords(
        kraft_version=HIGHEST_KRAFT_VERSION,
        voters=VoterSet(
            (
                Voter(
                    node_id=config.node_id,
                    directory_id=directory_id,
                    endpoints=endpoints,
                    highest=HIGHEST_KRAFT_VERSION,
                ),
            )
        ),
    )


def _is_own(address: Address, own: Sequence[Endpoint]) -> bool:
    local = {"localhost", "127.0.0.1", "::1", gethostname()}
    host, port = address
    return any(port == one.port and (host == one.host or {host, one.host} <= local) for one in own)


async def ask_controllers(addresses: Sequence[Address], connections: NodeConnections) -> Answers:
    """Ask one controller after the other, until one names its cluster. Close the connections afterwards."""
    missing = list(addresses)
    try:
        for address in addresses:
            try:
                answer = await connections.request(
                    address,
                    ApiKey.DESCRIBE_CLUSTER,
                    DescribeClusterRequest(endpoint_type=CONTROLLERS),
                    seconds=ANSWER_SECONDS,
                )
            except (PeerLost, KafkaError, DecodeError) as error:
                log.debug("no answer of a controller", address=f"{address[0]}:{address[1]}", reason=error)
                continue
            if answer.error_code == ErrorCode.NONE:
                return Answers(cluster_id=answer.cluster_id)
            if answer.error_code == NO_CLUSTER:
                missing.remove(address)
    finally:
        connections.close()
    return Answers(missing=tuple(missing))
