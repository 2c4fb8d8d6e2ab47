"""The checks of a running cluster, for `cluster health`, `doctor` and the console."""

import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from ottla.metadata.features import FRESH_METADATA_VERSION
from ottla.model.counts import count_text
from ottla.model.disk_reserve import disk_levels
from ottla.operations.findings import TOO_OLD, not_checked, ok, problem, shown_names, warning
from ottla.operations.rows import ClusterHealth, ClusterInfo, GroupRow, HealthRow

if TYPE_CHECKING:
    from ottla.client import Admin, KafkaError, LogDirDescription, TopicMetadata
    from ottla.model import TopicPartition
    from ottla.operations.cluster import Addresses
    from ottla.wire.disk_status import DiskStatus

FUTURE_MS: Final = 5 * 60_000
PLAUSIBLE_MS: Final = 978_307_200_000
"""The year 2001. An earlier timestamp is probably in seconds instead of milliseconds."""
TRANSACTION_AGE_MS: Final = 15 * 60_000
REACH: Final = "check that the broker is running and reachable."
PERMIT: Final = "run the check as a user with Describe and DescribeConfigs on the cluster and its topics."
SPREAD: Final = "`ottla partition balance` balances bytes, traffic and leaders."
UPGRADED: Final = ("metadata.version", "group.version", "transaction.version")
DIRECTORIES: Final = "log directories"
MAKE_ROOM: Final = "delete a topic or its records, lower retention.ms, or enlarge the disk."
_UNIT_SECONDS: Final = {"day": 86_400, "hour": 3600, "minute": 60}
_SECONDS_SHOWN_MAX: Final = 365 * _UNIT_SECONDS["day"]
STUCK_STATES: Final = frozenset(("PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"))


def verdict(rows: list[HealthRow]) -> ClusterHealth:
    return ClusterHealth(healthy=all(row.healthy for row in rows), checks=rows)


async def judge_cluster(admin: "Admin", connection: "Addresses | None", *, deep: bool = False) -> ClusterHealth:
    """Check the whole cluster; with ``deep`` also versions, settings, timestamps, groups and transactions.

    With ``connection``, also check that all addresses serve the same cluster.
    """
    from ottla.operations import cluster as calls
    from ottla.operations.quorum_health import check_quorum
    from ottla.operations.tiering import check_tiering

    info = await calls.describe_cluster(admin)
    rows = []
    if connection is not None:
        rows.append(_cluster_id(await calls.cluster_ids(connection, info.brokers), info))
        # That has waited for any broker that hangs, and the controller may have fenced it meanwhile.
        info = await calls.describe_cluster(admin)
    topics = await admin.list_topics(internal=True)
    rows += [*_brokers(info), *_partitions(topics, len(info.brokers), {}), *_racks(info, topics)]
    silent: set[int] = set()
    rows += await _guarded(DIRECTORIES, lambda: _directories(admin, silent))
    if deep:
        # A question to the leader of a partition is repeated for half a minute if it does not answer.
        answering = [_without_leaders(topic, silent) for topic in topics]
        reachable = [broker.node_id for broker in info.brokers if not broker.fenced and broker.node_id not in silent]
        tiering = await _guarded("tiered storage", lambda: check_tiering(admin, reachable))
        if not all(row.healthy for row in tiering):
            # A question that needs the bucket would be repeated for as long.
            answering = await _without_tiered(admin, answering)
        checks: list[tuple[str, Callable[[], Awaitable[list[HealthRow]]]]] = [
            ("leaders", lambda: _leaders(info, topics)),
            ("versions", lambda: _versions(admin)),
            ("writing", lambda: _writing(admin, topics)),
            ("times", lambda: _times(admin, answering)),
            ("groups", lambda: _groups(admin)),
            ("transactions", lambda: _transactions(admin, answering)),
        ]
        for name, check in checks:
            rows += await _guarded(name, check)
        rows += tiering
    # The last questions, because a broker without a controller holds them back, and with them all that follow.
    rows += await _guarded("quorum", lambda: check_quorum(admin, info))
    if not any(row.check == "controller" and not row.healthy for row in rows):
        rows = await _without_new_replicas(admin, rows, len(info.brokers))
        rows += await _balancer(admin)
        if deep:
            rows += await _guarded("moves", lambda: _moves(admin))
    # Brokers name the last controller and the other brokers that they knew, until they are told otherwise.
    faulty = {row.check for row in rows if row.severity != "ok"}
    return verdict([row for row in rows if row.severity != "ok" or row.check not in faulty])


def _without_leaders(topic: "TopicMetadata", silent: set[int]) -> "TopicMetadata":
    """Return the topic without the partitions that these brokers lead."""
    from msgspec.structs import replace

    return replace(
        topic, partitions={n: metadata for n, metadata in topic.partitions.items() if metadata.leader not in silent}
    )


async def _without_tiered(admin: "Admin", topics: "list[TopicMetadata]") -> "list[TopicMetadata]":
    from ottla.client import KafkaError
    from ottla.operations.tiered_topics import tiered_names, tiering_settings

    tiered: set[str] = set()
    with suppress(KafkaError, ConnectionError):  # The check of tiered storage has reported it.
        tiered.update(tiered_names(await tiering_settings(admin)))
    return [topic for topic in topics if topic.name not in tiered]


async def _guarded(name: str, check: Callable[[], Awaitable[list[HealthRow]]]) -> list[HealthRow]:
    """Run one check. If it fails, return a row about that, so that the other checks still run."""
    from ottla.client import ErrorCode, KafkaError
    from ottla.operations.error_catalog import fix_of

    try:
        return await check()
    except KafkaError as error:
        if error.code is ErrorCode.UNSUPPORTED_VERSION:
            return [ok(name, TOO_OLD)]
        if _is_denied(error):
            return [not_checked(name, error.message or error.code.name, PERMIT)]
        if error.code is ErrorCode.NETWORK_EXCEPTION:
            return [problem(name, f"cannot be checked: {error.message}", REACH)]
        fix = fix_of(error) or f"`ottla explain {error.code.name}` explains this error."
        return [problem(name, f"cannot be checked: {error}", fix)]
    except ConnectionError as error:
        return [problem(name, f"cannot be checked: {error}", REACH)]


def _is_denied(error: "KafkaError") -> bool:
    return error.code.name.endswith("AUTHORIZATION_FAILED")


def _cluster_id(cluster_ids: Mapping[str, str], info: ClusterInfo) -> HealthRow:
    """Find addresses that serve another cluster, such as a node that was wiped and then founded its own."""
    strangers = [f"{address} has {found}" for address, found in cluster_ids.items() if found != info.cluster_id]
    if not strangers:
        return ok("cluster id", f"{info.cluster_id}, at every reachable address")
    own = shown_names([address for address, found in cluster_ids.items() if found == info.cluster_id])
    fix = (
        "clients reach different clusters. Correct the bootstrap addresses; or stop the node with the wrong "
        "id, save the records that it accepted, and restart it with an empty directory while the others are "
        "running."
    )
    return problem("cluster id", f"{own or 'this cluster'} has {info.cluster_id}, but {shown_names(strangers)}", fix)


def _brokers(info: ClusterInfo) -> list[HealthRow]:
    fenced = [broker.node_id for broker in info.brokers if broker.fenced]
    if fenced:
        leave = f"`ottla cluster decommission {fenced[0]}`"
        fix = f"start it, or check its log: it cannot reach the controller. If it is permanently gone: {leave}."
        return [problem("brokers", f"fenced: {shown_names(fenced)}", fix)]
    return [ok("brokers", f"{len(info.brokers)} alive")]


async def _without_new_replicas(admin: "Admin", rows: list[HealthRow], brokers: int) -> list[HealthRow]:
    """Judge faulty partitions again: a replica that a reassignment is still copying is not missing from the ISR."""
    from ottla.client import KafkaError
    from ottla.operations.partitions import moves_in_progress

    if all(row.healthy for row in rows if row.check == "partitions"):
        return rows
    try:
        # Before and after, because a move may end or begin between two requests.
        moves = await moves_in_progress(admin)
        topics = await admin.list_topics(internal=True)
        moves |= await moves_in_progress(admin)
    except KafkaError, ConnectionError:
        return rows
    adding = {partition: move.adding for partition, move in moves.items()}
    first = next(index for index, row in enumerate(rows) if row.check == "partitions")
    others = [row for row in rows if row.check not in ("partitions", "replication")]
    return [*others[:first], *_partitions(topics, brokers, adding), *others[first:]]


def _partitions(
    topics: "Sequence[TopicMetadata]", brokers: int, adding: "Mapping[TopicPartition, Sequence[int]]"
) -> list[HealthRow]:
    from ottla.model import TopicPartition

    leaderless, behind, one_replica, total = [], [], 0, 0
    missing: set[int] = set()
    for topic in topics:
        for partition in topic.partitions.values():
            total += 1
            name = f"{topic.name}-{partition.partition}"
            new = adding.get(TopicPartition(topic.name, partition.partition), ())
            if partition.leader < 0:
                leaderless.append(name)
            elif lagging := set(partition.replicas).difference(partition.isr, new):
                behind.append(name)
                missing |= lagging
            one_replica += len(partition.replicas) == 1
    rows = []
    if leaderless:
        fix = "start a broker that hosts a replica (see `ottla partition list -s offline`). Until then, writes fail."
        rows.append(problem("partitions", f"{len(leaderless)} without a leader: {shown_names(leaderless)}", fix))
    if behind:
        who = shown_names(sorted(missing))
        fix = f"these brokers are down, slow, or have a full or offline log directory: {who}; check their logs."
        rows.append(problem("partitions", f"{len(behind)} under-replicated: {shown_names(behind)}", fix))
    if not rows:
        rows.append(ok("partitions", f"all {total} have a leader and a full ISR"))
    if one_replica and brokers > 1:
        rows.append(
            warning(
                "replication",
                f"{one_replica} of {total} partitions have one replica in a cluster of {brokers} brokers",
                "`ottla partition move --topic NAME --replicas 3` raises the replication factor.",
            )
        )
    return rows


def _racks(info: ClusterInfo, topics: "Sequence[TopicMetadata]") -> list[HealthRow]:
    """Find partitions with all their replicas in one rack, although there are others."""
    racks = {broker.node_id: broker.rack for broker in info.brokers}
    if len(set(racks.values()) - {None}) < 2:
        return []
    together = [
        f"{topic.name}-{partition.partition}"
        for topic in topics
        for partition in topic.partitions.values()
        if len(partition.replicas) > 1
        and racks.get(partition.replicas[0]) is not None
        and len({racks.get(broker) for broker in partition.replicas}) == 1
    ]
    if together:
        said = f"{len(together)} have all replicas in one rack and go offline if it fails: {shown_names(together)}"
        return [warning("racks", said, SPREAD)]
    return [ok("racks", "no partition has all its replicas in one rack")]


async def _directories(admin: "Admin", silent: set[int]) -> list[HealthRow]:
    """Look at the disks. Add the brokers that do not answer to ``silent``."""
    from ottla.client import KafkaError

    answers = await admin.describe_log_dirs(brokers=None)
    errors = {node_id: answer for node_id, answer in answers.items() if isinstance(answer, KafkaError)}
    silent.update(node_id for node_id, error in errors.items() if not _is_denied(error))
    if errors and not silent:
        raise next(iter(errors.values()))
    rows = [
        problem("brokers", f"{node_id} does not respond: {errors[node_id].message}", REACH)
        for node_id in sorted(silent)
    ]
    brokers = {node_id: answer for node_id, answer in answers.items() if not isinstance(answer, KafkaError)}
    for node_id, directories in brokers.items():
        rows += check_disks(node_id, directories)
    described = [directory for directories in brokers.values() for directory in directories]
    size = sum(replica.size for directory in described for replica in directory.replicas.values())
    return rows or [ok(DIRECTORIES, f"all {len(described)} online, {size:,} bytes")]


def check_disks(node_id: int, directories: "Sequence[LogDirDescription]") -> Iterator[HealthRow]:
    """Yield a row for each directory of a broker that is offline, full or nearly full, and for damaged logs."""
    for directory in directories:
        where = f"{directory.path} of broker {node_id}"
        if directory.error is not None:
            yield problem(DIRECTORIES, f"{where} is offline: {directory.error}", "check the disk and the broker's log.")
        elif directory.disk is not None:
            yield from _check_reserve(where, directory.disk, f"{_largest_topic(directory)}{MAKE_ROOM}")
        elif directory.total_bytes > 0 and directory.usable_bytes >= 0:
            yield from _check_without_reserve(where, directory)
    # The replicas of a failed directory need no finding of their own.
    if directories and directories[0].offline_replicas and all(directory.error is None for directory in directories):
        names = shown_names(sorted(map(str, directories[0].offline_replicas)))
        yield problem(DIRECTORIES, f"broker {node_id} cannot open the logs of {names}", "its log has the reason.")
    metadata = directories[0].metadata_disk if directories else None
    # On a disk that it shares with a log directory, it needs no finding of its own.
    if metadata is not None and not any(_may_be_same(directory.disk, metadata) for directory in directories):
        fix = "free space on that disk: the node stops when it cannot write its metadata log."
        yield from _check_reserve(f"{metadata.path} of broker {node_id}", metadata, fix)


def _may_be_same(disk: "DiskStatus | None", other: "DiskStatus") -> bool:
    """Return True if two disks have the same size and state. Their free bytes are not read at the same moment."""
    if disk is None or (disk.total_bytes, disk.is_full) != (other.total_bytes, other.is_full):
        return False
    return (disk.usable_bytes < disk.warning_bytes) == (other.usable_bytes < other.warning_bytes)


def _check_reserve(where: str, disk: "DiskStatus", fix: str) -> Iterator[HealthRow]:
    free = f"{_size_text(disk.usable_bytes)} free"
    if disk.is_full:
        finding = f"the disk of {where} is full: {free}, and it needs {_size_text(disk.resume_bytes)}"
        yield problem(DIRECTORIES, finding, fix)
    elif disk.usable_bytes < disk.warning_bytes:
        reserve = f"the reserve of {_size_text(disk.reserve_bytes)}"
        if disk.seconds_left is None or disk.seconds_left > _SECONDS_SHOWN_MAX:
            outlook = f"not growing towards {reserve}"
        else:
            outlook = f"about {_rough_duration(disk.seconds_left)} left until {reserve}"
        yield warning(DIRECTORIES, f"the disk of {where} is nearly full: {free}, {outlook}", fix)


def _check_without_reserve(where: str, directory: "LogDirDescription") -> Iterator[HealthRow]:
    """Apply the default levels to Apache Kafka or an earlier release, which write until the disk is completely full."""
    levels = disk_levels(directory.total_bytes)
    if directory.usable_bytes < levels.warning:
        finding = f"the disk of {where} is nearly full: {_size_text(directory.usable_bytes)} free"
        row = problem if directory.usable_bytes < levels.reserve else warning
        yield row(DIRECTORIES, finding, f"{_largest_topic(directory)}{MAKE_ROOM}")


def _largest_topic(directory: "LogDirDescription") -> str:
    sizes: dict[str, int] = {}
    for partition, replica in directory.replicas.items():
        sizes[partition.topic] = sizes.get(partition.topic, 0) + replica.size
    if not sizes:
        return ""
    largest = max(sizes, key=sizes.__getitem__)
    return f"its largest topic is {largest} ({_size_text(sizes[largest])}); "


def _rough_duration(seconds: int) -> str:
    for unit, unit_seconds in _UNIT_SECONDS.items():
        if seconds >= 2 * unit_seconds:
            return count_text(seconds // unit_seconds, unit)
    return count_text(seconds, "second")


def _size_text(size: int) -> str:
    from ottla.operations.changes.units import binary_size_text

    return binary_size_text(size)


async def _leaders(info: ClusterInfo, topics: "Sequence[TopicMetadata]") -> list[HealthRow]:
    """Find brokers that lead much more than others, and partitions that another than the preferred replica leads."""
    loads = {broker.node_id: broker.leaders for broker in info.brokers if not broker.fenced}
    most, least, total = max(loads.values(), default=0), min(loads.values(), default=0), sum(loads.values())
    others = [
        f"{topic.name}-{partition.partition}"
        for topic in topics
        for partition in topic.partitions.values()
        if 0 <= partition.leader != partition.replicas[0] and partition.replicas[0] in partition.isr
    ]
    rows = []
    if others:
        said = f"{len(others)} are not led by their preferred replica: {shown_names(others)}"
        rows.append(
            warning(
                "leaders",
                said,
                "`ottla partition elect` runs a preferred leader election now; by default, leaders also "
                "rebalance automatically.",
            )
        )
    elif len(loads) > 1 and total > 1 and most == total:
        busy = next(node_id for node_id, leaders in loads.items() if leaders == most)
        rows.append(warning("leaders", f"broker {busy} leads all {total} partitions", SPREAD))
    elif len(loads) > 1 and most > 2 * (total / len(loads)) and most - least > 10:
        rows.append(warning("leaders", f"unbalanced: {most} on one broker, {least} on another", SPREAD))
    return rows or [ok("leaders", "balanced")]


async def _moves(admin: "Admin") -> list[HealthRow]:
    """Find moves of replicas that cannot end, and throttles that were left behind."""
    from ottla.operations.partitions import moves_in_progress
    from ottla.operations.reassignment import throttled_topics

    moves = await moves_in_progress(admin)
    stuck = sorted(str(partition) for partition, move in moves.items() if set(move.adding) & set(move.removing))
    if stuck:
        said = (
            f"{len(stuck)} cannot complete, because they wait for replicas that they also remove: {shown_names(stuck)}"
        )
        return [problem("moves", said, "`ottla partition cancel` cancels them.")]
    if moves:
        return [ok("moves", f"{count_text(len(moves), 'partition')} being reassigned")]
    throttled = await throttled_topics(admin)
    if throttled.by_ottla or throttled.by_others:
        fix = "`ottla partition wait` removes it."
        if throttled.by_others:
            fix += f" Add --keep-other-throttles if you intend that of {shown_names(throttled.by_others)}."
        return [warning("moves", "no reassignment in progress, but replication is still throttled", fix)]
    return [ok("moves", "no reassignment in progress")]


async def _balancer(admin: "Admin") -> list[HealthRow]:
    """Say what the continuous balancer does, if it is on."""
    from ottla.operations.reassignment import balancer_status

    status = await balancer_status(admin)
    if status is None:
        return []
    fix = "add a broker, or free disk space. `ottla cluster balancer` shows the load of each broker."
    rows = [warning("balancer", f"the balancer is blocked: {reason}", fix) for reason in status.problems]
    if silent := [load.broker for load in status.brokers if load.state == "no report"]:
        fix = "set it for all nodes: `ottla config set broker default confluent.balancer.enable=true`."
        rows.append(warning("balancer", f"these brokers send the balancer no report: {shown_names(silent)}", fix))
    if status.state == "moving":
        running = sum(move.state == "copying" for move in status.moves)
        return rows or [ok("balancer", f"moving {count_text(running, 'replica')}, {status.queued} more queued")]
    return rows or [ok("balancer", "balanced" if status.waiting_for is None else f"waiting for {status.waiting_for}")]


async def _versions(admin: "Admin") -> list[HealthRow]:
    from ottla.operations.cluster import features

    lower, level, note = [], None, "no feature upgrade pending"
    for feature in await features(admin):
        if feature.feature == "metadata.version":
            level = feature.finalized
            if FRESH_METADATA_VERSION <= level < feature.max_supported:
                # New clusters begin below the supported level on purpose.
                note = f"`ottla cluster upgrade` can raise it to {feature.max_supported}"
                continue
        if feature.feature in UPGRADED and feature.finalized < feature.max_supported:
            lower.append(f"{feature.feature} {feature.finalized} of {feature.max_supported}")
    if lower:
        fix = "once all brokers are upgraded, raise the level with `ottla cluster upgrade FEATURE=LEVEL`."
        return [warning("versions", f"finalized below the supported level: {', '.join(lower)}", fix)]
    return [ok("versions", f"metadata.version {level}, {note}")]


async def _writing(admin: "Admin", topics: "Sequence[TopicMetadata]") -> list[HealthRow]:
    """Find partitions that refuse acks=all, and those with fewer replicas than min.insync.replicas."""
    from ottla.client import ConfigResource, KafkaError

    configs = await admin.describe_configs(
        [ConfigResource("topic", topic.name) for topic in topics], names=["min.insync.replicas"]
    )
    fewer, refused = [], []
    for topic in topics:
        entries = configs.get(ConfigResource("topic", topic.name))
        if entries is None or isinstance(entries, KafkaError):
            continue
        wanted = max((int(entry.value) for entry in entries if entry.value is not None), default=1)
        for partition in topic.partitions.values():
            if len(partition.replicas) < wanted:
                fewer.append(f"{topic.name}-{partition.partition}")
            # A partition never needs more replicas in sync than it has.
            if len(partition.isr) < min(wanted, len(partition.replicas)):
                refused.append(f"{topic.name}-{partition.partition}")
    rows = []
    if refused:
        fix = "start the brokers that are missing from the ISR: `ottla partition list -s under-min-isr`."
        rows.append(
            problem("writing", f"{len(refused)} are under min ISR and reject acks=all: {shown_names(refused)}", fix)
        )
    if fewer:
        said = (
            f"{len(fewer)} have fewer replicas than min.insync.replicas, which lowers the effective minimum: "
            f"{shown_names(fewer)}"
        )
        fix = "raise the replication factor, or lower min.insync.replicas to match it."
        rows.append(warning("writing", said, fix))
    return rows or [ok("writing", "every partition has enough in-sync replicas for acks=all")]


async def _times(admin: "Admin", topics: "Sequence[TopicMetadata]") -> list[HealthRow]:
    """Find partitions whose newest timestamp is in the future, or in seconds instead of milliseconds."""
    from ottla.client import KafkaError

    now_ms = int(time.time() * 1000)
    own = led([topic for topic in topics if not topic.internal])
    newest = await admin.list_offsets(dict.fromkeys(own, "max_timestamp"))
    times = {partition: listed.timestamp for partition, listed in newest.items() if not isinstance(listed, KafkaError)}
    future = sorted(str(partition) for partition, at in times.items() if at > now_ms + FUTURE_MS)
    past = sorted(str(partition) for partition, at in times.items() if 0 <= at < PLAUSIBLE_MS)
    rows = []
    if future:
        fix = "correct the producers' clocks; message.timestamp.after.max.ms rejects such records."
        rows.append(
            warning(
                "times", f"records with future timestamps, which retention keeps too long: {shown_names(future)}", fix
            )
        )
    if past:
        fix = "timestamps are in milliseconds: fix the producers; message.timestamp.before.max.ms rejects such records."
        rows.append(
            warning(
                "times",
                f"no record is newer than 2001, so retention deletes them immediately: {shown_names(past)}",
                fix,
            )
        )
    return rows or [ok("times", "no future timestamps")]


async def _groups(admin: "Admin") -> list[HealthRow]:
    from ottla.operations.groups import list_groups

    groups = await list_groups(admin)
    rows = []
    stuck = [row.group for row in groups if row.state in STUCK_STATES]
    if stuck:
        fix = "check again in a minute; a member that keeps joining and leaving triggers repeated rebalances."
        rows.append(warning("groups", f"{len(stuck)} of {len(groups)} are rebalancing: {shown_names(stuck)}", fix))
    if not_ready := [row.group for row in groups if row.state == "NotReady"]:
        fix = "a source topic is missing, or topics have the wrong partition counts; the application's log names them."
        rows.append(warning("groups", f"streams groups cannot assign their tasks: {shown_names(not_ready)}", fix))
    # A group without a protocol never has members, because its consumers choose their partitions themselves.
    idle = [row for row in groups if row.state == "Empty" and row.protocol_type]
    rows += await _idle_groups(admin, idle)
    return rows or [ok("groups", f"{len(groups)}, none rebalancing or inactive with lag")]


async def _idle_groups(admin: "Admin", groups: list[GroupRow]) -> list[HealthRow]:
    """Find groups without members that have lag."""
    from ottla.operations.groups import bounds, committed_offsets, share_progress, total_if_known

    committed = {}
    backlogs = {}
    for row in groups:
        if row.type == "share":
            progress = await share_progress(admin, row.group)
            committed[row.group] = {partition: known.start_offset for partition, known in progress.items()}
            backlogs[row.group] = total_if_known([known.lag for known in progress.values()])
        else:
            committed[row.group] = await committed_offsets(admin, row.group)
    _, ends = await bounds(admin, {partition for offsets in committed.values() for partition in offsets})
    waiting = []
    for name, offsets in committed.items():
        lag = backlogs.get(name)
        if lag is None:
            lag = sum(max(0, ends[partition] - offset) for partition, offset in offsets.items() if partition in ends)
        if lag:
            waiting.append(f"{name} ({count_text(lag, 'offset')} behind)")
    if not waiting:
        return []
    fix = "start their consumers, or delete unused groups: `ottla group delete NAME`."
    return [warning("groups", f"{len(waiting)} have lag but no active members: {shown_names(waiting)}", fix)]


def led(topics: "Sequence[TopicMetadata]") -> "list[TopicPartition]":
    """Return the partitions that have a leader."""
    from ottla.model import TopicPartition

    return [
        TopicPartition(topic.name, number)
        for topic in topics
        for number, metadata in topic.partitions.items()
        if metadata.leader >= 0
    ]


async def _transactions(admin: "Admin", topics: "Sequence[TopicMetadata]") -> list[HealthRow]:
    from ottla.operations.transactions import hanging

    stuck = await hanging(admin, led(topics), TRANSACTION_AGE_MS, int(time.time() * 1000))
    if stuck:
        names = shown_names([f"{row.topic}-{row.partition}" for row in stuck])
        fix = "`ottla txn find-hanging` lists them, `ottla txn abort` aborts one."
        return [problem("transactions", f"{len(stuck)} hanging, blocking read_committed consumers of: {names}", fix)]
    return [ok("transactions", "none hanging")]
