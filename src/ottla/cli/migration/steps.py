"""The order of a migration. A node leaves only when the cluster stays as large as it was at the start.

So new nodes can join one at a time, with one spare machine, or all at once.
"""

import re
from collections.abc import Iterable
from typing import Final, Self

from msgspec import Struct

from ottla.operations.membership.members import Member, Membership, Product

KEY_PREFIX: Final = "ottla.migration."
_KEY: Final = re.compile(r"ottla\.migration\.to-(ottla|kafka)\.brokers-(\d+)\.voters-(\d+)\.controllers((?:-\d+)*)")


class Migration(Struct, frozen=True, kw_only=True):
    """What cannot be read from a cluster once its migration has begun.

    It is stored like a decommissioning, in the name of a dynamic default: Apache Kafka would hide the value.
    """

    target: Product
    brokers: int
    voters: int
    old_controllers: frozenset[int]
    """The old nodes without the broker role. A client cannot ask them which product they run."""

    @classmethod
    def stored(cls, names: Iterable[str]) -> Self | None:
        for match in filter(None, map(_KEY.fullmatch, sorted(names))):
            target, brokers, voters, controllers = match.groups()
            return cls(
                target="ottla" if target == "ottla" else "kafka",
                brokers=int(brokers),
                voters=int(voters),
                old_controllers=frozenset(map(int, controllers.split("-")[1:])),
            )
        return None

    @property
    def key(self) -> str:
        controllers = "".join(f"-{node_id}" for node_id in sorted(self.old_controllers))
        return f"{KEY_PREFIX}to-{self.target}.brokers-{self.brokers}.voters-{self.voters}.controllers{controllers}"

    @property
    def source(self) -> Product:
        return "kafka" if self.target == "ottla" else "ottla"

    def old_nodes(self, cluster: Membership) -> list[Member]:
        """Return the nodes that have yet to leave, in that order."""
        old = [
            member
            for member in cluster.members.values()
            if member.product == self.source
            or member.node_id in self.old_controllers
            or (member.node_id in cluster.decommissioned and (member.broker or member.vote))
        ]
        # A broker of Apache Kafka finds the leader only at the addresses in its configuration. So it leaves before the
        # old controllers, and joins after the new ones.
        voters_first = self.target == "kafka"
        return sorted(
            old,
            key=lambda member: (
                member.node_id not in cluster.decommissioned,
                (member.vote is not None) != voters_first,
                member.node_id,
            ),
        )

    def new_nodes(self, cluster: Membership) -> list[Member]:
        old = {member.node_id for member in self.old_nodes(cluster)} | cluster.decommissioned
        return [member for member in cluster.members.values() if member.node_id not in old]


class AddNode(Struct, frozen=True, kw_only=True):
    """An operator has to start a node with these roles."""

    replaces: Member
    is_broker: bool
    is_controller: bool


class AwaitVote(Struct, frozen=True, kw_only=True):
    """A new controller is running, and has yet to become a voter."""

    node: Member


class RemoveNode(Struct, frozen=True, kw_only=True):
    node: Member
    is_last_broker: bool


Step = AddNode | AwaitVote | RemoveNode


def migration_of(cluster: Membership, target: Product) -> Migration:
    """Return the stored migration, its reverse if it has the other target, or a new one."""
    stored = Migration.stored(cluster.defaults)
    controllers = frozenset(
        member.node_id
        for member in cluster.members.values()
        if member.broker is None and member.node_id not in cluster.decommissioned
    )
    # Until a new node has joined, the cluster may still change its size.
    if stored is not None and stored.new_nodes(cluster):
        if stored.target == target:
            return stored
        added = controllers - stored.old_controllers
        return Migration(target=target, brokers=stored.brokers, voters=stored.voters, old_controllers=added)
    brokers = [member for member in cluster.brokers if member.product != target]
    old_controllers = frozenset(voter.node_id for voter in cluster.voters if voter.broker is None and brokers)
    return Migration(
        target=target,
        brokers=len(brokers),
        voters=len(old_controllers) + sum(member.vote is not None for member in brokers),
        old_controllers=old_controllers,
    )


def next_step(migration: Migration, cluster: Membership) -> Step | None:
    """Return None when no old node is left."""
    old = migration.old_nodes(cluster)
    if not old:
        return None
    node, *others = old
    is_last_broker = node.broker is not None and all(member.broker is None for member in others)
    if node.node_id in cluster.decommissioned:
        return RemoveNode(node=node, is_last_broker=is_last_broker)
    new = migration.new_nodes(cluster)
    staying = [member for member in (*new, *others) if member.is_running]
    lacks_broker = node.broker is not None and sum(member.broker is not None for member in staying) < migration.brokers
    lacks_voter = node.vote is not None and sum(member.vote is not None for member in staying) < migration.voters
    joining = next((member for member in new if _awaits_vote(member)), None)
    if lacks_voter and joining is not None:
        return AwaitVote(node=joining)
    if lacks_broker or lacks_voter:
        return AddNode(replaces=node, is_broker=lacks_broker, is_controller=lacks_voter)
    return RemoveNode(node=node, is_last_broker=is_last_broker)


def _awaits_vote(member: Member) -> bool:
    # An observer that is not a registered broker is a controller, or a broker that is still starting.
    return member.vote is None and (member.broker is None or "controller" in member.setting("process.roles"))
