"""The nodes of a cluster, with their roles and settings, as a client can see them."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, Literal

from msgspec import Struct

from ottla.client import Admin, ConfigResource, ConfigValue, ErrorCode, KafkaError
from ottla.model import Uuid
from ottla.model.decommissioned import decommissioned_nodes
from ottla.operations.cluster import describe_cluster
from ottla.operations.draining import ALL_BROKERS
from ottla.operations.errors import OperationError
from ottla.operations.quorum_health import live_quorum
from ottla.operations.rows import BrokerRow, Quorum

Product = Literal["ottla", "kafka"]
PRODUCT_NAMES: Final[Mapping[Product, str]] = {"ottla": "Ottla", "kafka": "Apache Kafka"}
OBSERVER_SILENCE_MS: Final = 3000
"""A running node fetches the metadata log at least every 500 ms."""


class NoQuorumApi(OperationError):
    """The cluster uses ZooKeeper, or its operator hides the metadata quorum."""


class Vote(Struct, frozen=True, kw_only=True):
    directory_id: Uuid
    listeners: Mapping[str, tuple[str, int]] = {}


class Member(Struct, frozen=True, kw_only=True):
    """A registered broker, a voter, or a running observer of the metadata quorum."""

    node_id: int
    is_running: bool
    broker: BrokerRow | None = None
    vote: Vote | None = None
    settings: Mapping[str, ConfigValue] = {}
    """Empty unless it is a broker that answers: no broker reports the settings of another node."""

    def setting(self, name: str) -> str:
        entry = self.settings.get(name)
        return "" if entry is None or entry.value is None else entry.value

    @property
    def product(self) -> Product | None:
        if not self.settings:
            return None
        # Apache Kafka hides the value of a key that it does not know.
        return "ottla" if self.setting("ottla.flush") else "kafka"

    @property
    def replicas(self) -> int:
        return 0 if self.broker is None else self.broker.replicas


class Membership(Struct, frozen=True, kw_only=True):
    cluster_id: str
    members: Mapping[int, Member]
    features: Mapping[str, int]
    """The finalized levels."""
    defaults: frozenset[str] = frozenset()
    """The names of the dynamic settings of all brokers."""

    @property
    def decommissioned(self) -> frozenset[int]:
        return decommissioned_nodes(self.defaults)

    @property
    def brokers(self) -> list[Member]:
        return [member for member in self.members.values() if member.broker is not None]

    @property
    def voters(self) -> list[Member]:
        return [member for member in self.members.values() if member.vote is not None]

    @property
    def is_static(self) -> bool:
        """True if the configuration names the voters, so that they cannot change."""
        return self.features.get("kraft.version", 0) == 0


async def read_membership(admin: Admin) -> Membership:
    """Raises ``OperationError`` if the cluster has no metadata quorum, or no majority of its voters is running."""
    quorum, absent = await _live_quorum(admin)
    votes = {
        voter.node_id: Vote(directory_id=voter.directory_id, listeners=voter.listeners)
        for voter in (await admin.describe_quorum()).voters
    }
    info = await describe_cluster(admin)
    brokers = {broker.node_id: broker for broker in info.brokers}
    serving = [broker.node_id for broker in info.brokers if not broker.fenced]
    described = await asyncio.gather(*(_settings(admin, node_id) for node_id in serving))
    settings = dict(zip(serving, described, strict=True))
    fetching = _fetching(quorum) - absent
    members = {
        node_id: Member(
            node_id=node_id,
            is_running=node_id in (serving if node_id in brokers and node_id not in votes else fetching),
            broker=brokers.get(node_id),
            vote=votes.get(node_id),
            settings=settings.get(node_id, {}),
        )
        for node_id in sorted({*brokers, *votes, *fetching})
    }
    return Membership(
        cluster_id=info.cluster_id or "",
        members=members,
        features={name: feature.level for name, feature in (await admin.describe_features()).items()},
        defaults=frozenset(entry.name for entry in await _described(admin, ALL_BROKERS)),
    )


async def _live_quorum(admin: Admin) -> tuple[Quorum, frozenset[int]]:
    try:
        return await live_quorum(admin)
    except (TimeoutError, KafkaError) as error:
        code = error.code if isinstance(error, KafkaError) else ErrorCode.REQUEST_TIMED_OUT
        if code is ErrorCode.UNSUPPORTED_VERSION:
            raise NoQuorumApi(
                "the cluster has no metadata quorum: it uses ZooKeeper, or is a managed service"
            ) from None
        if code is not ErrorCode.REQUEST_TIMED_OUT:
            raise
    raise OperationError("no controller with a majority responds", "start the missing voters, and run this again.")


def _fetching(quorum: Quorum) -> set[int]:
    """Return the nodes that fetch the metadata log. The leader reports the time on its clock as its own last fetch."""
    now_ms = max((replica.last_fetch_ms or 0 for replica in quorum.replicas), default=0)
    return {
        replica.node_id
        for replica in quorum.replicas
        if replica.role != "observer" or now_ms - (replica.last_fetch_ms or 0) <= OBSERVER_SILENCE_MS
    }


async def _settings(admin: Admin, node_id: int) -> dict[str, ConfigValue]:
    with suppress(ConnectionError):
        return {entry.name: entry for entry in await _described(admin, ConfigResource("broker", str(node_id)))}
    return {}


async def _described(admin: Admin, resource: ConfigResource) -> list[ConfigValue]:
    entries = (await admin.describe_configs([resource]))[resource]
    if isinstance(entries, KafkaError):
        raise entries
    return entries
