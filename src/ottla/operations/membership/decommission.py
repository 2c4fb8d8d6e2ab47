"""Whether a node can leave its cluster, where its replicas go, and which step is next. No input or output.

    record -> drain -> remove the vote -> stop -> unregister

Each step follows from the state of the cluster alone, so an interrupted run continues where it ended.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from enum import Enum
from typing import Final

from msgspec import Struct

from ottla.model import TopicPartition
from ottla.model.counts import count_text
from ottla.operations.findings import ok, problem, shown_names, warning
from ottla.operations.membership.members import Member, Membership
from ottla.operations.partitions import ClusterSnapshot
from ottla.operations.reassignment_plan import Layout, NotEnoughBrokers, Plan
from ottla.operations.rows import HealthRow

AUTO_JOIN: Final = "controller.quorum.auto.join.enable"
BOOTSTRAP_SERVERS: Final = "controller.quorum.bootstrap.servers"
MAKE_DYNAMIC: Final = (
    f"run `ottla cluster upgrade kraft.version=1`, and restart the nodes one by one with {BOOTSTRAP_SERVERS} in place "
    "of controller.quorum.voters."
)
OVERRIDABLE: Final = frozenset(("racks", "disks"))
"""The checks whose failure leaves a working cluster."""
_OF_NEW_TOPICS: Final = (
    "default.replication.factor",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.replication.factor",
)


class Step(Enum):
    RECORD = "record"
    DRAIN = "drain"
    REMOVE_VOTE = "remove-vote"
    STOP = "stop"
    UNREGISTER = "unregister"


class Departure(Struct, frozen=True, kw_only=True):
    """A node and the cluster that it is to leave."""

    node: Member
    cluster: Membership
    snapshot: ClusterSnapshot
    preferred: Collection[int] = ()
    """The brokers that get the replicas where possible."""
    min_isr: Mapping[str, int] = {}
    denied_topics: Collection[str] = ()
    """The topics that this user may not describe. Their replicas are not in the snapshot, nor counted in ``node``."""
    has_rejoined: bool = False
    """True if the node was a voter again after its vote was removed."""

    @property
    def targets(self) -> dict[int, str | None]:
        """The brokers that can take the replicas, with their racks."""
        excluded = self.snapshot.draining | {self.node.node_id}
        return {node_id: rack for node_id, rack in self.snapshot.racks.items() if node_id not in excluded}

    @property
    def partitions(self) -> list[TopicPartition]:
        """The partitions with a replica on the node that no reassignment removes yet."""
        placements = self.snapshot.partitions.items()
        return sorted(partition for partition, placed in placements if self.node.node_id in placed.replicas)

    @property
    def other_voters(self) -> list[Member]:
        return [voter for voter in self.cluster.voters if voter.node_id != self.node.node_id]

    @property
    def would_rejoin(self) -> bool:
        """True if the node must stop before it loses its vote. Ottla neither asks for nor grants a new vote of a
        decommissioned node, but Apache Kafka does both."""
        if not self.node.is_running:
            return False
        asks = self.node.product == "kafka" and self.node.setting(AUTO_JOIN) == "true"
        return self.has_rejoined or (asks and any(voter.product != "ottla" for voter in self.other_voters))


def next_step(departure: Departure) -> Step:
    node = departure.node
    if node.node_id not in departure.cluster.decommissioned:
        return Step.RECORD
    if node.replicas:
        return Step.DRAIN
    if node.vote is not None and not departure.would_rejoin:
        return Step.REMOVE_VOTE
    # A broker that is unregistered while it runs cannot complete its controlled shutdown.
    is_serving = node.broker is not None and not node.broker.fenced
    return Step.STOP if node.is_running or is_serving else Step.UNREGISTER


def drain_plan(departure: Departure) -> Plan:
    """Return the new replicas of the partitions that can move."""
    snapshot = departure.snapshot
    targets = departure.targets
    preferred = [node_id for node_id in departure.preferred if node_id in targets]
    movable = [
        partition
        for partition in departure.partitions
        if partition not in snapshot.offline and _has_place(departure, partition, targets)
    ]
    first = {partition for partition in movable if _has_place(departure, partition, preferred)}
    plan: Plan = {}
    for chosen, brokers in ((first, preferred), (set(movable) - first, list(targets))):
        if chosen:
            try:
                plan |= snapshot.layout(chosen).away_from(departure.node.node_id, brokers)
            except NotEnoughBrokers:
                # The check of the disks judges this plan, and --force can override it.
                plan |= Layout(snapshot.partitions, snapshot.racks, chosen).away_from(departure.node.node_id, brokers)
    return plan


def check_departure(departure: Departure, plan: Plan) -> list[HealthRow]:
    """Return what speaks for and against the steps that remain."""
    rows = list(_quorum(departure))
    if departure.node.broker is not None:
        rows.extend(_brokers(departure))
        rows.extend(_offline(departure))
        rows.extend(_denied(departure))
    if plan:
        rows.extend(_racks(departure, plan))
        rows.extend(_disks(departure, plan))
    return rows


def bytes_to_copy(snapshot: ClusterSnapshot, plan: Plan) -> Counter[int]:
    """Return the bytes that each broker receives."""
    incoming: Counter[int] = Counter()
    for partition, replicas in plan.items():
        placed = snapshot.partitions[partition]
        for broker in set(replicas) - set(placed.replicas):
            incoming[broker] += placed.size
    return incoming


def _has_place(departure: Departure, partition: TopicPartition, brokers: Collection[int]) -> bool:
    replicas = departure.snapshot.partitions[partition].replicas
    return any(broker not in replicas for broker in brokers)


def _quorum(departure: Departure) -> Iterator[HealthRow]:
    node = departure.node
    others = departure.other_voters
    running = sum(voter.is_running for voter in others)
    if node.vote is None:
        yield ok("quorum", f"node {node.node_id} is not a voter")
    elif not others:
        yield problem("quorum", f"node {node.node_id} is the only voter", "add another controller first.")
    elif departure.cluster.is_static:
        yield problem("quorum", "the quorum is static, so its voters cannot change", MAKE_DYNAMIC)
    elif running <= len(others) // 2:
        down = [voter.node_id for voter in others if not voter.is_running]
        finding = f"the remaining voters would have no majority; not running: {shown_names(down)}"
        yield problem("quorum", finding, "start these voters, or decommission them first.")
    elif departure.would_rejoin and running <= (len(others) + 1) // 2:
        finding = f"node {node.node_id} would become a voter again, and the quorum needs it while it is one"
        yield problem("quorum", finding, f"restart it with {AUTO_JOIN}=false.")
    else:
        remaining = f"remaining voters: {shown_names([voter.node_id for voter in others])}"
        if running - 1 <= len(others) // 2:
            yield warning("quorum", f"{remaining}; they tolerate no failure", "run three voters.")
        else:
            yield ok("quorum", remaining)
        yield from _stranded_brokers(departure)


def _stranded_brokers(departure: Departure) -> Iterator[HealthRow]:
    """Find the brokers of Apache Kafka that could not find the next leader: they ask only the configured addresses."""
    remaining = {
        f"{host}:{port}"
        for voter in departure.other_voters
        if voter.vote is not None
        for host, port in voter.vote.listeners.values()
    }
    stranded = [
        member.node_id
        for member in departure.cluster.brokers
        if member.product == "kafka" and member.vote is None and member.node_id != departure.node.node_id
        if not any(address in member.setting(BOOTSTRAP_SERVERS) for address in remaining)
    ]
    if stranded and remaining:
        finding = f"no remaining voter is among the {BOOTSTRAP_SERVERS} of broker {shown_names(stranded)}"
        yield warning("quorum", finding, f"restart them with {BOOTSTRAP_SERVERS}={','.join(sorted(remaining))} first.")


def _brokers(departure: Departure) -> Iterator[HealthRow]:
    targets = departure.targets
    count = len(targets)
    if not targets:
        yield problem("brokers", "no other broker is running and takes replicas", "start another broker first.")
        return
    stuck = {partition.topic for partition in departure.partitions if not _has_place(departure, partition, targets)}
    if not stuck:
        yield ok("brokers", f"remaining brokers: {shown_names(sorted(targets))}")
        yield from _new_topics(departure)
        return
    finding = f"{count_text(count, 'broker')} would remain, too few for the replicas of {shown_names(sorted(stuck))}"
    lower = f"`ottla partition move --from {departure.node.node_id} -r {count}`"
    yield problem("brokers", finding, f"add a broker, or lower the replication factor: {lower}.")
    if strict := sorted(topic for topic in stuck if departure.min_isr.get(topic, 1) > count):
        finding = f"min.insync.replicas is above {count} for {shown_names(strict)}"
        lower = f"`ottla topic alter TOPIC -c min.insync.replicas={count}`"
        yield problem("brokers", finding, f"add a broker, or run {lower} before you lower the replication factor.")


def _new_topics(departure: Departure) -> Iterator[HealthRow]:
    count = len(departure.targets)
    too_high = {
        f"{name}={member.setting(name)}"
        for member in departure.cluster.brokers
        if member.node_id in departure.targets
        for name in _OF_NEW_TOPICS
        if int(member.setting(name) or 0) > count
    }
    if too_high:
        finding = f"new topics need more than {count_text(count, 'broker')}: {', '.join(sorted(too_high))}"
        yield warning("brokers", finding, "add a broker, or lower these settings.")


def _offline(departure: Departure) -> Iterator[HealthRow]:
    if offline := [str(partition) for partition in departure.partitions if partition in departure.snapshot.offline]:
        fix = (
            "start a broker that has a replica. If all are lost, `ottla partition elect --unclean` elects one that was "
            "not in sync; a topic without any must be deleted."
        )
        yield problem("partitions", f"no leader to copy from: {shown_names(offline)}", fix)


def _denied(departure: Departure) -> Iterator[HealthRow]:
    if departure.denied_topics:
        names = shown_names(sorted(departure.denied_topics))
        fix = "use a login with Describe, DescribeConfigs and AlterConfigs on all topics."
        yield problem("partitions", f"this login may not describe {names}, whose replicas would be left behind", fix)


def _racks(departure: Departure, plan: Plan) -> Iterator[HealthRow]:
    racks = {member.node_id: member.broker.rack for member in departure.cluster.brokers if member.broker is not None}

    def rack_count(replicas: Collection[int]) -> int:
        return len({racks.get(broker) for broker in replicas} - {None})

    narrowed = [
        str(partition)
        for partition, replicas in sorted(plan.items())
        if rack_count(replicas) < rack_count(departure.snapshot.partitions[partition].replicas)
    ]
    if narrowed:
        fix = f"add a broker with broker.rack={racks[departure.node.node_id]}, or pass --force."
        yield problem("racks", f"these partitions would be in fewer racks: {shown_names(narrowed)}", fix)
    elif any(racks.values()):
        yield ok("racks", "every partition stays in as many racks")


def _disks(departure: Departure, plan: Plan) -> Iterator[HealthRow]:
    brokers = departure.snapshot.brokers
    room = {node_id: broker.room + broker.margin for node_id, broker in brokers.items() if broker.capacity}
    incoming = bytes_to_copy(departure.snapshot, plan)
    if full := sorted(broker for broker, size in incoming.items() if size > room.get(broker, size)):
        finding = f"the replicas do not fit on the disks of broker {shown_names(full)}"
        yield problem("disks", finding, "add a broker, free some space (`ottla cluster logdirs`), or pass --force.")
    elif unknown := sorted(incoming.keys() - room.keys()):
        finding = f"the free space of broker {shown_names(unknown)} is not known"
        yield warning("disks", finding, "check that there is room for the replicas.")
    else:
        yield ok("disks", "the replicas fit")
