"""The rules that the heartbeats of consumer, share and streams groups have in common."""

from collections.abc import Mapping
from typing import Protocol

from ottla.groups.records import GroupKind
from ottla.wire.errors import ErrorCode, KafkaError


class _Member(Protocol):
    @property
    def member_id(self) -> str: ...


def check_not_blank(fields: Mapping[str, str | None]) -> None:
    """Raise INVALID_REQUEST for the first field that is set but blank. The keys are the names in the protocol."""
    for name, value in fields.items():
        if value is not None and not value.strip():
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"{name} can't be empty.")


def owner_of[MemberT: _Member](existing: MemberT | None, instance_id: str, member_id: str) -> MemberT:
    """Return the static member if it has this member id. Raises UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID."""
    if existing is None:
        raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID, f"Instance id {instance_id} is unknown.")
    if existing.member_id != member_id:
        raise KafkaError(
            ErrorCode.FENCED_INSTANCE_ID,
            f"Static member {member_id} with instance id {instance_id} was fenced by member {existing.member_id}.",
        )
    return existing


def may_assign(*, last_ms: int, interval_ms: int, now_ms: int) -> bool:
    """Return False if the last assignment is too recent. Members that join at the same time then share the next."""
    return last_ms == 0 or interval_ms == 0 or now_ms >= last_ms + interval_ms


def unreleased_instance(instance_id: str, member_id: str, owner_id: str) -> KafkaError:
    return KafkaError(
        ErrorCode.UNRELEASED_INSTANCE_ID,
        f"Static member {member_id} with instance id {instance_id} cannot join the group"
        f" because the instance id is owned by {owner_id} member.",
    )


def fenced_epoch(kind: GroupKind, *, received: int, known: int) -> KafkaError:
    how = "greater" if received > known else "smaller"
    return KafkaError(
        ErrorCode.FENCED_MEMBER_EPOCH,
        f"The {kind} group member has a {how} member epoch ({received}) than the one known by the group coordinator"
        f" ({known}). The member must abandon all its partitions and rejoin.",
    )


def group_full(kind: GroupKind, size_max: int) -> KafkaError:
    reason = f"The {kind} group has reached its maximum capacity of {size_max} members."
    return KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, reason)
