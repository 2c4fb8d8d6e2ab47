"""The interface that all kinds of groups share, and ``Step``, the state of a command while it is decided."""

from collections.abc import Callable
from typing import Protocol

from msgspec import Struct, field

from ottla.groups.commands import ConsumerHeartbeat
from ottla.groups.records import GroupKind, ShardRecord
from ottla.model import Decision, Reply, Uuid

type ShardDecision = Decision[ShardRecord, object]
PartitionCheck = Callable[[str, Uuid, int], None]
"""Called with a topic, its id and a partition; raises ``KafkaError`` unless its offset may be committed."""


class Group(Protocol):
    """A group of any kind: enough to list it, to expire its offsets and to check commits."""

    @property
    def group_id(self) -> str: ...

    @property
    def kind(self) -> GroupKind: ...

    @property
    def state_name(self) -> str: ...

    @property
    def protocol_type_name(self) -> str: ...

    @property
    def is_empty(self) -> bool: ...

    def is_subscribed_to(self, topic: str) -> bool:
        """Return True if the group consumes ``topic`` now. Its offsets then neither expire nor can be deleted."""
        ...

    def expiry_base(self, commit_timestamp: int) -> int | None:
        """Return the time at which the retention of an offset committed at ``commit_timestamp`` starts.

        ``None`` while the offsets of this group must not expire.
        """
        ...

    def check_commit(
        self, *, member_id: str, group_instance_id: str | None, generation_or_epoch: int, knows_epochs: bool
    ) -> PartitionCheck | None:
        """Raise ``KafkaError`` unless this member may commit offsets now.

        If a check is returned, the caller must also call it for each partition.
        """
        ...

    def check_fetch(self, member_id: str | None, member_epoch: int) -> None:
        """Raise ``KafkaError`` unless this member may fetch the committed offsets."""
        ...

    def check_offset_delete(self) -> None:
        """Raise ``KafkaError`` unless offsets of unsubscribed topics may be deleted."""
        ...

    def check_delete(self) -> None:
        """Raise ``KafkaError`` unless the group may be deleted."""
        ...

    def tombstones(self) -> list[ShardRecord]:
        """Return the tombstones that remove the group, but not its offsets, from the log."""
        ...


class Step(Struct):
    """One command while it is decided: its time, the records to append, the answers to waiting requests."""

    now_ms: int
    records: list[ShardRecord] = field(default_factory=list)
    replies: list[Reply] = field(default_factory=list)
    heartbeat: ConsumerHeartbeat | None = None
    """The command, if it is a heartbeat of the consumer protocol. Only that starts to match regular expressions."""

    def write(self, record: ShardRecord) -> None:
        self.records.append(record)

    def reply(self, token: int, response: object) -> None:
        self.replies.append(Reply(token=token, response=response))

    def decision(self, response: object = None) -> ShardDecision:
        return Decision(records=tuple(self.records), response=response, replies=tuple(self.replies))
