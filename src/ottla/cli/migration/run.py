"""Takes the steps of a migration until one needs an operator, and says what that one is."""

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final, assert_never

from msgspec import Struct

from ottla.cli.calls.decommission import Decommissioning, Options
from ottla.cli.migration.checks import OTHER_WAYS, Contents, check_cluster
from ottla.cli.migration.new_node import Place, describe_node, node_settings
from ottla.cli.migration.steps import KEY_PREFIX, AddNode, AwaitVote, Migration, RemoveNode, migration_of, next_step
from ottla.cli.output.printing import say
from ottla.cli.output.rows import MigrationState, NewNode
from ottla.client import Admin, AuthorizationError, ConfigResource, KafkaError, UnknownTopicError
from ottla.config.addresses import authority
from ottla.operations.draining import ALL_BROKERS
from ottla.operations.errors import OperationError, raise_first
from ottla.operations.findings import problem
from ottla.operations.membership.decommission import AUTO_JOIN, BOOTSTRAP_SERVERS
from ottla.operations.membership.members import PRODUCT_NAMES, Membership, NoQuorumApi, Product, read_membership
from ottla.operations.rows import HealthRow
from ottla.wire.dead_letters import TOPIC_NAME

POLL_SECONDS: Final = 0.5
SETTLE_SECONDS: Final = 30.0
"""How long a new node may take to serve and to become a voter, and replicas to be in sync after a step."""


class Request(Struct, frozen=True, kw_only=True):
    target: Product
    place: Place
    options: Options
    dry_run: bool
    show_checks: Callable[[Sequence[HealthRow]], None]
    confirm: Callable[[str], None]
    """Asks a question, and raises unless the operator agrees."""


class Migrating:
    def __init__(self, admin: Admin, request: Request) -> None:
        self._admin = admin
        self._request = request
        self._shown: dict[HealthRow, None] = {}
        self._old: list[int] = []
        self._new: list[int] = []

    async def run(self) -> MigrationState:
        deadline = time.monotonic() + SETTLE_SECONDS
        while True:
            try:
                cluster = await read_membership(self._admin)
            except NoQuorumApi:
                fix = f"move it to KRaft first, or {OTHER_WAYS}."
                return self._blocked([problem("cluster", "it uses ZooKeeper, or hides its metadata quorum", fix)])
            except AuthorizationError as error:
                fix = f"use an administrator's login. With a managed service, {OTHER_WAYS}."
                return self._blocked([problem("cluster", f"this login may not describe its nodes: {error}", fix)])
            migration = migration_of(cluster, self._request.target)
            self._old = [member.node_id for member in migration.old_nodes(cluster)]
            self._new = [member.node_id for member in migration.new_nodes(cluster)]
            step = next_step(migration, cluster)
            if step is None:
                return await self._finish(cluster)
            checks = check_cluster(migration, cluster, await _read_contents(self._admin, migration.target))
            failing = {row.check for row in checks if not row.healthy}
            is_settling = failing == {"nodes"} or (not failing and isinstance(step, AwaitVote))
            is_under_way = migration.key in cluster.defaults and not self._request.dry_run
            if is_settling and is_under_way and time.monotonic() < deadline:
                await asyncio.sleep(POLL_SECONDS)
                continue
            if failing:
                return self._blocked(checks)
            self._show(checks)
            if state := await self._take(step, migration, cluster):
                return state
            deadline = time.monotonic() + SETTLE_SECONDS

    async def _take(
        self, step: AddNode | AwaitVote | RemoveNode, migration: Migration, cluster: Membership
    ) -> MigrationState | None:
        """Return the state in which this run ends, or None if it continues."""
        if migration.key not in cluster.defaults and not self._request.dry_run:
            await self._begin(migration, cluster)
            return None
        match step:
            case AddNode():
                return self._add_node(step, migration, cluster)
            case AwaitVote(node=node):
                finding = f"node {node.node_id} is running, but is not a voter"
                fix = f"check its log. It needs {AUTO_JOIN}=true, and the other voters must reach its controller."
                return self._blocked([problem("quorum", finding, fix)])
            case RemoveNode():
                return await self._remove_node(step, migration, cluster)
            case _:
                assert_never(step)

    async def _begin(self, migration: Migration, cluster: Membership) -> None:
        """Store the migration, in place of one in the other direction."""
        await self._store(cluster, {migration.key: "true"})
        # The next step reads a broker's metadata, which follows the controller's.
        await asyncio.sleep(POLL_SECONDS)

    async def _store(self, cluster: Membership, settings: dict[str, str]) -> None:
        earlier = dict.fromkeys(name for name in cluster.defaults if name.startswith(KEY_PREFIX))
        if changes := earlier | settings:
            raise_first(await self._admin.alter_configs({ALL_BROKERS: changes}))

    def _add_node(self, step: AddNode, migration: Migration, cluster: Membership) -> MigrationState:
        place = self._request.place
        if place.node_id in {*cluster.members, *cluster.decommissioned}:
            raise OperationError(f"the node id {place.node_id} is in use, or was decommissioned", "choose another one.")
        settings = node_settings(cluster, step, migration.target, place, migration.brokers)
        node = describe_node(cluster, step, migration.target, settings)
        return self._state("add-node", node=node.node_id, new_node=node)

    async def _remove_node(self, step: RemoveNode, migration: Migration, cluster: Membership) -> MigrationState | None:
        node_id = step.node.node_id
        new_brokers = [member.broker for member in migration.new_nodes(cluster) if member.broker is not None]
        preferred = [broker.node_id for broker in new_brokers]
        decommissioning = Decommissioning(self._admin, node_id, self._request.options, preferred=preferred)
        assessment = await decommissioning.assess(cluster)
        if assessment.failures:
            return self._blocked(assessment.checks)
        self._show([row for row in assessment.checks if row.severity != "ok"])
        say(f"node {node_id}: {', '.join(assessment.preview())}")
        question = f"Decommission node {node_id}?"
        if step.is_last_broker:
            addresses = ",".join(authority(broker.host, broker.port) for broker in new_brokers)
            say(
                f"warning: node {node_id} is the last broker of {PRODUCT_NAMES[migration.source]}. A client that knows "
                f"only the old addresses keeps running, but cannot start again. Give all clients {addresses}"
            )
            question = f"Do all clients have the new addresses? {question}"
        if self._request.dry_run:
            return self._state("remove-node", node=node_id)
        if node_id not in cluster.decommissioned:
            self._request.confirm(question)
        return None if await decommissioning.run() else self._state("stop-node", node=node_id)

    async def _finish(self, cluster: Membership) -> MigrationState:
        if not self._request.dry_run:
            await self._store(cluster, {})
        say(f"all brokers run {PRODUCT_NAMES[self._request.target]}")
        if Migration.stored(cluster.defaults) is not None:
            votes = [voter.vote for voter in cluster.voters if voter.vote is not None]
            servers = ",".join(authority(*next(iter(vote.listeners.values()))) for vote in votes)
            say(f"set {BOOTSTRAP_SERVERS}={servers} in the configuration of each node, for its next start")
        return self._state("done")

    def _blocked(self, checks: Sequence[HealthRow]) -> MigrationState:
        self._show(checks)
        return self._state("blocked")

    def _show(self, checks: Sequence[HealthRow]) -> None:
        """Show all the first checks of a run, and later only new warnings and failures."""
        is_first = not self._shown
        rows = [row for row in checks if row not in self._shown and (is_first or row.severity != "ok")]
        self._shown |= dict.fromkeys(rows)
        self._request.show_checks(rows)

    def _state(self, step: str, *, node: int | None = None, new_node: NewNode | None = None) -> MigrationState:
        return MigrationState(
            next_step=step,
            node=node,
            old_nodes=self._old,
            new_nodes=self._new,
            checks=list(self._shown),
            new_node=new_node,
        )


async def _read_contents(admin: Admin, target: Product) -> Contents:
    topics = [ConfigResource("topic", topic.name) for topic in await admin.list_topics(internal=True)]
    groups = await admin.list_config_resources(["group"]) if target == "kafka" else []
    described = await admin.describe_configs([*topics, *groups])
    # A topic may have been deleted since it was listed.
    raise_first({resource: found for resource, found in described.items() if not isinstance(found, UnknownTopicError)})
    own = {
        resource: {entry.name: entry.value for entry in entries if entry.source_name == resource.kind}
        for resource, entries in described.items()
        if not isinstance(entries, KafkaError)
    }
    return Contents(
        topics={resource.name: own[resource] for resource in topics if resource in own},
        dead_letter_groups=tuple(group.name for group in groups if own.get(group, {}).get(TOPIC_NAME)),
    )
