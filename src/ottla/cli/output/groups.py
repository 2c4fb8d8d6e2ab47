"""The tables of `ottla group describe`, for consumer groups, share groups and streams groups."""

import shlex
from typing import Final

from ottla.cli.output.printing import RED, YELLOW, Column, print_columns, put, style
from ottla.operations.rows import GroupDescription

UNKNOWN: Final = "unknown"
PARTITIONS: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("COMMITTED", lambda row: row.committed),
    Column("END", lambda row: row.end),
    Column("LAG", lambda row: row.lag),
    Column("CLIENT", lambda row: row.client_id),
    Column("HOST", lambda row: row.host),
    Column("START", lambda row: row.start, wide=True),
    Column("MEMBER", lambda row: row.member_id, wide=True),
)
MEMBERS: Final = (
    Column("MEMBER", lambda row: row.member_id),
    Column("INSTANCE", lambda row: row.instance_id),
    Column("CLIENT", lambda row: row.client_id),
    Column("HOST", lambda row: row.host),
    Column("PARTITIONS", lambda row: len(row.partitions)),
    Column("EPOCH", lambda row: row.epoch, wide=True),
    Column("ASSIGNED", lambda row: row.partitions, wide=True),
)
SHARE_PARTITIONS: Final = (
    Column("TOPIC", lambda row: row.topic),
    Column("PARTITION", lambda row: row.partition),
    Column("DONE-BEFORE", lambda row: row.committed),
    Column("END", lambda row: row.end),
    Column("BACKLOG", lambda row: UNKNOWN if row.lag is None else row.lag),
    Column("IN-FLIGHT", lambda row: UNKNOWN if row.in_flight is None else row.in_flight),
    Column("START", lambda row: row.start, wide=True),
)
STREAMS_MEMBERS: Final = (
    *MEMBERS,
    Column("ACTIVE-TASKS", lambda row: row.active_tasks),
    Column("STANDBY-TASKS", lambda row: row.standby_tasks, if_any=True),
    Column("WARM-UP-TASKS", lambda row: row.warmup_tasks, if_any=True),
    Column("PROCESS", lambda row: row.process_id, wide=True),
)


def print_description(group: GroupDescription, *, wide: bool) -> None:
    state = style(group.state, YELLOW) if group.state not in ("Stable", "Empty") else group.state
    head = [group.group, state, group.type, style(lag_text(group), RED) if group.lag else lag_text(group)]
    if group.type == "share":
        head.append(f"in flight {UNKNOWN}" if group.in_flight is None else f"in flight {group.in_flight:,}")
    if group.dead_letters:
        head.append(_dead_letters_text(group))
    head += waiting_texts(group)
    head.append(f"coordinator {group.coordinator}")
    if group.assignor:
        head.append(f"assignor {group.assignor}")
    put("  ".join(head) + "\n")
    if group.partitions:
        print_columns(group.partitions, SHARE_PARTITIONS if group.type == "share" else PARTITIONS, wide=wide)
    if group.members:
        put("\n")
        print_columns(group.members, STREAMS_MEMBERS if group.type == "streams" else MEMBERS, wide=wide)
    if waiting := [row.topic for row in group.dead_letters if row.waiting]:
        put(f"\ndead letters wait in {', '.join(waiting)}: `ottla dead-letters list {shlex.quote(group.group)}`\n")


def waiting_texts(group: GroupDescription) -> list[str]:
    """Return the counts of the jobs that are not due yet, for a group that has had any."""
    counts = {"delayed": group.delayed, "waiting retries": group.waiting_retries}
    return [f"{name} {count:,}" for name, count in counts.items() if count is not None]


def lag_text(group: GroupDescription) -> str:
    """Return the total lag with its name, such as ``lag 3`` or ``backlog at least 3``."""
    if group.type != "share":
        return f"lag {group.lag:,}"
    if group.partitions and all(row.lag is not None for row in group.partitions):
        return f"backlog {group.lag:,}"
    return f"backlog at least {group.lag:,}" if group.lag else f"backlog {UNKNOWN}"


def _dead_letters_text(group: GroupDescription) -> str:
    total = sum(row.waiting for row in group.dead_letters)
    bound = "" if all(row.is_exact for row in group.dead_letters) else "at most "
    return style(f"dead letters {bound}{total:,}", RED) if total else "dead letters 0"
