"""The topics of tests. A topic with a fixed name leaves nothing behind for the next test that uses the name.

Deleting a topic deletes its records, and the group coordinator forgets its committed offsets. Two more things would
reach the next test, and are removed here: group members that still own its partitions, and the schemas of its subjects.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from ottla.client import Admin, ErrorCode, KafkaError
from ottla.testing.scopes import Scope, current_scope

if TYPE_CHECKING:
    from ottla.testing.registry import TestRegistry

REPLACE_ATTEMPTS: Final = 10


class FixedTopic(Struct, frozen=True, kw_only=True):
    """A topic that ``create_fixed`` has created."""

    owner: Scope
    earlier_subjects: frozenset[str]
    """Its subjects that had schemas before it was created. They are not deleted with it."""


class Topics:
    """Creates and deletes topics. Each method returns when all brokers have seen its change."""

    def __init__(
        self,
        *,
        administer: Callable[[Callable[[Admin], Awaitable[Any]]], Any],
        settle: Callable[[], None],
        registry: "Callable[[], TestRegistry | None]",
        replication_factor: int,
    ) -> None:
        self._administer = administer
        self._settle = settle
        self._registry = registry
        self._replication_factor = replication_factor
        self._fixed: dict[str, FixedTopic] = {}

    def create(self, name: str, partitions: int, config: Mapping[str, str]) -> None:
        """Create a topic. Raises ``KafkaError``, also if it exists."""
        self._administer(
            lambda admin: admin.create_topic(
                name, partitions=partitions, replication_factor=self._replication_factor, config=config
            )
        )
        self._settle()

    def create_fixed(self, name: str, partitions: int, config: Mapping[str, str]) -> None:
        """Create a topic in place of any other of that name. It belongs to the running test or fixture."""
        owner = current_scope()
        if (earlier := self._fixed.get(name)) is not None:
            self._delete_subjects(name)
            if not earlier.owner.has_ended:
                # A test that empties the topic of a wider fixture does not take it from the tests that follow.
                owner = earlier.owner
        self._replace(name, partitions, config)
        self._fixed[name] = FixedTopic(owner=owner, earlier_subjects=self._subjects(name))

    def has_ended(self) -> bool:
        """Return True if the test or fixture of a topic has ended."""
        return any(topic.owner.has_ended for topic in self._fixed.values())

    def delete_ended(self) -> None:
        """Delete the topics whose test or fixture has ended."""
        names = [name for name, topic in self._fixed.items() if topic.owner.has_ended]
        try:
            for name in names:
                self._delete_subjects(name)
            self._delete(names)
        finally:
            # A failure is reported for one test, not for all that follow.
            for name in names:
                del self._fixed[name]

    def delete_all(self) -> None:
        self._fixed.clear()
        self._delete([topic.name for topic in self._administer(Admin.list_topics)])

    def _replace(self, name: str, partitions: int, config: Mapping[str, str]) -> None:
        # A client that is still open can auto-create the topic between the deletion and the creation.
        for _ in range(REPLACE_ATTEMPTS):
            try:
                self.create(name, partitions, config)
            except KafkaError as error:
                if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise
                self._delete([name])
            else:
                return
        raise RuntimeError(f"topic {name!r} cannot be replaced: a client that is still open keeps creating it")

    def _delete(self, names: Collection[str]) -> None:
        if names:
            self._administer(lambda admin: _delete_topics(admin, names))
            self._settle()

    def _subjects(self, topic: str) -> frozenset[str]:
        """Return those of the topic's two subjects that have schemas."""
        registry = self._registry()
        if registry is None:
            return frozenset()
        return frozenset(registry.subjects()) & {f"{topic}-key", f"{topic}-value"}

    def _delete_subjects(self, topic: str) -> None:
        if (registry := self._registry()) is not None:
            for subject in self._subjects(topic) - self._fixed[topic].earlier_subjects:
                registry.delete_subject(subject)


async def _delete_topics(admin: Admin, names: Collection[str]) -> None:
    await _remove_consumers(admin, names)
    for error in (await admin.delete_topics(names)).values():
        if error is not None and error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise error


async def _remove_consumers(admin: Admin, topics: Collection[str]) -> None:
    """Remove the members of the groups that consume these topics.

    A consumer that was killed, or closed during an outage, has not left its group. The next consumer of that group
    would wait for its session timeout. A consumer that still runs joins again.
    """
    # LeaveGroup does not apply to share groups and streams groups.
    groups = await admin.list_groups(types=["classic", "consumer"])
    active = [group.group_id for group in groups if group.state not in ("Empty", "Dead")]
    if not active:
        return
    for group in (await admin.describe_groups(active)).values():
        if isinstance(group, KafkaError):
            # It was deleted in the meantime.
            continue
        consumed = {partition.topic for member in group.members for partition in member.assignment}
        consumed.update(topic for member in group.members for topic in member.subscribed)
        if not consumed.isdisjoint(topics):
            member_ids = [member.member_id for member in group.members]
            await admin.remove_members(group.group_id, member_ids=member_ids, reason="the test's topic is deleted")
